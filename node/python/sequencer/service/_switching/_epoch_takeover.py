"""Ends the epoch of a halted version in its place, so that a promotion needs none of its code.

After a promotion, the previous version normally sends the last outputs of its epoch and the end. If its replicas have
halted or are gone, the replicas of the next version do it:

1. If the previous epoch has not ended and the log has received none of its outputs for `QUIET_S`, a replica asks the
   leader to abandon the epoch. The leader appends a frame for this if a replica has reported a difference from the log.
   An operator may request it unconditionally (`sequencer service take-over`).
2. When a replica reads that frame, whoever requested it, it restarts from a snapshot before the first difference, or
   from the start of the log. `_epoch_remainder` collects the outputs that remain to be sent.
3. When the replica reads the frame again, it sends the remaining outputs and the end. After that frame, the leader
   accepts outputs of this epoch only from replicas of the next version.

State computed by another version is valid up to the first difference that its replicas reported, because it is unknown
which of them were correct after it. So a replica that has started from a later snapshot restarts from an older one as
well.
"""

import logging
from collections.abc import Iterable
from functools import partial
from typing import Final, NamedTuple

from sequencer import _native
from sequencer._native import successor_number
from sequencer._problems import Step
from sequencer._records._bodies import is_take_over, take_over_sequence
from sequencer.hosting.service_frames import frames_of_service
from sequencer.service._answer_differences import write_differences
from sequencer.service._divergence import NOWHERE, first_doubt, read_report
from sequencer.service._leader._leader import LOST, Leader, Reply
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
from sequencer.service._switching._epoch_remainder import EpochRemainder
from sequencer.state_machine import Diverged, Divergence, Kernel
from sequencer.state_machine.inputs import AT, EPOCH, KIND, PAYLOAD, SEQUENCE, Awaited
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
QUIET_S: Final = 5.0
"""Time without outputs after which the replicas of an epoch count as halted.

A restarted replica, which must first apply the log after its snapshot, looks the same as a dead one. The time must be
long enough for such a restart.
"""
_REPORT: Final = int(FrameKind.DIVERGENCE_REPORT)


class Restart(NamedTuple):
    """Request to restart the kernel from a snapshot, or from the start of the log."""

    upto: Position | None = None
    """Use the newest snapshot up to this position; None allows any."""
    is_doubtful: bool = False
    """Whether later snapshots may contain wrong state of another version; they are never used again."""


def _awaited(kernel: Kernel | NativeKernel) -> Awaited | None:
    """Return the epoch that this replica may have to end. An observer sends nothing, so it ends none."""
    return None if isinstance(kernel, Kernel) and kernel.is_observer else kernel.awaited


