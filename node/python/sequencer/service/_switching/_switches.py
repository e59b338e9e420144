"""What a replica does at the typed records of its service; docs/internals/switches.md describes the protocol.

1. At `switch`, every kernel holds in front of the record, and the replica reads ahead for the decision.
2. An active replica exports its state once the log has its last output. For a repair, the next version does: `_repair`.
3. At `exported`, a replica of the next version converts the state, and votes with the digest: `_pending_switch`.
4. At `void`, every kernel goes on from the record. At `converted`, a replica with the code of the next version goes on
   with the converted state, and all others become standbys.

Steps 2 and 3 are taken only at the end of the log. So a replica that reads a switch that is already decided does
nothing but follow the decision, on the same path.

Invariants:
1. The next version has no kernel before `converted`, so it sends nothing earlier.
2. A replica goes on with a converted state only if its digest is the one in the log.
"""

import logging
import math
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from sequencer._records._switch_records import (
    Base,
    Converted,
    ExportPart,
    ExportPurpose,
    ExportWanted,
    Record,
    RepairWanted,
    SwitchRecord,
    Void,
    VoidReason,
)
from sequencer._system._stop_requests import interruptibly
from sequencer.environment import Environment
from sequencer.errors import SequencerError
from sequencer.hosting.exports import ExportReader, LoggedExport
from sequencer.service._divergence import converted_error
from sequencer.service._follower import Follower
from sequencer.service._leader._record_sender import RecordSender
from sequencer.service._log_reader import LogReader
from sequencer.service._mode import Mode, Stage
from sequencer.service._readiness import LAG_BYTES_MAX
from sequencer.service._repair._repairs import Repairs
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
from sequencer.service._switching._base_schedule import BaseSchedule
from sequencer.service._switching._export_files import Amend
from sequencer.service._switching._exporter import Exporter
from sequencer.service._switching._held_tables import HeldTables
from sequencer.service._switching._pending_switch import Converter, Pending
from sequencer.state_machine import MisuseError
from sequencer.state_machine.exports import Query, read_export
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_FRESH_REQUESTS: Final = 6
"""The leader takes exports only for its last 8 requests, and more may come during an export."""
_LINK_WAIT_S: Final = 0.5
"""Time that a replica which would export all rows leaves to another one, which may need only a link."""


