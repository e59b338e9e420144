"""Takes the log to the kernel of a replica, and replaces the kernel when the log demands it.

A replica has a kernel that applies the log, a kernel that stands still while the replica reads ahead, or none that
counts: see `Stage`. `_wayfinder` decides where it begins, and `_switches` acts on the typed records.

Invariant: a kernel gets every frame from its position on, once and in order. Whenever it has stood still or is new, the
replica reads the log again from that position: from a node, or after a short switch from the frames that it has kept.
"""

import logging
from collections.abc import Callable, Mapping, Set
from typing import Final, NamedTuple

from sequencer import _native
from sequencer._records._anchors import frame_size
from sequencer._records._bodies import NO_SERVICE
from sequencer._records._switch_records import Base
from sequencer.service._check_extent import CheckExtent
from sequencer.service._dispute import Dispute
from sequencer.service._divergence import DivergenceError, halt_error
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.service._log_reader import LogReader
from sequencer.service._majority import Majority
from sequencer.service._mode import Mode, Stage, mode_of
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._output_limits import OutputLimits
from sequencer.service._processing_times import ProcessingTimes
from sequencer.service._read_ahead import ReadAhead
from sequencer.service._saving._markers import cut_frames
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
from sequencer.service._starting_point import StartingPoint
from sequencer.service._stops import StopResolver
from sequencer.service._switching._epoch_takeover import EpochTakeover, Restart
from sequencer.service._violations import Violations
from sequencer.service._wayfinder import Wayfinder
from sequencer.state_machine import Diverged, Divergence, HandoverError, Kernel, MisuseError, StoppedError
from sequencer.state_machine.inputs import AT, KIND, PAYLOAD, SOURCE_ID
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
_FIRST_BYTES: Final = 2048
_FRAME_SWITCHES: Final = (FrameKind.PROMOTE, FrameKind.ROLLBACK, FrameKind.CANCEL)
_KERNEL_RUNS: Final = (Stage.APPLYING, Stage.RETRACING)
type _Apply = Callable[[Kernel | NativeKernel, bytes, Position], list[bytes]]


class Listener(NamedTuple):
    """Calls to the parts of a replica that depend on its kernel."""

    on_kernel: Callable[[], None]
    """There is another kernel, or none."""
    on_applied: Callable[[bytes, Position, bool], None]
    """The kernel has applied frames; the flag says whether they have inputs besides ticks and progress."""
    on_passed: Callable[[bytes, Position], None]
    """A standby has read frames, or they lie behind a stop."""
    on_awaited: Callable[[], None]
    """The kernel may have outputs for which clients have waited long."""


class Front(NamedTuple):
    """State in front of an input at which the kernel stops, and a part of the log that begins with that input."""

    epoch: int
    position: Position
    snapshot: bytes | MisuseError
    frames: bytes


