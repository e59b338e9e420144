"""Finds out from the stores whether a restore replaces this cluster, so that the archiver can close it."""

from collections.abc import Sequence
from typing import NamedTuple

from sequencer.archiving._archiver import Archiver
from sequencer.archiving._commit_watch import CommitWatch
from sequencer.backup import replacement_of
from sequencer.object_store import ObjectStore


class Replacement(NamedTuple):
    """One reason to close the cluster."""

    by: str
    """UUID of the cluster that replaces it."""
    opened_at: int
    """Position behind the last opening that was known before the record was read."""


class ReplacementWatch:
    """Records of a replacement in the stores of one cluster.

    Invariant: `newest` changes only by a new record, or by one that was read after a new opening. Stores are read at
    different times, so an answer from before an activation must not close the cluster again.
    """

    def __init__(
        self, archivers: Sequence[Archiver], stores: Sequence[ObjectStore], cluster: str, commits: CommitWatch
    ) -> None:
        self._archivers = archivers
        self._cluster = cluster
        self._commits = commits
        self._answers: dict[ObjectStore, Replacement | None] = dict.fromkeys(stores)
        self._found: tuple[Replacement, ...] = ()
        """Answers of the stores in the order in which they came, until no store names a replacement."""

    @property
    def newest(self) -> Replacement | None:
        """Newest reason to close the cluster. One store is enough: a restore may have reached only this one."""
        return next(reversed(self._found), None)

    def look(self, store: ObjectStore) -> None:
        """Read whether one store names a replacement. Any thread may call this.

        An activation ends the records before it opens the cluster. So a record that is read after an opening counts
        again: the activation has skipped its store, or another restore has begun.
        """
        opened_at: int = max(archiver.opened_at for archiver in self._archivers)
        if all(archiver.trouble for archiver in self._archivers) and (commit := self._commits.newest):
            # Nobody reads the log, so any new frame may be an opening.
            opened_at = commit.position
        # fault: first-store-hides-the-replacement/2
        by = replacement_of(store, self._cluster)
        # fault: first-store-hides-the-replacement/1, record-of-a-skipped-store-counts-once
        self._answers[store] = None if by is None else Replacement(by, opened_at)

    def turn(self) -> None:
        """Take over the answers that have come."""
        answers = [one for one in self._answers.values() if one is not None]
        self._found = tuple(dict.fromkeys((*self._found, *answers))) if answers else ()
