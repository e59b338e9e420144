"""Runs the `Computation` of a repair in a thread of the replica, and takes its results to the leader.

With large tables and a store, the thread uploads all rows before it reports. The export of the switch is then a link
behind that one, and each replica that has computed the same state converts its own. So the pause is short.

Invariant: the thread touches nothing of the replica, and whatever fails in it ends only the repair.
"""

import decimal
import logging
import math
from concurrent.futures import Future
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from sequencer import _native
from sequencer._records._switch_records import (
    Exported,
    ExportPurpose,
    ExportWanted,
    RepairWanted,
    SwitchRecord,
)
from sequencer._system._background import give_way, in_background
from sequencer.backup import ArchivedLog, LogArchive, hash_of
from sequencer.backup._store_race import silent_last
from sequencer.environment import Environment
from sequencer.errors import FailedError
from sequencer.hosting.exports import ExportUpload
from sequencer.service._leader._record_sender import RecordSender
from sequencer.service._repair._computation import Computation, Repaired
from sequencer.service._repair._log_facts import LogFacts, LogFeed
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
from sequencer.service._switching._export_chain import is_chained
from sequencer.service._switching._export_delivery import failed
from sequencer.service._switching._export_files import reason_of
from sequencer.service._switching._exporter import Exporter
from sequencer.service._switching._pending_switch import Pending
from sequencer.service.machine_loader import Machines, handled_schemas, native_of
from sequencer.state_machine._links import LoadedExport, load_export
from sequencer.state_machine._table_types import Tables
from sequencer.state_machine.exports import Parent, read_export
from sequencer.types import Position
from sequencer.verdict._values import RepairReport

_LOG = logging.getLogger(__name__)
_TASK_S: Final = 0.1
_IDLE_S: Final = 0.02
_SWITCH_IDLE_S: Final = 0.001
"""Longest task, and the pauses between two tasks: without a switch, and while clients wait for one."""
_ASK_AGAIN_S: Final = 2.0
_KEPT_S: Final = 900.0
"""Time for which a replica follows the log behind its report, so that the consent need not wait for all of it again."""
_UPLOAD_S: Final = 5.0
_UPLOADED_BYTES_PER_S: Final = 2 << 20
_TEXT_MAX: Final = 2000


class _Rows(NamedTuple):
    """An export with all rows, which no record names; the export of the switch does, as its parent."""

    parent: Parent
    tables: Tables
    upload: ExportUpload
    due_s: float

    def is_ready(self, now_s: float) -> bool:
        """Return whether a store has it, or the switch should do without one."""
        return self.upload.is_stored or self.upload.is_over or now_s >= self.due_s


class _Written(NamedTuple):
    exported: Exported
    path: Path
    own: LoadedExport | None


class _Repair:
    """What the thread works on; the replica reads the attributes only between two tasks."""

    def __init__(self, wanted: RepairWanted) -> None:
        self.wanted = wanted
        self.computation: Computation | None = None
        self.report: RepairReport | None = None
        self.rows: _Rows | None = None
        self.longest_s = 0.0
        """Time of the longest step, which has converted a whole state."""
        self.is_named = False
        """Whether an export that continues `rows` may be in the log."""
        self.is_dropped = False

    def discard_rows(self) -> None:
        if self.rows is not None and not self.is_named:
            self.rows.upload.discard()
        self.rows = None


