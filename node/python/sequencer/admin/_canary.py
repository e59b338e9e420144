"""Status, promotion, rollback and abort of a version, as the leader's verdict allows them.

1. The leader computes the verdict from the reports of all replicas (`sequencer.verdict`).
2. Unless that verdict rules the switch out, the replicas rehearse it once more, on the current state.
3. The leader judges again, and appends the switch for the epoch and the code of that verdict.
4. The caller waits until the log has decided the switch, and the service answers.

Clusters below version 3, and replicas of releases before 0.3.0, give no verdict. `_canary_pages` serves them.
"""

import contextlib
import dataclasses
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

import msgspec

from sequencer._switch_records import SwitchKind, SwitchMethod
from sequencer.admin._canary_pages import PageCanary
from sequencer.admin._canary_reports import ReportReader
from sequencer.admin._canary_switch import UnmetConditionsError, follow_frame, send_frame
from sequencer.admin._log import Appended
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._service_routes import ServiceRoutes, as_fields
from sequencer.admin._switch import Switch, ignore, read_switch
from sequencer.admin._switch_decision import follow_switch
from sequencer.admin._waiting import wait_for
from sequencer.canary import CanaryReport, Gates
from sequencer.canary.differences import Difference
from sequencer.errors import FailedError, RefusedError, SequencerError, UnavailableError
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, Position
from sequencer.verdict import Terms, Verdict
from sequencer.verdict.service_facts import RECORD_METHODS

_REHEARSAL_S_MIN: Final = 30.0
"""Time for a rehearsal, unless the caller waits longer."""
_DEFAULT_GATES: Final = Gates()


@dataclass(frozen=True, kw_only=True)
class CanaryStatus:
    """What the replicas of a new version have found.

    Attributes:
        version: Version of the replicas.
        replicas: Their reports, by number.
        unmet: What prevents the promotion, as sentences without a full stop; empty if the version is ready.
        verdict: The leader's verdict, with the pause, the losses and advice; None if the cluster is below version 3,
            or if the replicas are of a release before 0.3.0.
    """

    version: int
    replicas: tuple[CanaryReport, ...]
    unmet: tuple[str, ...]
    verdict: Verdict | None = None


@dataclass(frozen=True, kw_only=True)
class _Request:
    """The arguments that all switches share; `Canary.promote` describes them."""

    terms: Terms
    gates: Gates = _DEFAULT_GATES
    code: str = ""
    at: int = 0
    timeout_s: float = 0.0
    wait_s: float
    on_progress: Callable[[Switch], None]


