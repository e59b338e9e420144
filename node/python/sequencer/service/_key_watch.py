"""Finds the caller that has used the largest part of its `keys_max`, so that a warning comes before the refusal.

It reads the counts in the state, so a replica that has restarted finds the same caller. `table/requests.rs` of the
native module has their rows.
"""

from itertools import islice
from typing import Final

from sequencer._records._rules import Rules
from sequencer._text._quotes import quoted
from sequencer.state_machine import Kernel
from sequencer.state_machine._keys import NO_KEYS_MAX
from sequencer.state_machine.onlooker import running_keys
from sequencer.verdict._values import KeyUse

_CALLERS_IN_TURN: Final = 256
"""A turn delays the handlers, by a fraction of a millisecond with so many."""


class KeyWatch:
    """Reads the counts of some callers in each turn, and that of the fullest one again.

    Attributes:
        fullest: None if no caller with a limit has a count.
    """

    def __init__(self) -> None:
        self.fullest: KeyUse | None = None
        self._fullest_row: tuple[int, str, str] | None = None
        self._next_row: tuple[int, str, str] | None = None

    def turn(self, kernel: object, time_s: float) -> None:
        """Go on with the next callers, at this time of the wall clock."""
        if not isinstance(kernel, Kernel):
            return
        keyed = running_keys(kernel)
        limits: dict[int, int] = {}
        for keys in keyed:
            limit = keys.keys_max if kernel.rules >= Rules.EXACT else keys.earlier_keys_max
            # Handlers with the same lifetime share the count.
            if limit < limits.get(-keys.keep_ns, NO_KEYS_MAX):
                limits[-keys.keep_ns] = limit
        rows = []
        if limits:
            table = keyed[0].state[keyed[0].table]
            rows = list(islice(table._scan(self._next_row, (0,)), _CALLERS_IN_TURN + 1))
            self._next_row = rows.pop()[0] if len(rows) > _CALLERS_IN_TURN else None
            rows += table._scan(prefix=self._fullest_row) if self._fullest_row else ()
        # The time of an idle log stands still.
        now_ns = max(kernel.time_ns, time_s * 1e9)
        counts = [
            (int.from_bytes(value[2:10], "little"), limits[row[0]], row, end_ns)
            for row, value, end_ns in rows
            if row[0] in limits and now_ns < end_ns
        ]
        if not counts:
            self.fullest = self._fullest_row = None
            return
        used, limit, row, end_ns = max(counts, key=lambda one: one[0] / one[1])
        self.fullest = KeyUse(
            caller=quoted(row[1]), keys=used, keys_max=limit, left_s=(end_ns - now_ns) / 1e9
        )
        self._fullest_row = row
