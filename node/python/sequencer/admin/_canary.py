"""Status, promotion, rollback and abort of a version, as the leader's verdict allows them."""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from sequencer._problems import Problem, Step
from sequencer._records._switch_records import SwitchKind, VoidReason
from sequencer.admin._service_log import ServiceLog, check_numbers
from sequencer.admin._service_routes import ServiceRoutes
from sequencer.admin._switch import Switch, ignore
from sequencer.admin._switch_request import SwitchRequest, read_consents
from sequencer.admin._verdict_switch import VerdictSwitch
from sequencer.admin._waiting import wait_for
from sequencer.canary import CanaryReport, Gates
from sequencer.canary.differences import Difference
from sequencer.errors import FailedError
from sequencer.node.service_view import ServiceView
from sequencer.types import FrameKind
from sequencer.verdict import Terms, Verdict
from sequencer.verdict.consents import FEWER_REPLICAS, OTHER_CODE, WITHDRAWN
from sequencer.verdict.service_facts import advised_steps, read_replicas, runner_of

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
        verdict: The leader's verdict, with the pause, the losses and advice.
    """

    version: int
    replicas: tuple[CanaryReport, ...]
    unmet: tuple[str, ...]
    verdict: Verdict

    @property
    def may_try_rollback(self) -> bool:
        """Whether the version is an older one, and lacks only the rehearsal that `Canary.rollback` begins with."""
        verdict = self.verdict
        if verdict.kind is not SwitchKind.ROLLBACK or not verdict.may_rehearse:
            return False
        return {one.code for one in verdict.problems} == {"not_rehearsed"}


class Canary:
    """The replicas of a version that runs beside the active one, or was promoted; `Service.canary` returns it.

    Each method judges the current reports of all replicas, wherever these run.
    """

    def __init__(self, log: ServiceLog, version: int | None) -> None:
        self._log, self._version = log, version
        self._routes = ServiceRoutes(log)

    def _switch(self, request: SwitchRequest) -> Switch:
        """Judge, rehearse and make a switch, or wait for it if it is pending."""
        self._routes.require("A switch")
        self._log.require_open()
        switcher = VerdictSwitch(self._log, self._routes, self._version)
        return switcher.resume(request) or switcher.make(self._verdict(request.terms, request.gates), request)

    def status(self, gates: Gates = _DEFAULT_GATES, *, accept: Collection[str] = ()) -> CanaryStatus:
        """Return the reports, and what would make `promote` refuse with these arguments.

        Raises:
            FailedError: No replica of the version runs.
        """
        self._routes.require("The status of a canary")
        verdict = self._verdict(*read_consents(accept, Terms(version=self._version or 0), gates))
        replicas = self._comparisons(verdict)
        return CanaryStatus(version=verdict.version, replicas=replicas, unmet=verdict.unmet, verdict=verdict)

    def reports(self) -> list[CanaryReport]:
        """Return the reports of the replicas, by number."""
        return list(self.status().replicas)

    def differences(self) -> dict[int, list[Difference]]:
        """Return the first inputs that the version answers differently, with both answers, by replica."""
        return {report.replica: report.differences for report in self.reports()}

    def promote(
        self,
        gates: Gates = _DEFAULT_GATES,
        *,
        accept: Collection[str] = (),
        code: str = "",
        at: int = 0,
        timeout_s: float = 0.0,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Promote the version if each of its replicas meets the conditions, and wait until it answers.

        If the active version has halted, the new one continues in front of that message, and nothing is compared. If a
        switch to the version is pending already, this call waits for that one.

        Args:
            gates: The conditions; the operator for Kubernetes has the same ones.
            accept: Names of the losses, conflicts and conditions that a refusal has named.
            code: `Verdict.code` of the replicas that the caller has approved; empty for those that run now.
            at: First position that the version answers; 0 for the next one. Only for replicas with `--previous` or
                `--recompute`.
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
        terms, gates = read_consents(accept, Terms(version=self._version or 0, is_planned=at > 0), gates)
        request = SwitchRequest(
            terms=terms,
            gates=gates,
            code=code,
            at=at,
            timeout_s=timeout_s,
            wait_s=wait_s,
            on_progress=on_progress,
        )
        return self._switch(request)

    def rollback(
        self,
        *,
        to: int | None = None,
        accept: Collection[str] = (),
        at: int = 0,
        timeout_s: float = 0.0,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Return to older code, which continues the present state; also if the active version has halted.

        Replicas of the older version take over. If none runs, and the active replicas have its code through
        `--previous`, they run it themselves. The other arguments, and the errors, are those of `promote`.

        Args:
            to: Version to return to; None for the one that the active version has continued, according to the log.
        """
        check_numbers(to=to, at=at)
        terms, _ = read_consents(
            accept, Terms(version=to or 0, rollback=True, is_planned=at > 0), _DEFAULT_GATES
        )
        request = SwitchRequest(
            terms=terms,
            other_code=OTHER_CODE in accept,
            at=at,
            timeout_s=timeout_s,
            wait_s=wait_s,
            on_progress=on_progress,
        )
        return self._switch(request)

    def abort(self) -> int:
        """Cancel the pending switch, and withdraw the new version, so that nobody promotes it.

        Its replicas go on until they are stopped. The target of a pending rollback or repair is no new version.

        Returns:
            The version that is withdrawn; 0 if only a switch was cancelled.

        Raises:
            FailedError: The version is active; or no switch is pending, and it is unclear which version to withdraw.
        """
        self._routes.require("An abort")
        view, name = self._routes.view(), self._log.name
        pending = view.next_run_by if view.switch is None else view.switch.version
        is_cancelled = pending is not None and self._version in (None, pending)
        if is_cancelled and view.switch is not None:
            self._routes.post("void", epoch=view.switch.epoch)
        elif is_cancelled:
            self._log.send(FrameKind.CANCEL, epoch=view.newest_epoch)
        version = self._version or pending or _version_to_abort(view)
        is_repair = view.switch is not None and view.switch.kind is SwitchKind.REPAIR
        if is_cancelled and (is_repair or version <= runner_of(view)):
            return 0
        if not version:
            text = f"No switch of {name} is pending, and nothing is aborted."
            steps = (
                Step("{command} shows how the last switch has ended.", "service history", (name,)),
                Step("To withdraw a new version, name it with --version."),
            )
            raise Problem("no_replica", text, {"service": name}, steps).error(FailedError)
        if version in (view.version, view.run_by):
            text = f"Version {version} is active, so it cannot be aborted."
            step = Step("Return to the previous version with {command}.", "service rollback", (name,))
            facts = {"service": name, "version": version}
            raise Problem("already_active", text, facts, (step,)).error(FailedError)
        self._routes.post("withdraw", version=version)
        return version

    def _force(self, accept: Collection[str], wait_s: float, on_progress: Callable[[Switch], None]) -> Switch:
        """Transfer the state to the version without comparing anything; for `Service.force_promote`."""
        forced = Terms(version=self._version or 0, force=True)
        terms, _ = read_consents([*accept, WITHDRAWN, FEWER_REPLICAS], forced, _DEFAULT_GATES)
        return self._switch(SwitchRequest(terms=terms, wait_s=wait_s, on_progress=on_progress))

    def _verdict(self, terms: Terms, gates: Gates) -> Verdict:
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


def _version_to_abort(view: ServiceView) -> int:
    """Return the highest new version that runs; 0 for none.

    Invariant: a repeated abort withdraws no other version than the first one, which may have cancelled a switch.
    """
    newest = max((one.version for one in read_replicas(view) if one.version > runner_of(view)), default=0)
    cancelled = [one.version for one in view.history[-1:] if one.reason is VoidReason.CANCELLED]
    return newest if cancelled in ([], [newest]) else 0
