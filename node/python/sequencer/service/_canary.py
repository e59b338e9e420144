"""Canary in the process of a replica: compares its version with the active one, and writes reports.

The report is `canary.json` in the state directory. It is written once per second, and at once after news.

Invariants:
1. A replica that still reads the past says only that. Its trial begins in the active epoch.
2. A restart of the same code forgets no difference. A version that recomputes its state finds them again, because it
   takes no snapshot before its promotion.
"""

import contextlib
import logging
import os
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from sequencer.canary import CanaryReport, CanaryState, Expectation, OutsideGate, Recount, Trial, WayBack
from sequencer.canary.report_file import REPORT, read_report
from sequencer.service._canary_findings import CanaryCode
from sequencer.service._digest_check import DigestCheck
from sequencer.service._outside_gates import OutsideGates
from sequencer.service._processing_times import ProcessingTimes
from sequencer.service._readiness import LAG_BYTES_MAX
from sequencer.service._way_back_checks import WayBackChecks
from sequencer.service.machine_loader import Previous
from sequencer.state_machine import Diverged, Kernel, StateMachine
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer.service._host import Host

_LOG = logging.getLogger(__name__)
_WRITE_EVERY_S: Final = 1.0
_WRITE_AGAIN_S: Final = 0.1
"""Time between two reports with news."""
_LOGGED_MAX: Final = 10


