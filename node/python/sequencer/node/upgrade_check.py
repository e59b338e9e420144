"""Finds what a running cluster still needs of the mechanisms that this release has dropped.

`doctor`, the operator and a starting member all decide by `find_obstacles`. It reads the JSON of the admin endpoint of
release 0.4.0, and imports only the standard library, so that `make gen` can copy it into the operator.

Invariant: what the cluster has not reported is an obstacle too. Each step works with the programs of release 0.4.0.
"""

import base64
import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

type Json = Mapping[str, Any]

OLDEST_VERSION: Final = 5
"""Oldest cluster version at which this release runs a cluster. It is the newest one of release 0.4.0."""
UNKNOWN: Final = "upgrade_unknown"

_NEXT_VERSION: Final = (
    "With release 0.4.0, raise spec.version without a change of the code that answers, and without "
    "spec.canary.inProcess. Let that version be promoted."
)
ON_KUBERNETES: Final = {
    "upgrade_old_cluster": "With members and plugin of release 0.4.0, run `kubectl sequencer finalize CLUSTER`.",
    "upgrade_old_member": "Set spec.image to an image of release 0.4.0 first.",
    "upgrade_old_replica": "Build its image with release 0.4.0, and apply it.",
    "upgrade_frame_switch": "Wait until the switch has ended. The status of the service says what it waits for.",
    "upgrade_lenient": _NEXT_VERSION,
    "upgrade_old_code": _NEXT_VERSION,
    "upgrade_old_canary": "With release 0.4.0, remove inProcess and recompute from spec.canary, and let a canary end.",
    UNKNOWN: "Wait until the cluster and its services are ready, or delete a service that you no longer use.",
}
"""The step for each code, where the operator runs the programs."""


class Advice(NamedTuple):
    """A step on own hosts. `{command}` in its purpose stands for the command of `sequencer`, if there is one."""

    purpose: str
    command: str = ""
    arguments: tuple[str, ...] = ()


class Obstacle(NamedTuple):
    """One reason not to upgrade yet. Its code is a key of `ON_KUBERNETES`."""

    code: str
    text: str
    steps: tuple[Advice, ...]


def services_to_view(leader: Json) -> list[int]:
    """Return the ids of the services whose views `find_obstacles` needs."""
    services = leader.get("services", ()) if leader.get("cluster_version", 1) >= OLDEST_VERSION else ()
    return [one["id"] for one in services if not one["is_deleted"] or one["connected"]]


def find_obstacles(
    leader: Json | None, views: Mapping[int, Json | None], *, fields: Sequence[tuple[str, str]] = ()
) -> list[Obstacle]:
    """Return all that prevents an upgrade to this release, in the order in which to remove it.

    Args:
        leader: The leader's answer to `GET /v1/status`; None if there is none.
        views: Its answers to `GET /v1/services/ID`, by id; None or missing without an answer.
        fields: On Kubernetes, each resource with a field of `spec.canary` that this release refuses.
    """
    found = [
        Obstacle("upgrade_old_canary", f"Service {name} has spec.canary.{field}.", ())
        for name, field in fields
    ]
    if leader is None:
        step = Advice("Repeat the check once the cluster has a leader.")
        return [*found, _unknown("No leader has answered.", step)]
    if leader.get("retention", {}).get("is_replaced"):
        # A closed cluster runs nothing, and could follow no step.
        return found
    found += _of_members(leader)
    names = {one["id"]: one["name"] for one in leader.get("services", ())}
    for number in services_to_view(leader):
        if (view := views.get(number)) is None or view["reports"] is None:
            text = f"The leader has not described service {names[number]}."
            found.append(_unknown(text, Advice("Repeat the check.")))
        else:
            found += _of_service(view)
    return found


def _of_members(leader: Json) -> Iterator[Obstacle]:
    for member in leader.get("members", ()):
        if (supported := member.get("supported_version", 1)) is None:
            text = f"Member {member['id']} has not connected to the leader, so its release is unknown."
            yield _unknown(text, Advice("Start it with release 0.4.0, or remove it."))
        elif supported < OLDEST_VERSION:
            text = f"Member {member['id']} runs a release before 0.4.0."
            yield Obstacle("upgrade_old_member", text, (Advice("Restart it with release 0.4.0."),))
    if (version := leader.get("cluster_version", 1)) < OLDEST_VERSION:
        text = f"The cluster has version {version}, and needs {OLDEST_VERSION} before its services can be checked."
        step = Advice("Once the members and the archiver have release 0.4.0, run its {command}.", "finalize")
        yield Obstacle("upgrade_old_cluster", text, (step,))