class Repairs:
    """The part of one replica in repairs. Times are in seconds of a monotonic clock.

    Attributes:
        report: Progress or result of the newest request for this version; None without one.
        due_s: Time at which `turn` has work.
    """

    def __init__(
        self,
        settings: ServiceSettings,
        machines: Machines,
        snapshots: ReplicaSnapshots,
        *,
        records: RecordSender,
        exporter: Exporter,
        environment: Environment,
    ) -> None:
        self._settings, self._machines, self._snapshots = settings, machines, snapshots
        self._records, self._exporter, self._environment = records, exporter, environment
        self._clock = environment.clock.monotonic
        self._decimals = decimal.getcontext()
        """Rounding and traps that the code has set. Another thread has a context of its own."""
        self._executor = environment.executor("repair", 1)
        self._repair: _Repair | None = None
        self._task: Future[_Written | None] | None = None
        self._written: _Written | None = None
        self._request = Position(0)
        self._ask_s = self._drop_s = math.inf
        self.report: RepairReport | None = None
        self.due_s = math.inf

    @property
    def is_running(self) -> bool:
        """Whether a repair needs turns."""
        return self._repair is not None

    @property
    def finished(self) -> int:
        """Position of the request whose result `report` has; 0 for none."""
        return self.report.request if self.report is not None and self.report.is_done else 0

    def on_wanted(self, at: Position, wanted: RepairWanted) -> None:
        """Take a request. One that repeats the request before keeps what has been computed."""
        if at <= self._request:
            # A replica reads records again whenever it goes back in the log.
            return
        known, self._request = self._repair, at
        if known is None or replace(known.wanted, compares=wanted.compares) != wanted:
            self.close()
        if wanted.version == self._settings.version:
            self._repair = self._repair or _Repair(wanted)
            self._repair.wanted = wanted
            self.report = RepairReport(request=at, epoch=wanted.epoch)
            self._ask_s, self._drop_s, self.due_s = -math.inf, math.inf, 0.0

    def on_exported(self, logged: Exported) -> LoadedExport | None:
        """Take the export of a switch from the log; return the same state, if this replica has it."""
        written, self._written = self._written, None
        if written is None or self._repair is None:
            return None
        own = written.exported
        self._repair.is_named = own.replica == logged.replica
        is_same = (own.request, own.position, own.digest) == (logged.request, logged.position, logged.digest)
        return written.own if is_same else None

    def on_void(self) -> None:
        """Note that the pending switch has not happened."""
        self._written = None
        if self._repair is not None:
            self._repair.is_named = False

    def on_converted(self, at: Position) -> None:
        """End the repair if it was requested in front of a switch that has happened."""
        if at > self._request:
            self.close()

    def close(self) -> None:
        """End the repair, without waiting for its thread, which also frees its memory."""
        if (repair := self._repair) is not None:
            repair.is_dropped = True
            self._executor.submit(repair.discard_rows)
            # A handler that never returns must not hold up the next repair.
            self._executor = self._environment.executor("repair", 1)
        self._repair = self._task = self._written = self.report = None
        self.due_s = math.inf

    def turn(self, now_s: float, pending: Pending | None) -> None:
        """Take the result of the last task, and begin the next one."""
        if (repair := self._repair) is None:
            return
        is_wanted = (
            pending is not None and pending.is_repair and pending.record.version == repair.wanted.version
        )
        pause_s = _SWITCH_IDLE_S if is_wanted else _IDLE_S
        if self._task is not None and self._task.done():
            task, self._task = self._task, None
            try:
                written = task.result()
            except Exception as error:  # noqa: BLE001  # no repair may end the replica
                self._fail(repair, error)
                return
            awaited = pending.at if pending is not None and pending.export is None else None
            if written is not None and written.exported.request == awaited:
                self._written, repair.is_named = written, True
                self._exporter.deliver_for_switch(written.exported, written.path)
            self._take_report(repair, now_s)
        if now_s >= self._drop_s and pending is None:
            self.close()
            return
        if now_s >= self.due_s:
            self.due_s = now_s + pause_s
            # Behind the export, the conversion needs the interpreter.
            if self._task is None and (pending is None or (is_wanted and pending.export is None)):
                switch = None if pending is None else (pending.at, pending.record)
                work = in_background(self._work, switch is None)
                self._task = self._executor.submit(work, repair, self._request, switch)

    def _take_report(self, repair: _Repair, now_s: float) -> None:
        computation, report = repair.computation, repair.report
        assert computation is not None  # noqa: S101  # a task has ended
        if report is None or report.request != self._request:
            self.report = RepairReport(
                request=self._request, epoch=repair.wanted.epoch, position=computation.position
            )
        elif report is not self.report and (repair.rows is None or repair.rows.is_ready(now_s)):
            self.report, self._drop_s = report, now_s + _KEPT_S
        if computation.wants_export and now_s >= self._ask_s:
            self._ask_s = now_s + _ASK_AGAIN_S
            self._records.send(ExportWanted(purpose=ExportPurpose.REHEARSAL, version=repair.wanted.version))

    def _fail(self, repair: _Repair, error: Exception) -> None:
        why = reason_of(error).rstrip(".")[:_TEXT_MAX]
        _LOG.error("the state cannot be repaired", extra={"facts": {"why": why}})
        self.close()
        self.report = RepairReport(
            request=self._request, epoch=repair.wanted.epoch, is_done=True, problem=why
        )

    # In the thread.

    def _work(
        self, repair: _Repair, request: int, switch: tuple[int, SwitchRecord] | None
    ) -> _Written | None:
        computation = repair.computation = repair.computation or self._begin(repair.wanted)
        until_s, at = self._clock() + _TASK_S, None if switch is None else switch[0]
        with decimal.localcontext(self._decimals):
            while not repair.is_dropped and (began_s := self._clock()) < until_s:
                has_worked = computation.step(request, at, compares=bool(repair.wanted.compares))
                repair.longest_s = max(repair.longest_s, self._clock() - began_s)
                if switch is not None and (repaired := computation.finish(*switch)) is not None:
                    return self._export(repair, switch[0], repaired)
                if not has_worked:
                    break
                give_way()
            report = computation.report
            if report is not None and (repair.report is None or repair.report.request != report.request):
                repair.discard_rows()
                repair.rows = None if report.problem else self._store_rows(computation, request)
                repair.report = replace(report, seconds=repair.longest_s)
        return None

    def _begin(self, wanted: RepairWanted) -> Computation:
        if native_of(self._machines) is not None:
            raise FailedError("a state machine in Rust cannot be repaired")
        settings, snapshots = self._settings, self._snapshots

        def feed() -> LogFeed:
            archives = [LogArchive(one, cluster=settings.cluster) for one in snapshots.stores]
            return LogFeed(settings, self._environment, ArchivedLog(archives, silent_last), wanted.position)

        facts = LogFacts(
            feed(), settings.service, wanted, self._exporter.stores, handled_schemas(self._machines)
        )
        path = settings.state / f"repair-of-epoch-{wanted.epoch}.jsonl"
        return Computation(wanted, facts, feed(), snapshots.loader, path)

    def _store_rows(self, computation: Computation, request: int) -> _Rows | None:
        # Several replicas that must send equal exports cannot continue rows of different positions.
        if not self._exporter.stores or self._settings.agree > 1:
            return None
        draft = computation.draft()
        if not is_chained(draft.running):
            return None
        # Each replica deletes its own rows unless they are needed, so their hash must differ from that of the others.
        draft = draft._replace(export=replace(draft.export, k=self._settings.replica))
        pieces = draft.chained(None, {}, give_way)
        names = [one.name for one in pieces.body.machines]
        parent = Parent(request, hash_of(pieces), sum(map(len, pieces)))
        record = Exported(replica=0, epoch=0, position=computation.position, k=0, **parent._asdict())
        tables = {(names[one.machine], one.name): one.table for one in pieces.tables}
        due_s = self._clock() + _UPLOAD_S + parent.size / _UPLOADED_BYTES_PER_S
        return _Rows(parent, tables, self._exporter.stores.save(pieces, record, is_lasting=True), due_s)

    def _export(self, repair: _Repair, at: int, repaired: Repaired) -> _Written:
        # The leader takes no export from the number of a replica that has diverged.
        replica = _native.successor_number(self._settings.replica)
        place = Exported(
            request=at, replica=replica, epoch=repaired.epoch, position=repaired.position, k=repaired.k
        )
        if (draft := repaired.draft) is None:
            return _Written(failed(place, repaired.problem), self._exporter.new_path(), None)
        if (rows := repair.rows) is None or not rows.upload.is_stored:
            return _Written(*self._exporter.write(place, draft.pieces), None)
        link = b"".join(draft.chained(rows.parent, rows.tables, tuple))
        # The rows of the parent are clones, so applying the link copies only the pages that it changes.
        clones = {key: one._replace(rows=one.rows.copy(), own=None) for key, one in rows.tables.items()}
        own = load_export(read_export(link), clones)
        return _Written(*self._exporter.write(place, lambda: [link]), own)
