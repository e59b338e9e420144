"""Runs `kubectl sequencer` and the commands of a guide in a namespace, as a user does."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

from e2e.cluster import ClusterError, Kubectl
from e2e.namespaces import Namespace

_LIMIT_S = 600.0
"""Timeout of a command. An upgrade of three members takes minutes on a busy host."""


def run_plugin(namespace: Namespace, *words: str, kubeconfig: Path | None = None, stdin: str = "") -> str:
    """Run a command of the plugin, and return its output. `kubeconfig` may select another user.

    Raises:
        ClusterError: The command failed; the message has its error output.
    """
    kubectl = namespace.kubectl
    command: list[str | Path] = [kubectl.program, "sequencer", *words, "--namespace", namespace.name]
    return _run(kubectl, command, kubeconfig or kubectl.kubeconfig, stdin)


def start_console(
    namespace: Namespace, *words: str, log: Path, kubeconfig: Path | None = None
) -> tuple[subprocess.Popen[bytes], str]:
    """Start `kubectl sequencer console`, which outlives this process. Return it with its address.

    Args:
        log: File for its errors.

    Raises:
        ClusterError: The command has ended without an address.
    """
    kubectl = namespace.kubectl
    with log.open("wb") as errors:
        process = subprocess.Popen(
            [kubectl.program, "sequencer", "console", *words, "--namespace", namespace.name, "-o", "json"],
            env=_environment(kubectl, kubeconfig or kubectl.kubeconfig),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            start_new_session=True,
        )
    assert process.stdout is not None
    with process.stdout:
        address = json.loads(process.stdout.readline() or "{}").get("console")
    if address is None:
        process.wait()
        raise ClusterError(f"kubectl sequencer console: {log.read_text(encoding='utf-8')}")
    return process, address


def read_console(address: str, target: str) -> str:
    """Return a part of a console's page, on one line."""
    parts = urlsplit(address)
    with closing(HTTPConnection(parts.netloc, timeout=_LIMIT_S)) as connection:
        connection.request(
            "GET", target, headers={"Authorization": f"Bearer {parts.fragment.removeprefix('token=')}"}
        )
        return " ".join(connection.getresponse().read().decode().split())


def new_administrator(namespace: Namespace, folder: Path) -> Path:
    """Return the kubeconfig of a new user who has only the chart's role for administrators, in this namespace."""
    namespace.run("create", "serviceaccount", "ada")
    subject = f"--serviceaccount={namespace.name}:ada"
    namespace.run("create", "rolebinding", "ada", "--clusterrole=sequencer-admin", subject)
    config = json.loads(namespace.run("config", "view", "--minify", "--flatten", "--output=json"))
    config["users"][0]["user"] = {"token": namespace.run("create", "token", "ada").strip()}
    path = folder / "kubeconfig-of-ada"
    path.write_text(json.dumps(config), encoding="utf-8")
    return path


def run_guide(namespace: Namespace, page: Path, folder: Path) -> list[str]:
    """Run the commands in the `sh` blocks of a page, with the namespace as the current one; return the commands.

    Raises:
        ClusterError: A command failed.
    """
    blocks = re.findall(r"^```sh\n(.*?)^```$", page.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)
    lines = [line for block in blocks for line in block.splitlines()]
    for line in lines:
        run_line(namespace, line, folder)
    return lines


def run_line(namespace: Namespace, line: str, folder: Path) -> str:
    """Run a command line in a folder, with the namespace as the current one, and return its output.

    Raises:
        ClusterError: The command failed.
    """
    kubectl = config_for(namespace, folder)
    return _run(kubectl, ["sh", "-c", f"cd {shlex.quote(str(folder))} && {line}"], kubectl.kubeconfig)


def config_for(namespace: Namespace, folder: Path) -> Kubectl:
    """Return a kubectl whose current namespace is this one, with its configuration in a folder."""
    kubectl = Kubectl(namespace.kubectl.program, folder / "kubeconfig")
    shutil.copy(namespace.kubectl.kubeconfig, kubectl.kubeconfig)
    kubectl.run("config", "set-context", "--current", "--namespace", namespace.name)
    return kubectl


def _environment(kubectl: Kubectl, kubeconfig: Path) -> dict[str, str]:
    folders = (str(Path(sys.executable).parent), str(Path(kubectl.program).parent), os.environ["PATH"])
    return {**os.environ, "KUBECONFIG": str(kubeconfig), "PATH": os.pathsep.join(folders)}


def _run(kubectl: Kubectl, command: list[str | Path], kubeconfig: Path, stdin: str = "") -> str:
    done = subprocess.run(
        command,
        env=_environment(kubectl, kubeconfig),
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
        timeout=_LIMIT_S,
    )
    if done.returncode != 0:
        raise ClusterError(f"{' '.join(map(str, command))}: {done.stderr}")
    return done.stdout.rstrip()
