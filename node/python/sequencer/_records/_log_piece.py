"""The value in which nodes, disks and object stores hand out the log."""

from typing import NamedTuple

from sequencer._native import Frame, decode_frames, survey_frames
from sequencer.types import FrameKind, Position, Term


class LogPiece(NamedTuple):
    """Whole frames that begin at a position."""

    at: Position
    term_before: Term
    """Term of the frame before the first one."""
    frames: bytes
    end: Position
    """Position of the next frame. Behind the log of an ancestor, there are no frames before it."""

    def decode(self) -> list[Frame]:
        """Verify and decode the frames."""
        return decode_frames(self.frames, at=self.at, previous_term=self.term_before)


def piece_at(at: Position, term_before: Term, frames: bytes) -> LogPiece:
    """Return the piece that ends with its frames."""
    return LogPiece(at, term_before, frames, Position(at + len(frames)))


def last_term(piece: LogPiece) -> Term:
    """Return the term in front of the next piece."""
    has_new_term = piece.frames and survey_frames(piece.frames)[0] & 1 << FrameKind.NEW_TERM
    return piece.decode()[-1].term if has_new_term else piece.term_before
