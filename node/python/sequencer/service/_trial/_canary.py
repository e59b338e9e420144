"""Canary in the process of a replica: compares its version with the active one, and makes reports.

The replica sends the report to the leader. It also writes it to its state directory, once per second and at once after
news, for its own next start and for commands of earlier releases.

Invariants:
1. A replica that still reads the past says only that. Its trial begins in the active epoch.
2. A restart of the same code forgets no finding. A version that recomputes its state finds them again, because it takes
   no snapshot before its promotion.
3. Only a replica with the active version's state writes `canary.json`.
"""

import logging
import math
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from sequencer._records._switch_records import (
    ExportPurpose,
    ExportWanted,
    Objection,
    Record,
    SwitchRecord,
    read_records,
)
from sequencer.canary import CanaryReport, CanaryState, Expectation, OutsideGate, Recount, Trial, WayBack
from sequencer.canary._report import NO_ROUND
from sequencer.canary._workers import LocalWorker
from sequencer.canary.decoding import NO_CLASSES
from sequencer.canary.report_file import REPORT, STANDBY_REPORT, read_report, write_report
from sequencer.hosting.exports import LoggedExport
from sequencer.service._declared_outputs import DeclaredOutputs
from sequencer.service._processing_times import ProcessingTimes
from sequencer.service._readiness import LAG_BYTES_MAX
from sequencer.service._trial._canary_invariants import InvariantChecks
from sequencer.service._trial._canary_objections import Objections
from sequencer.service._trial._canary_rounds import RoundDriver
from sequencer.service._trial._canary_workers import WorkerProcesses
from sequencer.service._trial._digest_check import DigestCheck
from sequencer.service._trial._outside_gates import OutsideGates
from sequencer.service._trial._way_back_checks import WayBackChecks
from sequencer.service.machine_loader import Machines, Previous, python_machines
from sequencer.state_machine import BadInputReason, Diverged, Kernel
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer.service._host import Host

_LOG = logging.getLogger(__name__)
_WRITE_EVERY_S: Final = 1.0
_WRITE_AGAIN_S: Final = 0.02
"""Time between two reports with news."""
_LOGGED_MAX: Final = 10
_OTHER_VERSION: Final = (BadInputReason.TOO_NEW, BadInputReason.NO_UPCASTER)
_FIRST_ROUND_S: Final = 5.0
"""Longest wait for the first round before a canary calls itself ready; the active version may be down."""


