"""Status, promotion and rollback of a canary, judged by the reports of all its replicas."""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from sequencer.admin._canary_reports import Found, ReportReader, Reports
from sequencer.admin._canary_switch import switch_canary
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._switch import Switch, ignore
from sequencer.admin._waiting import wait_for
from sequencer.canary import CanaryReport, CanaryState, Gates, unmet, unmet_for_rollback
from sequencer.canary.differences import Difference
from sequencer.errors import FailedError
from sequencer.state_machine.versions import LogVersion

_ANSWER_S_MAX: Final = 5.0
"""Time in which a running replica takes a request and reports news."""
_TRIAL_S_MIN: Final = 30.0
"""Time for the trial of a rollback, unless the caller waits longer."""
_DEFAULT_GATES: Final = Gates()


class UnmetConditionsError(FailedError):
    """The reports of a canary do not allow its promotion or rollback. Nothing has changed.

    Attributes:
        unmet: The conditions that are not met, as sentences without a full stop.
    """

    def __init__(self, what: str, unmet: list[str], advice: str = "") -> None:
        super().__init__(f"{what}: {'; '.join(unmet)}. {advice}".strip())
        self.unmet = unmet


@dataclass(frozen=True, kw_only=True)
class CanaryStatus:
    """What the replicas of a new version have found.

    Attributes:
        version: Version of the replicas.
        replicas: Their reports, by number.
        unmet: What prevents the promotion, as sentences without a full stop; empty if the version is ready.
    """

    version: int
    replicas: tuple[CanaryReport, ...]
    unmet: tuple[str, ...]


