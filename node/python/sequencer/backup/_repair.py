"""Stores again the log that a store lacks or has damaged, from the nodes or from another store.

Invariant: a repair loses nothing. It adds parts of whole frames, and replaces an object only by the bytes whose hash
its name has. It fills no gap from a store that has other frames next to it, because that store has another history.
"""

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import takewhile
from typing import NamedTuple

from sequencer._native import decode_frames, survey_frames
from sequencer._records._anchors import Anchor, anchor_at, anchor_before, frame_size
from sequencer._records._log_piece import LogPiece
from sequencer.backup._archived_log import ArchivedLog
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._log_parts import PART_BYTES_MAX, LogPart
from sequencer.backup._manifests import short_hash
from sequencer.backup._notes import read_cut
from sequencer.backup._origin import read_origin
from sequencer.backup._stored_anchors import contradicts
from sequencer.errors import ConfigError, CorruptionError, NotAuthorizedError, SequencerError, StorageError
from sequencer.types import Position

_LOG = logging.getLogger(__name__)

type ReadLog = Callable[[Position, Position], Iterator[LogPiece]]
"""Yields the log between two positions, without a gap. It may begin later and end earlier, if it lacks the rest."""


class Span(NamedTuple):
    """The log from one position up to another."""

    first: Position
    end: Position


class Repair(NamedTuple):
    """Result of `repair_log`."""

    repaired: list[Span]
    missing: list[Span]
    """What the store still lacks, in order."""
    damaged: list[Span]
    """Parts that the store still lists, and that no source could replace."""


def repair_log(
    archive: LogArchive,
    span: Span,
    *,
    nodes: ReadLog | None = None,
    others: Sequence[LogArchive] = (),
    reads: bool = True,
    extends: bool = True,
    on_checked: Callable[[int], None] = lambda _bytes: None,
) -> Repair:
    """Fill the gaps in a span of a cluster's own log, and store its damaged parts again, but none before a cut.

    Args:
        nodes: Reads the log from the cluster.
        others: The same log in other stores.
        reads: Whether to read the parts. Otherwise only gaps are found.
        extends: Whether the other stores also fill a gap before the oldest part. They may have years of log from
            before this store began.
        on_checked: Called with the size of each part after its check.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError, StorageError: This store does not answer, or take the log.
    """
    origin = read_origin(archive.store, archive.cluster)
    position = span.first if origin is None else max(span.first, Position(origin.start))
    if (cut := read_cut(archive.store, archive.cluster)) is not None:
        position = max(position, cut.start)
    from_nodes: list[ReadLog] = [] if nodes is None else [nodes]
    sources: list[ReadLog] = [*from_nodes, partial(_read_stores, others)] if others else from_nodes
    from_same_history: ReadLog = partial(_read_same_history, archive, others)
    oldest = None if extends else next(archive.parts_from(Position(0)), None)
    repair = Repair([], [], [])

    def fill(gap: Span) -> None:
        is_head = not extends and (oldest is None or gap.first < oldest.first)
        missing = [gap]
        for source in from_nodes if is_head or not others else [*from_nodes, from_same_history]:
            missing = [rest for one in missing for rest in _fill(archive, one, source, repair.repaired)]
        repair.missing.extend(missing)

    parts = takewhile(lambda part: part.first < span.end, archive.parts_from(position))
    checked = archive.store.read_ahead(
        parts, lambda part: (part, not reads or _is_intact(archive, part)), lambda part: part.end - part.first
    )
    for part, is_intact in checked:
        on_checked(part.size())
        if not is_intact:
            if not archive.lists(part):
                # A merge has replaced it meanwhile. If it was lost instead, it leaves a gap.
                continue
            if not any(_replace(archive, part, source) for source in sources):
                if archive.lists(part):
                    repair.damaged.append(Span(part.first, part.end))
                continue
            repair.repaired.append(Span(part.first, part.end))
        if position < part.first:
            fill(Span(position, part.first))
        position = max(position, part.end)
    if position < span.end:
        fill(Span(position, span.end))
    for first, end in repair.repaired:
        facts = {"store": str(archive.store.location), "start": first, "end": end}
        _LOG.warning("a part of the stored log was repaired", extra={"facts": facts})
    return repair


def _is_intact(archive: LogArchive, part: LogPart) -> bool:
    try:
        archive.fetch(part)
    except ConfigError, CorruptionError, StorageError:
        # A damaged header looks like a missing key.
        return False
    return True


