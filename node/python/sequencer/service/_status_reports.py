"""Decides when a replica tells the leader about itself: its registration, its offer, its progress, a divergence.

`_leader_requests` sends these reports, and repeats them where necessary.
"""

import logging
from collections.abc import Callable
from typing import Final

from sequencer import _native
from sequencer._records._switch_records import OpenEpoch
from sequencer.service._divergence import changed_code_error, halt_error, own_error
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.service._mode import DIFFERING, Mode, Stage
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._settings import ServiceSettings
from sequencer.service.machine_loader import Previous, handled_schemas
from sequencer.state_machine import Kernel, Progress
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
REPORT_S_MAX: Final = 5.0
"""Time for which a replica tries to report its divergence before it stops."""


class StatusReports:
    """Reports of one replica. Times are in seconds of a monotonic clock.

    Args:
        on_progress: Takes the progress that is worth a frame.
        previous: State machines of previous versions. After a return to one of them, its schemas count.

    Attributes:
        offered: Number of the version in the replica's offer; None before the first one.
        ready_epoch: Newest epoch in which the replica has read the whole log and found its registration; 0 for none.
        ready_at: Position at which it first did so in that epoch.
    """

    def __init__(
        self,
        native: _native.Client,
        settings: ServiceSettings,
        requests: LeaderRequests,
        now_s: float,
        previous: Previous,
        on_progress: Callable[[Progress], None],
    ) -> None:
        self._handled = {version: handled_schemas(machines) for version, machines in previous.items()}
        self._handled[settings.version] = dict(requests.handled)
        self._native = native
        self._settings = settings
        self._requests = requests
        self._on_progress = on_progress
        self._idle_since_s: float | None = now_s
        """None once the progress after the last input has been reported."""
        self._diverged_s: float | None = None
        self.offered: int | None = None
        self._unannounced: tuple[str, dict[str, object]] | None = None
        self.ready_epoch = 0
        self.ready_at = Position(0)

    def on_input(self, now_s: float) -> None:
        """Note that the replica has applied an input that is neither a tick nor progress."""
        self._idle_since_s = now_s

    def offer(
        self,
        kernel: Kernel | NativeKernel,
        returned: OpenEpoch | None,
        *,
        is_settled: bool,
        metrics_port: int,
    ) -> None:
        """Offer the leader to answer queries, in the name of the version in the log.

        The leader counts a replica with an offer as working, unless its report says that it stands by. So the first
        offer waits until the replica has caught up, and knows which of both it does.
        """
        if self.offered is None and not is_settled:
            return
        number = self._settings.version
        if isinstance(kernel, Kernel) and not kernel.is_observer:
            number = kernel.acting.number
        if returned is not None and returned.number == kernel.epoch and kernel.is_in_charge:
            number = returned.version
        if number != self.offered:
            self.offered = number
            self._native.open_queries(number, metrics_port=metrics_port)
            _LOG.info(
                "this replica runs %s", LogVersion.read(number), extra={"facts": {"epoch": kernel.epoch}}
            )

    def stand_by(self, epoch: int, position: Position) -> None:
        """Note that a replica without state has read the whole log. It registers and reports nothing."""
        if epoch != self.ready_epoch:
            self.ready_epoch, self.ready_at = epoch, position
            facts = {"epoch": epoch, "position": position, "event": "ready"}
            self._unannounced = "ready: another version is active, this one stands by", facts

    def announce(self) -> None:
        """Log that the replica is ready beside another version, or after its check, if that is news."""
        if self._unannounced is not None:
            (text, facts), self._unannounced = self._unannounced, None
            _LOG.info(text, extra={"facts": facts})

    def turn(
        self,
        kernel: Kernel | NativeKernel,
        mode: Mode,
        stage: Stage,
        now_s: float,
        *,
        has_read_all: bool,
        may_stay: bool,
        may_digest: bool,
    ) -> None:
        """Tell the leader of registrations, progress or a divergence, for a replica with a state.

        Args:
            may_stay: Whether a difference does not end the replica now.
            may_digest: Whether the digest after a silence may be computed now.

        Raises:
            DivergenceError: The replica must end.
        """
        if mode is not Mode.DIVERGED:
            self._diverged_s = None
        if mode in DIFFERING:
            self._on_difference(kernel, mode, now_s, has_read_all=has_read_all, may_stay=may_stay)
            return
        if has_read_all and kernel.stopped is None:
            self._register(kernel, stage, now_s, is_checking=mode is Mode.CHECKING)
        progress = kernel.progress()
        if (
            progress is None
            and self._idle_since_s is not None
            and has_read_all
            and may_digest
            and now_s - self._idle_since_s >= self._settings.progress_idle_s
        ):
            progress, self._idle_since_s = kernel.progress(now=True), None
        if progress is not None and mode.reports_progress:
            self._on_progress(progress)

    def _register(
        self, kernel: Kernel | NativeKernel, stage: Stage, now_s: float, *, is_checking: bool
    ) -> None:
        # Invariant: clients cannot send newer messages than the active version reads, also during a rollback.
        is_observer = isinstance(kernel, Kernel) and kernel.is_observer
        if is_observer or stage is Stage.HOLDING or (kernel.is_registered and not kernel.is_in_charge):
            is_known = kernel.is_registered
        else:
            if isinstance(kernel, Kernel) and len(self._handled) > 1:
                self._requests.handled = self._handled[kernel.acting.version]
            is_known = self._requests.register(now_s, is_registered=kernel.is_registered, epoch=kernel.epoch)
        if is_known and kernel.epoch != self.ready_epoch:
            self.ready_epoch, self.ready_at = kernel.epoch, kernel.position
            facts = {"epoch": kernel.epoch, "position": kernel.position, "event": "ready"}
            if kernel.is_in_charge and is_checking:
                self._unannounced = "ready: this version is active", facts
            elif kernel.is_in_charge:
                self._unannounced = None
                _LOG.info("ready: this version is active", extra={"facts": facts})
            else:
                self._unannounced = "ready: another version is active, this one sends no outputs", facts

    def _on_difference(
        self, kernel: Kernel | NativeKernel, mode: Mode, now_s: float, *, has_read_all: bool, may_stay: bool
    ) -> None:
        """End a replica that halts or differs from the log, once it has done what its mode requires."""
        if may_stay and mode is not Mode.DIVERGED:
            return
        if (divergence := kernel.divergence) is None:
            # A new epoch in the rest of the log would let the service continue.
            halt = halt_error(kernel.reported, replica=kernel.replica, replicas=self._settings.replicas)
            if halt is not None and has_read_all:
                raise halt
            return
        if self._diverged_s is None:
            self._diverged_s = now_s
            _LOG.error("this replica differs from the log", extra={"facts": divergence._asdict()})
        if not mode.reports_divergence:
            raise changed_code_error(divergence)
        self._requests.tell_divergence(divergence, now_s)
        if not may_stay and (self._requests.is_reported or now_s - self._diverged_s >= REPORT_S_MAX):
            raise own_error(divergence)
