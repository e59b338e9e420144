"""Administers one service: its status, snapshots and versions."""

import contextlib
from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING

from sequencer._problems import Problem, Step
from sequencer._records._bodies import deletion_body, take_over_sequence
from sequencer._records._switch_records import ViolationAccepted, encode
from sequencer.admin._canary import Canary
from sequencer.admin._forced_switch import ForcedSwitch
from sequencer.admin._log import Appended
from sequencer.admin._repair import Repair, repair
from sequencer.admin._service_health import ServiceHealth, judge_service
from sequencer.admin._service_log import ServiceLog, check_numbers
from sequencer.admin._service_routes import ServiceRoutes
from sequencer.admin._service_snapshot import ServiceSnapshot, take_snapshot
from sequencer.admin._switch import Switch, TakeOver, ignore, wait_for_change
from sequencer.errors import FailedError, RetryableError, SubscriptionEndedError
from sequencer.node.service_view import BuildEntry, SwitchEntry
from sequencer.node.status import ServiceStatus
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, service_id
from sequencer.verdict.service_facts import RECORD_METHODS
from sequencer.verdict.unhandled import check_consent, check_skip, check_trimmed_skip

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

    def __init__(self, admin: Admin, service: str | int, explicit_id: int | None = None) -> None:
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
        return self._log.status()

    def health(self, options: str = "") -> ServiceHealth:
        """Return whether the service answers. If it does not, the result says why, and which commands repair it.

        Args:
            options: Text to append to each advised command, such as ` --profile prod`.
        """
        return judge_service(self._routes.find_view() or self.status(), options)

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
        view = self._routes.find_view()
        status = view or self.status()
        numbers = [status.version, status.run_by, *(one.version for one in status.connected or ())]
        if view is not None:
            numbers += [one.version for one in view.withdrawn] + [one.version for one in view.objections]
            numbers += [number for one in view.history for number in (one.version, one.run_by, one.continues)]
        return max(LogVersion.read(number).runner for number in numbers if number is not None)

    def canary(self, version: int | None = None) -> Canary:
        """Return an object that judges, promotes, rolls back or aborts a version. This call reads nothing yet.

        Args:
            version: None for the newest version that runs.
        """
        check_numbers(version=version)
        return Canary(self._log, version)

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
        if wait_s:
            self._log.require_open()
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
        view = self._routes.find_view(is_needed=False)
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
        # fault: skip-names-no-timer
        return self._log.send(FrameKind.SKIP, cause=position, sequence=timer or 0)

    def resume(self, *, accept: Collection[str]) -> Appended:
        """Let a service go on that has halted at violated invariants, so that messages can correct its state.

        The consent lasts until an invariant holds again, also across switches.

        Args:
            accept: All violated invariants, each as `Machine.method`.

        Raises:
            FailedError: The service has not halted at a violation, or at that of other invariants.
            RetryableError: A switch is pending.
        """
        view = self._routes.view()
        if (problem := check_consent(view, accept)) is not None:
            raise problem.error(FailedError)
        assert view.violation is not None  # noqa: S101  # the check says so
        return self._log.send(FrameKind.CLUSTER_VERSION, encode(ViolationAccepted(report=view.violation.at)))

    def repair(
        self,
        *,
        epoch: int | None = None,
        version: int | None = None,
        accept: Collection[str] = (),
        wait_s: float = 30.0,
        on_progress: Callable[[Repair], None] = ignore,
    ) -> Repair:
        """Compute the state again from the start of a wrong epoch, and switch to it. Outputs in the log stay.

        The replicas of the version do that while the service answers. A call without `accept` changes nothing: it
        passes the differences to `on_progress`, and its error names the consents.

        Args:
            epoch: The wrong epoch; by default the newest one of another version, or else the current one.
            version: Version whose code is right, and answers afterwards; by default the active one.
            accept: Names of the losses that the refusal has named. The first is that of the epoch, as in `epoch-3`.
            wait_s: Longest time without progress of the replicas, and longest wait for the switch.

        Returns:
            The repair. It has no `switch` if the state is right already.

        Raises:
            UnmetConditionsError: The code would change a decision, a base or log is missing, or a consent.
            SwitchVoidError: The switch did not happen, and the service goes on with its state.
        """
        check_numbers(epoch=epoch, version=version)
        return repair(self._log, self._routes, epoch, version, tuple(accept), wait_s, on_progress)

    def force_promote(
        self,
        version: int,
        *,
        run_by: int | None = None,
        at: int = 0,
        discard_state: bool = False,
        allow_unseen: bool = False,
        accept: Sequence[str] = (),
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Promote a version without the checks of a canary. Prefer `canary().promote()`, which has them.

        Replicas that have computed a state keep it. Standbys have no state, so they
        get the present one, after a rehearsal of its conversion.

        Args:
            run_by: Higher version whose replicas run this version's code, as after a rollback; None for its own.
            at: First position that the version answers; 0 for the next one.
            discard_state: Whether the replicas answer with a state of their own, even if it lacks changes; standbys
                compute one from the log.
            allow_unseen: Whether to promote a higher version whose replicas have not all reported. The log then does
                not say whether it continues the state, so `rewind` cannot always tell whether it is harmless.
            accept: Names of the losses and epochs that a refusal has named.
            wait_s: Longest wait for the end of the previous epoch, and then for an answer; 0 returns at once.

        Raises:
            FailedError: A higher version has continued the state of this one, or has taken over from it; standbys
                cannot convert the state; it is unknown whether the replicas continue it; or the version is active.
        """
        return ForcedSwitch(self._log, self._routes, discard_state, wait_s, on_progress).promote(
            version, run_by=run_by, at=at, allow_unseen=allow_unseen, accept=accept
        )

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
        return ForcedSwitch(self._log, self._routes, discard_state, wait_s, on_progress).rewind(at)

    def cancel(self, epoch: int | None = None) -> Appended:
        """Cancel a switch of versions that has not taken effect yet. The active version then goes on.

        Args:
            epoch: `Switch.epoch` of the switch; None for the one that is pending.

        Raises:
            FailedError: No epoch is named, and no switch is pending.
        """
        check_numbers(epoch=epoch)
        view = self._routes.find_view(is_needed=False)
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


def _find_name(admin: Admin, service: int) -> str:
    """Return the name under which a service is registered; without an admin endpoint, one made of its id."""
    known = admin.leader().services if admin.connection.admin_endpoints else ()
    return next((one.name for one in known if one.id == service), f"service-{service}")