class Switches:
    """The part of one replica in switches and exports. Times are in seconds of a monotonic clock.

    Args:
        code: Digest of the replica's code, which an approval names.
        queries: Returns recent queries, whose answers a rehearsal compares.
        on_export: Called with each export for a rehearsal or for samples.
    """

    def __init__(
        self,
        settings: ServiceSettings,
        follower: Follower,
        *,
        snapshots: ReplicaSnapshots,
        reader: LogReader,
        records: RecordSender,
        exporter: Exporter,
        tables: HeldTables,
        repairs: Repairs,
        environment: Environment,
        code: str,
        queries: Callable[[], Sequence[Query]],
        on_export: Callable[[LoggedExport], None],
    ) -> None:
        self._settings = settings
        self._follower = follower
        self._start = follower.start
        self._snapshots = snapshots
        self._reader = reader
        self._records = records
        self._exporter = exporter
        self._tables = tables
        self._repairs = repairs
        self._environment = environment
        self._converter = Converter(
            settings, follower, snapshots=snapshots, records=records, tables=tables, code=code
        )
        self._queries = queries
        self._on_export = on_export
        self._newest_requests = deque([0] * _FRESH_REQUESTS, _FRESH_REQUESTS)
        self._exports = ExportReader(exporter.stores)
        self._bases = BaseSchedule()
        self._pending: Pending | None = None

    @property
    def is_pending(self) -> bool:
        """Whether the replica has read a switch, and not yet its decision."""
        return self._pending is not None

    @property
    def has_handed_over(self) -> bool:
        """Whether the log has the state for a pending switch, which other replicas are converting."""
        pending = self._pending
        return (
            pending is not None
            and pending.export is not None
            and not self._start.is_own(pending.record.version)
        )

    @property
    def cluster_version(self) -> int:
        """Version of the cluster when the replica last asked the leader; 0 if it is unknown."""
        return 0 if self._start.found is None else self._start.found.cluster_version

    @property
    def due_s(self) -> float:
        """Time at which `turn` has work."""
        if self._pending is not None and self._pending.fetch is not None and not self._pending.has_voted:
            return 0.0
        return min(self._exporter.due_s if self._exporter.is_busy else math.inf, self._repairs.due_s)

    def on_kernel(self) -> None:
        """Forget what concerned the previous kernel."""
        self._end()
        self._exporter.forget_chain()

    # Reading records.

    def read(self, frames: bytes, at: Position, records: Sequence[tuple[Position, Position, Record]]) -> None:
        """Pass a part of the log to the follower, and process each of its records in front of that frame.

        Raises:
            DivergenceError: The log has switched to this version, with another state than this replica computes.
            SequencerError: The same, but this replica cannot fetch or convert the state.
        """
        reader = self._reader
        # Each step may make the replica read from another position, and the rest of this part does not count then.
        subscription, begin = reader.subscriptions, at
        for start, end, record in records:
            self._pass(frames[begin - at : start - at], begin)
            if reader.subscriptions == subscription:
                self._take(start, end, record)
            if reader.subscriptions == subscription:
                self._pass(frames[start - at : end - at], start)
            if reader.subscriptions != subscription:
                return
            begin = end
        self._pass(frames[begin - at :], begin)

    def _pass(self, frames: bytes, at: Position) -> None:
        if self._pending is not None:
            self._pending.keep(frames, at)
        self._follower.read(frames, at)

    def _take(self, at: Position, end: Position, record: Record) -> None:
        follower, pending = self._follower, self._pending
        if at < follower.read_to:
            return
        follower.read_to = end
        export = self._exports.take(at, record)
        match record:
            case SwitchRecord() if not record.is_frame_switch:
                self._on_switch(at, record)
            case ExportWanted():
                self._on_wanted(at, record)
            case RepairWanted() if at >= self._start.end:
                self._repairs.on_wanted(at, record)
            case ExportPart():
                self._exporter.on_part(record)
            case Void() if pending is not None and record.request == pending.at:
                self._on_void(pending, record)
            case Converted() if pending is not None and record.request == pending.at:
                self._on_converted(pending, record, at)
            case _ if export is not None:
                self._on_exported(export)
            case _:
                pass

    def _on_switch(self, at: Position, record: SwitchRecord) -> None:
        follower, origin = self._follower, self._start.origin
        # After a halt, an epoch begins before its switch. So its replicas meet that one again, and earlier ones.
        if record.epoch <= follower.kernel.epoch:
            return
        if follower.stage is Stage.RESTORING and origin is not None and at != origin.request:
            return
        _LOG.info("a switch to %s begins", LogVersion.read(record.version), extra={"facts": {"position": at}})
        self._pending = Pending(at, record, self._environment.clock.monotonic())
        self._exporter.clear()
        follower.hold()
        if follower.stage is Stage.STANDING_BY and self._start.is_own(record.version):
            follower.stage = Stage.CONVERTING

    def _on_wanted(self, at: Position, request: ExportWanted) -> None:
        follower, kernel = self._follower, self._follower.kernel
        if not kernel.is_in_charge:
            return
        is_current = follower.mode is Mode.RUNNING and at >= max(
            self._start.end, self._reader.commit - LAG_BYTES_MAX
        )
        if is_current:
            self._newest_requests.append(at)
        if request.purpose is not ExportPurpose.BASE:
            self._exporter.want(at, request)
            # The canary then compares all messages behind its request.
            if is_current and self._exporter.is_wanted:
                self._rehearse(Mode.RUNNING, self._environment.clock.monotonic())
        elif (
            is_current
            and kernel.awaited is None
            and request.version == LogVersion.read(kernel.epoch_version).version
        ):
            self._exporter.export_base(at, request, kernel)

    def _on_exported(self, export: LoggedExport) -> None:
        record, request, pending, origin = export.record, export.request, self._pending, self._start.origin
        is_rehearsal = isinstance(request, ExportWanted) and request.purpose is ExportPurpose.REHEARSAL
        if is_rehearsal and pending is not None:
            # The switch has overtaken it, and may continue the link before. So it is no part of the chain.
            return
        # A request that the reader has not seen may have been one for a rehearsal.
        if is_rehearsal or request is None:
            self._exporter.on_rehearsed(export, LogVersion.read(self._follower.kernel.epoch_version).version)
        differs = self._exporter.finish(record)
        if self._follower.dispute is not None:
            # The replicas are known to differ, and the first export counts.
            self._follower.dispute.on_exported()
            differs = False
        if differs:
            facts = {"position": record.position, "replica": record.replica}
            _LOG.error("another replica has exported another state than this one", extra={"facts": facts})
        if pending is not None and record.request == pending.at:
            pending.export, pending.own = export, self._repairs.on_exported(record)
            if differs:
                text = (
                    f"replicas {record.replica} and {self._settings.replica} have exported different states"
                )
                self._records.send(Void(request=pending.at, reason=VoidReason.DIFFERS, text=text))
        elif self._follower.stage is Stage.RESTORING:
            if origin is not None and record.request == origin.request:
                self._restore(export, is_usable=self._start.has_code(origin.version))
        elif isinstance(request, ExportWanted) and request.purpose is not ExportPurpose.BASE:
            self._on_export(export)
        elif isinstance(request, ExportWanted) and not record.problem:
            self._start.note_base(record.epoch)
            if self._follower.kernel.stopped is not None and record.epoch > self._follower.kernel.epoch:
                # Another version has taken over, so this replica can stand by instead of waiting for a skip.
                self._follower.way.ask_leader()
            if differs:
                # The marker shows which replica is wrong, and the others then replace the base.
                self._start.base_epoch = 0
                self._snapshots.markers.demand()

    def _restore(self, export: LoggedExport, *, is_usable: bool) -> None:
        """Go on with the unconverted state in the export at the base; otherwise do without the base."""
        follower = self._follower
        snapshot = read_export(interruptibly(export.load)).snapshot if is_usable else None
        if snapshot is None:
            self._start.origin = None
            follower.restart()
            return
        _LOG.info("starting from the base", extra={"facts": {"position": export.record.position}})
        try:
            kernel = self._snapshots.loader.kernel(snapshot, follower.skips)
        except MisuseError as error:
            if self._start.is_due:
                raise
            follower.way.fall_back(str(error))
            return
        follower.read_to = Position(0)
        follower.adopt(kernel)

    def _on_void(self, pending: Pending, void: Void) -> None:
        follower = self._follower
        self._end()
        self._exporter.on_void(pending.at)
        self._repairs.on_void()
        facts = {"position": pending.at, "reason": void.reason.value, "why": void.text}
        _LOG.warning(
            "the switch to %s is void", LogVersion.read(pending.record.version), extra={"facts": facts}
        )
        if follower.stage is Stage.CONVERTING:
            follower.stage = Stage.STANDING_BY
        else:
            follower.resume()

    def _on_converted(self, pending: Pending, converted: Converted, at: Position) -> None:
        follower, start = self._follower, self._start
        assert pending.export is not None  # noqa: S101  # the leader admits `converted` only behind `exported`
        self._end()
        self._repairs.on_converted(at)
        start.note(converted, is_transfer=pending.is_transfer)
        facts = {"epoch": converted.epoch, "start": converted.start}
        _LOG.info("%s answers from now on", LogVersion.read(converted.version), extra={"facts": facts})
        if start.has_code(converted.version) and (pending.continued or not self._converter.obstacle(pending)):
            self._adopt(pending, converted, at)
        elif follower.stage is Stage.RESTORING:
            # The version that the base continues may return by a rewind, with the state that it has exported.
            is_own = pending.record.continues == self._settings.version and not pending.is_repair
            self._restore(pending.export, is_usable=is_own)
        elif (
            follower.stage.has_state
            and not (start.is_own(converted.version) or start.has_code(converted.version))
            and start.keeps_state(at, is_active=follower.kernel.is_in_charge)
        ):
            follower.resume()
        else:
            follower.release()

    def _adopt(self, pending: Pending, converted: Converted, at: Position) -> None:
        follower, start = self._follower, self._start
        try:
            continued = pending.continued or self._converter.convert(pending)
            if continued.digest != converted.digest:
                raise converted_error(converted, continued.digest, replica=self._settings.replica)
        except SequencerError as error:
            if start.is_own(converted.version):
                raise
            follower.way.fall_back(str(error))
            return
        continued.kernel.expect_rules(converted.epoch, converted.rules)
        origin = Base(Position(converted.start), converted.epoch, converted.version, pending.at)
        frames = pending.between(continued.kernel.position, at)
        follower.adopt(continued.kernel, origin if pending.is_transfer else None, frames=frames)
        self._tables.clear()

    def _end(self) -> None:
        self._pending = None
        self._exporter.clear()
        self._records.cancel(Converted)
        self._records.cancel(Void)

    # Acting at the end of the log.

    def turn(self, now_s: float, mode: Mode, *, is_current: bool) -> None:
        """Export, convert, vote and request a base, as far as it is due.

        Args:
            is_current: Whether the whole log has been read, and a leader accepts outputs.
        """
        pending, exporter, kernel = self._pending, self._exporter, self._follower.kernel
        self._repairs.turn(now_s, pending)
        if pending is not None and self._reader.has_read_all:
            if pending.export is None:
                self._export(pending, mode, now_s)
            elif not pending.has_voted and self._start.is_own(pending.record.version):
                self._converter.vote(pending, pending.export)
        elif exporter.is_wanted and self._reader.has_read_all:
            self._rehearse(mode, now_s)
        elif (
            self._start.lacks_base(kernel.epoch)
            and is_current
            and mode is Mode.RUNNING
            and kernel.is_in_charge
            and kernel.awaited is None
            and not exporter.is_exporting
            and self._bases.is_due(kernel.epoch, now_s)
        ):
            version = LogVersion.read(kernel.epoch_version).version
            self._records.send(ExportWanted(purpose=ExportPurpose.BASE, version=version))
        if exporter.is_busy:
            exporter.turn(now_s)
        else:
            exporter.rest(now_s, is_running=mode is Mode.RUNNING)
        self._tables.turn(now_s)

    def _rehearse(self, mode: Mode, now_s: float) -> None:
        follower = self._follower
        kernel, ahead = follower.kernel, follower.ahead
        if not kernel.is_in_charge or (kernel.stopped is not None and (ahead is None or ahead.differs)):
            self._exporter.clear()
        elif self._exporter.send_samples(kernel, self._queries()):
            pass
        elif (oldest := self._exporter.due()[0])[0] < self._newest_requests[0]:
            # It has waited for a rollback, while others were answered.
            self._exporter.drop(oldest[0])
            self._records.send(oldest[1])
        elif self._may_export(mode, now_s) and (source := follower.source()) is not None:
            self._exporter.begin(kernel, source, self._queries(), self._amend(mode))

    def _may_export(self, mode: Mode, now_s: float) -> bool:
        dispute = self._follower.dispute
        return mode.exports if dispute is None else dispute.may_export(mode, now_s)

    def _amend(self, mode: Mode) -> Amend | None:
        dispute = self._follower.dispute
        return None if dispute is None else partial(dispute.amend, mode=mode)

    def _export(self, pending: Pending, mode: Mode, now_s: float) -> None:
        follower = self._follower
        kernel, ahead = follower.kernel, follower.ahead
        place = kernel.position, 0 if follower.dispute is None else follower.dispute.last_k
        if self._exporter.gives_up_link():
            pending.exported = None
        if pending.is_repair or pending.exported == place or not self._may_export(mode, now_s):
            return
        if ahead is None or not (ahead.is_complete or mode is Mode.CONTRADICTING):
            return
        if now_s < pending.began_s + _LINK_WAIT_S and self._exporter.lacks_head(kernel):
            return
        problem = ahead.unreadable(pending.record.schemas, before=pending.at)
        if (kernel.stopped is not None or follower.dispute is not None) and not pending.is_transfer:
            problem = f"the active version has halted at {kernel.position}: repeat the switch"
        if (source := (lambda: kernel) if problem else follower.source()) is not None:
            pending.exported = place
            self._exporter.export_for_switch(
                pending.at, pending.record, kernel, source, problem, self._amend(mode)
            )