def _read_stores(archives: Sequence[LogArchive], first: Position, end: Position) -> Iterator[LogPiece]:
    log = ArchivedLog(archives)
    log.open(first, end)
    while (piece := log.read()) is not None:
        yield piece._replace(frames=piece.frames[: end - piece.at], end=min(piece.end, end))


def _read_same_history(
    archive: LogArchive, others: Sequence[LogArchive], first: Position, end: Position
) -> Iterator[LogPiece]:
    """Yield the log of a gap from the stores that do not contradict the frames next to it."""
    anchors, same = (last_anchor(archive, first), anchor_at(_frame_at(archive, end), end, end)), []
    for other in others:
        facts = {"store": str(other.store.location), "start": first, "end": end}
        try:
            if any(contradicts(other, anchor) for anchor in anchors):
                _LOG.error("a store has another history, so no gap is filled from it", extra={"facts": facts})
            else:
                same.append(other)
        except SequencerError as error:
            _LOG.error("a store cannot be read", extra={"facts": {**facts, "why": str(error)}})
    yield from _read_stores(same, first, end)


def last_anchor(archive: LogArchive, position: Position) -> Anchor | None:
    """Return the stored frame that ends at a position; None if it is missing or unreadable."""
    for part in takewhile(lambda part: part.first < position, archive.parts_from(position - 1)):
        with suppress(ConfigError, CorruptionError, StorageError):
            return anchor_before(archive.fetch(part), part.first, position)
    return None


def _pieces(source: ReadLog, span: Span) -> Iterator[LogPiece]:
    """Yield what a source has. Its failure ends only this source."""
    try:
        yield from map(_whole_frames, source(*span))
    except SequencerError as error:
        facts = {"start": span.first, "end": span.end, "why": str(error)}
        _LOG.warning("the log for a repair cannot be read", extra={"facts": facts})


def _whole_frames(piece: LogPiece) -> LogPiece:
    """Drop a last frame that is cut off, because the wanted span ends inside it."""
    if not piece.frames:
        return piece
    last = survey_frames(piece.frames)[1]
    end = last + frame_size(piece.frames, last)
    size = end if end <= len(piece.frames) else last
    return piece._replace(frames=piece.frames[:size], end=Position(piece.at + size))


def _replace(archive: LogArchive, part: LogPart, source: ReadLog) -> bool:
    frames = b"".join(piece.frames for piece in _pieces(source, Span(part.first, part.end)))
    if short_hash(frames) != part.hash:
        return False
    try:
        archive.save(frames, part.first, part.term_before)
    except NotAuthorizedError:
        # The bucket may forbid replacing objects. With one more frame, the log gets another name.
        if not (following := _frame_at(archive, part.end)):
            return False
        archive.save(frames + following, part.first, part.term_before)
    return True


def _frame_at(archive: LogArchive, position: Position) -> bytes:
    """Return a stored frame; no bytes if it is missing or unreadable."""
    with suppress(ConfigError, CorruptionError, StorageError):
        piece = next(archive.pieces(position, Position(position + 1)))
        end = decode_frames(piece.frames, at=position, previous_term=piece.term_before)[0].end
        return piece.frames[: end - position]
    return b""


def _fill(archive: LogArchive, gap: Span, source: ReadLog, repaired: list[Span]) -> list[Span]:
    """Store what a source has of a gap, and return the rest."""
    filled = None
    for piece in _joined(_pieces(source, gap)):
        archive.save(piece.frames, piece.at, piece.term_before)
        filled = Span(piece.at if filled is None else filled.first, piece.end)
    if filled is None:
        return [gap]
    repaired.append(filled)
    return [
        rest for rest in (Span(gap.first, filled.first), Span(filled.end, gap.end)) if rest.first < rest.end
    ]


def _joined(pieces: Iterable[LogPiece]) -> Iterator[LogPiece]:
    """Join consecutive pieces, up to the size of a part."""
    held: list[LogPiece] = []

    def join() -> LogPiece:
        return held[0]._replace(frames=b"".join(one.frames for one in held), end=held[-1].end)

    for piece in pieces:
        if held and piece.end - held[0].at > PART_BYTES_MAX:
            yield join()
            held.clear()
        if piece.frames:
            held.append(piece)
    if held:
        yield join()
