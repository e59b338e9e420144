"""Publishes the records and commands of the active gateway, and knows which of them are still on their way.

Invariant: the log gets a prefix of what was published, until `on_settled` lets the sessions return to its numbers. The
cluster drops everything behind a refused message, but would admit whatever is published after that. So the newest
message is checked before each further one. After a failure, only probes are published until one is read back.
"""

import asyncio
import logging
import secrets
from collections import Counter, deque
from collections.abc import Callable
from typing import Final

import msgspec

from sequencer.errors import FailedError, RejectedError, RetryableError, SessionClosedError
from sequencer.fix._records import Check, Probe, Record, encode_record
from sequencer.gateway import Link, Note
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
RECORDS_MAX: Final = 1024
BYTES_MAX: Final = 1 << 20
"""Limits on the records in flight. With their commands, they stay well within the window of the gateway's session."""
RECORDS_PER_SESSION_MAX: Final = 128
_PROBE_EVERY_NS: Final = 100_000_000
_REFUSED_FOR_NS: Final = 1_000_000_000
_REFUSAL_KEPT_NS: Final = 10 * 10**9
"""A refused class of commands gets rejects for a second from the resent message on, if that comes within this time."""


class Publisher:
    """See the module's description.

    Args:
        on_settled: Called when nothing is in flight any more, after messages may have been dropped.

    Attributes:
        in_flight: Number of records that were not read back yet, by session; those of no session have an empty name.
    """

    def __init__(self, link: Link, on_settled: Callable[[], None]) -> None:
        self._link, self._on_settled = link, on_settled
        self.in_flight: Counter[str] = Counter()
        self._sizes: deque[int] = deque()
        self._bytes = 0
        self._futures: deque[tuple[asyncio.Future[Position], type]] = deque()
        self._barrier = 0
        """Token of the probes that end a failure; 0 without one."""
        self._probed_ns: int | None = None
        self._ticked_ns = 0
        self._refused: dict[type, tuple[str, int]] = {}

    @property
    def is_ready(self) -> bool:
        """Whether a record may be published now."""
        return (
            self._is_intact()
            and len(self._sizes) < RECORDS_MAX
            and self._bytes < BYTES_MAX
            and self._link.may_speak
        )

    def has_room(self, name: str) -> bool:
        """Return whether a session may publish a record now."""
        return self.in_flight[name] < RECORDS_PER_SESSION_MAX and self.is_ready

    def is_idle(self, name: str) -> bool:
        """Return whether a session may publish, and its state includes all that it has published."""
        return not self.in_flight[name] and self.is_ready

    def publish(self, record: Record, command: msgspec.Struct | None = None) -> None:
        """Publish a record, or a mark with its command. A temporary failure shows later, through `on_settled`.

        Raises:
            RejectedError: The record or the command is invalid or too large, and has no effect.
        """
        note = encode_record(record)
        self._send(note)
        if command is not None:
            self._send(command)
        self.in_flight[_name_of(record)] += 1
        self._sizes.append(len(note.data))
        self._bytes += len(note.data)

    def refusal_of(self, command: msgspec.Struct, now_ns: int) -> str:
        """Return why the cluster refuses commands of this class; empty if it is time to try again."""
        if not self._refused or (found := self._refused.get(type(command))) is None:
            return ""
        text, until_ns = self._refused[type(command)] = found[0], min(found[1], now_ns + _REFUSED_FOR_NS)
        if now_ns < until_ns:
            return text
        del self._refused[type(command)]
        return ""

    def probe(self, now_ns: int) -> None:
        """Put a frame into the log, unless that was just done."""
        if self._probed_ns is not None and now_ns < self._probed_ns + _PROBE_EVERY_NS:
            return
        self._probed_ns = now_ns
        if self._is_intact():
            self._send(encode_record(Probe()))
        else:
            self._try(encode_record(Probe(self._barrier)))

    def tick(self, now_ns: int) -> None:
        """Look for failures.

        Raises:
            FailedError: The cluster refuses the gateway's own records for good.
        """
        futures, self._ticked_ns = self._futures, now_ns
        while futures and futures[0][0].done():
            future, kind = futures.popleft()
            if future.cancelled() or future.exception() is not None:
                self._on_failure(None if future.cancelled() else future.exception(), kind)
        if self._barrier:
            # fault: session-returns-before-the-probe/2
            self.probe(now_ns)

    def on_record(self, record: Record) -> None:
        """Count a record that was read in the log. In a role epoch of this gateway, each one is its own."""
        if isinstance(record, Probe):
            if self._barrier and record.token == self._barrier:
                # fault: session-returns-before-the-probe/1
                self.settle()
        elif self._sizes:
            self.in_flight[_name_of(record)] -= 1
            self._bytes -= self._sizes.popleft()

    def settle(self) -> None:
        """State that each earlier message was read back or dropped."""
        self.forget()
        self._on_settled()

    def forget(self) -> None:
        """Stop counting what is in flight. `settle` must follow before anything is published."""
        # Later probes may still be in flight. If one is refused, the cluster drops what follows it.
        pending = [one for one in self._futures if not one[0].done()]
        for future, kind in self._futures:
            if future.done() and not future.cancelled() and future.exception() is not None:
                self._on_failure(future.exception(), kind)
        self._futures = deque(pending)
        self.in_flight.clear()
        self._sizes.clear()
        self._bytes = self._barrier = 0

    def _is_intact(self) -> bool:
        newest = self._futures[-1][0] if self._futures else None
        # fault: publishing-goes-on-behind-a-refusal
        if newest is not None and newest.done() and (newest.cancelled() or newest.exception() is not None):
            self._break()
        return not self._barrier

    def _send(self, message: msgspec.Struct) -> None:
        if self._is_intact():
            self._try(message)

    def _try(self, message: msgspec.Struct) -> None:
        try:
            self._futures.append((self._link.publish(message), type(message)))
        except RetryableError:
            self._break()

    def _break(self) -> None:
        if not self._barrier:
            self._barrier, self._probed_ns = secrets.randbits(62) + 1, None

    def _on_failure(self, error: BaseException | None, kind: type) -> None:
        self._break()
        if not isinstance(error, RejectedError) or isinstance(error, SessionClosedError):
            return
        if kind is Note:
            raise FailedError(f"The cluster refuses the records of the FIX gateway: {error}") from error
        _LOG.error("The cluster refuses %s, so counterparties get a reject: %s", kind.__qualname__, error)
        self._refused[kind] = str(error), self._ticked_ns + _REFUSAL_KEPT_NS


def _name_of(record: Record) -> str:
    return "" if isinstance(record, Check | Probe) else record.name