class EpochTakeover:
    """Takeover of the previous epoch by this replica. Times are in seconds of a monotonic clock.

    Attributes:
        remainder: Remaining outputs of the previous epoch, while they are computed and sent.
        restart: Starting point for a kernel that restarts for another reason.
    """

    def __init__(
        self, native: _native.Client, leader: Leader, settings: ServiceSettings, snapshots: ReplicaSnapshots
    ) -> None:
        self._native, self._leader = native, leader
        self._settings = settings
        self._snapshots = snapshots
        self.remainder: EpochRemainder | None = None
        self.restart = Restart()
        self._epoch = 0
        self._reported: dict[int, dict[int, Divergence]] = {}
        """Differences from the log, by epoch and replica."""
        self._abandoned = 0
        """Newest epoch that the log declares abandoned."""
        self._hopeless = 0
        """Epoch whose inputs are no longer in the log."""
        self._quiet: tuple[tuple[int, int], float] | None = None
        """Newest output in the log, and the time since when it has been the newest."""
        self._is_told = False
        self._admitted = (0, 0)
        """Epoch and output sequence of the newest output in front of the next part of the log."""
        self._last_before = (0, 0)
        """The same for the last output of an abandoned epoch that its own version has sent."""

    def overrules(self, found: Divergence) -> bool:
        """Return whether a difference is in an output of a take-over, so that it shows no fault of any replica."""
        epoch, k = self._last_before
        return found.what is Diverged.OUTPUT and found.epoch == epoch and found.k > k

    def _note_abandonment(self, frames: bytes, at: Position) -> None:
        service = self._settings.service
        for item in frames_of_service(frames, at, service=service, kind=FrameKind.DIVERGENCE_REPORT):
            if is_take_over(item[PAYLOAD]) and item[EPOCH] > self._last_before[0]:
                outputs = frames_of_service(frames, at, service=service, kind=FrameKind.OUTPUT)
                earlier = [(one[EPOCH], one[SEQUENCE]) for one in outputs if one[AT] < item[AT]]
                self._last_before = max((item[EPOCH], 0), self._admitted, *earlier)

    def read(self, kernel: Kernel | NativeKernel, frames: bytes, at: Position) -> Restart | None:
        """Process a part of the log that the kernel has applied.

        Returns:
            Starting point if the kernel must restart; otherwise None.
        """
        if not kernel.is_in_charge:
            self._note_abandonment(frames, at)
        self._admitted = kernel.admitted
        awaited, before = _awaited(kernel), self._epoch
        self._epoch = kernel.epoch
        self._note(kernel.reported.values())
        if self.remainder is None and awaited is None and before == self._epoch and not kernel.reported:
            return None
        inputs = frames_of_service(frames, at, service=self._settings.service)
        self._note(read_report(item) for item in inputs if item[KIND] == _REPORT)
        inherited = self._snapshots.inherited
        own = kernel.epoch if kernel.is_in_charge else 0
        doubt = min(
            (
                first_doubt(reported, replicas=self._settings.replicas)
                for epoch, reported in self._reported.items()
                if epoch != own
            ),
            default=NOWHERE,
        )
        if doubt < inherited:
            facts = {"position": doubt, "inherited": inherited}
            _LOG.warning(
                "replicas of the version that computed this state diverged: restarting from before the first "
                "difference",
                extra={"facts": facts},
            )
            return Restart(Position(doubt), is_doubtful=True)
        if self.remainder is not None:
            self.remainder.read(kernel.take_kept(), inputs, awaited)
            return self._go_on(self.remainder, awaited)
        if awaited is None:
            self._snapshots.need(self._first_difference(kernel.epoch))
            return None
        return self._begin(awaited) if self._abandoned == awaited.epoch else None

    def turn(self, kernel: Kernel | NativeKernel, now_s: float, *, is_current: bool) -> Restart | None:
        """Check whether the previous version has halted.

        Args:
            is_current: Whether the whole log has been read, and a leader accepts outputs.
        """
        awaited = _awaited(kernel)
        if awaited is None or self.remainder is not None or awaited.epoch == self._hopeless:
            self._quiet = None
        elif self._abandoned == awaited.epoch:
            return self._begin(awaited)
        elif self._quiet is None or self._quiet[0] != kernel.admitted or not is_current:
            self._quiet = kernel.admitted, now_s
        elif now_s - self._quiet[1] >= QUIET_S:
            self._quiet = kernel.admitted, now_s
            self._leader.send(
                partial(self._on_reply, awaited.epoch),
                FrameKind.OUTPUT_END,
                b"",
                source_id=self._settings.service,
                epoch=awaited.epoch,
                sequence=take_over_sequence(if_reported=True),
                cause=awaited.end,
                replica=self._settings.replica,
            )
        return None

    def _on_reply(self, epoch: int, reply: Reply, _now_s: float) -> None:
        """Process the reply to the request to abandon an epoch. `turn` repeats the request while it is needed."""
        if reply.get("refusal") is None:
            # The frame that abandons the epoch may be before the snapshot of this replica.
            self._abandoned = epoch
        elif reply is not LOST and not self._is_told:
            self._is_told = True
            step = Step(
                "start replicas of the previous version, or end its epoch with {command}", "service take-over"
            )
            _LOG.warning(
                "the previous version has not ended its epoch, so this version cannot send outputs yet: %s",
                step.render(),
                extra={"facts": {"epoch": epoch, "why": reply.get("message")}},
            )

    def restarted(self, kernel: Kernel | NativeKernel) -> None:
        """Adapt to a kernel that has restarted, from a snapshot or from the start of the log."""
        self._epoch, self._admitted = kernel.epoch, kernel.admitted
        if self.remainder is None:
            return
        epoch, (admitted_epoch, k) = self.remainder.epoch, kernel.admitted
        if isinstance(kernel, Kernel) and kernel.is_observer and kernel.epoch == epoch:
            # Its snapshot has the outputs that the log lacked there, so it needs no log from before the base.
            self.remainder = EpochRemainder(epoch, since=Position(0), k=k if admitted_epoch == epoch else 0)
        else:
            self.remainder = EpochRemainder(epoch, since=kernel.position)
        kernel.keep_outputs_of(epoch)

    def give_up(self) -> bool:
        """Give up the takeover, because the log no longer reaches back to the kernel's start.

        Returns:
            Whether the kernel may start at a later position.
        """
        if self.remainder is None:
            return False
        self._hopeless = self.remainder.epoch
        self._end()
        _LOG.error(
            "the log was trimmed, so this version cannot compute the remaining outputs of the previous version: start "
            "a replica of the previous version from its snapshot",
            extra={"facts": {"epoch": self._hopeless}},
        )
        return True

    def _begin(self, awaited: Awaited) -> Restart | None:
        if awaited.epoch == self._hopeless:
            return None
        _LOG.warning(
            "the previous version has halted: this version computes the remaining outputs of its epoch",
            extra={"facts": {"epoch": awaited.epoch, "end": awaited.end}},
        )
        self.remainder = EpochRemainder(awaited.epoch, since=awaited.end)
        # fault: nobody-succeeds-in-a-take-over-behind-a-rewind
        self._open_outputs(successor_number(self._settings.replica))
        self.restart = Restart(self._first_difference(awaited.epoch) or awaited.end)
        return self.restart

    def _go_on(self, remainder: EpochRemainder, awaited: Awaited | None) -> Restart | None:
        if remainder.is_closed:
            _LOG.info(
                "the epoch of the previous version has ended", extra={"facts": {"epoch": remainder.epoch}}
            )
            self._end()
        elif remainder.is_open and awaited is not None and not remainder.is_reported:
            if not remainder.is_whole(awaited.start):
                # The last output in the log has a cause before the snapshot.
                self.restart = Restart(Position(remainder.since - 1))
                return self.restart
            remainder.is_reported = True
            path = write_differences(remainder, self._settings.state, self._snapshots.failures)
            facts = {
                "epoch": remainder.epoch,
                "in_log": remainder.answered,
                "left": remainder.outbox_len - 1,
                "otherwise": remainder.difference_count,
                "listed_in": path,
            }
            _LOG.warning(
                "this version sends the remaining outputs of the previous epoch", extra={"facts": facts}
            )
        return None

    def _end(self) -> None:
        self.remainder, self.restart = None, Restart()
        self._snapshots.need(None)
        self._open_outputs(self._settings.replica)

    def _open_outputs(self, replica: int) -> None:
        settings = self._settings
        self._native.open_outputs(settings.service, replica=replica, window_bytes=settings.window_bytes)

    def _note(self, reports: Iterable[Divergence]) -> None:
        for one in reports:
            if one.is_take_over:
                self._abandoned = one.epoch
            else:
                self._reported.setdefault(one.epoch, {}).setdefault(one.replica, one)

    def _first_difference(self, epoch: int) -> Position | None:
        return min((one.cause for one in self._reported.get(epoch, {}).values()), default=None)
