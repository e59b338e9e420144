"""Judges and switches a canary without the leader's verdict: by the reports that its replicas serve themselves.

This serves clusters below version 3, replicas of releases before 0.3.0, and connections without an admin endpoint. Each
replica must pass the same conditions as in a verdict, but the switch is a frame, so only replicas with `--previous` or
`--recompute` can take part.
"""

import math
from typing import Final, NoReturn

from sequencer._problems import Problem
from sequencer.admin._frame_switch._canary_reports import Found, ReportReader, Reports
from sequencer.admin._frame_switch._canary_switch import follow_frame, send_frame
from sequencer.admin._log import Appended
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._switch import Switch, read_switch
from sequencer.admin._switch_request import REHEARSAL_S, SwitchRequest, UnmetConditionsError
from sequencer.admin._waiting import wait_for
from sequencer.canary import CanaryReport, CanaryState, Gates, unmet_for_rollback
from sequencer.canary._report import Unmet, find_unmet, unequal_conversions
from sequencer.errors import FailedError, RefusedError
from sequencer.state_machine.versions import LogVersion
from sequencer.verdict import advise

_ANSWER_S_MAX: Final = 5.0
"""Time in which a running replica takes a request and reports news."""
_REPORT_S_MAX: Final = 10.0
"""Longest wait for reports of the current end of the log."""


class PageCanary:
    """The methods of `Canary`, which describes them. Each raises `FailedError` if it finds no report.

    Args:
        lacking: What the leader would need to give a verdict, with the next step.
    """

    def __init__(
        self, log: ServiceLog, reader: ReportReader, version: int | None, *, lacking: Problem
    ) -> None:
        self._log, self._reader, self._version = log, reader, version
        self._lacking = lacking
        self._needs = lacking.within("A canary without --previous or --recompute needs ")

    def status(self, gates: Gates) -> tuple[tuple[CanaryReport, ...], tuple[str, ...]]:
        """Return the reports, and what prevents the promotion."""
        reports = self._reader.read(wait_for_leader=True)
        found = self._of(reports, self._version)
        reasons = [one.text for one in _unmet_for_promotion(reports, found, gates, allow_unseen=False)]
        return tuple(one.report for one in found), tuple(reasons)

    def reports(self) -> list[CanaryReport]:
        """Return the reports that can be read."""
        return [one.report for one in self._of(self._reader.read(wait_for_leader=False), self._version)]

    def promote(self, request: SwitchRequest) -> Switch:
        """Promote the version if each of its replicas meets the conditions."""
        if request.code:
            raise self._lacking.within("Nothing is promoted: --code needs ").error(FailedError)
        gates, allow_unseen, wait_s = request.gates, request.terms.allow_unseen, request.wait_s
        found: list[Found] = []
        reasons: list[str] = []

        def is_decided() -> bool:
            reports = self._read_all(allow_unseen=allow_unseen)
            found[:] = self._of(reports, self._version)
            unmet = _unmet_for_promotion(reports, found, gates, allow_unseen=allow_unseen)
            reasons[:] = (one.text for one in unmet)
            # The replicas begin the round that compares the state by themselves.
            return not unmet or not all(one.awaits_round for one in unmet)

        wait_for(is_decided, clock=self._log.admin.environment.clock, timeout_s=wait_s or REHEARSAL_S)
        version = found[0].report.version
        if reasons:
            differing = max(one.report.differing for one in found)
            advice = " ".join(dict.fromkeys(advise(one.report, gates, differing) for one in found))
            raise UnmetConditionsError(f"Version {version} is not ready", reasons, advice)
        return self._switch(found, LogVersion.of(version), request)

    def refuse_transfer(self) -> NoReturn:
        """Refuse a forced promotion, which only the leader can begin."""
        raise self._lacking.within(f"Version {self._version} is not promoted: that needs ").error(FailedError)

    def rollback(self, request: SwitchRequest, *, to: int | None, may_lose: bool) -> Switch:
        """Have the active replicas try the code of the previous version on their state, and then run it."""
        if to is not None:
            raise self._lacking.within("Nothing is rolled back: --to-version needs ").error(FailedError)
        allow_unseen, wait_s = request.terms.allow_unseen, request.wait_s
        found = self._of(self._read_all(allow_unseen=allow_unseen), self._version)
        version = found[0].report.version
        asked_at = self._try_rollback([one for one in found if not one.is_stale], wait_s or REHEARSAL_S)
        reports = self._read_all(allow_unseen=allow_unseen)
        found, what = self._of(reports, version), f"Version {version} of {self._log.name} is not rolled back"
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
        return self._switch(found, LogVersion(trials[0].version, version), request)

    def _of(self, reports: Reports, version: int | None) -> list[Found]:
        """Return the reports of a version.

        Invariant: no frame promotes a standby, because it would compute a state of its own instead of continuing one.
        """
        try:
            found = reports.of(version)
        except FailedError as error:
            raise FailedError(f"{error} {self._needs.render()}") from error
        if any(one.report.is_standby for one in found):
            raise self._needs.error(FailedError)
        return found

    def _switch(self, found: list[Found], to: LogVersion, request: SwitchRequest) -> Switch:
        def refresh() -> list[CanaryReport]:
            found[:] = self._reader.refresh(found)
            return [one.report for one in found]

        switch = read_switch(self._log, self._send(found, to, request.at), version=to.version, at=request.at)
        return follow_frame(self._log, switch, to, refresh, request.wait_s, request.on_progress)

    def _send(self, found: list[Found], to: LogVersion, at: int) -> Appended:
        if to.version == to.runner and not found[0].report.continues:
            return send_frame(self._log, to, at=at, seen=None)
        seen = min(one.report.epoch for one in found)
        try:
            return send_frame(self._log, to, at=at, seen=seen)
        except RefusedError as error:
            newest = error.facts.get("newest")
            if error.kind == "epoch_changed" and isinstance(newest, int) and self._stay_in(seen, found):
                # A cancelled switch has used this number. If it is still pending, the leader refuses again.
                return send_frame(self._log, to, at=at, seen=newest)
            raise

    def _stay_in(self, epoch: int, found: list[Found]) -> bool:
        """Return whether all replicas report this epoch at the current end of the log."""
        end = max(one.report.position for one in found)
        for at, frames in self._log.admin.log.read_to_end(end):
            end = at + len(frames)

        def read_at_end() -> list[CanaryReport] | None:
            reports = [one.report for one in self._reader.refresh(found)]
            return reports if all(one.position >= end for one in reports) else None

        reports = wait_for(read_at_end, clock=self._log.admin.environment.clock, timeout_s=_REPORT_S_MAX)
        return reports is not None and all(one.epoch == epoch for one in reports)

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
) -> list[Unmet]:
    first = found[0].report
    reasons = [
        why._replace(text=f"replica {one.report.replica}: {why.text}")
        for one in found
        for why in find_unmet(one.report, gates)
    ]
    reasons += unequal_conversions([one.report for one in found if one.report.state is CanaryState.COMPARING])
    is_active = first.state in {CanaryState.ACTIVE, CanaryState.RETURNED}
    missing = reports.missing(first.version, is_active=is_active, allow_unseen=allow_unseen)
    return [*reasons, *(Unmet("report_missing", one) for one in missing)]


def _cannot_try(one: Found) -> FailedError:
    return FailedError(
        f"Nothing is rolled back: replica {one.report.replica} does not try the rollback on its state. Releases before "
        "0.3.0 cannot do that; restart the replica with this release."
    )
