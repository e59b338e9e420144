"""Migrates a backup whose state exists only by the code of several versions: stores the snapshot of the active one.

Earlier releases could switch a service without storing its state. A restored replica would then have to compute the
earlier epochs with their code. A replay does that once, here.

Invariant: a snapshot is stored only if the replay has reproduced the stored log up to it, and the code that answers
there loads it alone, with the same digest.
"""

import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from sequencer._problems import Problem, Step
from sequencer._records._anchors import Anchor, anchor_before
from sequencer.errors import FailedError
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead
from sequencer.replay._replayer import Replayer
from sequencer.replay._service_replay import ServiceReplay
from sequencer.replay._start_point import stored_snapshot
from sequencer.replay._stored_log import StoredLog
from sequencer.service.machine_loader import load_python_machines
from sequencer.service.previous_code import load_previous
from sequencer.state_machine import BadInputPolicy, Kernel
from sequencer.types import Position, service_id

if TYPE_CHECKING:
    from sequencer.backup import BackupStores, StoredSnapshot


class Migration(NamedTuple):
    """Result of `migrate_backup`. If the replay has found a difference, there is no snapshot."""

    replay: ServiceReplay
    snapshot: StoredSnapshot | None


def migrate_backup(
    stores: BackupStores,
    machines: Sequence[str],
    *,
    service: str,
    version: int,
    previous: Sequence[str],
    point: str,
    cluster: str | None = None,
    scratch: Path | None = None,
    bad_input: BadInputPolicy = BadInputPolicy.SKIP,
    on_progress: Callable[[str, int, int], None] = lambda _step, _done, _whole: None,
) -> Migration:
    """Replay a stored service up to a point, and store its state there in each store. Idempotent.

    Restores to that point, and to later ones in its epoch, then need only the code of the snapshot's version.

    Args:
        point: `latest`, a position or a time, as for a restore. `run_drill` describes the other arguments.

    Raises:
        FailedError: The replay has compared nothing, or the given code does not answer at that point.
        SequencerError: The cluster cannot be restored to that point, or a store does not take the snapshot.
    """
    # The libraries of the stores load slowly, and other replays do not need them.
    from sequencer.backup import LogPoint, SnapshotFacts, SnapshotStore, StoredCluster, only_cluster

    places, number = stores.stores, service_id(service)
    cluster = cluster or only_cluster(places)
    stored = StoredCluster(places, cluster, is_ignored=lambda other: other != service)
    end = stored.state_at(LogPoint.parse(point), reads_all=False).position
    log = StoredLog(stores.urls, cluster=cluster, environment=places[0].environment)
    own, earlier = load_python_machines(list(machines)), load_previous(previous, machines)
    code = {**earlier, version: own}

    # The oldest start gives the most to compare.
    starts = (
        stored_snapshot(log, service=number, version=one, at_most=end, is_oldest=True)
        for one in sorted(code)
        if log.earlier.first() > 0 or min(code) > 1
    )
    start = next(filter(None, starts), None)
    replayer = Replayer(
        own, service=number, version=version, previous=earlier, name=service, bad_input=bad_input
    )
    kernels = [replayer.blank_kernel()]
    report = replayer.run(
        log,
        snapshot=None if start is None else start.kernel,
        until=end if end < log.committed else None,
        on_progress=lambda step, position: on_progress(step, position, end),
        on_end=kernels.append,
    )
    replay, kernel = ServiceReplay(service, report, kernels[-1]), kernels[-1]
    if not report.is_equal:
        return Migration(replay, None)
    replay.check_compared()
    assert isinstance(kernel, Kernel)  # noqa: S101  # the state machines are in Python
    _require_active(replay, kernel, end)

    active, state, digest = kernel.acting.version, kernel.snapshot(), kernel.measure().digest
    alone = Kernel.restore(state, code[active], service=number, version=active, bad_input=bad_input)
    if not alone.is_in_charge or alone.measure().digest != digest:
        text = f"The code of version {active} alone does not continue the state of {service} at {kernel.position}."
        step = Step("Restore it with release 0.4.0, and promote that code as a new version there.")
        raise _refusal(service, text, step)
    anchor = _last_frame(log, kernel.position)
    head = SnapshotHead(
        cluster=cluster, service=number, name=service, version=active, position=kernel.position, digest=digest
    )
    facts = SnapshotFacts(service, active, kernel.position, digest, replica=0)
    with (
        tempfile.TemporaryDirectory(prefix="sequencer-drill-", dir=scratch) as folder,
        SnapshotDirectory(Path(folder)) as directory,
    ):
        directory.save(head.anchored(anchor), state)
        path = directory.marked_path(kernel.position)
        saved = [
            SnapshotStore(one, cluster=cluster, service=number).save(path, facts, anchor=anchor)
            for one in places
        ]
    if any(int(one.digest, 16) != digest for one in saved):
        text = f"A store has another state of version {active} of {service} at {kernel.position} already."
        step = Step(
            "If this replay is right, delete it with {command}, and repeat this command.",
            "backup delete",
            (service, str(kernel.position)),
        )
        raise _refusal(service, text, step)
    return Migration(replay, saved[0])


def _require_active(replay: ServiceReplay, kernel: Kernel, end: Position) -> None:
    """Refuse unless the kernel has the state with which the service goes on."""
    name, last = replay.name, replay.report.epochs[-1]
    if not last.is_own or last.runner != replay.report.version:
        text = f"At {end}, {name} is in epoch {last.epoch} of version {last.runner}, whose state this replay lacks."
        step = Step(
            f"Give the code of that version with --version {last.runner}, and that of each version which it continues "
            "with --previous."
        )
        raise _refusal(name, text, step)
    if kernel.stopped is not None or kernel.awaited is not None or kernel.epoch != last.epoch:
        text = f"At {end}, {name} has halted, or is in the middle of a switch."
        raise _refusal(name, text, Step(f"Choose a point before {replay.report.stopped_at or last.start}."))


def _refusal(service: str, text: str, step: Step) -> FailedError:
    return Problem("snapshot_not_stored", text, {"service": service}, (step,)).error(FailedError)


def _last_frame(log: StoredLog, position: Position) -> Anchor | None:
    """Return the frame that ends at a position; None at the start of a restored log."""
    objects = (it for one in log.earlier.archives for it in one.chain(Position(position - 1), position))
    *_, last = log.earlier.parts(max(next(objects).first, log.earlier.first()), position)
    return anchor_before(last.frames, last.at, position)
