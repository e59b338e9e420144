"""The epochs of a service, and how each one got its state, according to a survey of the log."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from sequencer._native import Frame, decode_body
from sequencer._records._bodies import (
    continues_state,
    is_take_over,
    read_epoch_start,
    read_promotion,
    recomputes_state,
)
from sequencer._records._starts import ServiceStart
from sequencer._records._switch_records import (
    Converted,
    Exported,
    ExportPurpose,
    ExportWanted,
    SwitchKind,
    SwitchMethod,
    SwitchRecord,
    Void,
    read_frame,
)
from sequencer.state_machine._snapshot import SavedEpoch
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, Position


class Entry(Enum):
    """Source of the state with which an epoch begins."""

    OWN = auto()
    """Its version has computed the state from the log by itself."""
    PROMOTED = auto()
    """A plain promotion, which does not say whether the replicas had the code of the version before."""
    CONTINUED = auto()
    """The code of the version before has computed it, and a frame has switched to the new code."""
    IN_PROCESS = auto()
    """As `CONTINUED`, but a `converted` record has switched."""
    TRANSFER = auto()
    """An export of the version before, which the new version has converted."""
    UNKNOWN = auto()
    """The epoch began before the survey."""


class LoggedRecord(NamedTuple):
    """An `exported` record with its place in the log."""

    record: Exported
    at: Position
    end: Position


@dataclass
class Epoch:
    """One epoch that has begun.

    Attributes:
        end: Start of the next epoch; None for the last one.
        source: Export that was converted for this epoch, and `converted` the record of that, at `converted_at`.
        base: First export in this epoch from which a replica can start.
        last: Export with which a `switch` record has ended this epoch.
        closed_at: End of its `output_end` frame, or of the record of `last`. It has no outputs behind that.
        abandoned_at: Position of the take-over, from which on the next version sends its outputs.
        abandoned_k: Output sequence of its last output in front of the take-over.
        is_replaced: Whether a repair has ended it. `last` is then the repaired state, and not that of this epoch.
        k: Highest output sequence that frames other than outputs name.
    """

    number: int
    version: LogVersion
    start: Position
    entry: Entry
    end: Position | None = None
    source: LoggedRecord | None = None
    converted: Converted | None = None
    converted_at: Position = Position(0)  # noqa: RUF009  # an integer
    base: LoggedRecord | None = None
    last: LoggedRecord | None = None
    closed_at: Position | None = None
    abandoned_at: Position | None = None
    abandoned_k: int = 0
    is_replaced: bool = False
    k: int = 0

    def contains(self, position: int) -> bool:
        """Return whether the input at a position belongs to this epoch.

        An unknown start lies in front of `start`: the base there may have outputs that the log did not have yet.
        """
        return (self.start <= position or self.entry is Entry.UNKNOWN) and (
            self.end is None or position < self.end
        )


class Epochs:
    """All epochs of a survey. A switch that became void, or was cancelled, has none.

    Args:
        frames: Frames about the service, in order.
        end: End of the survey.
        saved: Epochs that the snapshot at the start of the survey knows; `current` is the index of the current one.
        version_of: Returns the version that has made an export. It is asked only if the frames do not tell.

    Attributes:
        all: The epochs in order.
        pending_at: Position of a `switch` record that is not decided; no version handles the inputs behind it yet.
    """

    def __init__(
        self,
        frames: Sequence[Frame],
        end: Position,
        *,
        saved: Sequence[SavedEpoch] = (),
        current: int = 0,
        version_of: Callable[[LoggedRecord], LogVersion],
    ) -> None:
        self.all = [
            Epoch(one.number, LogVersion.read(one.version), Position(one.start), Entry.PROMOTED)
            for one in saved
        ]
        if saved:
            self.all[current].entry = Entry.OWN
        self.pending_at: Position | None = None
        self._version_of = version_of
        self._switch: SwitchRecord | None = None
        self._exported: LoggedRecord | None = None
        self._bases: set[int] = set()
        for frame in frames:
            if frame.kind == FrameKind.CLUSTER_VERSION:
                self._read_record(frame)
            else:
                self._read_frame(frame)
        self.all = [epoch for epoch in self.all[current:] if epoch.start < end or epoch is self.all[current]]
        for epoch, following in zip(self.all, self.all[1:], strict=False):
            epoch.end = following.start

    def at(self, position: int) -> Epoch | None:
        """Return the epoch of the input at a position."""
        return next((epoch for epoch in reversed(self.all) if epoch.start <= position), None)

    def _find(self, number: int) -> Epoch | None:
        return next((epoch for epoch in reversed(self.all) if epoch.number == number), None)

    def _read_frame(self, frame: Frame) -> None:
        kind, epoch = frame.kind, self._find(frame.epoch)
        if kind == FrameKind.SERVICE_REGISTRATION:
            # Only the first registration begins an epoch, and a survey that begins later may see a repeated one.
            if not self.all and frame.epoch <= 1 and (body := decode_body(kind, frame.payload)) is not None:
                early = ServiceStart.of(
                    frame.payload,
                    sequence=frame.source_sequence,
                    cause=frame.cause,
                    schema_version=frame.schema_version,
                )
                start = frame.at if early is None else early.first
                self.all.append(Epoch(1, LogVersion.read(body["version"]), start, Entry.OWN))
        elif kind == FrameKind.PROMOTE:
            described, self._switch = self._switch, None
            if continues_state(frame.payload, sequence=frame.source_sequence):
                entry = Entry.CONTINUED
            elif described is not None or recomputes_state(sequence=frame.source_sequence):
                entry = Entry.OWN
            else:
                entry = Entry.PROMOTED
            version = LogVersion.read(read_promotion(frame.payload))
            self.all.append(Epoch(frame.epoch, version, read_epoch_start(frame), entry))
        elif kind == FrameKind.ROLLBACK:
            # Version 0 stands for one that the survey does not reach back to.
            version = self.all[-2].version if len(self.all) > 1 else LogVersion.of(0)
            self.all.append(Epoch(frame.epoch, version, read_epoch_start(frame), Entry.OWN))
        elif epoch is None:
            return
        elif kind == FrameKind.CANCEL and epoch.start > frame.at:
            self.all.remove(epoch)
        elif kind == FrameKind.DIVERGENCE_REPORT and is_take_over(frame.payload):
            if epoch.abandoned_at is None:
                epoch.abandoned_at, epoch.abandoned_k = frame.at, frame.source_sequence
        elif kind == FrameKind.OUTPUT_END:
            epoch.closed_at, epoch.k = frame.end, frame.source_sequence
        elif kind == FrameKind.PROGRESS:
            epoch.k = max(epoch.k, frame.source_sequence)

    def _read_record(self, frame: Frame) -> None:
        match record := read_frame(frame):
            case SwitchRecord():
                self._switch, self.pending_at = record, None if record.is_frame_switch else frame.at
            case Void():
                self._switch = self.pending_at = None
            case ExportWanted(purpose=ExportPurpose.BASE):
                self._bases.add(frame.at)
            case Exported(problem="") if record.request == self.pending_at:
                self._exported = LoggedRecord(record, frame.at, frame.end)
            case Exported(problem="") if record.request in self._bases:
                self._add_base(LoggedRecord(record, frame.at, frame.end))
            case Converted():
                self._add_converted(record, frame.at)
            case _:
                pass

    def _add_base(self, base: LoggedRecord) -> None:
        if (epoch := self._find(base.record.epoch)) is None:
            epoch = Epoch(
                base.record.epoch, self._version_of(base), Position(base.record.position), Entry.UNKNOWN
            )
            self.all = sorted([*self.all, epoch], key=lambda one: one.number)
        epoch.base = epoch.base or base

    def _add_converted(self, converted: Converted, at: Position) -> None:
        switch, source = self._switch, self._exported
        self._switch = self._exported = self.pending_at = None
        if self._find(converted.epoch) is not None:
            # The snapshot is one of the new version.
            return
        epoch = Epoch(
            converted.epoch, LogVersion.read(converted.version), Position(converted.start), Entry.UNKNOWN
        )
        if switch is not None and source is not None and source.record.request == converted.request:
            epoch.entry = Entry.TRANSFER if switch.method is SwitchMethod.TRANSFER else Entry.IN_PROCESS
            epoch.source, epoch.converted, epoch.converted_at = source, converted, at
            if (before := self._find(source.record.epoch)) is not None:
                before.last, before.closed_at, before.k = source, source.end, source.record.k
                before.is_replaced = switch.kind is SwitchKind.REPAIR
        self.all.append(epoch)
