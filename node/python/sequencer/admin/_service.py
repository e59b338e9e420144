"""The operations of an administrator on one service."""

import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from sequencer._bodies import deletion_body, promote_body, registered_body, rollback_body, take_over_sequence
from sequencer.admin._canary import Canary
from sequencer.admin._canary_reports import ReportReader
from sequencer.admin._log import Appended
from sequencer.admin._rewind_check import History, find_promotion_harm, find_rewind_harm, read_history
from sequencer.admin._service_health import ServiceHealth, judge_service
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._service_snapshot import ServiceSnapshot, take_snapshot
from sequencer.admin._switch import (
    Switch,
    TakeOver,
    advice_for_previous_replicas,
    ignore,
    read_switch,
    wait_for_change,
)
from sequencer.errors import ConfigError, FailedError, RetryableError, SequencerError, SubscriptionEndedError
from sequencer.node.status import ServiceStatus
from sequencer.state_machine.versions import VERSION_MAX, LogVersion
from sequencer.types import FrameKind, service_id

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin

_BEYOND_ANY_LOG = 2**63
_TAKE_OVER_HINTS = {
    "no_switch": "No replicas of another version wait for the end of this epoch. Promote a version first with "
    "`sequencer service force-promote`. After `canary rollback`, or a promotion of the active version, the same "
    "replicas continue: start them instead.",
    "output_gap": "The leader's release cannot prevent outputs of the previous version. Upgrade the nodes, or start "
    "replicas of the previous version.",
}
_DELETE_HINTS = {"out_of_range": "The leader's release cannot delete services. Upgrade the nodes first."}


