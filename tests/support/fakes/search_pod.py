"""The status that a kubelet reports for the pod that searches the stores."""

import json
import os
import subprocess


def search_status(stored, now, pod):
    """Return the status of the pod.

    Args:
        stored: End of each stored cluster's log, newest first; or the error of the stores.
    """
    if isinstance(stored, str):
        return status_after(1, stored, now)
    newest = {one: end for one, end in stored.items() if one not in pod["spec"]["containers"][0]["command"]}
    return status_after(0, json.dumps({"count": len(newest), "newest": newest}), now)


def run_search(pod, python, stores, folder, now):
    """Run the real command of the pod with a Python that has the package, and return the status."""
    _, option, script, path, *rest = pod["spec"]["containers"][0]["command"]
    assert path == "/dev/termination-log"
    done = subprocess.run(
        [python, option, script, log := folder / "termination-log", *rest],
        env=os.environ | {"SEQUENCER_STORE": " ".join(map(str, stores))},
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )
    return status_after(done.returncode, done.stderr if done.returncode else log.read_text(), now)


def status_after(code, message, now):
    """Return the status after an exit of the container."""
    ended = {"terminated": {"exitCode": code, "message": message}}
    if code:
        waiting = {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": ended}
        return {"phase": "Running", "containerStatuses": [{"name": "search", **waiting}]}
    ended["terminated"]["finishedAt"] = f"{now:%FT%TZ}"
    return {"phase": "Succeeded", "containerStatuses": [{"name": "search", "state": ended}]}
