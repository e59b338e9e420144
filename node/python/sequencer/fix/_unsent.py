"""Application messages outlast a reset, unless the counterparty has proved that it has them.

1. The state keeps each one that gets a number.
2. A connection obtains proofs. The active gateway publishes them with each check and reset.
3. A reset numbers the others again. They get PossResend, because they may have arrived without a proof.

Invariant: only a proof takes a message out of the state. Releases up to 0.4.0 kept only the newest ones, and their log
must keep its numbers. So their limit applies unless the last `Check` has lifted it.
"""

import bisect
import re
from typing import Final

import msgspec

from sequencer._records._fix_entries import Entry
from sequencer.fix._mapping import Encoded

KEPT_BYTES: Final = 1 << 20
"""Under that limit, a session keeps at least this much of its newest messages, and at most twice as much."""
_ENTRY_BYTES: Final = 32
_REF_SEQ_NUM: Final = re.compile(rb"(?:^|(?<=\x01))45=\d+\x01")


def with_poss_resend(body: bytes) -> bytes:
    """Flag a message that the counterparty may know under another number."""
    return body if b"\x0197=" in b"\x01" + body else b"97=Y\x01" + body


def without_ref_seq_num(body: bytes) -> bytes:
    """Remove RefSeqNum from a reject, because that number may mean another message by now."""
    return _REF_SEQ_NUM.sub(b"", body, 1)


class Unsent(msgspec.Struct, array_like=True):
    """The application messages of a day that the counterparty may lack, oldest first."""

    entries: list[Entry] = []
    size: int = 0
    dropped: int = 0
    """How many older ones have found no room."""
    dropped_below: int = 0

    def add(self, entry: Entry, *, keeps_all: bool) -> None:
        """Keep a message."""
        self.entries.append(entry)
        self.size += len(entry[4]) + _ENTRY_BYTES
        # fault: long-absence-loses-reports
        if not keeps_all and self.size > 2 * KEPT_BYTES:
            count = 0
            while (rest := self.size - len(self.entries[count][4]) - _ENTRY_BYTES) >= KEPT_BYTES:
                self.size, self.dropped_below, count = rest, self.entries[count][0] + 1, count + 1
            del self.entries[:count]
            self.dropped += count

    def confirm(self, sent_below: int) -> None:
        """Forget the messages that were delivered."""
        count = bisect.bisect_left(self.entries, (sent_below,))
        self.size -= sum(len(one[4]) for one in self.entries[:count]) + count * _ENTRY_BYTES
        del self.entries[:count]
        if sent_below >= self.dropped_below:
            self.dropped = self.dropped_below = 0

    def count_from(self, number: int) -> int:
        """Return how many of the messages have this number or a higher one."""
        return len(self.entries) - bisect.bisect_left(self.entries, (number,))

    def first_between(self, above: int, below: int) -> int:
        """Return the lowest number between two others that is kept; 0 for none."""
        count = bisect.bisect_left(self.entries, (above + 1,))
        return next((one[0] for one in self.entries[count : count + 1] if one[0] < below), 0)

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
