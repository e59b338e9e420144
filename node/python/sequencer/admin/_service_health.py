"""Judges services by the leader's status: which are down, since when, why, and the commands that repair them."""

import shlex
from datetime import timedelta
from typing import Literal, NamedTuple

import msgspec

from sequencer._native import successor_number
from sequencer.node.status import ConnectedReplica, NodeStatus, ServiceStatus
from sequencer.types import service_id

State = Literal["up", "halted", "diverged", "down", "unknown"]


class ServiceHealth(msgspec.Struct, frozen=True, kw_only=True):
    """Condition of one service, as the leader sees it.

    Attributes:
        name: Name of the service.
        version: Version whose code answers.
        state: `up` if enough replicas answer; `halted` or `diverged` if they have stopped for that reason; `down` if
            they are missing; `unknown` if the leader's release does not report replicas.
        replicas: Numbers of the replicas that answer.
        down_s: Seconds since the service has stopped answering; None while it is up. An election restarts the count.
        why: Cause of the trouble, as a sentence; empty if there is none.
        remedies: Commands that repair the service, by the case in which they help.
    """

    name: str
    version: int
    state: State
    replicas: list[int]
    down_s: float | None
    why: str
    remedies: dict[str, str]

    def lines(self) -> list[str]:
        """Describe the trouble and its remedies; return no line if there is none."""
        since = "" if self.down_s is None else f" has been down for {timedelta(seconds=round(self.down_s))}"
        remedies = [f"  {case}: {command}" for case, command in self.remedies.items()]
        return [f"Service {self.name}{since}: {self.why}", *remedies] if remedies else []


class _Trouble(NamedTuple):
    """What is wrong with a service. `state` applies only if too few replicas work."""

    state: State
    why: str
    remedies: dict[str, str]


def judge_services(leader: NodeStatus | None, options: str = "") -> list[ServiceHealth]:
    """Return the health of all services that are not deleted.

    Args:
        leader: Status of the leader; without one, the result is empty.
        options: Text to append to each advised command, such as ` --profile prod`.
    """
    services = () if leader is None else leader.services
    return [judge_service(service, options) for service in services if not service.is_deleted]


def judge_service(service: ServiceStatus, options: str = "") -> ServiceHealth:
    """Return the health of one service in the leader's status."""
    active = [one for one in service.connected or () if one.is_active and one.replica not in service.diverged]
    working = sorted(one.replica for one in active if one.halted_at is None and not service.is_taken_over)
    is_up = len(working) >= service.agree
    if service.id != service_id(service.name):
        options = f" --service-id {service.id}{options}"
    state, why, remedies = _find_trouble(service, active, len(working))
    if remedies and not is_up and _is_followed(service) and not service.is_taken_over:
        remedies["Or let the promoted version answer"] = f"take-over {shlex.quote(service.name)}"
    return ServiceHealth(
        name=service.name,
        version=service.version,
        state="up" if is_up else state,
        replicas=working,
        down_s=None if is_up else service.down_s,
        why=why,
        remedies={case: f"sequencer service {words}{options}" for case, words in remedies.items()},
    )


def _find_trouble(service: ServiceStatus, active: list[ConnectedReplica], working: int) -> _Trouble:
    # This module loads the SDK, which is slow; most users of `sequencer.admin` do not need it.

    if service.connected is None:
        return _Trouble("unknown", "the leader's release does not report replicas.", {})
    # After a take-over, only the replicas of the next version matter.
    deciding = [one for one in service.connected if not one.is_active] if service.is_taken_over else active
    if (halted := next((one for one in deciding if one.halted_at is not None), None)) is not None:
        remedies = _remedies_for_halt(service, halted, is_up=working >= service.agree)
        return _Trouble("halted", f"replica {halted.replica} reports: {halted.reason}", remedies)
    runner, free = _runner(service), max((one.replica + 1 for one in service.connected), default=0)
    if service.is_taken_over:
        version = service.next_run_by or runner
        why = f"replicas of version {version} must end epoch {service.epoch}, and have not done so yet."
        if _is_followed(service):
            return _Trouble("down", why, {"If none runs, start one": _run(service, version, free)})
        # An older leader may have let replicas take over from themselves. They then need the flag in their number.
        return _Trouble(
            "down", why, {"Start one with this number": _run(service, version, successor_number(free))}
        )
    if service.diverged:
        why = f"these replicas differ from the log: {', '.join(map(str, service.diverged))}. Their logs show how."
        command = f"force-promote {shlex.quote(service.name)} --version {service.version}"
        # After a rollback, a promotion of the replicas' own version would bring back the withdrawn code.
        command += f" --run-by {runner}" if service.run_by else ""
        return _Trouble("diverged", why, {"If a replay confirms the log, restart them after": command})
    if working < service.agree:
        why = f"{working} replicas of version {runner} are connected and have caught up; it needs {service.agree}."
        return _Trouble("down", why, {"Start one": _run(service, runner, free)})
    return _Trouble("up", "", {})


def _remedies_for_halt(service: ServiceStatus, halted: ConnectedReplica, *, is_up: bool) -> dict[str, str]:
    from sequencer._bodies import NO_SKIP

    name = shlex.quote(service.name)
    if not halted.reason.startswith(NO_SKIP):
        return {"If the message is wrong": f"skip {name} {halted.halted_at}"}
    version = (service.next_run_by if service.is_taken_over else None) or _runner(service)
    remedies = {"Correct its code or options, and restart it": _run(service, version, halted.replica)}
    if not is_up and service.epoch > 1 and (service.k, service.until, service.run_by) == (0, None, None):
        remedies["Or, if the promotion has failed, return"] = f"rewind {name} --wait 0"
        remedies["and then"] = f"take-over {name}"
    return remedies


def _runner(service: ServiceStatus) -> int:
    """Return the version whose replicas answer."""
    return service.run_by or service.version


def _is_followed(service: ServiceStatus) -> bool:
    """Return whether the replicas of another version wait for the end of this epoch."""
    return service.until is not None and service.next_run_by != _runner(service)


def _run(service: ServiceStatus, version: int, replica: int) -> str:
    """Return the command that starts a replica."""
    previous = f" --previous {service.version}=DIRECTORY" if service.run_by == version else ""
    return f"run MODULE:CLASS --name {shlex.quote(service.name)} --version {version} --replica {replica}{previous}"
