"""The markers of a replica: when it needs one, and whether the snapshot there is safe.

Behind each switch, the active replicas request a marker. So the new state is compared, and stored. `_marker_schedule`
chooses the moment, and `_marker_uploads` passes the snapshots on to the stores.
"""

from functools import partial

from sequencer.hosting.snapshots import (
    SnapshotDirectory,
)
from sequencer.hosting.uploads import Uploads
from sequencer.service._file_chores import FileChores
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._saving._marker_age import MarkerAge
from sequencer.service._saving._marker_schedule import MarkerSchedule
from sequencer.service._saving._marker_uploads import MarkerUploads
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine import Kernel, Progress
from sequencer.types import Position


class ReplicaMarkers:
    """Markers of one replica. A snapshot is safe once it is on its way to the stores; without any, on the disk."""

    def __init__(self, settings: ServiceSettings, directory: SnapshotDirectory, chores: FileChores) -> None:
        self._settings = settings
        self._directory = directory
        self._chores = chores
        self._schedule = MarkerSchedule(0, directory.last_marker(), replica=settings.replica)
        self._age = MarkerAge(directory, chores)
        self._storing: MarkerUploads | None = None
        self._marked_epoch, self._secured_epoch = 0, directory.secured_epoch()
        """Newest epochs with a marker that this kernel has passed, and with a snapshot there that is safe."""
        self._is_demanded = False

    @property
    def uploads(self) -> Uploads | None:
        """Snapshots on their way to the stores; None without stores."""
        return None if self._storing is None else self._storing.uploads

    def store_with(self, uploads: Uploads) -> None:
        """Pass the snapshots at markers to these uploads."""
        self._storing = MarkerUploads(uploads, service=self._settings.service, version=self._settings.version)
        self._schedule.every_bytes = self._settings.store_bytes

    def on_kernel(self) -> None:
        """Note that another kernel begins."""
        self._marked_epoch = 0
        self._age.assume_change()

    def forget_log(self) -> None:
        """Forget what a discarded snapshot has said about a lost log."""
        self._schedule.passed(self._directory.last_marker())
        self._secured_epoch = 0
        self._chores.rewrite("secured epoch", partial(self._directory.note_secured, 0))

    def read(self, kernel: Kernel | NativeKernel, frames: bytes, at: Position) -> None:
        """Process a part of the log that the kernel has applied."""
        if self._storing is not None:
            self._storing.read(frames, at)
            self._age.read(kernel, frames, at)

    def passed(self, kernel: Kernel | NativeKernel, *, is_saved: bool) -> None:
        """Note that the kernel stands at a marker, and whether a snapshot is taken there."""
        self._schedule.passed(kernel.position)
        self._is_demanded = False
        if is_saved and kernel.is_in_charge:
            self._marked_epoch = kernel.epoch
        if self._storing is not None:
            self._storing.expect(kernel.epoch, kernel.position)
            self._age.passed(kernel)

    def on_digest(self, found: Progress) -> None:
        """Note the digest at a marker, whose snapshot is stored once the log agrees."""
        if self._storing is not None:
            self._storing.mark(found, self._directory.marked_path(found.applied))

    def turn(self, *, reported_at: Position, is_writing: bool, has_failed: bool) -> None:
        """Let the uploads work, and note a snapshot that has become safe; see `MarkerUploads.turn`."""
        if self._storing is not None:
            self._storing.turn(reported_at=reported_at, is_writing=is_writing)
            self.secure(self._storing.epoch)
        elif not (is_writing or has_failed):
            self.secure(self._marked_epoch)

    def secure(self, epoch: int) -> None:
        """Note that a snapshot of an epoch is safe."""
        if epoch > max(1, self._secured_epoch):
            self._secured_epoch = epoch
            self._chores.rewrite("secured epoch", partial(self._directory.note_secured, epoch))

    def demand(self) -> None:
        """Request a marker soon, so that the replicas compare their states."""
        self._is_demanded = True

    def is_wanted(self, kernel: Kernel | NativeKernel, now_s: float) -> bool:
        """Return whether to request a marker now, after a switch or because the stores are due for a snapshot."""
        is_needed = self._is_demanded or (
            kernel.epoch > max(1, self._marked_epoch, self._secured_epoch) and kernel.awaited is None
        )
        age_ns, has_changed = self._age.age_ns(kernel), self._age.has_changed
        return self._schedule.is_due(
            kernel.position, now_s, is_needed=is_needed, age_ns=age_ns, has_changed=has_changed
        )