class Follower:
    """Kernel of one replica, and its way through the log. Times are in seconds of a monotonic clock.

    Attributes:
        kernel: The kernel; a blank one, which gets no frames, while the stage has no state.
        stage: What happens to the next frames.
        ahead: The log behind an active kernel that stands still; None for any other.
        front: State in front of the last stop that `source` was asked about.
        extent: The log that the check of changed code has covered.
        dispute: The divergence because of which the kernel computes the state again; None for none.
        majority: Whether the other replicas outvote the divergence reports.
        read_to: End of the applied records; for a standby, end of the records read.
        inputs: Number of inputs applied so far.
        violations: Reports of violated invariants, which it must get before their frames.
        way: Decides from where it reads.
    """

    def __init__(
        self,
        native: _native.Client,
        settings: ServiceSettings,
        start: StartingPoint,
        *,
        snapshots: ReplicaSnapshots,
        reader: LogReader,
        requests: LeaderRequests,
        timing: ProcessingTimes,
        listener: Listener,
    ) -> None:
        self._settings = settings
        self._snapshots = snapshots
        self._reader = reader
        self._requests = requests
        self._timing = timing
        self._listener = listener
        self.way: Wayfinder = Wayfinder(
            self, settings, start, snapshots=snapshots, reader=reader, requests=requests
        )
        self.limits = OutputLimits(native, requests.leader, settings.service)
        self._retraced: StoppedError | None = None
        self.front: Front | None = None
        self.dispute: Dispute | None = None
        self.majority = Majority(requests.leader, settings)
        self._version = (0, 0)
        self._skips: frozenset[int] = frozenset()
        self.start = start
        self.stops = StopResolver(native, settings)
        self.violations = Violations()
        self.takeover = EpochTakeover(native, requests.leader, settings, snapshots)
        # The snapshots of a canary may be of an earlier epoch, and of other code with the same number.
        self.kernel = snapshots.release() if start.is_canary else snapshots.begin()
        self.stage = Stage.STANDING_BY if start.is_canary else Stage.APPLYING
        self.extent = CheckExtent(settings, start, self.kernel)
        self.ahead: ReadAhead | None = None
        self.read_to = Position(0)
        self.inputs = 0

    @property
    def mode(self) -> Mode:
        """What the replica may do; thread-safe."""
        if (dispute := self.dispute) is not None and self.stage.has_state:
            return dispute.mode(self.kernel, self.ahead)
        kernel, is_code_new = self.kernel, self._snapshots.code.is_new
        halts = bool(reported := kernel.reported) and self.halt_for(reported) is not None
        return mode_of(kernel, is_code_new=is_code_new, halts=halts, stage=self.stage)

    def halt_for(
        self, reported: Mapping[int, Divergence], *, differs_again: bool = False
    ) -> DivergenceError | None:
        """Return the error with which divergence reports halt this replica; None if it may continue.

        Its own report alone does not halt it, once it has computed that place again and agrees with the log.
        """
        if self.majority.has_outvoted(reported):
            return None
        own = reported.get(self._settings.replica)
        excused = None if own is None or differs_again or not self.computes_itself(own) else own.replica
        return halt_error(reported, replica=excused, replicas=self._settings.replicas)

    def computes_itself(self, report: Divergence) -> bool:
        """Return whether the kernel's state was copied from no other replica that had passed this difference."""
        copied_at = max(self.origin, self._snapshots.copied_at)
        # The state at a position contains no effect of the input there, but it is the state of the digest there.
        return copied_at <= report.cause if report.what is Diverged.OUTPUT else copied_at < report.cause

    @property
    def halt(self) -> StoppedError | None:
        """Error of the input at which the replica has stopped, also while it computes the state in front of it."""
        return self.kernel.stopped or self._retraced

    @property
    def epoch(self) -> int:
        """Current epoch; 0 before the registration. Thread-safe."""
        if self.stage.has_state:
            return self.kernel.epoch
        found = self.start.epoch_at(self.read_to)
        return 0 if found is None else found.number

    @property
    def active_version(self) -> int:
        """Number of the version that answers in that epoch; 0 if it is unknown."""
        if self.stage.has_state:
            # The kernel copies its pending outputs to answer this.
            if self._version[0] != self.kernel.epoch:
                self._version = self.kernel.epoch, self.kernel.epoch_version
            return self._version[1]
        found = self.start.epoch_at(self.read_to)
        return 0 if found is None else found.version

    @property
    def origin(self) -> Position:
        """Position of the export from which the state descends; 0 for the registration."""
        return Position(0) if self.start.origin is None else self.start.origin.position

    @property
    def needs_old_log(self) -> bool:
        """Whether the check of changed code has gone back to older log."""
        return self.extent.is_widened and self._snapshots.code.is_new

    # Replacing the kernel.

    def restart(self, restart: Restart | None = None) -> None:
        """Restart from the snapshot that `restart` selects; by default, as the current takeover needs."""
        start, (upto, is_doubtful) = self.start, restart or self.takeover.restart
        if self.dispute is not None:
            upto = Position(max(self.origin, min(self.dispute.first - 1, upto or self.dispute.first)))
        if start.origin is not None and upto is not None and upto < start.origin.position:
            start.origin, start.needed_until = None, max(start.needed_until, self._reader.position)
        self._skips = self.skips
        self.way.forget_trim()
        kernel = self._snapshots.begin(
            self._skips,
            upto=upto,
            is_doubtful=is_doubtful,
            base=start.origin,
            is_agreed=self.dispute is not None,
        )
        self.read_to = Position(0)
        lacks_state = kernel.position == 0 and start.origin is None and not start.can_compute
        if self.needs_old_log and (lacks_state or (kernel.position or self.origin) < self.extent.floor):
            self.restart(Restart(self.extent.narrow()))
        elif kernel.position == 0 and start.origin is not None:
            self._use(kernel, Stage.RESTORING)
            self._reader.subscribe(start.origin.position)
        elif lacks_state:
            self.stand_by_at_end()
        else:
            self._use(kernel, Stage.APPLYING)
            self._reader.subscribe(kernel.position, self._snapshots.anchor)

    def try_again(self) -> None:
        """Restart after a transient failure, or after a dispute has replaced the stop."""
        self._retraced = None
        self.restart()

    def adopt(
        self, kernel: Kernel | NativeKernel, origin: Base | None = None, *, frames: bytes | None = None
    ) -> None:
        """Continue with a kernel from an export or a conversion.

        Args:
            origin: The export, if the log has it.
            frames: All frames from the kernel's position to the one that `read` gets next, if the caller has them.
        """
        self.start.origin = origin or self.start.origin
        self.way.cancel()
        self._snapshots.follow(kernel)
        self._use(kernel, Stage.APPLYING)
        if frames is None:
            self._reader.subscribe(kernel.position)
            return
        # The oldest messages are answered before the others are applied.
        at, subscription, start, end = kernel.position, self._reader.subscriptions, 0, 0
        while end < len(frames) and self._reader.subscriptions == subscription:
            while end < min(len(frames), 2 * start + _FIRST_BYTES):
                end += frame_size(frames, end)
            self.read(frames[start:end], Position(at + start))
            self._listener.on_awaited()
            start = end

    @property
    def skips(self) -> frozenset[int]:
        """Known skips: see `sequencer.state_machine.skips`."""
        return self._skips | self.kernel.skips

    def add_skips(self, skips: Set[int]) -> None:
        """Note skips for the next kernel."""
        self._skips = self._skips.union(skips)

    def forget_log(self) -> None:
        """Give up the state, the stop and the skips, because they are those of a lost log."""
        self._retraced, self._skips, self.violations = None, frozenset(), Violations()
        self._use(self._snapshots.release(), Stage.RESTORING)

    def release(self) -> None:
        """Give up the state, and read on as a standby."""
        self._retraced, self.front, self._skips = None, None, self.skips
        self._use(self._snapshots.release(), Stage.LACKING if self.start.is_due else Stage.STANDING_BY)
        if self.stage is Stage.LACKING:
            _LOG.warning("this replica %s", self.problem)

    @property
    def problem(self) -> str:
        """Why the replica lacks the state of its own epoch; empty unless it does."""
        if self.stage is not Stage.LACKING:
            return ""
        return (
            "cannot compute the state that its version has continued, and waits until another replica exports it; "
            "if none runs, restart it with the code of the version before (--previous)"
        )

    def stand_by_at_end(self) -> None:
        """Give up the state, and read from the end of the log."""
        self.release()
        self.read_to = self.start.end
        self._reader.subscribe(self.read_to)

    def _use(self, kernel: Kernel | NativeKernel, stage: Stage) -> None:
        if self._retraced is not None and stage is Stage.APPLYING:
            stage = Stage.RETRACING
        # Other threads must never see a blank kernel in a stage that has a state.
        self.stage = Stage.RESTORING
        self.kernel, self.stage, self.ahead, self._version = kernel, stage, None, (0, 0)
        if self.dispute is not None and (stage is Stage.STANDING_BY or kernel.epoch > self.dispute.epoch):
            self.dispute = None
        elif self.dispute is not None:
            self.dispute.follow(kernel)
            self.dispute.is_hopeless, self._snapshots.is_paused = stage is Stage.LACKING, True
        self.stops.restarted(kernel, is_resolved=self._retraced is None)
        self.takeover.restarted(kernel)
        self.limits.impose(kernel)
        self.extent.follow(kernel)
        self._listener.on_kernel()

    # Standing still.

    def hold(self) -> None:
        """Keep the kernel where it is, and read ahead."""
        if self.stage in _KERNEL_RUNS and self.kernel.stopped is None:
            self.stage = Stage.HOLDING
            if self.kernel.is_in_charge:
                self.ahead = ReadAhead(
                    self.kernel, self._settings, self.halt_for, is_disputed=self.dispute is not None
                )

    def resume(self) -> None:
        """Let a kernel go on after `hold`."""
        if self.stage is Stage.HOLDING:
            self.stage, self.ahead = Stage.APPLYING if self._retraced is None else Stage.RETRACING, None
            self._reader.subscribe(self.kernel.position)

    def source(self) -> Callable[[], Kernel | NativeKernel] | None:
        """Return a function that returns the state at the kernel's position; None if that must be computed first.

        The state of a stopped kernel may be half changed. So the replica reads the log up to the stop once more, and
        keeps a snapshot from there.
        """
        kernel, front = self.kernel, self.front
        if self._retraced is not None:
            return None
        if kernel.stopped is None:
            return lambda: kernel
        # fault: second-halt-exports-the-first, halted-version-cannot-be-left
        if front is None or front[:2] != (kernel.epoch, kernel.position):
            _LOG.info(
                "computing the state in front of the stop", extra={"facts": {"position": kernel.position}}
            )
            self._retraced = kernel.stopped
            self.restart(Restart(kernel.position))
            return None

        def restore() -> Kernel | NativeKernel:
            if isinstance(front.snapshot, MisuseError):
                raise front.snapshot
            return self._snapshots.loader.kernel(front.snapshot)

        return restore

    # Reading.

    def read(self, frames: bytes, at: Position) -> None:
        """Process the next part of the log.

        Raises:
            As for `ReplicaSnapshots.mark` and `ReplicaSnapshots.begin`.
        """
        if not frames or self.way.meets_lost_snapshot(frames, at):
            return
        if self.way.meets_start(frames, at):
            self.restart()
        elif self.stage is Stage.APPLYING and self.kernel.stopped is None:
            if self.violations.halting and (report := self.violations.first_in(at, len(frames))) is not None:
                self._meet_report(frames, at, report)
            elif self.dispute is None:
                self._apply(frames, at)
            else:
                self._recompute(self.dispute, frames, at)
        elif not self.stage.has_state:
            self._pass(frames, at)
        elif self.stage is Stage.RETRACING and self.kernel.stopped is None:
            self._retrace(frames, at)
        else:
            self._read_ahead(frames, at)

    def pass_over(self, upto: Position) -> None:
        """Continue at a later position, because a restore has left out the log before it."""
        if self.stage in _KERNEL_RUNS and self.kernel.stopped is None:
            self.extent.pass_over(upto)
            self.kernel.pass_over(upto)

    def finish(self, frames: bytes, at: Position, stop: object) -> None:
        """Process the last part that native code has passed to the kernel's engine, with the result `stop`."""
        self._apply(frames, at, lambda kernel, *part: kernel.finish_frames(*part, stop))

    def _apply(self, frames: bytes, at: Position, apply: _Apply | None = None) -> None:
        kernel, snapshots, apply = self.kernel, self._snapshots, apply or self._timing.apply_frames
        for piece in cut_frames(frames, at, service=self._settings.service, also=self.extent.cut_at):
            active, inputs, snapshots.applying = kernel.active, kernel.inputs, (piece.frames, piece.at)
            try:
                for body in apply(kernel, piece.frames, piece.at):
                    self._requests.read_schema(body)
                    self.limits.read(body, Position(piece.at + len(piece.frames)))
                    self.limits.impose(kernel)
                snapshots.is_paused = self.stops.has_early_change(kernel) or self.dispute is not None
                if piece.is_wanted and self.dispute is None:
                    snapshots.mark()
            except StoppedError:
                self._on_stop()
                self._read_ahead(frames[piece.at - at :], piece.at)
                return
            self.inputs += kernel.inputs - inputs
            self._listener.on_applied(piece.frames, piece.at, kernel.active != active)
        snapshots.read(frames, at)
        if (restart := self.takeover.read(kernel, frames, at)) is not None:
            self.restart(restart)

    def _meet_report(self, frames: bytes, at: Position, report: Position) -> None:
        """Apply the log up to the report of a violated invariant, and halt there if it concerns this kernel."""
        kernel, subscriptions, before = self.kernel, self._reader.subscriptions, report - at
        self.read(frames[:before], at)
        if self.kernel is not kernel or self._reader.subscriptions != subscriptions:
            return
        if self.stage is Stage.APPLYING and kernel.stopped is None:
            if (error := self.violations.error_at(kernel, self._settings.name)) is None:
                self.violations.halting.pop(report)
            else:
                kernel.stopped = error
                self._on_stop()
        self.read(frames[before:], report)

    def _on_stop(self) -> None:
        kernel = self.kernel
        self.stage, self._retraced = Stage.APPLYING, None
        self.stops.begin(kernel)
        if kernel.is_in_charge and not isinstance(kernel.stopped, HandoverError):
            self.ahead = ReadAhead(kernel, self._settings, self.halt_for)

    def _recompute(self, dispute: Dispute, frames: bytes, at: Position) -> None:
        """Apply the log up to the limit of a dispute, and read ahead from there."""
        kernel, before = self.kernel, dispute.bytes_before_limit(frames, at)
        self._apply(frames[:before], at)
        if before < len(frames) and self.kernel is kernel:
            self.hold()
            self._read_ahead(frames[before:], Position(at + before))

    def _retrace(self, frames: bytes, at: Position) -> None:
        """Apply the log on the way back to a stop, and keep the state in front of it."""
        assert self._retraced is not None  # noqa: S101  # the stage says so
        kernel, before = self.kernel, self._retraced.position - at
        if before > 0:
            self._apply(frames[:before], at)
        if before >= len(frames) or self.kernel is not kernel:
            return
        if kernel.stopped is None:
            try:
                self.front = Front(kernel.epoch, kernel.position, kernel.snapshot(), frames[before:])
            except MisuseError as error:
                self.front = Front(kernel.epoch, kernel.position, error, frames[before:])
            self.stage, self._retraced = Stage.APPLYING, None
        before = max(0, before)
        self.read(frames[before:], Position(at + before))
        if self.kernel is kernel and kernel.stopped is None:
            # The failure did not depend on the input, as with a lack of memory.
            self.stops.restarted(kernel, is_resolved=True)

    def _read_ahead(self, frames: bytes, at: Position) -> None:
        if self.ahead is not None:
            self.ahead.read(frames, at)
        if self.dispute is not None:
            self.dispute.read(self.kernel, frames, at)
        if self.violations.is_accepted(self.kernel.stopped):
            # The state is whole, so the same kernel goes on.
            self.kernel.stopped, self.front, self.ahead = None, None, None
            self.stops.restarted(self.kernel, is_resolved=True)
            self._reader.subscribe(self.kernel.position)
        elif self.stops.read_ahead(self.kernel, frames, at):
            # A later snapshot may include an input that is skipped now.
            restart, overtaken_at = self.takeover.restart, self.kernel.skipping.overtaken_at
            is_earlier = overtaken_at is not None and (restart.upto is None or overtaken_at < restart.upto)
            self.restart(Restart(overtaken_at) if is_earlier else restart)
        elif self.kernel.stopped is not None:
            self._listener.on_passed(frames, at)

    def _pass(self, frames: bytes, at: Position) -> None:
        """Read without a state. Only the leader can tell what a switch by a frame means for this replica."""
        service, kinds = self._settings.service, 1 << FrameKind.SCHEMA_REGISTRATION
        inputs, _ = _native.decode_inputs(
            frames, at=at, previous_term=0, kinds=kinds, schemas=frozenset(), service=NO_SERVICE
        )
        known_to = max(self.read_to, 0 if self.start.found is None else self.start.found.end)
        for item in inputs:
            if item[KIND] == FrameKind.SCHEMA_REGISTRATION:
                self._requests.read_schema(item[PAYLOAD])
            elif item[KIND] in _FRAME_SWITCHES and item[SOURCE_ID] == service and item[AT] >= known_to:
                self.way.ask_leader()
        self.read_to = max(self.read_to, Position(at + len(frames)))
        if self.stage is not Stage.RESTORING:
            self._listener.on_passed(frames, at)