def _of_service(view: Json) -> Iterator[Obstacle]:
    name = view["name"]
    status = Advice(
        "If it does not end, {command} of release 0.4.0 names the step.", "service status", (name,)
    )
    if view["until"] is not None:
        text = f"Service {name} has a pending switch by a frame, at position {view['until']}."
        yield Obstacle("upgrade_frame_switch", text, (Advice("Wait until that switch has ended."), status))
        return
    if not any(one["is_active"] for one in view["connected"]):
        text = f"No replica of the active version of {name} is connected, so its release and its code are unknown."
        delete = Advice("If you no longer use the service, run {command}.", "service delete", (name,))
        yield _unknown(text, Advice("Start one with release 0.4.0."), delete)
    active = {(one["replica"], one["version"]) for one in view["connected"] if one["is_active"]}
    has_old_code = view["run_by"] is not None or _lacks_base(view)
    for offer in view["reports"]:
        replica, report = f"Replica {offer['replica']} of {name}", _read(offer["data"])
        if report is None:
            text = f"{replica} has not reported. It has just started, or runs a release before 0.3.0."
            yield _unknown(text, Advice("If that lasts, restart it with release 0.4.0."))
        elif report.get("is_ready") is None:
            text = f"{replica} runs a release before 0.4.0."
            yield Obstacle("upgrade_old_replica", text, (Advice("Restart it with release 0.4.0."),))
        elif report.get("previous") and (offer["replica"], offer["version"]) in active:
            has_old_code = True
        elif report.get("previous"):
            text = f"{replica} is not active, and runs the code of an earlier version beside its own."
            step = Advice("Stop it. If it is a canary, start it again without --previous.")
            yield Obstacle("upgrade_old_canary", text, (step,))
    if has_old_code:
        text = f"Service {name} needs the code of more than one version."
        yield Obstacle("upgrade_old_code", text, _next_version(view))
    elif not view["is_strict"]:
        text = f"Service {name} is lenient: it began before cluster version 5, and may drop messages."
        yield Obstacle("upgrade_lenient", text, _next_version(view))


def _lacks_base(view: Json) -> bool:
    """Return whether the active version has continued another one in its process, and no export has that state."""
    based = 0 if view["base"] is None else view["base"]["epoch"]
    return any(
        (one["outcome"], one["version"]) == ("converted", view["version"])
        and one["method"] in {"in_process", "frame_continued"}
        and one["epoch"] > based
        for one in view["history"]
    )


def _next_version(view: Json) -> tuple[Advice, ...]:
    """Return the steps of a transfer, which begins a strict epoch and leaves a base."""
    reports = filter(None, (_read(one["data"]) for one in view["reports"]))
    version = _above([view, *view["history"], *view["withdrawn"], *reports], "version")
    replica = _above([*view["connected"], *view["replicas"]], "replica")
    start = ("MODULE:CLASS", "--name", view["name"], "--version", str(version), "--replica", str(replica))
    return (
        Advice(
            f"With release 0.4.0, start the code of version {view['version']} as a new version: {{command}}.",
            "service canary start",
            start,
        ),
        Advice("Then run {command}, and stop the other replicas.", "service canary promote", (view["name"],)),
    )


def _above(entries: Sequence[Json], field: str) -> int:
    return 1 + max((int(one.get(field, 0)) for one in entries), default=0)


def _read(data: str | None) -> Json | None:
    """Decode the report of a replica, which may have sent anything."""
    try:
        report = json.loads(base64.b64decode(data or ""))
    except ValueError, RecursionError:
        return None
    return report if isinstance(report, dict) and isinstance(report.get("version"), int) else None


def _unknown(text: str, *steps: Advice) -> Obstacle:
    return Obstacle(UNKNOWN, text, steps)
