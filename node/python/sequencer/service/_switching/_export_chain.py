"""Lets an active replica export only the rows that have changed since its last export in the stores.

The *head* is the newest export of a rehearsal that the log names and a store has. The replica keeps a clone of its
tables from there, and the next export is a link behind it. Without that clone, it exports all rows, which begins a new
chain. So does the first rehearsal in each quarter of an hour of log time, unless the chain is young. That bounds the
length of a chain, and replicas that have joined it at different times still end it together.

Invariants:
1. The head is always the newest such export in the log, or there is none. An export becomes the head only if its
   exporter had read the record of the head before. So no chain skips an export that the log names. Those between a
   switch and its decision count for nobody.
2. Hence nothing behind a first export needs one in front of it, and these may be deleted. The chain that a switch has
   used stays for ever, because its epoch gets no further export.
"""

import math
from typing import Final, NamedTuple

from sequencer._records._switch_records import Exported, ExportPlace
from sequencer.state_machine._table_types import Tables
from sequencer.state_machine.exports import Parent

CHAINED_BYTES_MIN: Final = 1 << 20
"""Smaller tables cross whole, and in the log."""
PERIOD_S: Final = 900
"""Period at which chains end, and life of an unused head. Its clone holds the old form of each page written since."""
_YOUNG_S: Final = 300
"""A younger chain lives for one more period, so that one promotion or rollback moves all rows only once."""
_OUTLINED_BYTES_PER_S: Final = 4 << 20
"""Average rate at which rounds read all rows; less than a hundredth of a core."""
_OPEN_MAX: Final = 4


class _Clone(NamedTuple):
    position: int
    tables: Tables
    form: int
    last_period: int
    chain_at: int
    """Position of the first export of its chain."""
    is_first: bool


class _Head(NamedTuple):
    record: Exported
    clone: _Clone
    since_s: float


class ExportChain:
    """The chain of one replica. Times are in seconds of a monotonic clock.

    The *form* of a chain is the lower version for which functions have converted its rows; 0 for none.
    """

    def __init__(self) -> None:
        self._head: _Head | None = None
        self._head_at = 0
        """Position of the record of the newest export in the stores."""
        self._missed_epoch: int | None = None
        """Epoch of that export, if this replica's tables at its position are unknown."""
        self._outlined_s = -math.inf
        self._open: dict[int, _Clone] = {}
        """The own exports that the log has not answered, by request."""

    def begins_at(self, *, is_exporting: bool) -> int:
        """Return the position of the first export of the chain, or of a later first one under way; 0 for none."""
        clones = [*self._open.values()] if is_exporting else []
        return max([0 if self._head is None else self._head.clone.chain_at, *(it.chain_at for it in clones)])

    def parent(self, epoch: int, form: int) -> tuple[Parent | None, Tables]:
        """Return the export that one for a switch continues, and its tables; None if there is none."""
        head = self._head
        if head is None or (head.record.epoch, head.clone.form) != (epoch, form):
            return None, {}
        return Parent(head.record.request, head.record.hash, head.record.size), head.clone.tables

    def is_missed(self, epoch: int) -> bool:
        """Return whether the newest export in the stores is of this epoch, and has not become the head."""
        return self._missed_epoch == epoch

    def begin(self, place: Exported, form: int, time_ns: int, tables: Tables) -> tuple[Parent | None, Tables]:
        """Note the tables of a rehearsal at a log time, and return what it continues, as `parent` does."""
        time_s, last_period = time_ns // 10**9, -1 if self._head is None else self._head.clone.last_period
        parent, before = self.parent(place.epoch, form) if time_s // PERIOD_S <= last_period else (None, {})
        chain_at = place.position if parent is None else self.begins_at(is_exporting=False)
        if parent is None:
            last_period = (time_s + _YOUNG_S) // PERIOD_S
        clone = _Clone(place.position, tables, form, last_period, chain_at, is_first=parent is None)
        self._open = dict([*self._open.items(), (place.request, clone)][-_OPEN_MAX:])
        return parent, before

    def outlines_all(self, tables: Tables, now_s: float, *, is_first: bool) -> bool:
        """Return whether a link for a round should read all rows, so that a cleared field is no loss any more."""
        is_due = (
            now_s - self._outlined_s >= sum(one.rows.size for one in tables.values()) / _OUTLINED_BYTES_PER_S
        )
        self._outlined_s = now_s if is_due or is_first else self._outlined_s
        return is_due

    def on_exported(self, logged: Exported, at: int, now_s: float) -> bool:
        """Take the record of any replica's rehearsal; return whether it is the head, and the own one began a chain."""
        clone = self._open.pop(logged.request, None)
        if logged.place is not ExportPlace.STORE:
            return False
        before, self._head_at = self._head_at, at
        if clone is None or not before < clone.position == logged.position:
            self._head, self._missed_epoch = None, logged.epoch
            return False
        self._head, self._missed_epoch = _Head(logged, clone, now_s), None
        return clone.is_first

    def turn(self, now_s: float) -> None:
        """Drop a head that nobody has used for long."""
        if self._head is not None and now_s - self._head.since_s > PERIOD_S:
            self._head = None

    def interrupt(self) -> None:
        """Forget the exports that the log has not answered."""
        self._open.clear()

    def clear(self) -> None:
        """Forget the head too."""
        self.interrupt()
        self._head = None


def is_chained(tables: Tables) -> bool:
    """Return whether tables are large enough for a chain."""
    return sum(one.rows.size for one in tables.values()) > CHAINED_BYTES_MIN
