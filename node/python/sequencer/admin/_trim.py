"""The checks before a trim by hand.

Invariant: unless the user accepts the loss, a trim deletes no log whose stored copy is damaged, and none from which
alone the state of a service could be computed again.
"""

from typing import TYPE_CHECKING, Final

from sequencer._problems import Problem, Step
from sequencer.admin._bases import probe_base
from sequencer.errors import FailedError, SequencerError
from sequencer.node.status import NodeStatus
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin
    from sequencer.backup import LogArchive

_BASE_TIMEOUT_S: Final = 10.0


def check_trim(admin: Admin, leader: NodeStatus, floor: int, *, unchecked: bool) -> None:
    """Raise `FailedError` if a trim could lose something. A base that is known to be missing always counts."""
    for service in leader.services:
        if not (
            service.is_in_use and service.base and min(floor, service.base.position) > leader.retention.floor
        ):
            continue
        probe = probe_base(admin, service, _BASE_TIMEOUT_S)
        if (found := probe.finding()) is None or (probe.error and unchecked):
            continue
        text, steps = f"The log is not trimmed. {found.text}", found.steps
        if probe.error:
            text += " If that state is lost, only the log can restore the service."
            steps = (
                Step("Name the stores of its replicas with --store, or accept the risk with --unchecked."),
            )
        raise Problem(found.code, text, {"floor": floor}, steps).error(FailedError)
    if not unchecked:
        _verify_stored_log(admin, leader, floor)


def _verify_stored_log(admin: Admin, leader: NodeStatus, floor: int) -> None:
    """Read the log that a trim would delete from the named stores. A hold proves only that a store once had it."""
    retention = leader.retention
    # The cluster itself refuses a trim beyond the holds.
    first, end = Position(retention.floor), Position(min(floor, retention.archived or 0))
    if end <= first:
        return
    # The libraries for stores load slowly.
    from sequencer.backup import LogArchive, Span, repair_log
    from sequencer.object_store import ObjectStore

    def refusal(code: str, why: str, step: Step) -> SequencerError:
        steps = step, Step("Or accept the loss of that log with --unchecked.")
        return Problem(code, f"The log is not trimmed. {why}", {"floor": floor}, steps).error(FailedError)

    connection, held = admin.resolved(), [one.store for one in retention.stores]
    try:
        stores = [ObjectStore(url, environment=admin.environment) for url in connection.stores]
        archives = [LogArchive(store, cluster=connection.cluster) for store in stores]
        if held:
            archives, lacking = _archives_of(held, archives)
        else:
            archives = [one for one in archives if one.has_log()]
            lacking = [] if archives else ["the stores of the archiver"]
        # Without a source, a repair only reads.
        checked = [] if lacking else archives
        gaps = [(one, gap) for one in checked for gap in repair_log(one, Span(first, end)).missing]
        ends_early = any(not one.has_log() or one.end() < gap.end for one, gap in gaps[:1])
    except SequencerError as error:
        step = Step("Check the URLs of the stores, and this host's credentials for them.")
        raise refusal("store_unreadable", str(error), step) from error
    if lacking:
        step = Step(f"Name {' and '.join(held or lacking)} with --store, on a host that uses the same URLs.")
        raise refusal("no_store_named", "Each stored copy must be verified first.", step)
    if gaps:
        archive, gap = gaps[0]
        why = f"{archive.store.location} has no readable copy of the log from {gap.first} to {gap.end}."
        step = Step("Store it again from the nodes with {command}.", "backup verify", ("--repair",))
        if ends_early:
            step = Step("Start or restart the archiver, which copies the end of the log again.")
        raise refusal("store_damaged", why, step)


def _archives_of(held: list[str], named: list[LogArchive]) -> tuple[list[LogArchive], list[str]]:
    """Return the archive of each store that holds log, and the stores without one. A copy stands for no store."""
    from sequencer.backup._store_names import is_tunnel_to, store_name

    left, found, lacking = {store_name(one.store): one for one in named}, [], []
    tunnels = [name for name in left if name not in held]
    for name in held:
        near = (one for one in tunnels if one in left and is_tunnel_to(one, name))
        if archive := left.pop(name if name in left else next(near, ""), None):
            found.append(archive)
        else:
            lacking.append(name)
    return found, lacking
