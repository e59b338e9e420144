"""Tracks how old the last marker of a service is in log time, and whether the state has changed since."""

from functools import partial

from sequencer._native import decode_inputs
from sequencer._records._bodies import NO_SERVICE
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.service._file_chores import FileChores
from sequencer.state_machine.engine_view import EngineView
from sequencer.state_machine.inputs import AT, KIND
from sequencer.types import FrameKind, Position


class MarkerAge:
    """The age outlasts restarts. Before the first marker, it counts from the first log that the replica has read."""

    def __init__(self, directory: SnapshotDirectory, chores: FileChores) -> None:
        self._chores = chores
        self._directory = directory
        self._since_ns = directory.marker_time_ns()
        self._position = Position(0)
        self._unchanged_at: int | None = None
        """Value of the kernel's `active` while no input has changed the state; None after a change."""

    @property
    def has_changed(self) -> bool:
        """Whether the kernel has had an input since the marker. Ticks, progress and markers do not count."""
        return self._unchanged_at is None

    def age_ns(self, kernel: EngineView) -> int:
        """Return the log time since the marker."""
        return 0 if self._since_ns is None else kernel.time_ns - self._since_ns

    def assume_change(self) -> None:
        """Note that another kernel begins, whose earlier inputs are unknown."""
        self._unchanged_at = None

    def passed(self, kernel: EngineView) -> None:
        """Note that the kernel stands behind a marker."""
        self._position, self._unchanged_at = kernel.position, kernel.active
        self._count_from(kernel.time_ns)

    def read(self, kernel: EngineView, frames: bytes, at: Position) -> None:
        """Process frames that the kernel has applied."""
        if self._since_ns is None and kernel.time_ns > 0:
            self._count_from(kernel.time_ns)
        if self._unchanged_at is None or self._unchanged_at == kernel.active:
            return
        # The markers of all services are inputs. If they counted, two idle services would keep each other busy.
        inputs, _ = decode_inputs(
            frames, at=at, previous_term=0, kinds=0, schemas=frozenset(), service=NO_SERVICE
        )
        markers = sum(one[KIND] == FrameKind.SNAPSHOT_MARKER and one[AT] >= self._position for one in inputs)
        self._unchanged_at = kernel.active if kernel.active == self._unchanged_at + markers else None

    def _count_from(self, time_ns: int) -> None:
        self._since_ns = time_ns
        self._chores.rewrite("marker time", partial(self._directory.note_marker_time, time_ns))
