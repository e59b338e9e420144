"""Asks the leader's admin endpoint for the view of a service and for verdicts, and sends it changes of versions."""

from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from sequencer._problems import Problem, Step
from sequencer._records._switch_records import SWITCH_CLUSTER_VERSION
from sequencer.admin._admin import LEADER_WAIT_S
from sequencer.admin._log import Appended
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._waiting import wait_for
from sequencer.admin.endpoint import AdminClient
from sequencer.canary._report import Gates
from sequencer.errors import FailedError, RefusedError, UnavailableError
from sequencer.node.service_view import ServiceView
from sequencer.verdict import Terms, Verdict

_STALE_S: Final = 5.0
"""Longest wait for replicas that have yet to check the newest catalogue."""


class ServiceRoutes:
    """The routes `/v1/services/{id}/...` of the leader, whichever node that is."""

    def __init__(self, log: ServiceLog) -> None:
        self._log, self._admin = log, log.admin
        self._path = f"/v1/services/{log.id}"
        self._leader: AdminClient | None = None

    def why_unusable(self) -> Problem | None:
        """Return what these routes lack, with a text that continues "It needs"; None if they can be used.

        Raises:
            UnavailableError: There is no leader.
        """
        if not self._admin.connection.admin_endpoints:
            return Problem(
                "address_needed", "the admin endpoint of a node.", steps=(Step("Add one with --node."),)
            )
        if (version := self._admin.leader().cluster_version) < SWITCH_CLUSTER_VERSION:
            text = f"cluster version {SWITCH_CLUSTER_VERSION}, and this cluster has version {version}."
            step = Step("Upgrade all nodes, and run {command}.", "finalize")
            return Problem(
                "not_finalized", text, {"version": version, "needed": SWITCH_CLUSTER_VERSION}, (step,)
            )
        return None

    def require(self, what: str) -> None:
        """Raise `FailedError` if the routes cannot be used. `what` is the subject of its message."""
        if why := self.why_unusable():
            raise why.within(f"{what} needs ").error(FailedError)

    def view(self) -> ServiceView:
        """Return the leader's view of the service, all of which is committed.

        Raises:
            FailedError: The service is not registered.
            UnavailableError: There is no leader.
        """
        return self._get("", ServiceView)

    def find_view(self, *, is_needed: bool = True) -> ServiceView | None:
        """Return the leader's view of the service; None if this cluster or these credentials do not give one.

        Args:
            is_needed: Whether to raise `UnavailableError` if no leader answers at its admin endpoint.
        """
        try:
            return None if self.why_unusable() else self.view()
        except UnavailableError:
            if is_needed:
                raise
        except RefusedError, FailedError:
            # The caller goes on with the log alone, where the leader refuses an unknown service too.
            pass
        return None

    def verdict(self, terms: Terms, gates: Gates) -> Verdict:
        """Return the leader's verdict on a switch; the errors are those of `view`."""
        query = {name: _as_text(value) for one in (terms, gates) for name, value in as_fields(one).items()}
        path, clock = f"/verdict?{urlencode(query, doseq=True)}", self._admin.environment.clock
        until_s = clock.monotonic() + _STALE_S
        while (verdict := self._get(path, Verdict)).is_stale and clock.monotonic() < until_s:
            clock.sleep(0.1)
        return verdict

    def post(self, action: str, **body: object) -> tuple[Appended, dict[str, Any]]:
        """Send a change, and return the leader's reply with all its facts.

        Raises:
            RefusedError: The leader refuses the change.
            UnavailableError: The change may or may not be in the log.
        """
        try:
            done = self._admin.change("POST", f"{self._path}/{action}", msgspec.to_builtins(body))
        except RefusedError as error:
            if error.kind == "unknown_service":
                raise self._log.unknown().error(RefusedError, body=error.body) from error
            raise
        return msgspec.convert(done.facts | {"outcome": done.outcome}, Appended), done.facts

    def _get[T: ServiceView | Verdict](self, path: str, type_: type[T]) -> T:
        """Ask the leader, and find it again if another node has taken its place."""
        failure: Exception | None = None

        def ask() -> T | None:
            nonlocal failure
            leader, self._leader = self._leader or self._admin.leader_endpoint(), None
            try:
                found = msgspec.convert(leader.send("GET", self._path + path, None), type_, str_keys=True)
            except UnavailableError as error:
                failure = error
                return None
            except RefusedError as error:
                if error.kind == "unknown_service":
                    raise self._log.unknown().error(FailedError) from error
                if error.kind != "not_leader" and not error.body.get("is_retryable"):
                    raise
                failure = error
                return None
            if isinstance(found, ServiceView) and found.reports is None:
                return None
            self._leader = leader
            return found

        found = wait_for(ask, clock=self._admin.environment.clock, timeout_s=LEADER_WAIT_S)
        if found is None:
            why = failure or "The leader has changed."
            raise UnavailableError(f"No leader has described {self._log.name}. {why}", retry_after_s=1.0)
        return found


def as_fields(value: Terms | Gates) -> dict[str, object]:
    """Return the fields that a node needs. It may not know all terms, and may have other defaults for the gates."""
    fields, default = msgspec.structs.asdict(value), Terms()
    if isinstance(value, Gates):
        return fields
    return {name: one for name, one in fields.items() if one != getattr(default, name)}


def _as_text(value: object) -> object:
    return str(value).lower() if isinstance(value, bool) else value
