"""Moves stored log that the cluster has lost into a folder of its own, a branch.

A cluster that has given up committed log writes other frames at the same positions. The stored frames from the first
difference on then become the log of the branch. Its origin names the cluster, and has no gap behind the *fork*. So
the folder of the cluster always has the cluster's own history, and a restore from the branch gives the lost one.

Invariants:
1. Only a committed frame of the nodes that differs from the stored one proves a fork. A shorter log does not. If the
   nodes have trimmed that frame, another store stands in whose log continues without a gap into theirs.
2. A part is deleted only after the branch has its frames. Until the last one is deleted, the stored log ends with a
   lost frame, so an interrupted move is found and repeated.
3. Before that, each cluster that was restored from the lost log names the branch as its ancestor. Otherwise its
   services would compute their state from the frames that replace the lost ones.
4. A move and a restore may overlap. Each writes first, and then looks for the other: the move for origins, and the
   restore for a branch. So at least one of them redirects the origin.
5. The whole log is never moved: nodes that lack all of it have begun on new disks.
"""

import logging
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from itertools import chain, islice, pairwise, takewhile
from typing import Final, NamedTuple
from uuid import UUID, uuid5

from sequencer._native import Frame, decode_frames
from sequencer._records._log_piece import LogPiece
from sequencer.backup._core_states import CoreStates
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._log_parts import LogPart
from sequencer.backup._origin import (
    Origin,
    create_origin,
    read_origin,
    readable_origins,
    redirect_origin,
    redirect_origins,
)
from sequencer.backup._points import time_of
from sequencer.backup._repair import ReadLog, Span, last_anchor
from sequencer.backup._snapshots import StoredSnapshot, snapshot_stores
from sequencer.backup._stored_anchors import contradicts
from sequencer.errors import CorruptionError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.types import Position, Term

_LOG = logging.getLogger(__name__)
_FIRST_WINDOW_BYTES: Final = 1 << 16


class FoundedAgainError(StorageError):
    """The nodes and the store share no frame of the cluster, so the store has its only history."""


class _Fork(NamedTuple):
    position: Position
    frame: Frame
    """The oldest frame of the nodes that differs from the store."""
    lost: list[LogPart]
    """The parts that end behind the fork."""


def newest_parts(archive: LogArchive, end: Position) -> Iterator[LogPart]:
    """Yield the cluster's own parts up to a position, by descending end. Older ones are listed only when needed."""
    window = _FIRST_WINDOW_BYTES
    while end > 0:
        since = Position(max(0, end - window))
        parts = [part for part in archive.parts_from(since) if part.end <= end]
        yield from sorted(parts, key=lambda part: part.end, reverse=True)
        end, window = since, 64 * window


def branch_off(
    archive: LogArchive,
    end: Position,
    nodes: ReadLog,
    commit: Position,
    *,
    resumes_at: Position | None = None,
) -> str | None:
    """Move the stored log that differs from that of the nodes; return the UUID of the branch, or None if none differs.

    Args:
        end: End of the stored log.
        commit: The nodes have at least this much log.
        resumes_at: The store has the cluster's own log again from here on, behind a gap. Its states stay.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError, StorageError: The nodes or the store do not answer, or the
            store does not delete the parts.
    """
    if (fork := _find_fork(archive, end, nodes, commit)) is None:
        return None
    store, cluster, position = archive.store, archive.cluster, fork.position
    if position <= (own.start if (own := read_origin(store, cluster)) else 0):
        raise FoundedAgainError(
            f"The nodes have begun cluster {cluster} again, with another log than {store.location} has, as after "
            '--init on new disks. To keep the stored log, stop the nodes, and follow "The whole cluster" in '
            "docs/guides/disasters.md. For an empty log, give the cluster a new UUID."
        )
    name = str(uuid5(UUID(cluster), f"{fork.frame.at}-{fork.frame.timestamp_ns}"))
    branch = LogArchive(store, cluster=name)
    oldest = min(fork.lost)
    common = [frame for frame in _frames(archive, oldest) or () if frame.end <= position]
    origin = Origin(
        cluster=cluster,
        position=position,
        term=common[-1].term if common else oldest.term_before,
        time_ns=common[-1].timestamp_ns if common else 0,
        start=position,
        state="",
        restored_at=datetime.fromtimestamp(store.environment.clock.time(), UTC),
    )
    create_origin(store, name, origin)
    for part in fork.lost:
        with suppress(CorruptionError):
            frames, kept = archive.fetch(part), max(0, position - part.first)
            if kept:
                archive.save(frames[:kept], part.first, part.term_before)
            term = Term(origin.term) if kept else part.term_before
            branch.save(frames[kept:], Position(part.first + kept), term)
    redirect_origins(store, name, origin, lost_before_ns=fork.frame.timestamp_ns)
    _delete_states(archive, position, time_of(fork.frame.timestamp_ns), resumes_at)
    archive.delete(fork.lost)
    facts = {"store": str(store.location), "position": position, "end": end, "branch": name}
    _LOG.error("the cluster has lost stored log, which was moved to a branch", extra={"facts": facts})
    return name


