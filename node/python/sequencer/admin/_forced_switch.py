"""Switches versions without the checks of a canary, and refuses a switch that would silently lose state."""

import dataclasses
from collections.abc import Callable, Sequence

from sequencer._problems import Problem, Step
from sequencer._records._bodies import (
    RECOMPUTED,
    STANDBYS_CHECKED,
    UNANSWERED,
    registered_body,
    rollback_body,
)
from sequencer._records._switch_records import SwitchMethod
from sequencer.admin._canary import FIRST_REPORT_S, Canary
from sequencer.admin._frame_switch._canary_switch import send_frame
from sequencer.admin._frame_switch._rewind_check import (
    History,
    find_promotion_harm,
    find_promotion_obstacle,
    find_rewind_harm,
    find_rewind_obstacle,
    read_history,
)
from sequencer.admin._log import Appended
from sequencer.admin._own_state import OwnState
from sequencer.admin._service_log import ServiceLog, check_numbers
from sequencer.admin._service_routes import ServiceRoutes
from sequencer.admin._switch import Switch, advice_for_previous_replicas, read_switch, wait_for_change
from sequencer.admin._waiting import wait_for
from sequencer.errors import ConfigError, FailedError, SequencerError
from sequencer.node.service_view import ServiceView
from sequencer.state_machine.versions import VERSION_MAX, LogVersion
from sequencer.types import FrameKind
from sequencer.verdict.past_rules import judge_past
from sequencer.verdict.service_facts import begun_switches, read_replicas, runner_of, step