class Canary:
    """The replicas of a version that runs beside the active one, or was promoted; `Service.canary` returns it.

    Each method reads the current reports of all replicas, on this host and on others. It raises `FailedError` if there
    is none.
    """

    def __init__(self, log: ServiceLog, reader: ReportReader, version: int | None) -> None:
        self._log, self._reader, self._version = log, reader, version

    def status(self, gates: Gates = _DEFAULT_GATES) -> CanaryStatus:
        """Return the reports, and what would make `promote` refuse with these conditions."""
        reports = self._reader.read(wait_for_leader=True)
        found = reports.of(self._version)
        reasons = _unmet_for_promotion(reports, found, gates, allow_unseen=False)
        replicas = tuple(one.report for one in found)
        return CanaryStatus(version=replicas[0].version, replicas=replicas, unmet=tuple(reasons))

    def reports(self) -> list[CanaryReport]:
        """Return the reports that can be read, by replica. Unlike `status`, this does not look for missing ones."""
        return [one.report for one in self._reader.read(wait_for_leader=False).of(self._version)]

    def differences(self) -> dict[int, list[Difference]]:
        """Return the first inputs that the version answers differently, with both answers, by replica."""
        return {report.replica: report.differences for report in self.reports()}

    def promote(
        self,
        gates: Gates = _DEFAULT_GATES,
        *,
        at: int = 0,
        allow_unseen: bool = False,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Promote the version if each of its replicas meets the conditions, and wait until it answers.

        Args:
            gates: The conditions; the operator for Kubernetes has the same ones.
            at: First position that the version answers; 0 for the next one.
            allow_unseen: Whether to accept that the reports of some replicas cannot be read.
            wait_s: Longest wait for each step: for the replicas, for the end of the previous epoch, and for an answer.
                0 returns once the switch is in the log.
            on_progress: Called once the switch is in the log, and after each further step.

        Raises:
            UnmetConditionsError: A condition is not met, or a report is missing.
            RefusedError: The cluster refuses the switch.
            FailedError: The switch is in the log, but a replica cannot continue the state.
            UnavailableError: There is no leader; or the switch is in the log, but has not happened in time.
        """
        reports = self._read_all(allow_unseen=allow_unseen)
        found = reports.of(self._version)
        version = found[0].report.version
        if reasons := _unmet_for_promotion(reports, found, gates, allow_unseen=allow_unseen):
            raise UnmetConditionsError(f"Version {version} is not ready", reasons)
        return switch_canary(self._log, self._reader, found, LogVersion.of(version), at, wait_s, on_progress)

    def rollback(
        self,
        *,
        may_lose: bool = False,
        at: int = 0,
        allow_unseen: bool = False,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Return to the code of the previous version, which continues the state. The same replicas run it.

        Each replica first tries this on a copy of its current state. The other arguments, and the errors, are those of
        `promote`.

        Args:
            may_lose: Whether to accept that the previous version drops attributes, timers or types of messages.
        """
        found = self._read_all(allow_unseen=allow_unseen).of(self._version)
        version = found[0].report.version
        asked_at = self._try_rollback([one for one in found if not one.is_stale], max(wait_s, _TRIAL_S_MIN))
        reports = self._read_all(allow_unseen=allow_unseen)
        found, what = reports.of(version), f"Version {version} of {self._log.name} is not rolled back"
        reasons = [
            f"replica {one.report.replica}: {why}"
            for one in found
            for why in unmet_for_rollback(one.report, since=asked_at.get(one.report.replica, math.inf))
        ]
        reasons += reports.missing(version, is_active=True, allow_unseen=allow_unseen or bool(reasons))
        trials = [one.report.way_back for one in found if one.report.way_back is not None]
        if len({(one.version, one.epoch) for one in trials}) > 1:
            reasons.append("the replicas are in different epochs; try again")
        if reasons:
            advice = "You can also deploy the corrected code as a higher version." if trials else ""
            raise UnmetConditionsError(what, reasons, advice)
        lost = ", ".join(dict.fromkeys(name for one in trials for name in one.lost))
        if lost and not may_lose:
            advice = (
                "Convert attributes in a method marked with `@migrates`, or accept the loss with --may-lose."
            )
            raise UnmetConditionsError(what, [f"version {trials[0].version} would lose {lost}"], advice)
        to = LogVersion(trials[0].version, version)
        return switch_canary(self._log, self._reader, found, to, at, wait_s, on_progress)

    def _read_all(self, *, allow_unseen: bool) -> Reports:
        """Read the reports for a decision, which needs the leader's list of replicas unless the caller waives it."""
        reports = self._reader.read(wait_for_leader=not allow_unseen)
        if reports.leader_error is not None and not allow_unseen:
            raise reports.leader_error
        return reports

    def _try_rollback(self, running: list[Found], wait_s: float) -> dict[int, float]:
        """Have the replicas try a rollback, and wait until no more trials are to be expected.

        Returns:
            Time of the request by each replica's own clock, by replica. Only a later trial counts.

        Raises:
            FailedError: A replica cannot be asked, or ignores the request.
        """
        asked_at = {}
        for one in running:
            if (time := self._reader.request_trial(one)) is None:
                raise _cannot_try(one)
            asked_at[one.report.replica] = time
        clock = self._log.admin.environment.clock
        began_s = clock.monotonic()
        # Shortly after a promotion or a restart, a replica may not report yet that it is active.
        patience_s = dict.fromkeys((CanaryState.ACTIVE, CanaryState.READING), wait_s)
        patience_s[CanaryState.COMPARING] = _ANSWER_S_MAX

        def is_over() -> bool:
            found = [one for one in self._reader.refresh(running) if not one.is_stale]
            waited_s = clock.monotonic() - began_s
            untried = [
                one.report.state
                for one in found
                if one.report.way_back is None or one.report.way_back.copied_at < asked_at[one.report.replica]
            ]
            if all(waited_s >= patience_s.get(state, 0.0) for state in untried):
                return True
            for one in found if waited_s > 2 * _ANSWER_S_MAX else ():
                if self._reader.is_request_pending(one):
                    raise _cannot_try(one)
            return False

        wait_for(is_over, clock=clock, timeout_s=wait_s)
        return asked_at


def _unmet_for_promotion(
    reports: Reports, found: list[Found], gates: Gates, *, allow_unseen: bool
) -> list[str]:
    first = found[0].report
    reasons = [f"replica {one.report.replica}: {why}" for one in found for why in unmet(one.report, gates)]
    is_active = first.state in {CanaryState.ACTIVE, CanaryState.RETURNED}
    return reasons + reports.missing(first.version, is_active=is_active, allow_unseen=allow_unseen)


def _cannot_try(one: Found) -> FailedError:
    return FailedError(
        f"Nothing is rolled back: replica {one.report.replica} does not try the rollback on its state. Releases before "
        "0.3.0 cannot do that; restart the replica with this release."
    )
