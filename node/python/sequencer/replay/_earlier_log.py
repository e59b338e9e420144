"""Reads the log before the start of a node's disk from object stores. A trim or a restore leaves it only there.

Invariant: a reader gets every frame from the position that it asks for, or an error. It never begins later.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from sequencer._native import Frame, decode_frames
from sequencer._problems import Problem, Step
from sequencer._records._log_piece import LogPiece
from sequencer._records._log_times import first_time
from sequencer._system import _paths
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import ConfigError, SequencerError, StorageError
from sequencer.types import Position, Term

if TYPE_CHECKING:
    from sequencer.backup import LogArchive


class EarlierPart(NamedTuple):
    """Complete, consecutive frames of the log.

    A part without frames marks a restore: the log continues at its position, and has no frames in between.
    """

    at: Position
    previous_term: Term
    """Term of the frame before the first one."""
    frames: bytes

    @classmethod
    def of(cls, piece: LogPiece) -> EarlierPart:
        """Return the part with the frames of a piece. Programs unpack a part into its three fields."""
        return cls(piece.at if piece.frames else piece.end, piece.term_before, piece.frames)

    @property
    def end(self) -> Position:
        """Position of the next part."""
        return Position(self.at + len(self.frames))

    def decode(self) -> list[Frame]:
        """Verify and decode the frames."""
        return decode_frames(self.frames, at=self.at, previous_term=self.previous_term)

    def first_frame(self) -> bytes:
        """Return the first frame, encoded; no bytes if there is none."""
        return self.frames and self.frames[: self.decode()[0].end - self.at]


class _Stretch(NamedTuple):
    """Log that one store has without a gap."""

    first: Position
    end: Position
    archive: LogArchive


class EarlierLog:
    """See the module's description. No store is asked until a reader needs a position before `end`.

    Args:
        place: Words that follow "the log" in messages.
        cluster: UUID of the cluster; None if a disk does not tell.
        end: First position that the node has.
        stores: Returns the URLs of the stores.
        has_node: Whether a node continues the log; otherwise `end` is the end of the stored log.
    """

    def __init__(
        self,
        place: str,
        *,
        cluster: str | None,
        end: Position,
        stores: Callable[[], Sequence[str]],
        has_node: bool = True,
        environment: Environment = SYSTEM,
    ) -> None:
        self._has_node, self._environment = has_node, environment
        self._place, self._cluster, self._end, self._find_stores = place, cluster, end, stores
        self._failure: SequencerError | None = None

    @classmethod
    def of_disk(
        cls, directory: Path, *, cluster: str | None, end: Position, stores: Sequence[str] | None
    ) -> EarlierLog:
        """Return the log before that in the directory `log` of a node.

        Args:
            stores: URLs. None stands for those of `sequencer dev`, if the node belongs to such a cluster.
        """

        def find_stores() -> Sequence[str]:
            if stores is None:
                return _dev_stores(directory.absolute().parent.parent)
            return [stores] if isinstance(stores, str) else stores

        return cls(f"in {directory}", cluster=cluster, end=end, stores=find_stores)

    @cached_property
    def stores(self) -> Sequence[str]:
        """URLs of the stores."""
        return self._find_stores()

    @property
    def archives(self) -> list[LogArchive]:
        """The archives that contain a part of the earlier log."""
        return list(dict.fromkeys(one.archive for one in self._stretches))

    def all_archives(self) -> list[LogArchive]:
        """Return the archive in each store, even if the node has the whole log."""
        if self._cluster is None or not self.stores:
            return []
        from sequencer.backup import LogArchive
        from sequencer.object_store import ObjectStore

        stores = (ObjectStore(url, environment=self._environment) for url in self.stores)
        return self.archives or [LogArchive(one, cluster=self._cluster) for one in stores]

    def first(self) -> Position:
        """Return the position from which the stores together have the log up to `end`; `end` if they have none."""
        return self._route[0].first if self._route else self._end

    def require(self, begin: Position, advice: str = "use a position from {first} on") -> None:
        """Check that the log can be read from a position on.

        Args:
            advice: What the user can do without another store. `{first}` is the first position that can be read.

        Raises:
            ConfigError: No store has the log from there.
            SequencerError: A store that may have it cannot be listed.
        """
        if begin >= self._end or begin >= (first := self.first()):
            return
        if self._failure is not None:
            raise self._failure
        if not self.stores:
            lack = "no store is named"
        elif first == self._end:
            lack = "no store has the log up to there"
        else:
            lack = f"the stores have it only from {first} on"
        problem = (
            f"begins at {self._end}, after a trim or a restore, and {lack}"
            if self._has_node
            else f"is complete only from {first} on"
        )
        raise ConfigError(
            f"The log {self._place} {problem}. Name a store with the log from {begin} on with --store, or "
            f"{advice.format(first=first)}.",
            path="from",
        )

    def position_before(self, time_ns: int) -> Position:
        """Return the start of the last stored part that begins before a time; 0 if there is none.

        Raises:
            SequencerError: No store has an intact copy of a part.
        """
        starts = [
            max(part.first, one.first)
            for one in self._route
            for part in one.archive.chain(one.first, one.end)
            if part.hash
        ]
        count = bisect_left(starts, time_ns, key=lambda at: first_time(next(self.parts(at)).frames, at))
        return starts[count - 1] if count else Position(0)

    def parts(self, begin: Position, until: Position | None = None) -> Iterator[EarlierPart]:
        """Return the log from one position to another, and at most to `end`.

        Raises:
            ConfigError: As `require`; or no frame begins at `begin`, or none ends at `until`.
            SequencerError: No store has an intact copy.
        """
        self.require(begin)
        until = self._end if until is None else min(until, self._end)
        if begin >= until:
            return iter(())
        needed = (one for one in self._route if one.first < until and begin < one.end)
        return (
            part
            for one in needed
            for part in self._read(one.archive, max(begin, one.first), min(until, one.end))
        )

    def _read(self, archive: LogArchive, begin: Position, until: Position) -> Iterator[EarlierPart]:
        from sequencer.backup import ArchivedLog

        # `begin` may lie inside of a frame, so the read starts with its object.
        at = next((part.first for part in archive.chain(begin, Position(begin + 1))), begin)
        log = ArchivedLog(sorted(self.archives, key=lambda one: one is not archive))
        log.open(at, until)
        while at < until:
            if (piece := log.read()) is None:
                raise StorageError(f"The stores no longer return the log at {at}. Try again.")
            part = EarlierPart.of(piece)
            if at < begin < piece.end:
                part = split_part(part, begin, "from")[1]
            if until < piece.end:
                part = split_part(part, until, "to")[0]
            at = piece.end
            if begin < at:
                yield part

    @cached_property
    def _route(self) -> list[_Stretch]:
        """Consecutive stretches up to `end`, oldest first. Each store is used as far back as it reaches."""
        route: list[_Stretch] = []
        end = self._end
        while found := [one for one in self._stretches if one.first < end <= one.end]:
            route.insert(0, min(found, key=lambda one: one.first)._replace(end=end))
            end = route[0].first
        return route

    @cached_property
    def _stretches(self) -> list[_Stretch]:
        if self._end == 0 or self._cluster is None or not self.stores:
            return []
        # The libraries for stores load slowly.
        from sequencer.backup import LogArchive
        from sequencer.object_store import ObjectStore

        found = []
        for url in self.stores:
            try:
                archive = LogArchive(ObjectStore(url, environment=self._environment), cluster=self._cluster)
                found += [_Stretch(first, end, archive) for first, end in archive.runs()]
            except SequencerError as error:
                self._failure = error
        return found


def split_part(part: EarlierPart, position: Position, option: str) -> tuple[EarlierPart, EarlierPart]:
    """Return the frames of a part before a position, and those from it on."""
    if position == part.at:
        return part._replace(frames=b""), part
    before = next((frame for frame in part.decode() if frame.end == position), None)
    if before is None:
        text = f"No frame begins at {position}."
        step = Step("{command} prints the positions of all frames.", "log dump")
        raise Problem("no_frame", text, {"position": position}, (step,)).error(ConfigError, path=option)
    size = position - part.at
    return part._replace(frames=part.frames[:size]), EarlierPart(position, before.term, part.frames[size:])


def _dev_stores(directory: Path) -> Sequence[str]:
    """Return the stores of the cluster that `sequencer dev` runs in a directory; none for other directories."""
    from sequencer.client._cluster_file import read_cluster_file

    try:
        stores = read_cluster_file(directory).stores
    except ConfigError:
        return ()
    # The cluster's own store exists only if a backup or a service has used it.
    own = directory / "store"
    return [url for url in stores if url != own.as_uri() or _paths.is_dir(own)]
