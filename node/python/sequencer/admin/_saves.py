"""Reads from the reports of replicas which snapshots they have saved, and which they cannot save.

A digest in the log proves only that a replica has computed a state. Only its report proves that the state is on a disk.
"""

from typing import Final, NamedTuple

from sequencer._problems import Problem, Step
from sequencer.node.service_view import ServiceView
from sequencer.node.status import ServiceStatus
from sequencer.verdict.service_facts import read_replicas

REMOVE_CAUSE: Final = Step(
    "Free or add space in the state directory, or correct what the reason names; a replica then saves by itself. "
    "Until then, restart one only if the nodes or a store have the log since its last snapshot."
)


class Saves(NamedTuple):
    """Active replicas, by what they report about the snapshot of one position.

    Attributes:
        saved: Replicas that have this snapshot or a later one on their disks.
        failed: Reasons of those whose attempt has failed.
        pending: Replicas that may still save it.
        unknown: Replicas whose release does not report snapshots.
    """

    saved: list[int]
    failed: dict[int, str]
    pending: list[int]
    unknown: list[int]


def read_saves(view: ServiceView, position: int) -> Saves:
    """Return what the active replicas report about the snapshot of a position."""
    saves = Saves([], {}, [], [])
    for replica in read_replicas(view):
        if not replica.is_active:
            continue
        if (report := replica.report) is None or report.saved_at is None:
            saves.unknown.append(replica.number)
        elif report.saved_at >= position:
            saves.saved.append(replica.number)
        elif report.unsaved_at >= position:
            saves.failed[replica.number] = report.save_failure
        elif report.halted_at is not None and report.halted_at < position:
            saves.failed[replica.number] = f"It has halted at position {report.halted_at}."
        else:
            saves.pending.append(replica.number)
    return saves


def describe_failures(failed: dict[int, str]) -> str:
    """Return the reasons of replicas as sentences."""
    return " ".join(f"Replica {number}: {why}" for number, why in failed.items())


def find_save_problem(service: ServiceStatus) -> Problem | None:
    """Return the problem of a service if a replica of any version cannot save; only a `ServiceView` shows that."""
    replicas = read_replicas(service) if isinstance(service, ServiceView) else ()
    failed = {
        one.number: one.report.save_failure for one in replicas if one.report and one.report.save_failure
    }
    if not failed:
        return None
    text = f"Service {service.name} has replicas that cannot save their state. {describe_failures(failed)}"
    return Problem(
        "save_failed", text, {"service": service.name, "replicas": sorted(failed)}, (REMOVE_CAUSE,)
    )
