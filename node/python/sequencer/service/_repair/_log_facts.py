"""Reads the log for a repair, beside the replica's own subscription.

What the log has decided about an input stands behind it: its outputs, its skip, and the switch that gives it to the
next epoch. So `LogFacts` reads ahead of the kernel, and says up to where nothing can change any more.
"""

from collections import deque
from collections.abc import Collection
from typing import NamedTuple

from sequencer import _native
from sequencer._records._log_piece import LogPiece, piece_at
from sequencer._records._switch_records import (
    Converted,
    ExportPurpose,
    ExportWanted,
    Record,
    RepairWanted,
    SwitchRecord,
    Void,
    read_records,
)
from sequencer.backup import ArchivedLog
from sequencer.client.continuity import ContinuousSubscription
from sequencer.client.refusals import ConnectionErrors
from sequencer.environment import Environment
from sequencer.hosting.exports import ExportReader, ExportStores, LoggedExport
from sequencer.service._settings import ServiceSettings, connect_replica
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import (
    AT,
    CAUSE,
    EPOCH,
    KIND,
    SCHEMA_ID,
    SCHEMA_VERSION,
    SEQUENCE,
    SOURCE_ID,
)
from sequencer.types import FrameKind, Position


class LogFeed:
    """The log from a position on, from a node or else from the stores. It never waits for a node.

    Attributes:
        is_at_end: Whether the last piece has reached the commit position of its time.
    """

    def __init__(
        self, settings: ServiceSettings, environment: Environment, archived: ArchivedLog, position: int
    ) -> None:
        self._native = connect_replica(settings, environment)
        self._subscription = ContinuousSubscription(
            self._native, ConnectionErrors(settings.addresses), at="leader", stores=lambda: archived
        )
        self._subscription.subscribe(Position(position))
        self._pieces: deque[tuple[LogPiece, Position]] = deque()
        self.is_at_end = False

    def read(self) -> LogPiece | None:
        """Return the next piece; None if none has arrived. One without frames covers what a restore has left out.

        Raises:
            SequencerError: Neither the nodes nor the stores have it.
        """
        subscription = self._subscription
        if subscription.reads_store and not self._pieces:
            if (stored := subscription.read_stored()) is not None:
                return stored
            subscription.subscribe(subscription.position)
        for event in () if self._pieces else subscription.check(self._native.poll(0.0)):
            match event:
                case ("frames", at, term, commit, frames):
                    self._pieces.append((piece_at(at, term, frames), commit))
                case ("subscription_ended", reason, position):
                    subscription.bridge_or_raise(subscription.error(reason, position))
                case _:
                    pass
        if not self._pieces:
            return None
        piece, commit = self._pieces.popleft()
        self.is_at_end = piece.end >= commit
        return piece


class Begun(NamedTuple):
    """An epoch that a `switch` record has begun, and the export with its first state."""

    switch: SwitchRecord
    export: LoggedExport
    converted: Converted


class LogFacts:
    """What the log says about the wrong epoch and the later ones. The caller takes the entries of the queues.

    Args:
        handled: Schemas of the messages that the code of the repair handles.

    Attributes:
        settled: The log has all outputs and skips of the inputs in front of this position.
        epoch: Newest epoch that has begun; 0 before the wrong one.
        k: Sequence of its last output.
        last_cause: Cause of that output; None without one.
        begun: Epochs that have begun.
        outputs: Outputs of the service.
        skips: Its `skip` frames.
        pending: Position and record of the switch that waits for its decision.
        rehearsal: Newest export of the present state for the version of the repair.
        newest: Position of the newest message with each handled schema id and version.
        has_frame_switch: Whether a frame has announced an epoch. No export shows the state that it begins with.
    """

    def __init__(
        self,
        feed: LogFeed,
        service: int,
        wanted: RepairWanted,
        stores: ExportStores,
        handled: Collection[int],
    ) -> None:
        self.feed, self._service, self._wanted, self._handled = feed, service, wanted, frozenset(handled)
        self._exports = ExportReader(stores)
        self._exported: LoggedExport | None = None
        self._promises: deque[tuple[int, int]] = deque(maxlen=64)
        """Positions that are settled once the log has the output with a sequence."""
        self.settled, self.epoch, self.k = wanted.position, int(wanted.epoch == 1), 0
        self.last_cause: int | None = None
        self.begun: deque[Begun] = deque()
        self.outputs: deque[Input] = deque()
        self.skips: deque[Input] = deque()
        self.pending: tuple[Position, SwitchRecord] | None = None
        self.rehearsal: LoggedExport | None = None
        self.newest: dict[tuple[int, int], int] = {}
        self.has_frame_switch = False

    def read(self) -> bool:
        """Read the next piece of the log; return False if none has arrived. This raises as `LogFeed.read`."""
        if (piece := self.feed.read()) is None:
            return False
        frames, at, service = piece.frames, piece.at, self._service
        inputs, _ = _native.decode_inputs(
            frames,
            at=at,
            previous_term=0,
            kinds=1 << FrameKind.MESSAGE,
            schemas=self._handled,
            service=service,
        )
        records = deque(read_records(frames, at, service=service))
        for item in inputs:
            while records and records[0][0] < item[AT]:
                self._take_record(*records.popleft()[::2])
            if item[KIND] == FrameKind.MESSAGE:
                self.newest[item[SCHEMA_ID], item[SCHEMA_VERSION]] = item[AT]
            elif item[SOURCE_ID] == service:
                self._take_frame(item)
        for start, _, record in records:
            self._take_record(start, record)
        while self._promises and self._promises[0][0] <= self.k:
            self.settled = max(self.settled, self._promises.popleft()[1])
        return True

    def _take_frame(self, item: Input) -> None:
        kind, is_current = item[KIND], item[EPOCH] == self.epoch
        if kind == FrameKind.OUTPUT and is_current:
            self.outputs.append(item)
            self.k, self.last_cause, self.settled = (
                item[SEQUENCE],
                item[CAUSE],
                max(self.settled, item[CAUSE]),
            )
        elif kind == FrameKind.PROGRESS and is_current:
            self._promises.append((item[SEQUENCE], item[CAUSE]))
        elif kind == FrameKind.SKIP and item[CAUSE] >= self._wanted.position:
            self.skips.append(item)
        elif kind == FrameKind.OUTPUT_END and is_current:
            self.has_frame_switch = True

    def _take_record(self, at: Position, record: Record) -> None:
        export, pending = self._exports.take(at, record), self.pending
        match record:
            case SwitchRecord() if not record.is_frame_switch:
                self.pending = at, record
            case Void():
                self.pending = None
            case Converted():
                self.pending = None
                if pending is not None and self._exported is not None and record.epoch >= self._wanted.epoch:
                    self.begun.append(Begun(pending[1], self._exported, record))
                    self.epoch, self.k, self.last_cause = record.epoch, 0, None
                    self.settled, self.rehearsal = record.start, None
                    self._promises.clear()
            case _ if export is not None and isinstance(export.request, SwitchRecord):
                self._exported = export
            case _ if export is not None and export.record.epoch == self.epoch:
                if export.request == ExportWanted(
                    purpose=ExportPurpose.REHEARSAL, version=self._wanted.version
                ):
                    self.rehearsal = export
                    self._promises.append((export.record.k, export.record.position))
            case _:
                pass
