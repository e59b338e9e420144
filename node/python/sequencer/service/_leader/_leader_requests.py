"""Requests of a host to the leader, without outputs: registrations, progress and divergence reports.

1. The service is registered if the whole log has been read without its registration. A schema is registered if an
   output was refused because the schema is unknown, or if the settings assign it to clients. Only the active version
   registers schemas of clients, so they send nothing that it cannot read.
2. If the beginning of the log was trimmed, a new replica asks where the service was registered: it needs no frame
   before that.
3. Progress is sent once and not repeated, because the next report replaces it. A divergence report is repeated until it
   is acknowledged.
"""

import logging
from collections.abc import Mapping
from enum import Enum, auto
from functools import partial

from sequencer._problems import Problem
from sequencer._records._bodies import (
    OwnerKind,
    SchemaOwner,
    divergence_body,
    progress_body,
    read_schema,
    reader_body,
    registered_body,
    schema_body,
    service_body,
    wanted_body,
)
from sequencer.client._facts import lookup_request
from sequencer.errors import RejectedError, SequencerError
from sequencer.service._divergence import NOWHERE
from sequencer.service._leader._history_request import HistoryRequest
from sequencer.service._leader._leader import LOST, Leader, Reply
from sequencer.service._leader._project_announcement import ProjectAnnouncement
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine import Divergence, Progress
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
_ASK_AGAIN_S = 0.5
_SWITCHING = frozenset({"switch_pending", "epoch_over", "epoch_not_open"})
"""Refusals of a schema because of a switch that the replica has not read yet, or that is not finished."""


class _Request(Enum):
    SERVICE = auto()
    SCHEMA = auto()
    REPORT = auto()
    MARKER = auto()
    PLACE = auto()
    READER = auto()
    CATALOGUE = auto()