class Canary:
    """The replicas of a version that runs beside the active one, or was promoted; `Service.canary` returns it.

    Each method judges the current reports of all replicas, wherever these run.
    """

    def __init__(self, log: ServiceLog, reader: ReportReader, version: int | None) -> None:
        self._log, self._reader, self._version = log, reader, version
        self._routes = ServiceRoutes(log)
        self._lacking = ""
        """What the leader needs for a verdict, if the last call got none."""

    def status(
        self,
        gates: Gates = _DEFAULT_GATES,
        *,
        may_lose: bool | Sequence[str] = False,
        reinstate: bool = False,
    ) -> CanaryStatus:
        """Return the reports, and what would make `promote` refuse with these arguments.

        Raises:
            FailedError: No replica of the version runs.
        """
        terms = Terms(version=self._version or 0, may_lose=_names(may_lose), reinstate=reinstate)
        if (verdict := self._ask(terms, gates, waits=False)) is None:
            replicas, unmet = self._pages().status(gates)
            return CanaryStatus(version=replicas[0].version, replicas=replicas, unmet=unmet)
        replicas = self._comparisons(verdict)
        return CanaryStatus(version=verdict.version, replicas=replicas, unmet=verdict.unmet, verdict=verdict)

    def reports(self) -> list[CanaryReport]:
        """Return the reports that can be read, by replica. Unlike `status`, this does not look for missing ones."""
        verdict = self._ask(Terms(version=self._version or 0), _DEFAULT_GATES, waits=False)
        return self._pages().reports() if verdict is None else list(self._comparisons(verdict))

    def differences(self) -> dict[int, list[Difference]]:
        """Return the first inputs that the version answers differently, with both answers, by replica."""
        return {report.replica: report.differences for report in self.reports()}

    def promote(
        self,
        gates: Gates = _DEFAULT_GATES,
        *,
        may_lose: bool | Sequence[str] = False,
        reinstate: bool = False,
        code: str = "",
        at: int = 0,
        allow_unseen: bool = False,
        timeout_s: float = 0.0,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Promote the version if each of its replicas meets the conditions, and wait until it answers.

        If the active version has halted, the new one continues in front of that message, and nothing is compared. If a
        switch to the version is pending already, this call waits for that one.

        Args:
            gates: The conditions; the operator for Kubernetes has the same ones.
            may_lose: Whether to accept that the version drops attributes or timers; or the names of those that it may
                drop, from `Verdict.lost`.
            reinstate: Whether to accept a version that was aborted or rolled back.
            code: `Verdict.code` of the replicas that the caller has approved; empty for those that run now.
            at: First position that the version answers; 0 for the next one. Only for replicas with `--previous` or
                `--recompute`.
            allow_unseen: Whether to accept that some replicas send no report.
            timeout_s: Longest pause, after which the switch is void; 0 to derive it from the rehearsal.
            wait_s: Longest wait for each step: for the switch, and for an answer. 0 returns once the switch is in the
                log.
            on_progress: Called once the switch is in the log, and after each further step.

        Raises:
            UnmetConditionsError: A condition is not met, or a report is missing. Nothing has changed.
            RefusedError: The cluster refuses the switch.
            SwitchVoidError: The switch did not happen, and the previous version goes on.
            FailedError: A switch by a frame is in the log, but a replica cannot continue the state.
            UnavailableError: There is no leader; or the switch is in the log, but has not happened in time; or it has
                happened, and the service does not answer.
        """
        terms = Terms(
            version=self._version or 0,
            may_lose=_names(may_lose),
            reinstate=reinstate,
            allow_unseen=allow_unseen,
            is_planned=at > 0,
        )
        request = _Request(
            terms=terms,
            gates=gates,
            code=code,
            at=at,
            timeout_s=timeout_s,
            wait_s=wait_s,
            on_progress=on_progress,
        )
        if (switch := self._switch(request)) is not None:
            return switch
        if code:
            raise FailedError(f"Nothing is promoted: --code needs {self._lacking}.")
        return self._pages().promote(
            gates, at, allow_unseen=allow_unseen, wait_s=wait_s, on_progress=on_progress
        )

    def rollback(
        self,
        *,
        to: int | None = None,
        may_lose: bool | Sequence[str] = False,
        reinstate: bool = False,
        at: int = 0,
        allow_unseen: bool = False,
        timeout_s: float = 0.0,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Return to older code, which continues the present state; also if the active version has halted.

        Replicas of the older version take over. If none runs, and the active replicas have its code through
        `--previous`, they run it themselves. The other arguments, and the errors, are those of `promote`.

        Args:
            to: Version to return to; None for the one that the active version has continued, according to the log.
            may_lose: Whether to accept that the older version drops attributes, timers or types of messages.
        """
        terms = Terms(
            version=to or 0,
            rollback=True,
            may_lose=_names(may_lose),
            reinstate=reinstate,
            allow_unseen=allow_unseen,
            is_planned=at > 0,
        )
        request = _Request(terms=terms, at=at, timeout_s=timeout_s, wait_s=wait_s, on_progress=on_progress)
        if (switch := self._switch(request)) is not None:
            return switch
        if to is not None:
            raise FailedError(f"Nothing is rolled back: --to needs {self._lacking}.")
        return self._pages().rollback(
            at, may_lose=may_lose is True, allow_unseen=allow_unseen, wait_s=wait_s, on_progress=on_progress
        )

    def abort(self) -> int:
        """Withdraw the version, so that nobody promotes it, and cancel a pending switch to it. Return the version.

        Its replicas go on until they are stopped.

        Raises:
            FailedError: The version is active, or no new version runs.
        """
        self._routes.require("An abort")
        view = self._routes.view()
        pending = 0 if view.switch is None else view.switch.version
        version = self._version or pending or self._routes.verdict(Terms(), _DEFAULT_GATES).version
        name = self._log.name
        if self._version is None and version in (0, view.version, view.run_by):
            raise FailedError(
                f"No new version of {name} runs. Name one with --version to withdraw it nevertheless."
            )
        if version in (view.version, view.run_by):
            raise FailedError(
                f"Version {version} is active, so it cannot be aborted. Return to the previous version with "
                f"`sequencer service canary rollback {name}`."
            )
        if view.switch is not None and version == pending:
            self._routes.post("void", epoch=view.switch.epoch, text="the version was aborted")
        elif view.until is not None and view.next_run_by == version:
            self._log.send(FrameKind.CANCEL, epoch=view.newest_epoch)
        self._routes.post("withdraw", version=version)
        return version

    def _force(self, *, may_lose: bool, wait_s: float, on_progress: Callable[[Switch], None]) -> Switch:
        """Transfer the state to the version without comparing anything; for `Service.force_promote`."""
        terms = Terms(
            version=self._version or 0,
            may_lose=_names(may_lose),
            reinstate=True,
            allow_unseen=True,
            force=True,
        )
        switch = self._switch(_Request(terms=terms, wait_s=wait_s, on_progress=on_progress))
        if switch is None:
            raise FailedError(f"Version {self._version} is not promoted: that needs {self._lacking}.")
        return switch

    def _pages(self) -> PageCanary:
        return PageCanary(self._log, self._reader, self._version, lacking=self._lacking)

    def _ask(self, terms: Terms, gates: Gates, *, waits: bool) -> Verdict | None:
        """Return the leader's verdict; None if the replicas must be asked themselves.

        Args:
            waits: Whether the caller needs the leader. Otherwise the replicas' own reports will do without one.
        """
        try:
            self._lacking = self._routes.why_unusable()
            verdict = None if self._lacking else self._routes.verdict(terms, gates)
        except (UnavailableError, RefusedError) as error:
            if waits:
                raise
            self._lacking = f"the leader's verdict ({str(error).rstrip('.')})"
            return None
        if verdict is not None and verdict.lacks_reports and verdict.method is not SwitchMethod.TRANSFER:
            self._lacking = "replicas of release 0.3.0 or later: restart them with this release"
            return None
        return verdict

    def _comparisons(self, verdict: Verdict) -> tuple[CanaryReport, ...]:
        if not verdict.reports:
            what = f"version {verdict.version}" if self._version else "a new version"
            advice = " ".join(verdict.advice) or "Start one with `sequencer service canary start`."
            raise FailedError(f"No replica of {what} of {self._log.name} was found. {advice}")
        return tuple(one.canary for one in verdict.reports if one.canary is not None)

    def _switch(self, request: _Request) -> Switch | None:
        """Judge, rehearse and make a switch; return None if the leader has no verdict."""
        if (pending := self._pending(request.terms)) is not None:
            return self._follow(pending, request)
        if (verdict := self._ask(request.terms, request.gates, waits=True)) is None:
            return None
        self._check_request(verdict, request)
        terms = msgspec.structs.replace(request.terms, version=verdict.version)
        approved = verdict
        if verdict.may_rehearse:
            verdict, terms = self._rehearse(verdict, terms, request)
        if not verdict.is_ready:
            raise self._unmet(verdict, request.terms)
        if request.at:
            return self._switch_later(verdict, request)
        body = as_fields(terms) | {"gates": as_fields(request.gates), "timeout_s": request.timeout_s}
        try:
            appended, facts = self._routes.post("switch", **body, epoch=approved.epoch, code=approved.code)
        except RefusedError as error:
            if error.kind != "not_ready_to_switch":
                raise
            refused = msgspec.structs.replace(verdict, unmet=tuple(error.body["facts"]["unmet"]))
            raise self._unmet(refused, request.terms) from error
        except UnavailableError as error:
            raise UnavailableError(
                f"{error} Repeat this command: it waits for the switch if that is in the log.",
                retry_after_s=1.0,
            ) from error
        start = appended.position or Position(0)
        switch = Switch(
            request=appended,
            version=verdict.version,
            epoch=facts["epoch"],
            start=start,
            lost=verdict.lost,
            run_by=verdict.run_by,
        )
        if facts["method"] in RECORD_METHODS:
            return self._follow(switch, request)
        frame = self._log.find(start, lambda one: one.kind == FrameKind.PROMOTE, "The frame of the switch")
        return self._follow_frame(dataclasses.replace(switch, start=frame.at), verdict, request)

    def _pending(self, terms: Terms) -> Switch | None:
        """Return the pending switch if it is the one that the caller asks for."""
        pending = None if self._routes.why_unusable() else self._routes.view().switch
        if pending is None or terms.version not in (0, pending.version):
            return None
        if terms.rollback != (pending.kind is SwitchKind.ROLLBACK):
            return None
        request = Appended(outcome="already_admitted", last=pending.epoch)
        return Switch(
            request=request,
            version=pending.version,
            epoch=pending.epoch,
            start=Position(pending.at),
            run_by=pending.run_by,
        )

    def _check_request(self, verdict: Verdict, request: _Request) -> None:
        """Refuse a request that is about another switch than the verdict."""
        name, unmet, advice = self._log.name, "", ""
        if request.terms.rollback and self._version not in (None, verdict.continues, verdict.run_by):
            unmet = f"version {self._version} is not active, but version {verdict.continues}"
        elif not request.terms.rollback and verdict.kind is SwitchKind.ROLLBACK:
            unmet = f"it is not above the active version {verdict.continues}"
            advice = f"Return to it with `sequencer service canary rollback {name} --to {verdict.version}`."
        elif request.code and verdict.code and request.code != verdict.code:
            unmet = f"its replicas have the code {verdict.code}, and not {request.code}"
            advice = f"See what they have found with `sequencer service canary status {name}`."
        elif request.at and verdict.method is SwitchMethod.TRANSFER:
            unmet, advice = "a transfer of the state cannot be planned for a position", "Omit --at."
        if unmet:
            raise self._unmet(
                msgspec.structs.replace(verdict, unmet=(unmet,), advice=(advice,)), request.terms
            )

    def _rehearse(self, verdict: Verdict, terms: Terms, request: _Request) -> tuple[Verdict, Terms]:
        """Have the replicas rehearse the switch now. Return the verdict on that, and the terms that demand it."""
        _, facts = self._routes.post("rehearse", version=verdict.version, is_planned=terms.is_planned)
        terms = msgspec.structs.replace(terms, rehearsed_since=facts["position"])
        epoch, wait_s = verdict.epoch, max(request.wait_s, _REHEARSAL_S_MIN) + 2 * (verdict.pause_s or 0.0)

        def is_over() -> bool:
            nonlocal verdict
            verdict = self._routes.verdict(terms, request.gates)
            # The reports of a replica are stale while it converts a large state, which is no reason to give up.
            is_futile = not verdict.may_rehearse and (verdict.is_blocked or not verdict.reports)
            return verdict.rehearsed_at is not None or verdict.epoch != epoch or is_futile

        if not wait_for(is_over, clock=self._log.admin.environment.clock, timeout_s=wait_s):
            advice = f"The rehearsal has not ended in {wait_s:.0f} s. See the logs of the replicas, or raise --wait."
            verdict = msgspec.structs.replace(verdict, advice=(*verdict.advice, advice))
        return verdict, terms

    def _switch_later(self, verdict: Verdict, request: _Request) -> Switch:
        """Plan a switch for a position. Only a frame can do that."""
        to = LogVersion(verdict.version, verdict.run_by or verdict.version)
        seen = None if verdict.method is SwitchMethod.FRAME_RECOMPUTED else verdict.epoch
        appended = send_frame(self._log, to, at=request.at, seen=seen)
        return self._follow_frame(
            read_switch(self._log, appended, version=to.version, at=request.at), verdict, request
        )

    def _follow(self, switch: Switch, request: _Request) -> Switch:
        return follow_switch(
            self._log, self._routes, switch, wait_s=request.wait_s, on_progress=request.on_progress
        )

    def _follow_frame(self, switch: Switch, verdict: Verdict, request: _Request) -> Switch:
        to = LogVersion(verdict.version, verdict.run_by or verdict.version)
        known = {one.replica: one for one in self._comparisons(verdict)}

        def refresh() -> list[CanaryReport]:
            """Return the newest report of each replica. One that has gone keeps its last report."""
            with contextlib.suppress(SequencerError):
                found = self._routes.verdict(Terms(version=to.runner), _DEFAULT_GATES).reports
                known.update(
                    (one.replica, one.canary) for one in found if one.canary and one.replica in known
                )
            return list(known.values())

        return follow_frame(self._log, switch, to, refresh, request.wait_s, request.on_progress)

    def _unmet(self, verdict: Verdict, terms: Terms) -> UnmetConditionsError:
        name = self._log.name
        if not terms.rollback:
            what = (
                f"Version {verdict.version} is not ready" if verdict.version else f"{name} has no new version"
            )
        elif 0 < verdict.version < verdict.continues:
            what = f"{name} is not rolled back from version {verdict.continues} to version {verdict.version}"
        else:
            what = f"{name} is not rolled back"
        advice = [*verdict.advice]
        if terms.rollback and verdict.is_blocked and verdict.method is not None:
            advice.append("You can also deploy corrected code as a higher version.")
        if terms.force:
            advice.append(
                "With --discard-state, the replicas compute a state of their own from the log instead."
            )
        return UnmetConditionsError(what, list(verdict.unmet), " ".join(advice))


def _names(may_lose: bool | Sequence[str]) -> tuple[str, ...]:
    if isinstance(may_lose, bool):
        return ("*",) if may_lose else ()
    return (may_lose,) if isinstance(may_lose, str) else tuple(may_lose)
