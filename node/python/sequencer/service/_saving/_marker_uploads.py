"""Decides which snapshots of a replica go to object stores, and which replica stores them.

1. Only snapshots at markers are stored, and only after the log contains their digest. So no state is stored with which
   the log disagrees.
2. The replica whose digest entered the log stores the snapshot. The others wait until it should have finished, and
   store the snapshot themselves if it is still missing.
"""

from pathlib import Path
from typing import Final

from sequencer._native import decode_body
from sequencer.hosting.service_frames import frames_of_service
from sequencer.hosting.uploads import Uploads
from sequencer.state_machine import Progress
from sequencer.state_machine.inputs import CAUSE, EPOCH, PAYLOAD
from sequencer.types import FrameKind, Position

_MARKERS_MAX: Final = 8


class MarkerUploads:
    """Snapshots at markers that wait for their digest in the log.

    Attributes:
        uploads: Takes them to the stores.
        epoch: Epoch of the newest snapshot that `uploads` has got; 0 for none.
    """

    def __init__(self, uploads: Uploads, *, service: int, version: int) -> None:
        self.uploads = uploads
        self.epoch = 0
        self._service = service
        self._version = version
        self._marked: tuple[Progress, Path] | None = None
        self._in_log: dict[tuple[int, int], int | None] = {}
        """Digests in the log, by epoch and position of the last markers; None if there is none yet."""

    def expect(self, epoch: int, position: Position) -> None:
        """Note a marker in the log; `mark` follows when its digest is computed."""
        self._in_log.setdefault((epoch, position), None)
        while len(self._in_log) > _MARKERS_MAX:
            del self._in_log[next(iter(self._in_log))]

    def mark(self, progress: Progress, path: Path) -> None:
        """Note a snapshot at a marker, which is in a file or will be soon."""
        self.expect(progress.epoch, progress.applied)
        self._marked = progress, path

    def read(self, frames: bytes, at: Position) -> None:
        """Look for the digests of the last markers in applied frames."""
        if None not in self._in_log.values():
            return
        for one in frames_of_service(frames, at, service=self._service, kind=FrameKind.PROGRESS):
            place = one[EPOCH], one[CAUSE]
            if place in self._in_log and (body := decode_body(FrameKind.PROGRESS, one[PAYLOAD])) is not None:
                self._in_log[place] = body["digest"]

    def turn(self, *, reported_at: Position, is_writing: bool) -> None:
        """Queue the snapshot if the log agrees with it, and let the uploads work.

        Args:
            reported_at: Newest position whose digest entered the log by a report of this replica.
            is_writing: Whether a snapshot is still being written, so that a missing file may yet appear.
        """
        if self._marked is not None:
            (epoch, position, _, digest), path = self._marked
            in_log = self._in_log.get((epoch, position))
            if in_log == digest:
                is_added = self.uploads.add(
                    path, position, version=self._version, digest=digest, is_deferred=True
                )
                if is_added:
                    self.epoch = epoch
                if is_added or not is_writing:
                    self._marked = None
            elif in_log is not None:
                # The digests differ, and the kernel reports a divergence.
                self._marked = None
        if self.uploads.is_pending:
            self.uploads.hurry(reported_at)
            self.uploads.turn()
