"""Halts a kernel at the report of a violated invariant, until the log accepts the violation.

The halt changes nothing that the kernel computes, so the engine and replays know nothing of it.

Invariant: no active replica applies a frame behind a report that halts its epoch, unless it has read the acceptance. A
replica that starts meets the report again, because no snapshot and no export lies behind it.
"""

from collections.abc import Iterable

from sequencer._records._switch_records import InvariantsChecked, Record, ViolationAccepted
from sequencer.state_machine import StoppedError
from sequencer.state_machine.engine_view import EngineView
from sequencer.types import Position


class ViolationError(StoppedError):
    """A service has halted at the report of a violated invariant. Its state is that in front of the report.

    Attributes:
        violated: Names of the invariants.
    """

    def __init__(self, name: str, at: Position, report: InvariantsChecked) -> None:
        held = (
            f"last held at position {report.held_at}"
            if report.held_at
            else "was not seen to hold in this epoch"
        )
        which = "which" if len(report.names) == 1 or not report.held_at else "one of which"
        super().__init__(
            f"service {name} has halted at position {at}, because its state at position {report.position} violates "
            f"{' and '.join(report.names)}, {which} {held}",
            position=at,
        )
        self.violated = report.names


class Violations:
    """The reports that one replica has read.

    Attributes:
        halting: Those that halt and are not accepted, by position.
        newest_at: Position of the newest record about invariants; 0 for none.
    """

    def __init__(self) -> None:
        self.halting: dict[Position, InvariantsChecked] = {}
        self._accepted: set[int] = set()
        self.newest_at = Position(0)

    def read(self, records: Iterable[tuple[Position, Position, Record]]) -> None:
        """Note the records of a part of the log, before the kernel gets it."""
        for at, _, record in records:
            if isinstance(record, InvariantsChecked):
                self.newest_at = max(self.newest_at, at)
                if record.halts and at not in self._accepted:
                    self.halting[at] = record
            elif isinstance(record, ViolationAccepted):
                self._accepted.add(record.report)
                self.halting.pop(Position(record.report), None)

    def first_in(self, start: Position, size: int) -> Position | None:
        """Return the position of the first halting report in a part of the log; None if it has none."""
        return min((at for at in self.halting if start <= at < start + size), default=None)

    def error_at(self, kernel: EngineView, name: str) -> ViolationError | None:
        """Return why a kernel halts at the report in front of which it stands; None if that concerns another epoch."""
        report = self.halting[kernel.position]
        is_concerned = kernel.is_in_charge and kernel.epoch == report.epoch
        return ViolationError(name, kernel.position, report) if is_concerned else None

    def is_accepted(self, stop: StoppedError | None) -> bool:
        """Return whether a stop is that at a report, and the log has accepted it."""
        return isinstance(stop, ViolationError) and stop.position in self._accepted