class Service:
    """One service of a cluster; `Admin.service` returns it. Changes need credentials with the role `operator`.

    A change raises `RefusedError` if the cluster refuses it, and `FailedError` if a check before it fails. In both
    cases, nothing has changed. After `UnavailableError`, the change may be in the log; the message says what is known.

    Methods with `on_progress` call it once the change is in the log, and after each further step. So the caller knows
    how far a change has got, also if the wait for it fails.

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

    def status(self) -> ServiceStatus:
        """Return what the leader knows about the service: its epoch, version, holds and connected replicas.

        Raises:
            FailedError: The service is not registered.
        """
        if (found := self._log.status_in(self._admin.leader())) is None:
            raise FailedError(self._log.unknown())
        return found

    def health(self) -> ServiceHealth:
        """Return whether the service answers; if it does not, since when, why, and the next step."""
        return judge_service(self.status())

    def canary(self, version: int | None = None, *, states: Sequence[str | Path] = ()) -> Canary:
        """Return the replicas of a version that runs with `--previous` or `--recompute`. This call reads nothing yet.

        Args:
            version: None for the newest version that runs.
            states: State directories on this host from which to read reports; by default, all below the directory of
                the connection. Replicas on other hosts are asked over HTTP in any case.
        """
        return Canary(self._log, ReportReader(self._log, [Path(one) for one in states]), version)

    def snapshot(
        self,
        *,
        wait_s: float = 30.0,
        stores: Sequence[str] = (),
        on_progress: Callable[[ServiceSnapshot], None] = ignore,
    ) -> ServiceSnapshot:
        """Have every replica save a snapshot of the same position, and wait for its digest.

        Args:
            wait_s: Longest wait for the digest, and then for the stores; 0 returns once the request is in the log.
            stores: URLs of object stores in which the snapshot must arrive. The replicas must upload to them.
        """
        return take_snapshot(self._log, wait_s=wait_s, stores=stores, on_progress=on_progress)

    def skip(self, position: int) -> Appended:
        """Skip the message at a position on every replica that fails at it, so that a halted service continues.

        Raises:
            FailedError: No frame begins at that position.
        """
        try:
            next(self._admin.log.read_to_end(position))
        except SubscriptionEndedError as error:
            # Replicas may still read a trimmed position from a store.
            if error.reason == "no_such_position":
                # A wrong name or a missing permission is the more useful error. The leader checks both, and then
                # refuses a skip beyond its log.
                with contextlib.suppress(RetryableError):
                    self._log.send(FrameKind.SKIP, cause=_BEYOND_ANY_LOG)
                raise FailedError(
                    f"No message begins at position {position}. `sequencer service status` shows where {self.name} "
                    "has halted."
                ) from error
        return self._log.send(FrameKind.SKIP, cause=position)

    def force_promote(
        self,
        version: int,
        *,
        run_by: int | None = None,
        at: int = 0,
        discard_state: bool = False,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Promote a version without the checks of a canary. Prefer `canary().promote()`, which has them.

        This is for state machines in Rust, and for a service that has halted or diverged.

        Args:
            run_by: Higher version whose replicas run this version's code, as after a rollback; None for its own.
            at: First position that the version answers; 0 for the next one.
            discard_state: Whether to promote a lower version although its replicas lack changes of the state.
            wait_s: Longest wait for the end of the previous epoch, and then for an answer; 0 returns at once.

        Raises:
            FailedError: A higher version has continued the state of this one, or has taken over from it.
        """
        to = LogVersion(version, run_by or version)
        if to.runner != version and not version < to.runner <= VERSION_MAX:
            raise ConfigError(
                f"Replicas of version {to.runner} cannot run version {version}: they run only lower versions, and "
                f"only up to version {VERSION_MAX}.",
                path="run_by",
            )
        if not discard_state and self._may_be_lower(to.runner):
            harm = find_promotion_harm(self._read_history(), to.runner)
            if harm is not None:
                raise FailedError(
                    f"Version {version} is not promoted. {harm} --discard-state promotes it regardless."
                )
        request = self._log.send(FrameKind.PROMOTE, promote_body(version=to.number, at=at))
        return self._follow(read_switch(self._log, request, version=version, at=at), wait_s, on_progress)

    def rewind(
        self,
        *,
        at: int = 0,
        discard_state: bool = False,
        wait_s: float = 30.0,
        on_progress: Callable[[Switch], None] = ignore,
    ) -> Switch:
        """Return to the replicas of the previous version, and to the state that they have computed themselves.

        To keep the present state and return only to the previous code, use `canary().rollback()`.

        Args:
            at: First position that the previous version answers; 0 for the next one.
            discard_state: Whether to omit the check, and lose changes that only the active version has made.
            wait_s: Longest wait for the end of the active epoch, and then for an answer; 0 returns at once.

        Raises:
            FailedError: The active version has continued the state or has taken over, and has run since; or the log
                and the replicas cannot rule that out.
        """
        if not discard_state and (harm := find_rewind_harm(self._read_history())) is not None:
            raise FailedError(f"{self.name} is not rewound. {harm} --discard-state rewinds regardless.")
        request = self._log.send(FrameKind.ROLLBACK, rollback_body(at=at))
        return self._follow(read_switch(self._log, request, version=None, at=at), wait_s, on_progress)

    def cancel(self, epoch: int) -> Appended:
        """Cancel a switch of versions that has not taken effect yet; `epoch` is `Switch.epoch`."""
        return self._log.send(FrameKind.CANCEL, epoch=epoch)

    def take_over(
        self, *, wait_s: float = 30.0, on_progress: Callable[[TakeOver], None] = ignore
    ) -> TakeOver:
        """Have the promoted version send the remaining outputs of the previous one, whose replicas are gone or halted.

        The cluster then refuses all outputs of the previous version, even if its replicas come back.

        Args:
            wait_s: Longest wait for the end of the previous epoch, and then for an answer; 0 returns at once.
        """
        request = self._log.send(FrameKind.OUTPUT_END, sequence=take_over_sequence(), hints=_TAKE_OVER_HINTS)
        on_progress(done := TakeOver(request=request))
        if not wait_s:
            return done
        advice = "Check that replicas of the promoted version are running. Older releases cannot take over."
        return wait_for_change(self._log, done, wait_s=wait_s, advice=advice, on_progress=on_progress)

    def delete(self) -> Appended:
        """Release the log that the cluster keeps for the service, so that it can be trimmed.

        Stop all replicas first: one that still runs restores the hold. After a trim, only snapshots can restore the
        state.
        """
        body = deletion_body(name=self.name)
        return self._log.send(FrameKind.SERVICE_REGISTRATION, body, hints=_DELETE_HINTS)

    def _follow(self, switch: Switch, wait_s: float, on_progress: Callable[[Switch], None]) -> Switch:
        on_progress(switch)
        if not wait_s:
            return switch
        advice = advice_for_previous_replicas(self.name)
        return wait_for_change(self._log, switch, wait_s=wait_s, advice=advice, on_progress=on_progress)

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
            read_reports=partial(ReportReader(self._log).read, wait_for_leader=True),
        )


def _find_name(admin: "Admin", service: int) -> str:
    """Return the name under which a service is registered; without an admin endpoint, one made of its id."""
    known = admin.leader().services if admin.connection.admin_endpoints else ()
    return next((one.name for one in known if one.id == service), f"service-{service}")
