"""Lets an active replica export only the rows that have changed since its last export in the stores.

The *head* is the newest export of a rehearsal that the log names and a store has. The replica keeps a clone of its
tables from there, and the next export is a link behind it. Without that clone, it exports all rows, which begins a new
chain. So does the first rehearsal in each quarter of an hour of log time, which bounds the length of a chain.

Invariants:
1. The head is always the newest such export in the log, or there is none. An export becomes the head only if its
   exporter had read the record of the head before. So no chain skips an export that the log names.
2. Hence nothing behind a first export needs one in front of it, and these may be deleted. The chain that a switch has
   used stays for ever, because its epoch gets no further export.
"""

from typing import Final, NamedTuple

from sequencer._switch_records import Exported, ExportPlace
from sequencer.state_machine._links import Tables
from sequencer.state_machine.exports import Parent

CHAINED_BYTES_MIN: Final = 1 << 20
"""Smaller tables cross whole, and in the log."""
PERIOD_S: Final = 900
"""Longest life of a chain, and of an unused head. Its clone holds the old form of each page that was written since."""
_OPEN_MAX: Final = 4


class _Head(NamedTuple):
    record: Exported
    tables: Tables
    period: int
    since_s: float


class ExportChain:
    """The chain of one replica. Times are in seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._head: _Head | None = None
        self._head_at = 0
        """Position of the record of the newest export in the stores."""
        self._missed: Exported | None = None
        """That record, if this replica's tables at its position are unknown."""
        self._open: dict[int, tuple[int, Tables, int]] = {}
        """Position, tables and period of the own exports that the log has not answered, by request."""

    def parent(self, epoch: int, time_ns: int | None = None) -> tuple[Parent | None, Tables]:
        """Return the export that the next one continues, and its tables; None if it begins a chain.

        Args:
            time_ns: Log time of a rehearsal. A switch continues a chain of any age.
        """
        head = self._head
        if (
            head is None
            or head.record.epoch != epoch
            or (time_ns is not None and _period_of(time_ns) != head.period)
        ):
            return None, {}
        return Parent(head.record.request, head.record.hash, head.record.size), head.tables

    def is_missed(self, epoch: int) -> bool:
        """Return whether the newest export in the stores is of this epoch, and has not become the head."""
        return self._missed is not None and self._missed.epoch == epoch

    def begin(self, request: int, position: int, time_ns: int, tables: Tables) -> None:
        """Note the tables of an export for a rehearsal."""
        self._open = dict(
            [*self._open.items(), (request, (position, tables, _period_of(time_ns)))][-_OPEN_MAX:]
        )

    def on_exported(self, logged: Exported, at: int, now_s: float) -> bool:
        """Take the record of a rehearsal, whichever replica has sent it; return whether it is the head now."""
        position, tables, period = self._open.pop(logged.request, (-1, {}, 0))
        if logged.place is not ExportPlace.STORE:
            return False
        is_next, self._head_at = self._head_at < position == logged.position, at
        self._head = _Head(logged, tables, period, now_s) if is_next else None
        self._missed = None if is_next else logged
        return is_next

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


def _period_of(time_ns: int) -> int:
    return time_ns // (PERIOD_S * 10**9)
