"""Appends an administrator's frames to the log, and reads the log back.

Each call opens a client of its own with the role `operator`, and measures its timeout by the environment's clock.
"""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

import msgspec

from sequencer import _native
from sequencer.client._blocking_feed import BlockingFeed
from sequencer.client._facts import lookup_request, read_found
from sequencer.client.refusals import ConnectionErrors, refusal_error
from sequencer.errors import UnavailableError
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent
    from sequencer.admin._admin import Admin

WAIT_S = 10.0
"""Longest wait for the leader's reply, and for a frame that the cluster has reported as committed."""


class Appended(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The leader's reply to a frame that an administrator has proposed.

    Attributes:
        outcome: `admitted`, or `already_admitted` if the log had the change, so that no frame was appended.
        position: Position of the new frame; None if none was appended.
        timestamp_ns: Timestamp of the new frame; None if none was appended.
        last: With `already_admitted`, the newest value that the log has for this kind of change; otherwise None.
    """

    outcome: str
    position: Position | None = None
    timestamp_ns: int | None = None
    last: int | None = None

    def as_json(self) -> dict[str, Any]:
        """Return the fields that the leader has sent."""
        fields: dict[str, Any] = msgspec.to_builtins(self)
        return fields


class LogAccess:
    """Access to the log of a cluster with the role `operator`; `Admin.log` returns it.

    It checks nothing beyond the leader's own rules. Use `Admin.service` to change services.

    Each method raises `RejectedError` if all nodes refuse the connection.
    """

    def __init__(self, admin: Admin) -> None:
        self._admin = admin

    def send(
        self,
        kind: FrameKind,
        body: bytes,
        *,
        source_id: int = 0,
        cause: int = 0,
        epoch: int = 0,
        sequence: int = 0,
        timeout_s: float = WAIT_S,
    ) -> Appended:
        """Propose a frame, and wait until it is committed. docs/reference/wire.md describes the fields.

        Raises:
            RejectedError: The cluster refuses the frame.
            RetryableError: The cluster refuses the frame for now.
            UnavailableError: No reply arrived in time; the frame may or may not be in the log.
        """
        link = _Link(self._admin, timeout_s)
        tag = link.client.command(
            kind, body, source_id=source_id, cause=cause, epoch=epoch, sequence=sequence
        )
        for event in link.events():
            match event:
                case ("answer", found, answer) if found == tag:
                    return _read_reply(answer)
                case ("answer_lost", found) if found == tag:
                    raise UnavailableError(
                        "The connection to the leader was lost before it replied. The command may or may not be in "
                        "the log.",
                        retry_after_s=1.0,
                    )
                case _:
                    pass
        raise UnavailableError(
            f"No leader answered within {timeout_s:g} s: {link.errors.describe()}.", retry_after_s=1.0
        )

    def lookup(self, topic: str, key: str, *, timeout_s: float = WAIT_S) -> dict[str, Any] | None:
        """Return committed facts of the leader's ledger; None if its release lacks the topic. This changes nothing.

        Raises:
            UnavailableError: No leader answered in time.
        """
        link, request = _Link(self._admin, timeout_s, role="client"), lookup_request(topic, key)
        link.client.command(FrameKind.CLUSTER_VERSION, request)
        for event in link.events():
            if event[0] == "answer" and not (reply := msgspec.json.decode(event[2])).get("is_retryable"):
                return read_found(reply)
            if event[0] in ("answer", "answer_lost"):
                link.client.command(FrameKind.CLUSTER_VERSION, request)
        raise UnavailableError(
            f"No leader answered within {timeout_s:g} s: {link.errors.describe()}.", retry_after_s=1.0
        )

    def end(self, *, timeout_s: float = WAIT_S) -> Position:
        """Return the commit position of the leader.

        Raises:
            UnavailableError: No leader answered in time.
        """
        feed = self._feed("leader")
        if (commit := feed.commit(timeout_s)) is None:
            raise UnavailableError(
                f"No leader answered within {timeout_s:g} s: {feed.errors.describe()}.", retry_after_s=1.0
            )
        return commit

    def find(
        self,
        position: int,
        is_wanted: Callable[[_native.Frame], bool],
        *,
        what: str = "The frame",
        timeout_s: float = WAIT_S,
    ) -> _native.Frame:
        """Read the log from a position on, and return the first frame that `is_wanted` accepts.

        Args:
            what: Name of the frame in errors, as the subject of a sentence.

        Raises:
            UnavailableError: The frame did not arrive in time.
            SubscriptionEndedError: The log does not contain that position.
        """
        feed, read_to = self._feed("any"), position
        for piece, _ in feed.read(Position(position), timeout_s=timeout_s, is_total=True):
            read_to = piece.end
            for frame in piece.decode():
                if is_wanted(frame):
                    return frame
        why = f": {feed.errors.describe()}" if read_to == position else ""
        raise UnavailableError(
            f"{what} did not appear in the log within {timeout_s:g} s; the log was read from {position} to "
            f"{read_to}{why}.",
            retry_after_s=1.0,
        )

    def read_to_end(self, position: int, *, timeout_s: float = WAIT_S) -> Iterator[tuple[Position, bytes]]:
        """Yield the leader's log from a position to the commit position, in parts of whole frames with their positions.

        Raises:
            UnavailableError: No part arrived for `timeout_s`.
            SubscriptionEndedError: The log does not contain that position.
        """
        feed = self._feed("leader")
        for piece, commit in feed.read(Position(position), timeout_s=timeout_s):
            yield piece.at, piece.frames
            if piece.end >= commit:
                return
        raise UnavailableError(
            f"The log cannot be read to its end: {feed.errors.describe()}.", retry_after_s=1.0
        )

    def _feed(self, at: str) -> BlockingFeed:
        admin = self._admin
        client, clock = admin.log_client(role="operator"), admin.environment.clock
        return BlockingFeed(client, admin.resolved().addresses, clock.monotonic, at=at)

    def probe(self, service: int, *, timeout_s: float) -> str | None:
        """Wait until a replica of a service's active version has applied the whole log.

        This sends a query without a schema. Only such a replica gets far enough to reply that it does not know the
        schema.

        Returns:
            None if a replica has replied in time; otherwise the reason.
        """
        # The query has a timeout of its own, whose event says more than ours.
        link = _Link(self._admin, timeout_s + WAIT_S)
        link.client.query_service(service, b"", timeout_s=timeout_s, latest=True)
        for event in link.events():
            match event:
                case ("query_answered", *_) | ("query_refused", _, ("unknown_query", *_)):
                    return None
                case ("query_refused" | "query_timed_out", _, why):
                    return "no replica has replied" if why is None else why[1]
                case _:
                    pass
        return "no replica has replied"


class _Link:
    """A client of the log, with a deadline and the errors of its connections."""

    def __init__(self, admin: Admin, timeout_s: float, *, role: str = "operator") -> None:
        self.client = admin.log_client(role=role)
        self.errors = ConnectionErrors(admin.resolved().addresses)
        self._clock = admin.environment.clock
        self._deadline_s = self._clock.monotonic() + timeout_s

    def events(self) -> Iterator[NativeEvent]:
        """Yield the client's events until the deadline, except for those about connections."""
        while (left_s := self._deadline_s - self._clock.monotonic()) > 0:
            for event in self.client.poll(left_s):
                match event:
                    case ("connected", _, _, address):
                        self.errors.connected(address)
                    case ("disconnected", _, address, reason, message):
                        self.errors.note(address, reason, message)
                        if (lasting := self.errors.lasting()) is not None:
                            raise lasting
                    case _:
                        yield event


def _read_reply(answer: bytes) -> Appended:
    reply = msgspec.json.decode(answer, type=dict[str, Any])
    if "refusal" in reply:
        facts = msgspec.json.encode(reply.get("facts", {}))
        raise refusal_error((reply["refusal"], reply["message"], reply["is_retryable"], facts))
    return msgspec.convert(reply, Appended)
