"""A part of the committed log as bytes, which are decoded to frames on request."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from sequencer._native import Frame, decode_frames
from sequencer.types import FrameKind, Position, Term

_WITH_SCHEMA = (FrameKind.MESSAGE, FrameKind.SEQUENCED_QUERY, FrameKind.OUTPUT)


@dataclass(frozen=True, slots=True)
class Batch:
    """Complete, consecutive frames of the log.

    Attributes:
        position: Position of the first frame.
        previous_term: Term of the frame before it; 0 at the start of the log.
        commit: Commit position, as far as the sending node knew.
        bytes: The encoded frames without gaps; docs/reference/wire.md describes the format.
    """

    position: Position
    previous_term: Term
    commit: Position
    bytes: bytes

    @property
    def end(self) -> Position:
        """Position of the next frame after this batch."""
        return Position(self.position + len(self.bytes))

    def frames(self) -> list[Frame]:
        """Decode the frames."""
        return decode_frames(self.bytes, at=self.position, previous_term=self.previous_term)


def select_schemas(batch: Batch, schemas: Collection[int]) -> Iterator[Batch]:
    """Apply a filter of schemas as a node does: yield each matching frame as a batch."""
    for frame in batch.frames():
        if frame.kind in _WITH_SCHEMA and frame.schema_id in schemas:
            content = batch.bytes[frame.at - batch.position : frame.end - batch.position]
            yield Batch(frame.at, frame.term, batch.commit, content)
