"""Application messages outlast a reset, unless a gateway is known to have sent them.

1. The state keeps each one that gets a number: `Unsent`.
2. The active gateway notes how far a connection has sent them: `Delivery`. It publishes that with each check and reset.
3. A reset numbers the others again. They get PossResend, because a gateway may have sent them and then crashed.
"""

import bisect
import re
from typing import Final

import msgspec

from sequencer.fix._entries import Entry
from sequencer.fix._mapping import Encoded

KEPT_BYTES: Final = 1 << 20
"""At least this much of the newest messages is kept for each session, and at most twice as much."""
_ENTRY_BYTES: Final = 32
_ASKS_WITHIN_NS: Final = 5 * 10**9
_REF_SEQ_NUM: Final = re.compile(rb"(?:^|(?<=\x01))45=\d+\x01")


def with_poss_resend(body: bytes) -> bytes:
    """Flag a message that the counterparty may know under another number."""
    return body if b"\x0197=" in b"\x01" + body else b"97=Y\x01" + body


def without_ref_seq_num(body: bytes) -> bytes:
    """Remove RefSeqNum from a reject, because that number may mean another message by now."""
    return _REF_SEQ_NUM.sub(b"", body, 1)


class Unsent(msgspec.Struct, array_like=True):
    """The application messages of a day that may not have been sent, oldest first."""

    entries: list[Entry] = []
    size: int = 0
    dropped: int = 0
    """How many older ones have found no room."""
    dropped_below: int = 0

    def add(self, entry: Entry) -> None:
        """Keep a message."""
        self.entries.append(entry)
        self.size += len(entry[4]) + _ENTRY_BYTES
        if self.size > 2 * KEPT_BYTES:
            count = 0
            while (rest := self.size - len(self.entries[count][4]) - _ENTRY_BYTES) >= KEPT_BYTES:
                self.size, self.dropped_below, count = rest, self.entries[count][0] + 1, count + 1
            del self.entries[:count]
            self.dropped += count

    def confirm(self, sent_below: int) -> None:
        """Forget the messages that were sent."""
        count = bisect.bisect_left(self.entries, (sent_below,))
        self.size -= sum(len(one[4]) for one in self.entries[:count]) + count * _ENTRY_BYTES
        del self.entries[:count]
        if sent_below >= self.dropped_below:
            self.dropped = self.dropped_below = 0

    def last_below(self, number: int) -> int:
        """Return the highest number below this one that is kept; 0 for none."""
        count = bisect.bisect_left(self.entries, (number,))
        return self.entries[count - 1][0] if count else 0

    def again(self) -> tuple[Encoded, ...]:
        """Return the messages for new numbers."""
        return tuple(
            (code, with_poss_resend(without_ref_seq_num(body) if code == b"j" else body))
            for *_, code, body in self.entries
        )


class Delivery:
    """How far this gateway has sent the messages of a session's day.

    A connection sends all messages from its Logon on. Earlier ones count as sent when it has resent the last of them,
    or when the counterparty still speaks after a while, and has not asked for them: another gateway has sent them.
    Silence proves nothing, because a dead line never asks.

    Attributes:
        sent_below: All application messages below this number have left.
        written_below: The connection has written its messages below this number, which may still be in a buffer.
        awaited: Number of that last earlier message; 0 if there is none, or it counts as sent.
    """

    def __init__(self) -> None:
        self.sent_below = self.written_below = self.awaited = self._logon = self._busy_ns = 0

    def open(self, number: int, unsent: Unsent, now_ns: int) -> None:
        """A connection begins with this number."""
        last = unsent.last_below(number)
        self.awaited = last if last >= self.sent_below else 0
        self.written_below, self._logon, self._busy_ns = 0, number, now_ns

    def on_stored(self, entry: Entry) -> None:
        """The connection has written a message from the files."""
        if entry[0] >= self._logon:
            self.written_below = max(self.written_below, entry[0] + entry[1])
        elif entry[0] >= self.awaited:
            self.awaited = 0

    def wait(self, now_ns: int, *, is_busy: bool) -> bool:
        """Count the time in which the counterparty could ask for the awaited message; return whether it is over."""
        if is_busy:
            self._busy_ns = now_ns
        return now_ns >= self._busy_ns + _ASKS_WITHIN_NS

    def on_flushed(self) -> None:
        """The socket has taken all that was written."""
        if not self.awaited and self.written_below > self.sent_below:
            self.sent_below = self.written_below
