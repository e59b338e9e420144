"""Takes the log to the kernel of a replica, and replaces the kernel when the log demands it.

A replica has a kernel that applies the log, a kernel that stands still while the replica reads ahead, or none that
counts: see `Stage`. `_starting_point` decides where it begins, and `_switches` acts on the typed records.

Invariant: a kernel gets every frame from its position on, once and in order. Whenever it has stood still or is new, the
replica reads the log again from that position: from a node, or after a short switch from the frames that it has kept.
"""

import logging
from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

from sequencer import _native
from sequencer._anchors import OTHER_HISTORY, frame_size
from sequencer._bodies import NO_SERVICE, OwnerKind, SchemaOwner
from sequencer._starts import ServiceStart
from sequencer._switch_records import Base, Whereabouts
from sequencer.errors import SubscriptionEndedError
from sequencer.hosting.service_frames import frames_of_service
from sequencer.service._check_extent import CheckExtent
from sequencer.service._dispute import Dispute
from sequencer.service._divergence import taken_over_error
from sequencer.service._epoch_takeover import EpochTakeover, Restart
from sequencer.service._leader_requests import LeaderRequests
from sequencer.service._log_reader import LogReader
from sequencer.service._markers import cut_frames
from sequencer.service._missing_log import ended_error, lost_base_error
from sequencer.service._mode import Mode, Stage, mode_of
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._output_limits import OutputLimits
from sequencer.service._processing_times import ProcessingTimes
from sequencer.service._read_ahead import ReadAhead
from sequencer.service._settings import ServiceSettings
from sequencer.service._snapshots import ReplicaSnapshots
from sequencer.service._starting_point import StartingPoint
from sequencer.service._stops import StopResolver
from sequencer.service._whereabouts import Located, WhereaboutsQuestion
from sequencer.state_machine import HandoverError, Kernel, MisuseError, StoppedError
from sequencer.state_machine.inputs import AT, CAUSE, KIND, PAYLOAD, SCHEMA_VERSION, SEQUENCE, SOURCE_ID
from sequencer.state_machine.skips import skip_key, skipped_position
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
_ASK_AGAIN_S: Final = 0.5
"""Time between two questions of a replica that waits for a base, or for the registration of its service."""
_MISSING_LOG_S: Final = 5.0
"""Pause of a standby whose rehearsal lacks log. Each attempt makes the active replicas export their state."""
_FIRST_BYTES: Final = 2048
_FRAME_SWITCHES: Final = (FrameKind.PROMOTE, FrameKind.ROLLBACK, FrameKind.CANCEL)
_KERNEL_RUNS: Final = (Stage.APPLYING, Stage.RETRACING)
_Apply: TypeAlias = Callable[[Kernel | NativeKernel, bytes, Position], list[bytes]]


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
        read_to: Position up to which the records of the log have had their effect, or a standby has read.
        inputs: Number of inputs applied so far.
        history_end: Position before which the log is the history of the service; 0 without history.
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
        self._question = WhereaboutsQuestion(requests.leader, settings.service, self._on_located)
        self.limits = OutputLimits(native, requests.leader, settings.service)
        self._has_started = self._has_warned = self._knows_start = self._has_met_build = False
        self._trimmed_to: Position | None = None
        self._retraced: StoppedError | None = None
        self.front: Front | None = None
        self.dispute: Dispute | None = None
        self._version = (0, 0)
        self._skips: frozenset[int] = frozenset()
        self.start = start
        self.stops = StopResolver(native, settings)
        self.takeover = EpochTakeover(native, requests.leader, settings, snapshots)
        # The snapshots of a canary may be of an earlier epoch, and of other code with the same number.
        self.kernel = snapshots.release() if start.is_canary else snapshots.begin()
        self.stage = Stage.STANDING_BY if start.is_canary else Stage.APPLYING
        self.extent = CheckExtent(settings, self.kernel)
        self.ahead: ReadAhead | None = None
        self.read_to = Position(0)
        self.inputs = 0
        self.history_end = Position(0)

    @property
    def mode(self) -> Mode:
        """What the replica may do; thread-safe."""
        if (dispute := self.dispute) is not None and self.stage.has_state:
            return dispute.mode(self.kernel, self.ahead)
        is_code_new, replicas = self._snapshots.code.is_new, self._settings.replicas
        return mode_of(self.kernel, is_code_new=is_code_new, replicas=replicas, stage=self.stage)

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
    def due_s(self) -> float:
        """Time at which `turn` has work."""
        return self._question.due_s

    # Starting.

    def begin(self, now_s: float) -> None:
        """Ask the leader where to begin."""
        self._question.ask()
        self._question.turn(now_s)

    def turn(self, now_s: float, *, is_current: bool) -> None:
        """Ask the leader what is due, and let a takeover go on.

        Raises:
            SubscriptionEndedError: The log no longer contains frames that this replica needs.
            DivergenceError: The next version has ended the epoch of this replica with other outputs.
            FailedError: The code has changed, and the log to compare it with is gone.
        """
        is_candidate = self.start.recomputes and not self.start.is_due
        if (missing := self._reader.find_beginning(now_s, recomputes=is_candidate)) is not None:
            self._on_missing_log(missing)
        if (restart := self.takeover.turn(self.kernel, now_s, is_current=is_current)) is not None:
            self.restart(restart)
        kernel = self.kernel
        if (divergence := kernel.divergence) is not None and self.takeover.overrules(divergence):
            raise taken_over_error(divergence)
        if (trouble := kernel.stopped or kernel.observed_difference) is not None and self._may_fall_back:
            self.fall_back(str(trouble) if kernel.stopped else "it differs from the log")
        if self.limits.turn(self.halt, self.stops.passed_to, now_s):
            self.try_again()
        self.limits.impose(self.kernel)
        if self._waits_for_base and not self._question.is_open:
            self._question.ask(pause_s=_ASK_AGAIN_S)
        self._question.turn(now_s)

    @property
    def origin(self) -> Position:
        """Position of the export from which the state descends; 0 for the registration."""
        return Position(0) if self.start.origin is None else self.start.origin.position

    @property
    def _needs_old_log(self) -> bool:
        return self.extent.is_widened and self._snapshots.code.is_new

    @property
    def _may_fall_back(self) -> bool:
        # The rest of the log may skip the input. A frame may have promoted this version since the leader was asked.
        kernel = self.kernel
        return (
            self.start.may_fall_back
            and self._reader.has_read_all
            and isinstance(kernel, Kernel)
            and kernel.is_observer
            and not isinstance(kernel.stopped, HandoverError)
            and not any(self.start.is_own(number) for number in self.stops.planned(kernel))
        )

    @property
    def _waits_for_base(self) -> bool:
        if self.stage is Stage.APPLYING:
            return isinstance(self.kernel.stopped, HandoverError)
        return self.stage is Stage.LACKING or (self.stage is Stage.STANDING_BY and self.start.needs_state)

    def _on_located(self, located: Located) -> None:
        self.limits.learn(located.whereabouts)
        self.limits.impose(self.kernel)
        trimmed_to, self._trimmed_to = self._trimmed_to, None
        is_idle = not self.stage.has_state and self.stage is not Stage.RESTORING
        if located.is_unregistered and self.start.is_canary:
            if not self._has_warned:
                self._has_warned = True
                _LOG.warning("this standby waits for its service: start the first version without --standby")
            self._question.ask(pause_s=_ASK_AGAIN_S)
        elif not self._has_started or self.start.is_news(located.whereabouts) or (trimmed_to and is_idle):
            self._start(located)
        elif trimmed_to is not None:
            try:
                self._bridge(trimmed_to)
            except SubscriptionEndedError as error:
                if error.reason != OTHER_HISTORY:
                    raise
                self.on_other_history(error.position)

    def _start(self, located: Located) -> None:
        start, kernel, found = self.start, self.kernel, located.whereabouts
        is_loaded, self._has_started = not self._has_started and self.stage.has_state, True
        start.plan(found)
        for row in () if found is None else found.schemas:
            self._requests.schemas[row.id] = SchemaOwner(row.version, OwnerKind(row.owner_kind), row.owner)
        if found is not None:
            is_loaded &= self._follow_rules(found) & self._follow_start(found.start)
        origin, code = start.origin, self._snapshots.code
        had_begun_check = code.is_new and origin is None
        if not self._has_met_build and (named := start.named_build) is not None:
            self._snapshots.meet_build(*named, self.origin)
        self._has_met_build = True
        # Changed code begins its check at an older snapshot, or at the base.
        is_valid = (had_begun_check or not code.names_other_code) and (
            origin is None or (kernel.epoch >= origin.epoch and kernel.position >= origin.position)
        )
        if is_loaded and is_valid and (kernel.position > 0 or start.can_compute):
            self._reader.subscribe(kernel.position, self._snapshots.anchor)
        elif start.may_stand_by and not start.needs_state:
            self._stand_by_at_end()
        else:
            self._snapshots.check_again()
            self.restart()
        _LOG.info("following the log", extra={"facts": {"position": self._reader.position}})

    def _follow_rules(self, found: Whereabouts) -> bool:
        """Take the strict epochs and their skips from the leader; return False if the kernel has missed one."""
        kernel = self.kernel
        skips = {skip_key(*one) for one in found.skips if kernel.knows_strict} - kernel.skips
        self._skips |= skips
        is_ahead = any(skipped_position(one) >= kernel.position for one in skips)
        return self._snapshots.expect_strict(found.strict) and not is_ahead

    def _follow_start(self, start: ServiceStart | None) -> bool:
        """Take the start of the service from the log; return False if the kernel has missed it."""
        logged = "history" if start is not None and start.has_history else "registration"
        if logged != self._settings.start and not self._knows_start:
            text = "the log says that this service has started with `--start %s`, so this replica ignores `--start %s`"
            facts = {"event": f"start_{self._settings.start}_ignored"}
            _LOG.warning(text, logged, self._settings.start, extra={"facts": facts})
        self._knows_start = True
        self.history_end = start.at if start is not None and start.has_history else Position(0)
        return start is None or self._snapshots.begin_at(start)

    def _meets_start(self, frames: bytes, at: Position) -> bool:
        """Look for the registration of the service; return whether the replica must read the log again."""
        kind = FrameKind.SERVICE_REGISTRATION
        for one in frames_of_service(frames, at, service=self._settings.service, kind=kind)[:1]:
            return not self._follow_start(
                ServiceStart.of(
                    one[PAYLOAD], sequence=one[SEQUENCE], cause=one[CAUSE], schema_version=one[SCHEMA_VERSION]
                )
            )
        return False

    def fall_back(self, why: str) -> None:
        """Do without the code of previous versions, and ask the leader where to begin."""
        text = "the code of the previous version does not compute its state here, so this replica waits for a transfer"
        _LOG.warning(text, extra={"facts": {"why": why}})
        self.start.distrust_previous()
        self._has_started = False
        self.release()
        self._reader.unsubscribe()
        self._question.ask()

    def ask_leader(self) -> None:
        """Ask the leader where the service stands, and begin again if that has changed."""
        self._question.ask()

    def on_trimmed(self, to: Position) -> None:
        """Find another way, because the log of the nodes begins at a later position. The base may have moved."""
        if self.stage is Stage.STANDING_BY and self._reader.position < self.read_to:
            # The canary reads again from a halt, which may be older than the log of the nodes.
            if self._reader.bridge(to, has_state=True):
                return
            text = "a rehearsal needs log that the nodes have trimmed: name an object store that has it (--store)"
            _LOG.warning(text, extra={"facts": {"start": self._reader.position, "end": to}})
            self._trimmed_to = to
            self._question.ask(pause_s=_MISSING_LOG_S)
            return
        self._trimmed_to = to
        self._question.ask()

    def on_other_history(self, at: Position) -> None:
        """Start from an older snapshot, because the log lacks the frame at a position with which this one ends.

        Raises:
            SubscriptionEndedError: The replica has read that frame itself, so all that it knows may be of the lost log.
        """
        anchor = self._snapshots.anchor
        if anchor is None or anchor.at != at or anchor == self._reader.subscription.newest:
            raise ended_error(self._settings, self._reader.position, OTHER_HISTORY, at)
        self._snapshots.discard(anchor)
        self._has_started, self._retraced, self._skips = False, None, frozenset()
        self._reader.unsubscribe()
        self._use(self._snapshots.release(), Stage.RESTORING)
        self._question.ask()

    def _bridge(self, to: Position) -> None:
        """Continue from a stored snapshot, or with stored log."""
        at, is_restoring = self._reader.position, self.stage is Stage.RESTORING
        needs_old_log = self.takeover.restart.upto is not None or self._needs_old_log or self.dispute
        has_state = self.kernel.position > 0 or is_restoring
        # A silent store is awaited only if the other ones have neither a snapshot nor the log.
        may_omit = has_state and len(self._snapshots.stores) > 1
        if not needs_old_log and self._snapshots.recover(to, may_omit=may_omit):
            self.restart()
        elif self._reader.bridge(to, has_state=has_state):
            return
        elif may_omit and not needs_old_log and self._snapshots.recover(to):
            self.restart()
        elif is_restoring:
            self._on_missing_log(lost_base_error(self._settings, to, at))
        else:
            self._on_missing_log(ended_error(self._settings, at, "trimmed", to))

    def _on_missing_log(self, error: SubscriptionEndedError) -> None:
        """End with the error, unless only a dispute, a takeover or the code of a previous version needed that log."""
        if self.dispute is not None:
            self.dispute.is_hopeless = True
        elif self.takeover.give_up():
            self.restart()
        elif self.start.can_do_without_previous and not self.start.recomputes:
            self.fall_back(f"the log begins at {error.position}")
        elif self._needs_old_log:
            self.restart(Restart(self.extent.narrow(self.origin)))
        else:
            raise error

    # Replacing the kernel.

    def restart(self, restart: Restart | None = None) -> None:
        """Restart from the snapshot that `restart` selects; by default, as the current takeover needs."""
        start, (upto, is_doubtful) = self.start, restart or self.takeover.restart
        if self.dispute is not None:
            upto = Position(max(self.origin, min(self.dispute.first - 1, upto or self.dispute.first)))
        if start.origin is not None and upto is not None and upto < start.origin.position:
            start.origin, start.needed_until = None, max(start.needed_until, self._reader.position)
        self._skips, self._trimmed_to = self.skips, None
        kernel = self._snapshots.begin(
            self._skips,
            upto=upto,
            is_doubtful=is_doubtful,
            base=start.origin,
            is_agreed=self.dispute is not None,
        )
        self.read_to = Position(0)
        if kernel.position == 0 and start.origin is not None:
            self._use(kernel, Stage.RESTORING)
            self._reader.subscribe(start.origin.position)
        elif kernel.position == 0 and not start.can_compute and self._needs_old_log:
            self.restart(Restart(self.extent.narrow(self.origin)))
        elif kernel.position == 0 and not start.can_compute:
            self._stand_by_at_end()
        else:
            self._use(kernel, Stage.APPLYING)
            self._reader.subscribe(kernel.position, self._snapshots.anchor)

    def try_again(self) -> None:
        """Restart, and forget a stop: it did not depend on the input, or a dispute has overtaken it."""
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
        self._trimmed_to = None
        self._question.cancel()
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

    def _stand_by_at_end(self) -> None:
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
        self.extent.follow(kernel, self.origin)
        self._listener.on_kernel()

    # Standing still.

    def hold(self) -> None:
        """Keep the kernel where it is, and read ahead."""
        if self.stage in _KERNEL_RUNS and self.kernel.stopped is None:
            self.stage = Stage.HOLDING
            if self.kernel.is_in_charge:
                self.ahead = ReadAhead(self.kernel, self._settings, is_disputed=self.dispute is not None)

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
            return self._snapshots.restore(front.snapshot)

        return restore

    # Reading.

    def read(self, frames: bytes, at: Position) -> None:
        """Process the next part of the log.

        Raises:
            As for `ReplicaSnapshots.mark` and `ReplicaSnapshots.begin`.
        """
        if not frames:
            return
        if not self._knows_start and self._meets_start(frames, at):
            self.restart()
        elif self.stage is Stage.APPLYING and self.kernel.stopped is None:
            if self.dispute is None:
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

    def _on_stop(self) -> None:
        kernel = self.kernel
        self.stage, self._retraced = Stage.APPLYING, None
        self.stops.begin(kernel)
        if kernel.is_in_charge and not isinstance(kernel.stopped, HandoverError):
            self.ahead = ReadAhead(kernel, self._settings)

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
        if self.stops.read_ahead(self.kernel, frames, at):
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
                self._question.ask()
        self.read_to = max(self.read_to, Position(at + len(frames)))
        if self.stage is not Stage.RESTORING:
            self._listener.on_passed(frames, at)
