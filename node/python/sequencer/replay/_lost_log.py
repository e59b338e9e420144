"""Reads the log that a cluster had behind the point to which it was restored.

Invariant: the list counts as complete only if the stores have that log up to the frame that closes the old cluster, or
up to the end that a salvage has chosen. One disk proves nothing: its member may have been behind, or have frames that
were never committed.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path

from sequencer._native import Frame, decode_frames
from sequencer._problems import Problem, Step
from sequencer._records._log_files import cluster_of
from sequencer.backup import ArchivedLog, LogArchive, LogPoint, Origin, core_state_at
from sequencer.backup._family import is_among
from sequencer.backup._origin import readable_origins
from sequencer.backup._replacement import is_closed_for_good
from sequencer.backup._restore_steps import existing_origin, last_state
from sequencer.backup._salvage_notes import SalvageNotes
from sequencer.errors import ConfigError, FailedError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.replay.log_directory import LogDirectory
from sequencer.types import Position


class LostLog:
    """What the restore of a cluster has left out. All methods raise the errors of the stores.

    Args:
        cluster: UUID of the restored cluster; may be None if the stores contain only one.
        disk: Data directory of a member of the old cluster, for the log behind the end of the stores.

    Raises:
        ConfigError: The cluster was not restored from these stores, or the disk is not one of its ancestor.
    """

    def __init__(self, stores: Sequence[ObjectStore], cluster: str | None, disk: Path | None) -> None:
        self._stores = stores
        self.origin = _origin_of(stores, cluster)
        old = self.origin.cluster
        self._disk = None if disk is None else LogDirectory(disk, ())
        if self._disk is not None and (owner := cluster_of(self._disk.segments)) != old:
            raise ConfigError(
                f"{disk} has the log of cluster {owner or 'unknown'}. Name the data of a member of {old}.",
                path="log",
            )
        self._archives = [LogArchive(store, cluster=old) for store in stores]
        self._end = max(Position(self.origin.position), *(one.end() for one in self._archives))

    def frames(self) -> Iterator[list[Frame]]:
        """Yield the lost frames of all kinds, in order.

        Raises:
            StorageError, CorruptionError, FailedError: This log has a gap, or is damaged.
        """
        position = Position(self.origin.position)
        while position < self._end:
            log, reach = (
                ArchivedLog(self._archives),
                max(one.reach(position, self._end) for one in self._archives),
            )
            if reach <= position or not log.open(position, reach):
                text = (
                    f"The stores lack the log of {self.origin.cluster} at {position}, so the list ends there."
                )
                raise self._incomplete(text, Step("Name all its stores with --store.")).error(StorageError)
            while (piece := log.read()) is not None:
                frames = decode_frames(piece.frames, at=piece.at, previous_term=piece.term_before)
                yield [one for one in frames if one.at < reach]
            position = reach
        if self._disk is not None and self._disk.watermark.intent > position and not self._is_closed():
            yield from self._disk.frames_from(position)

    def require_complete(self) -> None:
        """Raise a `FailedError` unless `frames` has every acknowledged message that the restored cluster lacks."""
        if self._is_closed():
            return
        text = (
            f"The list may be incomplete: the stored log of cluster {self.origin.cluster} ends at {self._end}, and "
            "that cluster had not closed there."
        )
        steps = [
            Step("Start its members and its archiver, but no client, and repeat the command with all stores.")
            if self.origin.mode == "replacement"
            else Step(
                "A copy does not close it. Stop its clients, let its archiver run, and repeat the command."
            )
        ]
        if self._disk is None:
            steps.append(Step("If most of its disks are lost, read each remaining one with --log."))
        else:
            known = max(self._end, self._disk.watermark.committed)
            text += (
                f" Other disks may have more, and messages from {known} on may never have been acknowledged."
            )
        raise self._incomplete(text, *steps).error(FailedError)

    def unread_stores(self) -> list[str]:
        """Return the other stores of the old cluster. An activation that has skipped the given ones is noted there."""
        names = last_state(self._stores, self.origin.cluster).stores()
        return sorted(name for name in names if not any(is_among(one, [name]) for one in self._stores))

    # fault: open-cluster-has-lost-no-more
    def _is_closed(self) -> bool:
        survivor = SalvageNotes(self._stores, self.origin.cluster).chosen()
        if survivor is not None and survivor.end[1] <= self._end:
            return True
        state = core_state_at(self._stores, self.origin.cluster, LogPoint(position=self._end))
        return state.position == self._end and is_closed_for_good(self._stores, self.origin.cluster, state)

    def _incomplete(self, text: str, *steps: Step) -> Problem:
        return Problem("losses_unknown", text, {"cluster": self.origin.cluster}, steps)


def _origin_of(stores: Sequence[ObjectStore], cluster: str | None) -> Origin:
    if cluster is not None and (origin := existing_origin(stores, cluster)) is not None:
        return origin
    restored = {
        name: one
        for store in stores
        for name, one in readable_origins(store)
        if one.mode != "drill" and not one.is_branch
    }
    if cluster is None and len(restored) == 1:
        return _origin_of(stores, *restored)
    choices = ", ".join(f"{name} (from {one.cluster})" for name, one in sorted(restored.items()))
    raise ConfigError(
        f"Select a restored cluster with --cluster: {choices}."
        if restored
        else "These stores know of no restore. Name all stores of the restored cluster with --store.",
        path="cluster",
    )