class Canary:
    """Canary of one replica. Times are in seconds of a monotonic clock.

    Args:
        host: The replica, before it applies the log.
        machines: State machines of its version.
        previous: State machines of previous versions, by version. Without any, the version recomputes its state.
        expectations: Intended differences.
        outside: Conditions that other systems decide.

    Attributes:
        clock: Clock of the replica.
        report: Newest report; None before the first one.
        reported_at: Time of that report, in seconds since 1970.
    """

    def __init__(
        self,
        host: "Host",
        machines: Sequence[type[StateMachine]],
        previous: Previous,
        expectations: Sequence[Expectation] = (),
        outside: Sequence[OutsideGate] = (),
    ) -> None:
        assert isinstance(host.kernel, Kernel)  # noqa: S101  # the caller has looked
        settings = self._settings = host.settings
        self._host = host
        self._path = settings.state / REPORT
        self._machines = [*machines, *(one for classes in previous.values() for one in classes)]
        self._expectations = expectations
        self.clock = host.environment.clock
        self._own_timing = ProcessingTimes(self.clock.monotonic)
        self._code = CanaryCode(settings.state, self._machines)
        known = read_report(self._path)
        if known is not None and (known.version, known.service) != (settings.version, settings.name):
            known = None
        self._starts = 1 + (0 if known is None else known.starts)
        self._continues = 0 if known is None else known.continues
        self._rehearsal = None if known is None or self._code.has_changed else known.rehearsal
        """Last rehearsal of the same code before the restart."""
        self._has_answered = False
        self.trial: Trial | Recount = Trial(
            settings.service,
            self._machines,
            expectations,
            apply=self._own_timing.apply_frames,
            clock=self.clock.monotonic,
        )
        if not previous:
            self._recount(host.kernel)
        elif known is not None and not self._code.has_changed:
            self.trial.resume(known)
        self._follow(host.kernel)
        self._began: tuple[Position | None, float] = (None, 0.0)
        """Position and time at which the comparison began."""
        self._written_s: float | None = None
        self._written: object = None
        self._told = len(self.trial.differences)
        self.report: CanaryReport | None = None
        self.reported_at = 0.0
        self.way_back = WayBackChecks(settings, machines, previous, host.environment)
        self.outside = OutsideGates(outside, host.environment)

    def close(self) -> None:
        """Wait for a trial of the rollback that is still running."""
        self.way_back.close()

    def _recount(self, kernel: Kernel) -> None:
        self.trial = Recount(self._settings.service, kernel, self._machines, self._expectations)
        self._host.snapshots.is_recounting = self.trial.is_whole

    def _follow(self, kernel: Kernel) -> None:
        """Adapt to a kernel that has just started."""
        self._kernel = kernel
        self._has_caught_up = False
        self._digests = DigestCheck(self._settings.service, self._host.requests.request_marker)

    def read(self, kernel: Kernel, frames: bytes, at: Position) -> None:
        """Compare a part of the log that the replica has applied."""
        if isinstance(self.trial, Recount):
            if kernel.is_in_charge:
                self._has_answered, self._host.snapshots.is_recounting = True, False
                return
        elif not kernel.is_observer or not self._has_caught_up:
            return
        elif self._digests.epoch != kernel.epoch:
            self._digests.read(frames, at)
        self.trial.read(kernel, frames, at)
        for difference in self.trial.differences[self._told : _LOGGED_MAX]:
            facts = {
                "position": difference.position,
                "cause": difference.cause,
                "what": difference.what.value,
            }
            _LOG.warning("the new version answers an input differently", extra={"facts": facts})
        self._told = len(self.trial.differences)

    def turn(self, kernel: Kernel, now_s: float, *, lag_bytes: int) -> None:
        """Continue the checks, and write the report if it is due."""
        if kernel is not self._kernel:
            self._follow(kernel)
            # After a skip. After its promotion, the replica needs the kept outputs for a take-over.
            if isinstance(self.trial, Recount) and not self._has_answered:
                self._recount(kernel)
        self._has_caught_up |= self._host.reader.has_read_all and kernel.is_registered
        if (
            isinstance(self.trial, Trial)
            and self._has_caught_up
            and kernel.is_observer
            and kernel.stopped is None
        ):
            self.trial.turn(kernel)
            if self._digests.epoch != kernel.epoch and kernel.observed_difference is None:
                self._digests.turn(self._host.snapshots.marked, kernel.epoch, now_s)
        state, _ = self._state(kernel)
        is_active = state is CanaryState.ACTIVE and lag_bytes <= LAG_BYTES_MAX
        self.way_back.turn(kernel, self._host.snapshots.schemas, now_s, is_active=is_active)
        news = (state, kernel.epoch, self._told, self._digests.epoch, self.way_back.newest)
        wait_s = _WRITE_EVERY_S if news == self._written else _WRITE_AGAIN_S
        if self._written_s is None or now_s - self._written_s >= wait_s:
            self._written_s, self._written = now_s, news
            self.write(kernel, now_s, lag_bytes=lag_bytes)
            if (described := self._describe()) is not None:
                self.outside.turn(described)

    def write(self, kernel: Kernel, now_s: float, *, lag_bytes: int) -> None:
        """Write the report. If the disk fails, the replica continues: it may be about to answer."""
        self.report, self.reported_at = self._make(kernel, now_s, lag_bytes), self.clock.time()
        temporary = self._path.with_suffix(".new")
        try:
            temporary.write_bytes(msgspec.json.encode(self.report))
            # Readers take the age of the report from the file. Some file systems keep their own time.
            with contextlib.suppress(OSError):
                os.utime(temporary, (self.reported_at, self.reported_at))
            temporary.replace(self._path)
            self._code.record()
        except OSError as error:
            _LOG.error("the canary's report cannot be written", extra={"facts": {"why": error.strerror}})

    def _state(self, kernel: Kernel) -> tuple[CanaryState, str]:
        """Return the state, with the problem if there is one."""
        trial = self.trial
        if kernel.stopped is not None:
            return CanaryState.FAILED, str(kernel.stopped)
        if not self._has_caught_up:
            return CanaryState.READING, ""
        if isinstance(trial, Recount) and not kernel.is_in_charge:
            if trial.is_whole:
                return CanaryState.COMPARING, ""
            return CanaryState.FAILED, (
                "it has continued from a snapshot, so it has not compared all past messages; stop it, remove "
                f"{self._settings.state}, and start it again"
            )
        if not kernel.is_observer:
            return CanaryState.ACTIVE if kernel.acting.version == kernel.version else CanaryState.RETURNED, ""
        if trial.rehearsal is not None and trial.rehearsal.problem:
            return CanaryState.FAILED, trial.rehearsal.problem
        return CanaryState.READING if trial.since is None else CanaryState.COMPARING, ""

    def _make(self, kernel: Kernel, now_s: float, lag_bytes: int) -> CanaryReport:
        trial, settings = self.trial, self._settings
        if self._began[0] != trial.since:
            self._began = trial.since, now_s
        if isinstance(trial, Recount):
            self._continues = 0
        elif self._has_caught_up and kernel.stopped is None:
            self._continues = kernel.continued_version()
        state, problem = self._state(kernel)
        new_s, active_s = self._own_timing.p99_s, self._host.timing.p99_s
        return CanaryReport(
            cluster=settings.cluster,
            service=settings.name,
            version=settings.version,
            replica=settings.replica,
            state=state,
            continues=self._continues,
            epoch=kernel.epoch,
            position=kernel.position,
            lag_bytes=lag_bytes,
            since=trial.since or Position(0),
            seconds=0.0 if trial.since is None else now_s - self._began[1],
            starts=self._starts,
            messages=trial.messages,
            differences=trial.differences,
            control=_control(kernel),
            rehearsal=trial.rehearsal or self._rehearsal,
            p99_us=None if new_s is None or active_s is None else (_us(new_s), _us(active_s)),
            problem=problem,
            outside=self.outside.closed,
            newer=list(trial.newer.values()),
            awaits_digest=kernel.is_observer and self._digests.epoch != kernel.epoch,
            way_back=self._way_back(),
            replicas=settings.replicas,
        )

    def _way_back(self) -> WayBack | None:
        """Return the newest trial of a rollback, with attributes that the promotion has dropped."""
        found, rehearsal = self.way_back.newest, self.trial.rehearsal or self._rehearsal
        if found is None or rehearsal is None:
            return found
        return msgspec.structs.replace(found, lost=list(dict.fromkeys(found.lost + rehearsal.lost)))

    def _describe(self) -> dict[str, object] | None:
        """Return the canary as other systems see it; None unless it compares."""
        report = self.report
        if report is None or report.state is not CanaryState.COMPARING:
            return None
        counts = {"compared": report.compared, "different": report.differing, "expected": report.expected}
        names = {"service": report.service, "version": report.version, "replica": report.replica}
        return names | counts | {"position": report.position, "seconds": round(report.seconds)}


def _us(seconds: float) -> float:
    return round(seconds * 1e6, 1)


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