@dataclasses.dataclass(frozen=True)
class ForcedSwitch:
    """One call of `Service.force_promote` or `Service.rewind`, which describe its arguments and errors."""

    log: ServiceLog
    routes: ServiceRoutes
    discard_state: bool
    wait_s: float
    on_progress: Callable[[Switch], None]

    def promote(
        self,
        version: int,
        *,
        run_by: int | None,
        at: int,
        allow_unseen: bool,
        accept: Sequence[str],
    ) -> Switch:
        """Check a promotion, append it, and wait for it."""
        check_numbers(version=version, run_by=run_by, at=at)
        to = LogVersion(version, run_by or version)
        if to.runner != version and not version < to.runner <= VERSION_MAX:
            raise ConfigError(
                f"Replicas of version {to.runner} cannot run version {version}: they run only lower versions, and "
                f"only up to version {VERSION_MAX}.",
                path="run_by",
            )
        view = self._view_with_reports(to.runner)
        if view is not None and to == (view.version, runner_of(view)):
            look = Step(
                "If it does not answer, {command} names the next step.", "service status", (view.name,)
            )
            facts = {"service": view.name, "version": version}
            raise Problem("already_active", f"Version {version} is active already.", facts, (look,)).error(
                FailedError
            )
        if not self.discard_state:
            if view is not None and to.runner > runner_of(view) and _has_standbys(view, to.runner):
                if at or to.runner != version:
                    text = (
                        f"Version {version} is not promoted: its replicas are standbys, which get the state at once "
                        "and run only their own code."
                    )
                    omit = Step("Omit --at and --run-by.")
                    raise Problem("usage", text, steps=(omit,)).error(FailedError)
                canary = Canary(self.log, version)
                return canary._force(accept, self.wait_s, self.on_progress)
            harm = None if view is None else find_promotion_obstacle(view, to.runner)
            if harm is None and self._may_be_lower(to.runner):
                harm = find_promotion_harm(self._read_history(), to.runner)
            if harm is not None:
                raise _refusal(
                    f"Version {version} is not promoted.", harm, "--discard-state promotes it regardless."
                )
        elif view is not None and _has_standbys(view, to.runner):
            case = "To hand its standbys the present state"
            instead = step(view, case, f"force-promote NAME --version {version}")
            if (lack := OwnState(self.log.admin, view).find_lack(to.runner, instead)) is not None:
                raise _refusal(f"Version {version} is not promoted.", lack)
        if view is not None and (harm := self._find_rewritten_past(view, to, accept)) is not None:
            raise _refusal(f"Version {version} is not promoted.", harm)
        request = self._send_promotion(view, to, at, allow_unseen=allow_unseen)
        switch = read_switch(self.log, request, version=version, at=at)
        return self._follow(switch)

    def _find_rewritten_past(
        self, view: ServiceView, to: LogVersion, accept: Sequence[str]
    ) -> Problem | None:
        """Return why a higher version must not answer with the state that it computes by its own rules."""
        if self.discard_state and any(one.version == to.version for one in begun_switches(view)):
            # As in a rewind, the version returns to the state with which it has answered.
            return None
        is_known = self.discard_state or _have_reported(view, to.runner)
        if not (is_known and to.version == to.runner > runner_of(view)) or _continues_state(view, to):
            return None
        if (why := next(judge_past(view, to.version, accept), None)) is None:
            return None
        return Problem(why.code, f"{why.text.capitalize()}.", dict(why.facts), tuple(why.steps))

    def _send_promotion(
        self, view: ServiceView | None, to: LogVersion, at: int, *, allow_unseen: bool
    ) -> Appended:
        """Append a `promote` frame.

        Invariant: the frame says whether a higher version continues the state, and replicas that would do otherwise
        stop. Only `allow_unseen`, or the lack of a view, leaves that open.
        """
        if view is not None and _continues_state(view, to):
            return send_frame(self.log, to, at=at, seen=view.newest_epoch)
        is_seen = view is not None and _have_reported(view, to.runner)
        mark = STANDBYS_CHECKED if self.discard_state else UNANSWERED if is_seen else 0
        # fault: version-is-promoted-unseen
        if view is not None and to.version == to.runner > runner_of(view) and (is_seen or not allow_unseen):
            if not (is_seen or self.discard_state):
                text = (
                    f"Version {to.version} is not promoted: its replicas have not all reported, so it is unknown "
                    "whether they continue the present state."
                )
                advice = Step(
                    "Start them, and repeat the command. With --discard-state, they must compute a state of their own "
                    "from the log."
                )
                raise Problem("replicas_unseen", text, {"version": to.version}, (advice,)).error(FailedError)
            # fault: replica-continues-a-discarded-state
            mark |= RECOMPUTED
        return send_frame(self.log, to, at=at, seen=None, mark=mark)

    def rewind(self, at: int) -> Switch:
        """Check a rewind, append it, and wait for it."""
        check_numbers(at=at)
        view = self.routes.find_view(is_needed=not self.discard_state)
        if view is not None and (
            why := find_rewind_obstacle(
                view, OwnState(self.log.admin, view), discard_state=self.discard_state
            )
        ):
            raise _refusal(f"{self.log.name} is not rewound.", why)
        if not self.discard_state and (harm := find_rewind_harm(self._read_history())) is not None:
            raise _refusal(f"{self.log.name} is not rewound.", harm, "--discard-state rewinds regardless.")
        mark = STANDBYS_CHECKED if self.discard_state else UNANSWERED
        hints = {"nothing_to_roll_back": _no_earlier_version(self.log.name)}
        request = self.log.send(FrameKind.ROLLBACK, rollback_body(at=at), epoch=mark, hints=hints)
        switch = read_switch(self.log, request, version=None, at=at)
        entries = (
            () if view is None or (view := self.routes.find_view(is_needed=False)) is None else view.history
        )
        version = next((one.version for one in entries if one.epoch == switch.epoch), None)
        return self._follow(dataclasses.replace(switch, version=version))

    def _follow(self, switch: Switch) -> Switch:
        self.on_progress(switch)
        if not self.wait_s:
            return switch
        advice = advice_for_previous_replicas(self.log.name)
        return wait_for_change(
            self.log, switch, wait_s=self.wait_s, advice=advice, on_progress=self.on_progress
        )

    def _view_with_reports(self, version: int) -> ServiceView | None:
        """Return the view, after giving the replicas of a higher version the time for their first report."""
        view = None

        def is_known() -> bool:
            nonlocal view
            view = self.routes.find_view()
            return view is None or version <= runner_of(view) or _have_reported(view, version)

        wait_for(is_known, clock=self.log.admin.environment.clock, timeout_s=FIRST_REPORT_S)
        return view

    def _may_be_lower(self, runner: int) -> bool:
        """Return False if the leader's status shows that no higher version runs; that saves reading the log."""
        try:
            status = self.log.status()
        except SequencerError:
            return True
        return runner < (status.run_by or LogVersion.read(status.version).runner)

    def _read_history(self) -> History:
        registered_at = self.log.send(FrameKind.SNAPSHOT_MARKER, registered_body()).last or 0
        return read_history(
            self.log.admin.log.read_to_end,
            name=self.log.name,
            service=self.log.id,
            registered_at=registered_at,
            view=self.routes.find_view(is_needed=False),
        )


def _refusal(what: str, why: Problem, regardless: str = "") -> FailedError:
    return why.within(f"{what} ", regardless).error(FailedError)


def _no_earlier_version(name: str) -> Problem:
    text = f"{name} is not rewound: it has no version before the current one."
    steps = (
        Step("To change its code, start a higher version with {command}.", "service canary start"),
        Step("If it has halted, {command} names the next step.", "service status", (name,)),
    )
    return Problem("no_earlier_version", text, {"service": name}, steps)


def _continues_state(view: ServiceView, to: LogVersion) -> bool:
    """Return whether the replicas of a higher version compute the present state with the active version's code."""
    reports = [one.report for one in read_replicas(view) if one.version == to.runner and one.report]
    return to.version == to.runner and any(view.version in one.previous for one in reports)


def _have_reported(view: ServiceView, version: int) -> bool:
    """Return whether a version has replicas, and the leader knows of each whether it is a standby."""
    reports = [one.report for one in read_replicas(view) if one.version == version]
    return bool(reports) and all(reports)


def _has_standbys(view: ServiceView, version: int) -> bool:
    """Return whether a version has replicas that wait for a transfer of the state."""
    reports = [one.report for one in read_replicas(view) if one.version == version and one.report]
    return any(one.mode == "standby" and SwitchMethod.TRANSFER in one.methods for one in reports)
