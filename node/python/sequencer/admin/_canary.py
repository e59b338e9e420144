"""Status, promotion, rollback and abort of a version, as the leader's verdict allows them.

`Canary._choose` selects the method, and no other code does:
- With a verdict, which the leader computes from the reports of all replicas (`sequencer.verdict`), `_verdict_switch`
  makes the switch.
- Clusters below version 3, and replicas of releases before 0.3.0, give no verdict. `PageCanary` serves them.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from sequencer._problems import Problem, Step
from sequencer._records._switch_records import SwitchKind, SwitchMethod
from sequencer.admin._frame_switch._canary_pages import PageCanary
from sequencer.admin._frame_switch._canary_reports import ReportReader
from sequencer.admin._service_log import ServiceLog, check_numbers
from sequencer.admin._service_routes import ServiceRoutes
from sequencer.admin._switch import Switch, ignore
from sequencer.admin._switch_request import SwitchRequest
from sequencer.admin._verdict_switch import VerdictSwitch
from sequencer.admin._waiting import wait_for
from sequencer.canary import CanaryReport, Gates
from sequencer.canary.differences import Difference
from sequencer.errors import FailedError, RefusedError, UnavailableError
from sequencer.types import FrameKind
from sequencer.verdict import Terms, Verdict
from sequencer.verdict.service_facts import advised_steps

_DEFAULT_GATES: Final = Gates()
FIRST_REPORT_S: Final = 1.5
"""A replica reports once per second, and a new leader has no earlier reports."""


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

    @property
    def may_try_rollback(self) -> bool:
        """Whether the version is an older one, and lacks only the rehearsal that `Canary.rollback` begins with."""
        verdict = self.verdict
        if verdict is None or verdict.kind is not SwitchKind.ROLLBACK or not verdict.may_rehearse:
            return False
        return {one.code for one in verdict.problems} == {"not_rehearsed"}


class Canary:
    """The replicas of a version that runs beside the active one, or was promoted; `Service.canary` returns it.

    Each method judges the current reports of all replicas, wherever these run.
    """

    def __init__(self, log: ServiceLog, reader: ReportReader, version: int | None) -> None:
        self._log, self._reader, self._version = log, reader, version
        self._routes = ServiceRoutes(log)

    def _choose(self, terms: Terms, gates: Gates, *, waits: bool) -> Verdict | PageCanary:
        """Return the leader's verdict, or the old method if the replicas must be asked themselves.

        Args:
            waits: Whether the caller needs the leader. Otherwise the replicas' own reports will do without one.
        """
        pages = partial(PageCanary, self._log, self._reader, self._version)
        try:
            if lacking := self._routes.why_unusable():
                return pages(lacking=lacking)
            verdict = self._verdict_with_reports(terms, gates)
        except (UnavailableError, RefusedError) as error:
            if waits:
                raise
            return pages(lacking=Problem("no_verdict", f"the leader's verdict ({str(error).rstrip('.')})."))
        if not verdict.lacks_reports or verdict.method is SwitchMethod.TRANSFER:
            return verdict
        if waits and verdict.is_withdrawn and not terms.reinstate:
            # The replicas do not know that, and would allow the switch.
            return verdict
        step = Step("Restart them with this release.")
        return pages(lacking=Problem("no_verdict", "replicas of release 0.3.0 or later.", steps=(step,)))

    def _switch(self, request: SwitchRequest, by_pages: Callable[[PageCanary], Switch]) -> Switch:
        """Judge, rehearse and make a switch, or wait for it if it is pending."""
        switcher = VerdictSwitch(self._log, self._routes, self._version)
        self._log.require_open()
        if (resumed := switcher.resume(request)) is not None:
            return resumed
        chosen = self._choose(request.terms, request.gates, waits=True)
        return by_pages(chosen) if isinstance(chosen, PageCanary) else switcher.make(chosen, request)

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
        chosen = self._choose(terms, gates, waits=False)
        if isinstance(chosen, PageCanary):
            replicas, unmet = chosen.status(gates)
            return CanaryStatus(version=replicas[0].version, replicas=replicas, unmet=unmet)
        replicas = self._comparisons(chosen)
        return CanaryStatus(version=chosen.version, replicas=replicas, unmet=chosen.unmet, verdict=chosen)

    def reports(self) -> list[CanaryReport]:
        """Return the reports that can be read, by replica. Unlike `status`, this does not look for missing ones."""
        chosen = self._choose(Terms(version=self._version or 0), _DEFAULT_GATES, waits=False)
        return chosen.reports() if isinstance(chosen, PageCanary) else list(self._comparisons(chosen))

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
                drop, from `Verdict.lost`. A conflict with another program, or new rules for the epochs of other
                versions, are accepted only by the name that the advice has.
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
        check_numbers(at=at)
        terms = Terms(
            version=self._version or 0,
            may_lose=_names(may_lose),
            reinstate=reinstate,
            allow_unseen=allow_unseen,
            is_planned=at > 0,
        )
        request = SwitchRequest(
            terms=terms,
            gates=gates,
            code=code,
            at=at,
            timeout_s=timeout_s,
            wait_s=wait_s,
            on_progress=on_progress,
        )
        return self._switch(request, lambda pages: pages.promote(request))

    def rollback(
        self,
        *,
        to: int | None = None,
        may_lose: bool | Sequence[str] = False,
        reinstate: bool = False,
        other_code: bool = False,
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
            other_code: Whether to accept replicas with other code or packages than the log names for that version.
        """
        check_numbers(to=to, at=at)
        terms = Terms(
            version=to or 0,
            rollback=True,
            may_lose=_names(may_lose),
            reinstate=reinstate,
            allow_unseen=allow_unseen,
            is_planned=at > 0,
        )
        request = SwitchRequest(
            terms=terms,
            other_code=other_code,
            at=at,
            timeout_s=timeout_s,
            wait_s=wait_s,
            on_progress=on_progress,
        )
        return self._switch(request, lambda pages: pages.rollback(request, to=to, may_lose=may_lose is True))

    def abort(self) -> int:
        """Withdraw the version, so that nobody promotes it, and cancel a pending switch to it. Return the version.

        Its replicas go on until they are stopped.

        Raises:
            FailedError: The version is active, or no new version runs.
        """
        self._routes.require("An abort")
        view = self._routes.view()
        pending = 0 if view.switch is None else view.switch.version
        # The target of a pending rollback is no new version.
        newer = pending if pending > view.version else 0
        version = self._version or newer or self._routes.verdict(Terms(), _DEFAULT_GATES).version
        name = self._log.name
        if self._version is None and version in (0, view.version, view.run_by):
            text = f"No new version of {name} runs."
            step = Step("Name one with --version to withdraw it nevertheless.")
            raise Problem("no_replica", text, {"service": name}, (step,)).error(FailedError)
        if version in (view.version, view.run_by):
            text = f"Version {version} is active, so it cannot be aborted."
            step = Step("Return to the previous version with {command}.", "service canary rollback", (name,))
            facts = {"service": name, "version": version}
            raise Problem("already_active", text, facts, (step,)).error(FailedError)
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
        request = SwitchRequest(terms=terms, wait_s=wait_s, on_progress=on_progress)
        return self._switch(request, PageCanary.refuse_transfer)

    def _verdict_with_reports(self, terms: Terms, gates: Gates) -> Verdict:
        """Return the verdict, after giving replicas that have just connected the time for their first report."""

        def look() -> Verdict | None:
            verdict = self._routes.verdict(terms, gates)
            return None if verdict.lacks_reports else verdict

        found = wait_for(look, clock=self._log.admin.environment.clock, timeout_s=FIRST_REPORT_S)
        return found or self._routes.verdict(terms, gates)

    def _comparisons(self, verdict: Verdict) -> tuple[CanaryReport, ...]:
        if not verdict.reports:
            what = f"version {verdict.version}" if self._version else "a new version"
            text = f"No replica of {what} of {self._log.name} was found."
            steps = advised_steps(verdict) or (Step("Start one with {command}.", "service canary start"),)
            raise Problem("no_replica", text, {"service": self._log.name}, steps).error(FailedError)
        return tuple(one.canary for one in verdict.reports if one.canary is not None)


def _names(may_lose: bool | Sequence[str]) -> tuple[str, ...]:
    if isinstance(may_lose, bool):
        return ("*",) if may_lose else ()
    return (may_lose,) if isinstance(may_lose, str) else tuple(may_lose)