class LostRun(NamedTuple):
    """Stored log before a gap, whose last frame differs from that of a store with the cluster's own history."""

    end: Position
    resumes_at: Position
    """End of the gap."""
    witness: LogArchive
    own: Span
    """Log of the witness, which continues into that of the nodes."""

    def move(self, archive: LogArchive) -> str | None:
        """Move the lost log to a branch. Result and errors are those of `branch_off`."""
        return branch_off(archive, self.end, self._read, self.own.end, resumes_at=self.resumes_at)

    def _read(self, first: Position, end: Position) -> Iterator[LogPiece]:
        """Yield the log of the witness as the nodes would: from its start on, and nothing from within a frame."""
        first = max(first, self.own.first)
        for part in islice(self.witness.chain(first, Position(first + 1)), 1):
            frames = decode_frames(self.witness.fetch(part), at=part.first, previous_term=part.term_before)
            if any(frame.at == first for frame in frames):
                yield from self.witness.pieces(first, end)


# fault: lost-log-stays-behind-a-gap
def find_lost_run(
    archive: LogArchive, copied: Position, witness: LogArchive, own: Position
) -> LostRun | None:
    """Compare the log before each gap of a store with another store. This lists the whole log.

    Args:
        copied, own: From these positions on, the nodes have confirmed the log of the store, and that of the witness.

    Raises:
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    runs = [*(one for one in archive.runs() if one[0] < copied), (copied, copied)]
    gaps = [(end, first) for (_, end), (first, _) in pairwise(runs) if end < first]
    spans = (Span(*one) for one in witness.runs()) if gaps else ()
    if (span := next((one for one in spans if one.first <= own <= one.end), None)) is not None:
        for end, resumes_at in reversed(gaps):
            if span.first < end <= span.end and contradicts(witness, last_anchor(archive, end)):
                return LostRun(end, resumes_at, witness, span)
    return None


def follow_branch(store: ObjectStore, cluster: str, origin: Origin) -> None:
    """Let a restored cluster name the branch that has its restored log, if a move has missed its origin.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError: The store does not answer, or does not take the origin.
    """
    end = Position(origin.position)
    for branch, fork in _branches_before(store, origin.cluster, end, cluster):
        # A branch with a gap is still being written, and its move has yet to look for origins.
        last = list(branch.chain(fork, end))[-1:]
        frames = (frame for part in last for frame in _frames(branch, part) or ())
        if any((frame.end, frame.timestamp_ns) == (end, origin.time_ns) for frame in frames):
            redirect_origin(store, cluster, origin, branch.cluster)
            return


def may_be_lost(store: ObjectStore, cluster: str, end: Position) -> bool:
    """Return whether a branch of a cluster reaches a position, so that a log with this end may be moving there.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not answer.
    """
    return any(branch.end() >= end for branch, _ in _branches_before(store, cluster, end))


def _branches_before(
    store: ObjectStore, cluster: str, end: Position, *but: str
) -> Iterator[tuple[LogArchive, Position]]:
    """Yield each branch of a cluster whose fork lies before a position, with that fork."""
    for name, origin in readable_origins(store, cluster, *but):
        if origin.is_branch and origin.cluster == cluster and origin.position < end:
            yield LogArchive(store, cluster=name), Position(origin.position)


def _frames(archive: LogArchive, part: LogPart) -> list[Frame] | None:
    try:
        return decode_frames(archive.fetch(part), at=part.first, previous_term=part.term_before)
    except CorruptionError, StorageError:
        return None


def _find_fork(archive: LogArchive, end: Position, nodes: ReadLog, commit: Position) -> _Fork | None:
    """Compare the parts with the nodes, newest first, up to the first frame that both have."""
    seen: list[LogPart] = []
    position, differing = end, None
    for part in (parts := newest_parts(archive, end)):
        seen.append(part)
        if part.first >= commit:
            continue
        try:
            stored = archive.fetch(part)
        except CorruptionError, StorageError:
            continue
        is_common = is_trimmed = False
        # A frame of the nodes may reach beyond the part. If none begins with the part, there are no pieces.
        for piece in nodes(part.first, commit):
            is_trimmed = is_trimmed or (piece.at > part.first and not is_common)
            frames = decode_frames(piece.frames, at=piece.at, previous_term=piece.term_before)
            for frame in (frame for frame in frames if frame.at < part.end):
                own = piece.frames[frame.at - piece.at : frame.end - piece.at]
                if stored[frame.at - part.first : frame.end - part.first] != own:
                    position, differing = frame.at, frame
                    break
                is_common = True
            if position < piece.end or piece.end >= part.end:
                break
        if is_trimmed and not is_common:
            # The fork may be anywhere before. A gap keeps the two histories apart.
            position = part.first
        if is_common or is_trimmed:
            break
    if differing is None:
        return None
    lost = takewhile(lambda part: part.end > position, chain(seen, parts))
    return _Fork(position, differing, list(lost))


def _delete_states(archive: LogArchive, position: Position, before: datetime, end: Position | None) -> None:
    """Delete the states behind a fork that the lost log has produced. The branch can compute them again."""
    CoreStates(archive.store, cluster=archive.cluster).delete_behind(position, end)
    for snapshots in snapshot_stores(archive.store, cluster=archive.cluster):
        for one in snapshots.newest():
            if isinstance(one, StoredSnapshot):
                if one.position <= position:
                    break
                if one.stored_at < before:
                    snapshots.delete_at(Position(one.position))