class ReplicaCanary:
    """Canary of one replica. Times are in seconds of a monotonic clock.

    Args:
        host: The replica.
        machines: State machines of its version.
        previous: State machines of previous versions, by version.
        expectations: Intended differences.
        outside: Conditions that other systems decide.
        recomputes: Whether the version computes its own state from the start of the log.
        standby: Whether the replica was started as a canary without `previous`.

    Attributes:
        clock: Clock of the replica.
        report: Newest report; None before the first one.
    """

    def __init__(
        self,
        host: Host,
        machines: Machines,
        previous: Previous,
        expectations: Sequence[Expectation] = (),
        outside: Sequence[OutsideGate] = (),
        *,
        recomputes: bool = False,
        standby: bool = False,
    ) -> None:
        settings = self._settings = host.settings
        self._host, self._expectations, self.clock = host, expectations, host.environment.clock
        own = python_machines(machines)
        self._machines = [*own, *(one for classes in previous.values() for one in classes)]
        self._has_previous, self._may_have_state = bool(previous), bool(previous) or recomputes
        self._recomputes = recomputes and not previous
        self._is_candidate, self._has_answered = standby or bool(previous), False
        self._workers = WorkerProcesses()
        # An expectation may name an output that only the active version has a class for.
        self._outputs = (
            DeclaredOutputs(settings, host.requests, self.clock.monotonic()) if expectations else None
        )
        self._declared = NO_CLASSES if self._outputs is None else self._outputs.classes
        # Workers measure with their copy of `timing`, and return the samples.
        timing, self._timing = ProcessingTimes(self.clock.monotonic), ProcessingTimes(self.clock.monotonic)
        self.trial = Trial(
            settings.service,
            self._machines,
            expectations,
            apply=timing.apply_frames,
            clock=self.clock.monotonic,
            reads=host.reads,
            take_timings=lambda: [timing.recent.popleft() for _ in range(len(timing.recent))],
            start_worker=self._workers.start if host.environment.forks else LocalWorker,
            declared=self._declared,
        )
        self._timing.recent = self.trial.timings
        self._rounds = RoundDriver(host, self.trial, self._workers.has_copies)
        self._recount: Recount | None = None
        self._invariants = InvariantChecks(host.environment)
        self._objections = Objections(settings.version, host.identity.code)
        self._starts, self._continues, self._epoch = 1, 0, host.epoch
        self._resume()
        self._began: tuple[Position | None, float] = (None, 0.0)
        """Position and time at which the comparison began."""
        self._written_s: float | None = None
        self._written: object = None
        self._logged = len(self.trial.differences)
        self.report: CanaryReport | None = None
        self.way_back = WayBackChecks(settings, own, previous, host.environment)
        self.outside = OutsideGates(outside, host.environment)
        self.restart()

    def _resume(self) -> None:
        settings = self._settings
        known = read_report(settings.state / REPORT) or read_report(settings.state / STANDBY_REPORT)
        if known is None or (known.version, known.service) != (settings.version, settings.name):
            return
        # Reports of release 0.2.0 do not name their code.
        is_same = known.code in {"", self._host.identity.program}
        self._continues = known.continues
        if is_same and known.declared == [one.name for one in self._expectations]:
            self._starts = known.starts + 1
        if is_same and not self._recomputes:
            self.trial.resume(known)
            self.trial.rehearsal = known.rehearsal

    def restart(self) -> None:
        """Drop all rounds: the replica has another kernel or role, or reads the log from another position."""
        host = self._host
        # After a promotion, the first answers go first: `_follow` finds the new epoch later, and ends the workers.
        if not (host.kernel.is_in_charge and host.epoch != self._epoch):
            self._rounds.restart()
            self._epoch = host.epoch
        self._has_caught_up, self._first_round_s = False, -math.inf
        self._digests = DigestCheck(self._settings.service, host.requests.request_marker)
        if host.is_standby:
            self._recount = None
        elif self._recount is not None and self._has_answered:
            # After its promotion, the replica needs the kept outputs for a take-over.
            self._recount.restart()
        elif self._recomputes and isinstance(host.kernel, Kernel):
            self._recount = Recount(
                self._settings.service, host.kernel, self._machines, self._expectations, self._declared
            )
            host.snapshots.is_recounting = self._recount.is_whole

    def close(self) -> None:
        """End the workers, and wait for other copies of the process."""
        self._rounds.close()
        self._workers.wait()
        self._invariants.close()
        self.way_back.close()

    @property
    def is_busy(self) -> bool:
        """Whether background work is about to finish, so that the replica should not wait long for the log."""
        return self._rounds.is_busy and not self._host.switches.is_pending

    @property
    def is_working(self) -> bool:
        """Whether it compares the next message, or need not, because its version is not new."""
        return not self._is_new or (self.report is not None and self.report.state is CanaryState.COMPARING)

    @property
    def awaits_round(self) -> bool:
        """Whether the first round is about to begin. A message that arrives before it is never compared."""
        return not self.trial.has_begun and self.clock.monotonic() < self._first_round_s

    @property
    def _observer(self) -> Kernel | None:
        """The kernel, if it has the present state of another version."""
        kernel = self._host.kernel
        if self._host.is_standby or not isinstance(kernel, Kernel) or kernel.stopped is not None:
            return None
        return kernel if kernel.is_observer else None

    @property
    def _is_on_trial(self) -> bool:
        """Whether another version answers, whose state this replica would continue."""
        kernel = self._host.kernel
        return self._host.is_standby or (isinstance(kernel, Kernel) and kernel.is_observer)

    def read(self, frames: bytes, at: Position) -> None:
        """Take a part of the log. The kernel, if there is one, has applied it."""
        kernel, records = self._host.kernel, read_records(frames, at, service=self._settings.service)
        if self._outputs is not None:
            self._outputs.read(frames, at, self.clock.monotonic())
        for *_, record in records:
            if isinstance(record, Objection):
                self._objections.read(record)
            elif isinstance(record, SwitchRecord) and self._host.switches.is_pending:
                self._workers.hold(self.clock.monotonic())
        if self._recount is not None and isinstance(kernel, Kernel):
            if kernel.is_in_charge:
                self._has_answered, self._host.snapshots.is_recounting = True, False
            elif kernel.stopped is None:
                self._recount.read(kernel, frames, at)
        elif self._follow():
            if (observer := self._observer) is not None and self._digests.epoch != observer.epoch:
                self._digests.read(frames, at)
            self._rounds.read(frames, at, records, observer)
        elif self._has_caught_up and any(self._asks_for_return(record) for *_, record in records):
            self.way_back.ask()

    def _asks_for_return(self, record: Record) -> bool:
        """Return whether a record asks the active replicas to try previous code in their own process."""
        if not isinstance(record, ExportWanted):
            return False
        return record.purpose is ExportPurpose.SAMPLES and record.version < self._settings.version

    def on_export(self, export: LoggedExport) -> None:
        """Take an export that answers a request in the log, whoever has made that request."""
        if self._follow() and export.record.epoch == self._host.epoch:
            self._rounds.on_export(export, is_observer=self._observer is not None)

    def _follow(self) -> bool:
        """Adapt the trial to the current epoch; return whether it runs."""
        host = self._host
        if host.epoch != self._epoch:
            self._epoch, self._first_round_s = host.epoch, -math.inf
            self._rounds.restart()
        # fault: trial-begins-in-an-earlier-epoch/1
        if not (self._has_caught_up and self._is_on_trial):
            return False
        # fault: trial-begins-in-an-earlier-epoch/2
        self.trial.follow(LogVersion.read(host.active_version).version)
        return True

    def turn(self, now_s: float) -> None:
        """Continue the checks, and make a report if it is due."""
        host, kernel = self._host, self._host.kernel
        self._has_caught_up |= host.reader.has_read_all and host.epoch > 0
        self._workers.turn(now_s)
        if self._outputs is not None:
            self._outputs.turn(now_s)
        if self._follow():
            self._try(now_s)
        elif self._has_caught_up and kernel.is_in_charge:
            self._has_answered = True
        elif self._has_caught_up and self._recount and isinstance(kernel, Kernel) and kernel.stopped is None:
            self._invariants.turn(kernel, now_s)
        state, _ = self._state()
        if isinstance(kernel, Kernel):
            is_active = state is CanaryState.ACTIVE and host.lag_bytes <= LAG_BYTES_MAX
            self.way_back.turn(kernel, host.snapshots.schemas, now_s, is_active=is_active)
        self._log_differences()
        news = (
            state,
            host.epoch,
            self._logged,
            self.trial.revision,
            self._rounds.upkeep.prepared_for,
            self.trial.overdue_at,
            self._digests.epoch,
            self.way_back.newest,
        )
        wait_s = _WRITE_EVERY_S if news == self._written else _WRITE_AGAIN_S
        if self._written_s is None or now_s - self._written_s >= wait_s:
            self._written_s, self._written = now_s, news
            self._tell(self.write(now_s), now_s)

    def _try(self, now_s: float) -> None:
        """Let the trial go on, unless a switch needs the replica."""
        host, observer = self._host, self._observer
        if host.switches.is_pending:
            return
        is_candidate = self._is_candidate and self._is_new
        if is_candidate and self._first_round_s == -math.inf:
            self._first_round_s = now_s + _FIRST_ROUND_S
        self._rounds.turn(now_s, is_observer=observer is not None, is_candidate=is_candidate)
        if (
            observer is not None
            and self._digests.epoch != observer.epoch
            and not observer.observed_difference
        ):
            snapshots = host.snapshots
            self._digests.turn(snapshots.marked, observer.epoch, now_s, is_marking=snapshots.is_marking)

    @property
    def _is_higher(self) -> bool:
        return self._settings.version > LogVersion.read(self._host.active_version).version

    @property
    def _is_new(self) -> bool:
        """Whether the version is higher than the active one, and has never answered."""
        return self._is_higher and not self._has_answered

    def _log_differences(self) -> None:
        differences = (self._recount or self.trial).differences
        for one in differences[self._logged : _LOGGED_MAX]:
            facts = {"position": one.position, "cause": one.cause, "what": one.what.value}
            _LOG.warning("the new version answers an input differently", extra={"facts": facts})
        self._logged = len(differences)

    def _tell(self, report: CanaryReport, now_s: float) -> None:
        """Pass a report on to the log, if it has findings, and to other systems."""
        is_judged = self._follow() and self._is_higher
        if is_judged and (objection := self._objections.due(report, now_s)) is not None:
            self._host.records.send(objection)
        if report.state is CanaryState.COMPARING:
            counts = {"compared": report.compared, "different": report.differing, "expected": report.expected}
            names = {"service": report.service, "version": report.version, "replica": report.replica}
            self.outside.turn(
                names | counts | {"position": report.position, "seconds": round(report.seconds)}
            )

    def write(self, now_s: float) -> CanaryReport:
        """Make a report, and have it written in the background."""
        report = self.report = self._make(now_s)
        write = partial(
            write_report,
            self._settings.state,
            msgspec.json.encode(report),
            has_state=self._may_have_state and not self._host.is_standby,
        )
        self._host.snapshots.chores.rewrite("report", write)
        return report

    def _state(self) -> tuple[CanaryState, str]:
        """Return the state, with the problem if there is one."""
        kernel, trial = self._host.kernel, self.trial
        if kernel.stopped is not None:
            return CanaryState.FAILED, str(kernel.stopped)
        if not self._has_caught_up:
            return CanaryState.READING, ""
        if self._recount is not None and not kernel.is_in_charge:
            if not self._recount.is_whole:
                return CanaryState.FAILED, (
                    "it has continued from a snapshot, so it has not compared all past messages; stop it, remove "
                    f"{self._settings.state}, and start it again"
                )
            if self._invariants.violations is None:
                return CanaryState.READING, "it has not run its invariants yet"
            return CanaryState.COMPARING, ""
        if not (self._is_on_trial or kernel.is_in_charge):
            return CanaryState.FAILED, "another version answers, and this replica has a state of its own"
        if not self._is_on_trial:
            has_returned = isinstance(kernel, Kernel) and kernel.acting.version != kernel.version
            return CanaryState.RETURNED if has_returned else CanaryState.ACTIVE, ""
        if not trial.has_rounds and kernel.observed_difference is None:
            return CanaryState.READING, NO_ROUND
        return (CanaryState.FAILED, problem) if (problem := trial.problem) else (CanaryState.COMPARING, "")

    def _make(self, now_s: float) -> CanaryReport:
        host, settings, trial, recount = self._host, self._settings, self.trial, self._recount
        kernel, found = host.kernel, recount or trial
        if self._began[0] != found.since:
            self._began = found.since, now_s
        if self._has_caught_up and self._is_on_trial:
            self._continues = LogVersion.read(host.active_version).version
        elif self._has_caught_up and isinstance(kernel, Kernel) and kernel.stopped is None:
            self._continues = kernel.continued_version() if self._has_previous else 0
        state, problem = self._state()
        new_us, active_us = _us(self._timing.p99_s), _us(host.timing.p99_s)
        observer = self._observer
        return CanaryReport(
            cluster=settings.cluster,
            service=settings.name,
            version=settings.version,
            replica=settings.replica,
            replicas=settings.replicas,
            code=host.identity.program,
            is_standby=host.is_standby,
            state=state,
            problem=problem,
            continues=self._continues,
            epoch=host.epoch,
            position=host.position,
            lag_bytes=host.lag_bytes,
            since=found.since or Position(0),
            seconds=0.0 if found.since is None else now_s - self._began[1],
            starts=self._starts,
            declared=[one.name for one in self._expectations],
            messages=dict(found.messages),
            differences=list(found.differences),
            newer=list(found.newer.values()),
            mismatches=list(trial.mismatches.values()),
            violations=trial.violations if recount is None else self._invariants.violations or [],
            broken=list(trial.broken) if recount is None else [],
            overdue_at=trial.overdue_at,
            unreadable=0 if recount is None else sum(kernel.bad_input_counts[one] for one in _OTHER_VERSION),
            rehearsal=found.rehearsal,
            rounds=trial.rounds,
            prepared_for=self._rounds.upkeep.prepared_for,
            round_every_s=trial.pace.every_s if recount is None else 0.0,
            control=_control(kernel) if isinstance(kernel, Kernel) else "",
            awaits_digest=observer is not None and self._digests.epoch != observer.epoch,
            own_p99_us=new_us,
            p99_us=None if new_us is None or active_us is None or observer is None else (new_us, active_us),
            outside=self.outside.closed,
            way_back=self._way_back(),
        )

    def _way_back(self) -> WayBack | None:
        """Return the newest trial of a rollback, with attributes that the promotion has dropped."""
        found, rehearsal = self.way_back.newest, self.trial.rehearsal
        if found is None or rehearsal is None:
            return found
        return msgspec.structs.replace(found, lost=list(dict.fromkeys(found.lost + rehearsal.lost)))


def _us(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds * 1e6, 1)


def _control(kernel: Kernel) -> str:
    found = kernel.observed_difference
    if found is None:
        return ""
    what = "the state" if found.what is Diverged.DIGEST else f"output {found.k}"
    return (
        f"the replica's copy of {kernel.acting} differs from the log in {what} of epoch {found.epoch}, caused at "
        f"{found.cause}: the copy is wrong, or that version is not deterministic; after you correct the copy, "
        "remove the replica's state directory"
    )
