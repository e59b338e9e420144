"""Administers one service: its status, snapshots and versions."""

import contextlib
import dataclasses
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from sequencer._problems import Problem, Step
from sequencer._records._bodies import (
    RECOMPUTED,
    STANDBYS_CHECKED,
    UNANSWERED,
    deletion_body,
    registered_body,
    rollback_body,
    take_over_sequence,
)
from sequencer._records._switch_records import SwitchMethod
from sequencer.admin._canary import FIRST_REPORT_S, Canary
from sequencer.admin._frame_switch._canary_reports import Found, ReportReader, Reports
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
from sequencer.admin._repeated_promotion import advice_for_repeated_promotion, check_repeated_promotion
from sequencer.admin._service_health import ServiceHealth, judge_service
from sequencer.admin._service_log import ServiceLog, check_numbers
from sequencer.admin._service_routes import ServiceRoutes
from sequencer.admin._service_snapshot import ServiceSnapshot, take_snapshot
from sequencer.admin._switch import (
    Switch,
    TakeOver,
    advice_for_previous_replicas,
    ignore,
    read_switch,
    wait_for_change,
)
from sequencer.admin._waiting import wait_for
from sequencer.errors import (
    ConfigError,
    FailedError,
    RefusedError,
    RetryableError,
    SequencerError,
    SubscriptionEndedError,
    UnavailableError,
)
from sequencer.node.service_view import BuildEntry, ServiceView, SwitchEntry
from sequencer.node.status import ServiceStatus
from sequencer.state_machine.versions import VERSION_MAX, LogVersion
from sequencer.types import FrameKind, service_id
from sequencer.verdict.service_facts import RECORD_METHODS, read_replicas, runner_of, step
from sequencer.verdict.unhandled import check_skip, check_trimmed_skip

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin

_BEYOND_ANY_LOG = 2**63
_TAKE_OVER_HINTS: dict[str, Problem | str] = {
    "no_switch": Problem(
        "nothing_to_take_over",
        "No replicas of another version wait for the end of this epoch, so there is nothing to take over. A "
        "take-over is needed only after `force-promote` or `rewind`.",
        steps=(
            Step("If the replicas of the active version are down, start them instead."),
            Step("If they have halted, {command} names the next step.", "service status"),
        ),
    ),
    "output_gap": "The leader's release cannot prevent outputs of the previous version. Upgrade the nodes, or start "
    "replicas of the previous version.",
}
_DELETE_HINTS = {"out_of_range": "The leader's release cannot delete services. Upgrade the nodes first."}


