"""Reads the log from object stores, and uses another store if one of them has a damaged copy."""

import logging
from collections.abc import Callable, Iterator, Sequence

from sequencer._records._anchors import OTHER_HISTORY, Anchor, anchor_at
from sequencer._records._log_piece import LogPiece
from sequencer.backup._log_archive import LogArchive, NoFrameError
from sequencer.backup._stored_anchors import contradicts
from sequencer.errors import (
    CorruptionError,
    RetryableError,
    SequencerError,
    StorageError,
    SubscriptionEndedError,
)
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.types import Position

_LOG = logging.getLogger(__name__)


class ArchivedLog:
    """Log of one cluster in several stores, from one position to another.

    Args:
        order: Returns the stores in the order in which `open` tries them.

    Attributes:
        is_open: Whether `read` returns more of it.
    """

    def __init__(
        self,
        archives: Sequence[LogArchive],
        order: Callable[[Sequence[LogArchive]], Sequence[LogArchive]] = tuple,
    ) -> None:
        self._order = order
        self._archives = tuple(archives)
        self._damaged: set[LogArchive] = set()
        self._archive: LogArchive | None = None
        self._pieces: Iterator[LogPiece] = iter(())
        self._position = Position(0)
        self._upto = Position(0)
        self.is_open = False

    def has(self, position: Position, upto: Position) -> bool:
        """Return whether a store lists the log between two positions. This does not disturb a `read`."""
        return ArchivedLog(self._archives, self._order).open(position, upto)

    def first(self, upto: Position) -> Position | None:
        """Return the earliest position at which `open` succeeds. This lists the whole log.

        It is None if no store has the log in front of `upto`.

        Raises:
            SequencerError: A store cannot be listed, so it may have more.
        """
        runs = [run for archive in self._archives for run in archive.runs()]
        return min((first for first, end in runs if first < upto <= end), default=None)

    def looks_wiped(self) -> bool:
        """Return whether a store has nothing of the cluster, as if it were not mounted, or parts without data."""
        return any(
            not any(one.store.scan(f"clusters/{one.cluster}")) or one.empty_objects()
            for one in self._archives
        )

    def open(self, position: Position, upto: Position, after: Anchor | None = None) -> bool:
        """Begin at a position; return False if no store has the log from there up to `upto`.

        Args:
            after: Last frame of the reader's state.

        Raises:
            SubscriptionEndedError: The log from there on was lost before the cluster was restored, or the store has
                another frame in the place of `after`.
        """
        self._position, self._upto, self.is_open = position, upto, False
        for archive in self._order(self._archives):
            if archive in self._damaged:
                continue
            facts = {"store": str(archive.store.location), "start": position, "end": upto}
            try:
                chain = archive.chain(position, Position(max(upto, position + 1)))
                first = next(chain, None)
                end = max((part.end for part in chain), default=0 if first is None else first.end)
                is_other = first is not None and end >= upto and contradicts(archive, after)
            except SequencerError as error:
                _LOG.error("a store cannot be read", extra={"facts": {**facts, "why": str(error)}})
                continue
            if first is not None and not first.hash and first.first < position:
                raise SubscriptionEndedError(
                    f"The cluster was restored from a backup whose log ends at {first.first}. So what was read from "
                    f"there to {position} does not count. Continue at {first.end}.",
                    reason="restored",
                    position=first.first,
                )
            if is_other and after is not None:
                raise SubscriptionEndedError(
                    f"The log in {archive.store.location} does not have the frame that was read at {after.at}: the "
                    "cluster has lost committed log. Continue from a state that is older than the loss.",
                    reason=OTHER_HISTORY,
                    position=after.at,
                )
            if first is not None and end >= upto:
                _LOG.info("reading the log from a store", extra={"facts": facts})
                self._archive, self._pieces = archive, archive.pieces(position, upto)
                self.is_open = True
                return True
        return False

    def read(self) -> LogPiece | None:
        """Return the next piece; None after the last one.

        At most one frame ends behind `upto`. A reader can compare it with the nodes, which may have lost the rest.

        Raises:
            NoFrameError: No frame begins at the position of `open`.
            CorruptionError, StorageError, UnavailableError: No other store has an intact copy.
        """
        try:
            piece = next(self._pieces, None)
        except NoFrameError:
            raise
        except (ColdObjectError, CorruptionError, StorageError, RetryableError) as error:
            assert self._archive is not None  # noqa: S101  # it is open
            self._damaged.add(self._archive)
            _LOG.error("a part of the log cannot be read", extra={"facts": {"why": str(error)}})
            if not self.open(self._position, self._upto):
                raise
            return self.read()
        if piece is None:
            self.close()
            return None
        if piece.frames and piece.end > self._upto:
            end = piece.at
            while end <= self._upto and (frame := anchor_at(piece.frames, piece.at, end)) is not None:
                end = frame.end
            piece = piece._replace(frames=piece.frames[: end - piece.at], end=end)
        self._position = piece.end
        return piece

    def close(self) -> None:
        """Read no further."""
        self._pieces, self.is_open = iter(()), False