class LeaderRequests:
    """Pending requests to the leader. Times are in seconds of a monotonic clock.

    Args:
        history: Request that must be settled before the service is registered, like the announcement of its project.
        handled: Versions of the handled schemas, by schema id.

    Attributes:
        leader: Sends the commands, also those of other senders.
        handled: As above, for the code that answers; it is replaced after a return to older code.
        schemas: Owners of schemas, according to the log read so far.
        may_mark: False once the leader has refused a marker for good.
        is_reported: Whether the leader has acknowledged the divergence report.
        is_report_new: Whether the log had no report of this difference before.
        reported_at: Newest position whose digest entered the log by a report of this replica.
    """

    def __init__(
        self,
        leader: Leader,
        settings: ServiceSettings,
        *,
        history: HistoryRequest,
        handled: Mapping[int, int],
        schemas: dict[int, SchemaOwner],
    ) -> None:
        self.leader = leader
        self._settings = settings
        self._before_registration = (ProjectAnnouncement(leader, settings), history)
        self.handled = handled
        self._not_before_s: dict[tuple[_Request, int], float] = {}
        self.schemas = schemas
        self._wanted: dict[int, SchemaOwner] = {}
        """Newest request for the registration of each schema."""
        self._registered_at: int | None = None
        self._page: Reply | None = None
        self.is_reported = self.is_report_new = False
        self.reported_at = Position(0)
        self.may_mark = True
        self._reads_archive = bool(settings.stores) and settings.hold_bytes > 0
        self._is_untold = self._reads_archive

    def find_registration(self, now_s: float) -> int | None:
        """Ask the leader for the position of the service's registration; `NOWHERE` if there is none.

        Returns:
            None until the answer has arrived. Each answer is returned once, because the service may register later.
        """
        key = (_Request.PLACE, 0)
        found, self._registered_at = self._registered_at, None
        if found is not None:
            del self._not_before_s[key]
        elif now_s >= self._not_before_s.get(key, 0.0):
            self._not_before_s[key] = float("inf")
            self._send(key, FrameKind.SNAPSHOT_MARKER, registered_body(), source_id=self._settings.service)
        return found

    def find_catalogue(self, start: int, now_s: float) -> Reply | None:
        """Ask the leader for a page of the catalogue. The result is empty if the leader refuses for good.

        Returns:
            None until the answer has arrived, which is returned once.
        """
        key = (_Request.CATALOGUE, start)
        found, self._page = self._page, None
        if found is None and now_s >= self._not_before_s.get(key, 0.0):
            self._not_before_s[key] = float("inf")
            request = lookup_request("catalogue", str(start))
            self._send(key, FrameKind.CLUSTER_VERSION, request)
        return found

    def read_schema(self, body: bytes) -> None:
        """Process the registration of a schema from the log."""
        found = read_schema(body)
        if found is not None:
            self.schemas[found[0]] = found[1]

    def register(self, now_s: float, *, is_registered: bool, epoch: int = 0) -> bool:
        """After the whole log has been read, register the service and the schemas that it lacks.

        Args:
            epoch: Epoch in which this version is active. The leader refuses a schema once it is over, because a
                rollback may have lowered it. With 0, the leader does not check.

        Returns:
            Whether nothing is missing.
        """
        settings, is_known = self._settings, is_registered
        if not is_registered:
            for request in self._before_registration:
                if not request.is_settled:
                    request.ask(now_s)
                    return False
            body = service_body(
                name=settings.name,
                version=settings.version,
                hold_bytes=settings.hold_bytes,
                reads_archive=self._reads_archive,
                tick_ns=round(settings.tick_s * 1e9),
                agree=settings.agree,
            )
            self._ask((_Request.SERVICE, 0), FrameKind.SERVICE_REGISTRATION, body, now_s, settings.service)
        elif self._is_untold:
            # The service may have been registered before its replicas had stores.
            self._is_untold = False
            self._send(
                (_Request.READER, 0),
                FrameKind.SERVICE_REGISTRATION,
                reader_body(name=settings.name),
                source_id=settings.service,
            )
        for schema_id in settings.client_schemas:
            known, version = self._owner(schema_id), self.handled.get(schema_id)
            if version is None:
                continue
            if known is None or (known.kind is OwnerKind.CLASS and known.version < version):
                owner = known.owner if known else settings.client_class
                self._register_schema(schema_id, version, OwnerKind.CLASS, owner, now_s, epoch)
                is_known = False
        return is_known

    def register_output(self, schema_id: int, version: int, now_s: float, *, has_owner: bool = True) -> bool:
        """Register the schema of a refused output; return False if it belongs to another owner."""
        # The leader knows best: this replica may not have read a release yet.
        known = self._owner(schema_id) if has_owner else None
        service = self._settings.service
        if known is not None and (known.kind, known.owner) != (OwnerKind.SERVICE, service):
            return False
        self._register_schema(schema_id, version, OwnerKind.SERVICE, service, now_s)
        return True

    def _owner(self, schema_id: int) -> SchemaOwner | None:
        known = self.schemas.get(schema_id)
        return None if known is None or known.is_released else known

    def tell_progress(self, progress: Progress) -> None:
        """Report the progress of the service."""
        epoch, applied, k, digest = progress
        self.leader.send(
            partial(self._on_progress, applied),
            FrameKind.PROGRESS,
            progress_body(digest),
            source_id=self._settings.service,
            epoch=epoch,
            sequence=k,
            cause=applied,
            replica=self._settings.replica,
        )

    def request_marker(self) -> None:
        """Request a marker, at which every replica takes a snapshot."""
        if self.may_mark:
            self._send(
                (_Request.MARKER, 0),
                FrameKind.SNAPSHOT_MARKER,
                wanted_body(),
                source_id=self._settings.service,
            )

    def tell_divergence(self, divergence: Divergence, now_s: float) -> None:
        """Report that this replica differs from the log; repeated until it is acknowledged."""
        key = (_Request.REPORT, 0)
        if self.is_reported or now_s < self._not_before_s.get(key, 0.0):
            return
        self._not_before_s[key] = float("inf")
        body = divergence_body(
            replica=divergence.replica,
            what=divergence.what,
            expected=divergence.expected,
            actual=divergence.actual,
        )
        self._send(
            key,
            FrameKind.DIVERGENCE_REPORT,
            body,
            source_id=self._settings.service,
            epoch=divergence.epoch,
            sequence=divergence.k,
            cause=divergence.cause,
            replica=divergence.replica,
        )

    def forget_report(self) -> None:
        """Report the next difference too, although the replica goes on behind this one."""
        self.is_reported = self.is_report_new = False
        self._not_before_s.pop((_Request.REPORT, 0), None)

    def _send(self, key: tuple[_Request, int], kind: FrameKind, body: bytes, **head: int) -> None:
        self.leader.send(partial(self._on_reply, key), kind, body, **head)

    def _on_progress(self, applied: Position, reply: Reply, _now_s: float) -> None:
        # If it is refused, another replica has reported later progress, or the epoch has ended.
        if reply.get("outcome") == "admitted":
            self.reported_at = applied

    def _on_reply(self, key: tuple[_Request, int], reply: Reply, now_s: float) -> None:
        """Process a reply. Each request is idempotent, so a lost one is repeated at once.

        Raises:
            RejectedError: The service or a schema cannot be registered.
        """
        asked, which = key
        refusal = reply.get("refusal")
        if asked is _Request.READER:
            self._note_reader(reply)
        elif reply is LOST:
            self._not_before_s[key] = now_s
        elif asked is _Request.PLACE and refusal in {None, "unknown_service"}:
            self._registered_at = reply["last"] if refusal is None else NOWHERE
        elif asked is _Request.CATALOGUE and not reply.get("is_retryable"):
            self._page = reply if reply.get("outcome") == "found" else {}
        elif refusal is None:
            if asked is _Request.REPORT:
                self.is_reported, self.is_report_new = True, reply.get("outcome") == "admitted"
            if asked is _Request.SCHEMA and reply.get("outcome") != "admitted":
                # No frame will follow, and a trim may have taken the first one.
                self.schemas.setdefault(which, self._wanted[which])
            # The registration appears in the log in a moment, unless it was lost with its leader.
            self._not_before_s[key] = now_s + _ASK_AGAIN_S
        elif reply.get("is_retryable") or (asked is _Request.SCHEMA and refusal in _SWITCHING):
            self._not_before_s[key] = now_s + _ASK_AGAIN_S
        elif asked is _Request.MARKER:
            self.may_mark = False
            facts = {"why": reply.get("message")}
            _LOG.warning(
                "this replica cannot request snapshots for the object stores", extra={"facts": facts}
            )
        elif asked is _Request.REPORT:
            self.is_reported = True
            _LOG.warning("the divergence report was refused", extra={"facts": {"why": reply.get("message")}})
        else:
            raise self._refused(asked, which, reply)

    def _note_reader(self, reply: Reply) -> None:
        """Process the answer to the declaration that this service reads archived log."""
        if reply.get("is_retryable"):
            self._is_untold = True
        elif "refusal" in reply:
            # Without operator credentials, or from a leader of an older release. The cluster then keeps the log.
            facts = {"why": reply.get("message")}
            _LOG.warning("the cluster keeps the whole log for this service", extra={"facts": facts})

    def _register_schema(
        self, schema_id: int, version: int, kind: OwnerKind, owner: int, now_s: float, epoch: int = 0
    ) -> None:
        if now_s >= self._not_before_s.get((_Request.SCHEMA, schema_id), 0.0):
            self._wanted[schema_id] = SchemaOwner(version, kind, owner)
        body = schema_body(schema_id=schema_id, version=version, owner_kind=kind, owner=owner)
        self._ask(
            (_Request.SCHEMA, schema_id),
            FrameKind.SCHEMA_REGISTRATION,
            body,
            now_s,
            self._settings.service if epoch else 0,
            epoch,
        )

    def _ask(
        self,
        key: tuple[_Request, int],
        kind: FrameKind,
        body: bytes,
        now_s: float,
        source: int,
        epoch: int = 0,
    ) -> None:
        if now_s < self._not_before_s.get(key, 0.0):
            return
        self._not_before_s[key] = float("inf")
        self._send(key, kind, body, source_id=source, epoch=epoch)
        _LOG.info("registering", extra={"facts": {"what": key[0].name.lower(), "id": key[1] or source}})

    def _refused(self, asked: _Request, which: int, reply: Reply) -> SequencerError:
        settings, kind = self._settings, str(reply["refusal"])
        what = (
            f"Schema {which}"
            if asked is _Request.SCHEMA
            else f"Service {settings.service} ({settings.name!r})"
        )
        hints = {
            "reserved_kind": "use credentials with the role operator, or ask an operator to register it",
            "service_taken": "another service has this id; choose another name, or another id",
        }
        why = hints.get(kind, reply["message"])
        text = f"{what} is not in the log and cannot be registered: {why} ({kind})."
        error = RejectedError(text, kind=kind, facts=reply.get("facts"))
        match kind, error.facts:
            case "not_owner", {"owner": {"service": _}}:
                return Problem("schema_taken", text, error.facts).attach(error)
        return error