class Service:
    """One service of a cluster; `Admin.service` returns it. Changes need credentials with the role `operator`.

    A method that changes the service raises `FailedError` if its own check fails, and `RefusedError` if the cluster
    refuses. In both cases, it has changed nothing. After `UnavailableError`, the change may be in the log; the message
    says what is known.

    Some methods take a callback `on_progress`. They call it when the change is in the log, and again after each later
    step. So the caller knows which steps have happened, even if the method then raises an error.

    Attributes:
        name: Name of the service.
        id: Id of the service in the log.
    """

    def __init__(self, admin: "Admin", service: str | int, explicit_id: int | None = None) -> None:
        if isinstance(service, int):
            self.name, self.id = _find_name(admin, service), service
        else:
            self.name, self.id = service, explicit_id or service_id(service)
        self._admin = admin
        self._log = ServiceLog(admin, self.name, self.id)
        self._routes = ServiceRoutes(self._log)

    def status(self) -> ServiceStatus:
        """Return the service's epoch, version, retention hold and connected replicas, as the leader reports them.

        Raises:
            FailedError: The service is not registered.
        """
        if (found := self._log.status_in(self._admin.leader())) is None:
            raise self._log.unknown().error(FailedError)
        return found

    def health(self, options: str = "") -> ServiceHealth:
        """Return whether the service answers. If it does not, the result says why, and which commands repair it.

        Args:
            options: Text to append to each advised command, such as ` --profile prod`.
        """
        return judge_service(self._view() or self.status(), options)

    def history(self) -> list[SwitchEntry]:
        """Return the service's last 128 switches of versions, oldest first, including void and pending ones.

        Switches from before cluster version 3 are not listed.

        Raises:
            FailedError: The service is not registered, or the cluster is below version 3.
        """
        self._routes.require("The history of a service")
        return list(self._routes.view().history)

    def builds(self) -> list[BuildEntry]:
        """Return the service's last 16 builds, oldest first; none below cluster version 5. Raises as `history`."""
        self._routes.require("The history of a service")
        return list(self._routes.view().builds)

    def highest_version(self) -> int:
        """Return the highest version that the cluster remembers, even if it was rolled back, aborted or never active.

        Give new code a higher number: replicas take the outputs of their version in the log for their own.

        Raises:
            FailedError: The service is not registered.
        """
        view = self._view()
        status = view or self.status()
        numbers = [status.version, status.run_by, *(one.version for one in status.connected or ())]
        if view is not None:
            numbers += [one.version for one in view.withdrawn] + [one.version for one in view.objections]
            numbers += [number for one in view.history for number in (one.version, one.run_by, one.continues)]
        return max(LogVersion.read(number).runner for number in numbers if number is not None)

    def canary(self, version: int | None = None, *, states: Sequence[str | Path] = ()) -> Canary:
        """Return an object that judges, promotes, rolls back or aborts a version. This call reads nothing yet.

        Args:
            version: None for the newest version that runs.
            states: State directories on this host with the reports of replicas; by default, all below the directory of
                the connection. They are read only if the leader has no reports, as in a cluster below version 3.
        """
        check_numbers(version=version)
        return Canary(self._log, ReportReader(self._log, [Path(one) for one in states]), version)

    def snapshot(
        self,
        *,
        wait_s: float = 30.0,
        stores: Sequence[str] = (),
        on_progress: Callable[[ServiceSnapshot], None] = ignore,
    ) -> ServiceSnapshot:
        """Have every replica save a snapshot of the same position, and wait until they report it on their disks.

        Args:
            wait_s: Longest wait for the digest, and then for disks and stores; 0 only appends the request.
            stores: URLs of object stores in which the snapshot must arrive. The replicas must upload to them.

        Returns:
            The snapshot. Its `saved_by` is None if the replicas' release, or this connection, cannot tell.

        Raises:
            FailedError: The replicas cannot save it.
            UnavailableError: None has saved it in time, or a store lacks it.
        """
        return take_snapshot(self._log, wait_s=wait_s, stores=stores, on_progress=on_progress)

    def skip(self, position: int, *, timer: int | None = None) -> Appended:
        """Skip the message at a position, or one firing of a timer there, so that a halted service continues.

        In a strict epoch, its handler never runs, and the log gets a notice. In any other, replicas skip whatever
        fails at that position.

        Args:
            timer: Id of the timer that has failed there.

        Raises:
            FailedError: No frame begins at that position, or the service has halted at something else there.
            RefusedError: The service is strict, and has already handled the input.
        """
        check_numbers(position=position, timer=timer)
        view = self._view(is_needed=False)
        if view is not None and (problem := check_skip(view, position, timer or 0)) is not None:
            raise problem.error(FailedError)
        try:
            next(self._admin.log.read_to_end(position))
        except SubscriptionEndedError as error:
            # Replicas may still read a trimmed position from a store.
            if (
                error.reason == "trimmed"
                and view is not None
                and (problem := check_trimmed_skip(view, position))
            ):
                raise problem.error(FailedError) from error
            if error.reason == "no_such_position":
                # A wrong name or a missing permission is the more useful error. The leader checks both, and then
                # refuses a skip beyond its log.
                with contextlib.suppress(RetryableError):
                    self._log.send(FrameKind.SKIP, cause=_BEYOND_ANY_LOG)
                text = f"No message begins at position {position}."
                advice = Step(f"{{command}} shows where {self.name} has halted.", "service status")
                raise Problem("no_frame", text, {"position": position}, (advice,)).error(
                    FailedError
                ) from error
        return self._log.send(FrameKind.SKIP, cause=position, sequence=timer or 0)

    def force_promote(
        self,
        version: int,
        *,
        run_by: int | None = None,
        at: int = 0,
        discard_state: bool = False,
        may_lose: bool = False,
        allow_unseen: bool = False,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Promote a version without the checks of a canary. Prefer `canary().promote()`, which has them.

        Replicas that have computed a state keep it, also the active ones after a divergence. Standbys have no state,
        so they get the present one, after a rehearsal of its conversion.

        Args:
            run_by: Higher version whose replicas run this version's code, as after a rollback; None for its own.
            at: First position that the version answers; 0 for the next one.
            discard_state: Whether to omit all checks. The replicas then answer with a state of their own, even if it
                lacks changes; standbys compute one from the log.
            may_lose: Whether standbys may drop attributes or timers of the present state.
            allow_unseen: Whether to promote a higher version whose replicas have not all reported. The log then does
                not say whether it continues the state, so `rewind` cannot always tell whether it is harmless.
            wait_s: Longest wait for the end of the previous epoch, and then for an answer; 0 returns at once.

        Raises:
            FailedError: A higher version has continued the state of this one, or has taken over from it; standbys
                cannot convert the state; it is unknown whether the replicas continue it; or the version is active, and
                none of its replicas computes the answers in the log.
        """
        check_numbers(version=version, run_by=run_by, at=at)
        to = LogVersion(version, run_by or version)
        if to.runner != version and not version < to.runner <= VERSION_MAX:
            raise ConfigError(
                f"Replicas of version {to.runner} cannot run version {version}: they run only lower versions, and "
                f"only up to version {VERSION_MAX}.",
                path="run_by",
            )
        view = self._view_with_reports(to.runner, is_needed=not discard_state)
        is_active = view is not None and to == (view.version, runner_of(view))
        if view is not None and is_active:
            check_repeated_promotion(view, discard_state=discard_state)
        if not discard_state:
            if view is not None and to.runner > runner_of(view) and _has_standbys(view, to.runner):
                if at or to.runner != version:
                    text = (
                        f"Version {version} is not promoted: its replicas are standbys, which get the state at once "
                        "and run only their own code."
                    )
                    advice = Step("Omit --at and --run-by.")
                    raise Problem("usage", text, steps=(advice,)).error(FailedError)
                return self.canary(version)._force(may_lose=may_lose, wait_s=wait_s, on_progress=on_progress)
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
            if (lack := OwnState(self._admin, view).find_lack(to.runner, instead)) is not None:
                raise _refusal(f"Version {version} is not promoted.", lack)
        request = self._send_promotion(view, to, at, discard_state=discard_state, allow_unseen=allow_unseen)
        switch = read_switch(self._log, request, version=version, at=at)
        advice = advice_for_repeated_promotion(self.name) if is_active else None
        return self._follow(switch, wait_s, on_progress, advice)

    def _send_promotion(
        self, view: ServiceView | None, to: LogVersion, at: int, *, discard_state: bool, allow_unseen: bool
    ) -> Appended:
        """Append a `promote` frame.

        Invariant: the frame says whether a higher version continues the state, and replicas that would do otherwise
        stop. Only `allow_unseen`, or the lack of a view, leaves that open.
        """
        if view is not None and _continues_state(view, to):
            return send_frame(self._log, to, at=at, seen=view.newest_epoch)
        is_seen = view is not None and _have_reported(view, to.runner)
        mark = STANDBYS_CHECKED if discard_state else UNANSWERED if is_seen else 0
        if view is not None and to.version == to.runner > runner_of(view) and (is_seen or not allow_unseen):
            if not (is_seen or discard_state):
                text = (
                    f"Version {to.version} is not promoted: its replicas have not all reported, so it is unknown "
                    "whether they continue the present state."
                )
                advice = Step(
                    "Start them, and repeat the command. With --discard-state, they must compute a state of their own "
                    "from the log. Replicas of releases before 0.3.0 never report, and need --allow-unseen."
                )
                raise Problem("replicas_unseen", text, {"version": to.version}, (advice,)).error(FailedError)
            mark |= RECOMPUTED
        return send_frame(self._log, to, at=at, seen=None, mark=mark)

    def rewind(
        self,
        *,
        at: int = 0,
        discard_state: bool = False,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Make the previous version active again, with its own state. That lacks the active version's changes.

        To keep the present state and return only to the previous code, use `canary().rollback()`.

        Args:
            at: First position that the previous version answers; 0 for the next one.
            discard_state: Whether to lose changes that only the active version has made. The nodes or the stores must
                still have what the previous version needs to compute its state.
            wait_s: Longest wait for the end of the active epoch, and then for an answer; 0 returns at once.

        Raises:
            FailedError: The active version has continued the state or has taken over, and has run since; or the log
                and the replicas cannot rule that out.
        """
        check_numbers(at=at)
        view = self._view(is_needed=not discard_state)
        if view is not None and (
            why := find_rewind_obstacle(view, OwnState(self._admin, view), discard_state=discard_state)
        ):
            raise _refusal(f"{self.name} is not rewound.", why)
        if not discard_state and (harm := find_rewind_harm(self._read_history())) is not None:
            raise _refusal(f"{self.name} is not rewound.", harm, "--discard-state rewinds regardless.")
        mark = STANDBYS_CHECKED if discard_state else UNANSWERED
        hints = {"nothing_to_roll_back": _no_previous_version(self.name)}
        request = self._log.send(FrameKind.ROLLBACK, rollback_body(at=at), epoch=mark, hints=hints)
        switch = read_switch(self._log, request, version=None, at=at)
        entries = () if view is None or (view := self._view(is_needed=False)) is None else view.history
        version = next((one.version for one in entries if one.epoch == switch.epoch), None)
        return self._follow(dataclasses.replace(switch, version=version), wait_s, on_progress)

    def cancel(self, epoch: int | None = None) -> Appended:
        """Cancel a switch of versions that has not taken effect yet. The active version then goes on.

        Args:
            epoch: `Switch.epoch` of the switch; None for the one that is pending.

        Raises:
            FailedError: No epoch is named, and no switch is pending.
        """
        check_numbers(epoch=epoch)
        view = self._view(is_needed=False)
        if epoch is None:
            status = view or self.status()
            if status.switch is None and status.until is None:
                text = f"No switch of {self.name} is pending, and version {status.version} is active."
                advice = Step("{command} shows how the last one has ended.", "service history", (self.name,))
                raise Problem("nothing_to_cancel", text, {"service": self.name}, (advice,)).error(FailedError)
            epoch = status.newest_epoch
        entries = () if view is None else view.history
        if any(one.epoch == epoch and one.method in RECORD_METHODS for one in entries):
            return self._routes.post("void", epoch=epoch)[0]
        return self._log.send(FrameKind.CANCEL, epoch=epoch)

    def take_over(
        self, *, wait_s: float = 30.0, on_progress: Callable[[TakeOver], None] = ignore
    ) -> TakeOver:
        """Finish a `force_promote` or a `rewind` when the previous version's replicas are gone or have halted.

        The next version sends the outputs that the previous one still owes. The cluster refuses all further outputs of
        the previous version, even if its replicas come back.

        Args:
            wait_s: Longest wait for the end of the previous epoch, and then for an answer; 0 returns at once.
        """
        request = self._log.send(FrameKind.OUTPUT_END, sequence=take_over_sequence(), hints=_TAKE_OVER_HINTS)
        on_progress(done := TakeOver(request=request))
        if not wait_s:
            return done
        advice = Step("Check that replicas of the next version are running. Older releases cannot take over.")
        return wait_for_change(self._log, done, wait_s=wait_s, advice=advice, on_progress=on_progress)

    def delete(self) -> Appended:
        """Release the service's retention hold, so that the log can be trimmed.

        Stop all replicas first: one that still runs restores the hold at its next progress report. After a trim,
        only snapshots can restore the state. For a service that is only announced, this withdraws the announcement.
        """
        body = deletion_body(name=self.name)
        return self._log.send(FrameKind.SERVICE_REGISTRATION, body, hints=_DELETE_HINTS)

    def _follow(
        self, switch: Switch, wait_s: float, on_progress: Callable[[Switch], None], advice: Step | None = None
    ) -> Switch:
        on_progress(switch)
        if not wait_s:
            return switch
        advice = advice or advice_for_previous_replicas(self.name)
        return wait_for_change(self._log, switch, wait_s=wait_s, advice=advice, on_progress=on_progress)

    def _view(self, *, is_needed: bool = True) -> ServiceView | None:
        """Return the leader's view of the service; None if this cluster or these credentials do not give one.

        Args:
            is_needed: Whether to raise `UnavailableError` if no leader answers at its admin endpoint.
        """
        try:
            return None if self._routes.why_unusable() else self._routes.view()
        except UnavailableError:
            if is_needed:
                raise
        except (RefusedError, FailedError):
            # The caller goes on with the log alone, where the leader refuses an unknown service too.
            pass
        return None

    def _view_with_reports(self, version: int, *, is_needed: bool) -> ServiceView | None:
        """Return the view, after giving the replicas of a higher version the time for their first report."""
        view = None

        def is_known() -> bool:
            nonlocal view
            view = self._view(is_needed=is_needed)
            return view is None or version <= runner_of(view) or _have_reported(view, version)

        wait_for(is_known, clock=self._admin.environment.clock, timeout_s=FIRST_REPORT_S)
        return view

    def _may_be_lower(self, runner: int) -> bool:
        """Return False if the leader's status shows that no higher version runs; that saves reading the log."""
        try:
            status = self.status()
        except SequencerError:
            return True
        return runner < (status.run_by or LogVersion.read(status.version).runner)

    def _read_history(self) -> History:
        registered_at = self._log.send(FrameKind.SNAPSHOT_MARKER, registered_body()).last or 0
        return read_history(
            self._admin.log.read_to_end,
            name=self.name,
            service=self.id,
            registered_at=registered_at,
            read_reports=self._read_reports,
        )

    def _read_reports(self) -> Reports:
        """Return the canaries' reports. If the leader lacks the report of a replica, ask the replicas directly."""
        view = self._view(is_needed=False)
        replicas = [] if view is None else read_replicas(view)
        if not any(one.is_active for one in replicas) or any(one.report is None for one in replicas):
            return ReportReader(self._log).read(wait_for_leader=True)
        found = [
            Found(one.report.canary, "leader", one.age_s)
            for one in replicas
            if one.report and one.report.canary
        ]
        return Reports(self.name, found)


def _refusal(what: str, why: Problem, regardless: str = "") -> FailedError:
    return why.within(f"{what} ", regardless).error(FailedError)


def _no_previous_version(name: str) -> Problem:
    text = f"{name} is not rewound: it has no version before the current one."
    steps = (
        Step("To change its code, start a higher version with {command}.", "service canary start"),
        Step("If it has halted, {command} names the next step.", "service status", (name,)),
    )
    return Problem("no_previous_version", text, {"service": name}, steps)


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


def _find_name(admin: "Admin", service: int) -> str:
    """Return the name under which a service is registered; without an admin endpoint, one made of its id."""
    known = admin.leader().services if admin.connection.admin_endpoints else ()
    return next((one.name for one in known if one.id == service), f"service-{service}")
