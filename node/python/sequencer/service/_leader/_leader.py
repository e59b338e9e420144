"""Sends the commands of a replica to the leader, and passes each reply to the sender of its command.

Invariant: a command gets exactly one reply, unless its sender has cancelled it. An answer that was lost with its
connection arrives as `LOST`, a refusal that may be retried, so a sender that repeats such refusals never stalls.
"""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final

import msgspec

from sequencer import _native
from sequencer._backoff import Backoff
from sequencer.types import FrameKind

type Reply = Mapping[str, Any]
type OnReply = Callable[[Reply, float], None]
"""Gets a reply, and the time in seconds of a monotonic clock."""
LOST: Final[Reply] = MappingProxyType({"refusal": "answer_lost", "is_retryable": True})


def busy_backoff() -> Backoff:
    """Return the pauses for refusals that pass by themselves, such as a full log buffer."""
    return Backoff(0.002, 1.0)


class Leader:
    """The commands of one replica that await their replies.

    Attributes:
        at_change: Functions to call at a new leader, which knows no votes, and may be of a newer release.
    """

    def __init__(self, native: _native.Client) -> None:
        self._native = native
        self._open: dict[int, OnReply] = {}
        self.at_change: list[Callable[[], None]] = []

    def send(self, on_reply: OnReply, kind: FrameKind, body: bytes, **head: int) -> int:
        """Send a command once, and return its tag. `head` has the named arguments of `_native.Client.command`."""
        tag = self._native.command(kind, body, **head)
        self._open[tag] = on_reply
        return tag

    def cancel(self, tag: int) -> None:
        """Ignore the reply to a command."""
        self._open.pop(tag, None)

    def on_answer(self, tag: int, answer: bytes | None, now_s: float) -> None:
        """Pass on an answer; None if it was lost. An error of the sender's function passes through."""
        if (on_reply := self._open.pop(tag, None)) is not None:
            on_reply(LOST if answer is None else msgspec.json.decode(answer, type=dict[str, Any]), now_s)

    def on_change(self) -> None:
        """Notify all senders of a new leader."""
        for notify in self.at_change:
            notify()


class Request:
    """A command that is sent repeatedly. Only the reply to the newest attempt counts."""

    def __init__(self, leader: Leader, on_reply: OnReply) -> None:
        self._leader, self._on_reply = leader, on_reply
        self._tag: int | None = None

    @property
    def is_open(self) -> bool:
        """Whether a reply will come."""
        return self._tag is not None

    def send(self, body: bytes, kind: FrameKind = FrameKind.CLUSTER_VERSION, **head: int) -> None:
        """Make an attempt; the default kind is that of typed records."""
        self.cancel()
        self._tag = self._leader.send(self._take, kind, body, **head)

    def cancel(self) -> None:
        """Ignore the reply."""
        if self._tag is not None:
            self._leader.cancel(self._tag)
        self._tag = None

    def _take(self, reply: Reply, now_s: float) -> None:
        self._tag = None
        self._on_reply(reply, now_s)
