"""Finds the way of a replica into the log: at its start, and when the log that it needs is trimmed or lost.

It asks the leader where the service stands, lets `_starting_point` choose, and tells the follower where to go on.
"""

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from sequencer._records._anchors import OTHER_HISTORY, Anchor, contradicts
from sequencer._records._bodies import OwnerKind, SchemaOwner
from sequencer._records._starts import ServiceStart
from sequencer._records._switch_records import Whereabouts
from sequencer.errors import SequencerError, SubscriptionEndedError, UnavailableError
from sequencer.hosting.service_frames import frames_of_service
from sequencer.service._divergence import taken_over_error
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.service._leader._whereabouts import Located, WhereaboutsQuestion
from sequencer.service._log_reader import LogReader
from sequencer.service._missing_log import ended_error, lost_base_error
from sequencer.service._mode import Stage
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
from sequencer.service._starting_point import StartingPoint
from sequencer.service._switching._epoch_takeover import Restart
from sequencer.state_machine import HandoverError, Kernel
from sequencer.state_machine.inputs import CAUSE, PAYLOAD, SCHEMA_VERSION, SEQUENCE
from sequencer.state_machine.skips import skip_key, skipped_position
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer.service._follower import Follower

_LOG = logging.getLogger(__name__)
_ASK_AGAIN_S: Final = 0.5
"""Time between two questions of a replica that waits for a base, or for the registration of its service."""
_MISSING_LOG_S: Final = 5.0
"""Pause of a standby whose rehearsal lacks log. Each attempt makes the active replicas export their state."""


class Wayfinder:
    """Decides from where one follower reads. Times are in seconds of a monotonic clock.

    Attributes:
        history_end: Position before which the log is the history of the service; 0 without history.
    """

    def __init__(
        self,
        follower: Follower,
        settings: ServiceSettings,
        start: StartingPoint,
        *,
        snapshots: ReplicaSnapshots,
        reader: LogReader,
        requests: LeaderRequests,
    ) -> None:
        self._follower = follower
        self._settings = settings
        self._point = start
        self._snapshots = snapshots
        self._reader = reader
        self._requests = requests
        self._question = WhereaboutsQuestion(requests.leader, settings.service, self._on_located)
        self._has_started = self._has_warned = self._knows_start = self._has_met_build = False
        self._trimmed_to: Position | None = None
        self._outage: UnavailableError | None = None
        """Why one of several stores could not be asked for a snapshot. That counts if the others lack the log."""
        self.history_end = Position(0)

    @property
    def due_s(self) -> float:
        """Time at which `turn` has work."""
        return self._question.due_s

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
        follower = self._follower
        is_candidate = self._point.recomputes and not self._point.is_due
        if (missing := self._reader.find_beginning(now_s, recomputes=is_candidate)) is not None:
            self._on_missing_log(missing)
        if (restart := follower.takeover.turn(follower.kernel, now_s, is_current=is_current)) is not None:
            follower.restart(restart)
        kernel = follower.kernel
        if (divergence := kernel.divergence) is not None and follower.takeover.overrules(divergence):
            raise taken_over_error(divergence)
        if (trouble := kernel.stopped or kernel.observed_difference) is not None and self._may_fall_back:
            self.fall_back(str(trouble) if kernel.stopped else "it differs from the log")
        if follower.limits.turn(follower.halt, follower.stops.passed_to, now_s):
            follower.try_again()
        follower.limits.impose(follower.kernel)
        if self._waits_for_base and not self._question.is_open:
            self._question.ask(pause_s=_ASK_AGAIN_S)
        self._question.turn(now_s)

    def forget_trim(self) -> None:
        """Look for no way around a trim, because the replica reads from another position now."""
        self._trimmed_to = None

    def cancel(self) -> None:
        """Stop looking for a state, because the replica has got one."""
        self._trimmed_to = None
        self._question.cancel()

    @property
    def _may_fall_back(self) -> bool:
        # The rest of the log may skip the input. A frame may have promoted this version since the leader was asked.
        kernel = self._follower.kernel
        return (
            self._point.may_fall_back
            and self._reader.has_read_all
            and isinstance(kernel, Kernel)
            and kernel.is_observer
            and not isinstance(kernel.stopped, HandoverError)
            and not any(self._point.is_own(number) for number in self._follower.stops.planned(kernel))
        )

    @property
    def _waits_for_base(self) -> bool:
        follower = self._follower
        if follower.stage is Stage.APPLYING:
            return isinstance(follower.kernel.stopped, HandoverError)
        return follower.stage is Stage.LACKING or (
            follower.stage is Stage.STANDING_BY and self._point.needs_state
        )

    def _on_located(self, located: Located) -> None:
        follower = self._follower
        follower.limits.learn(located.whereabouts)
        follower.limits.impose(follower.kernel)
        trimmed_to, self._trimmed_to = self._trimmed_to, None
        is_idle = not follower.stage.has_state and follower.stage is not Stage.RESTORING
        if located.is_unregistered and self._point.is_canary:
            if not self._has_warned:
                self._has_warned = True
                _LOG.warning("this standby waits for its service: start the first version without --standby")
            self._question.ask(pause_s=_ASK_AGAIN_S)
        elif not self._has_started or self._point.is_news(located.whereabouts) or (trimmed_to and is_idle):
            self._start(located)
        elif trimmed_to is not None:
            try:
                self._bridge(trimmed_to)
            except SubscriptionEndedError as error:
                if error.reason != OTHER_HISTORY:
                    raise
                self._on_other_history(error.position)

    def _start(self, located: Located) -> None:
        follower = self._follower
        start, kernel, found = self._point, follower.kernel, located.whereabouts
        is_loaded, self._has_started = not self._has_started and follower.stage.has_state, True
        if found is not None and kernel.is_in_charge:
            start.note_answering(kernel.epoch, found)
        start.plan(found)
        for row in () if found is None else found.schemas:
            self._requests.schemas[row.id] = SchemaOwner(row.version, OwnerKind(row.owner_kind), row.owner)
        if found is not None:
            is_loaded &= self._follow_rules(found) & self._follow_start(found.start)
        origin, code = start.origin, self._snapshots.code
        had_begun_check = code.is_new and origin is None
        if not self._has_met_build and (builds := start.builds(self._snapshots.build)):
            self._snapshots.meet_build(*builds[-1], follower.origin)
        self._has_met_build = True
        # Changed code begins its check at an older snapshot, or at the base.
        is_valid = (had_begun_check or not code.names_other_code) and (
            origin is None or (kernel.epoch >= origin.epoch and kernel.position >= origin.position)
        )
        if is_loaded and is_valid and (kernel.position > 0 or start.can_compute):
            self._reader.subscribe(kernel.position, self._snapshots.anchor)
        elif start.may_stand_by and not start.needs_state:
            follower.stand_by_at_end()
        else:
            self._snapshots.loader.check_again()
            follower.restart()
        _LOG.info("following the log", extra={"facts": {"position": self._reader.position}})

    def _follow_rules(self, found: Whereabouts) -> bool:
        """Take the rules of the epochs and their skips from the leader; return False if the kernel has missed one."""
        kernel = self._follower.kernel
        skips = {skip_key(*one) for one in found.skips if kernel.newest_rules} - kernel.skips
        self._follower.add_skips(skips)
        is_ahead = any(skipped_position(one) >= kernel.position for one in skips)
        return self._snapshots.expect_rules(found.rules_by_epoch) and not is_ahead

    def _follow_start(self, start: ServiceStart | None) -> bool:
        """Take the start of the service from the log; return False if the kernel has missed it."""
        # fault: announced-service-misses-its-first-frame, history-is-left-out
        logged = "history" if start is not None and start.has_history else "registration"
        if logged != self._settings.start and not self._knows_start:
            text = "the log says that this service has started with `--start %s`, so this replica ignores `--start %s`"
            facts = {"event": f"start_{self._settings.start}_ignored"}
            _LOG.warning(text, logged, self._settings.start, extra={"facts": facts})
        self._knows_start = True
        self.history_end = start.at if start is not None and start.has_history else Position(0)
        return start is None or self._snapshots.begin_at(start)

    def meets_start(self, frames: bytes, at: Position) -> bool:
        """Look for the registration of the service; return whether the replica must read the log again."""
        if self._knows_start:
            return False
        kind = FrameKind.SERVICE_REGISTRATION
        for one in frames_of_service(frames, at, service=self._settings.service, kind=kind)[:1]:
            return not self._follow_start(
                ServiceStart.of(
                    one[PAYLOAD], sequence=one[SEQUENCE], cause=one[CAUSE], schema_version=one[SCHEMA_VERSION]
                )
            )
        return False

    def meets_lost_snapshot(self, frames: bytes, at: Position) -> bool:
        """Compare the log with the snapshots ahead of the kernel; return whether the replica begins again.

        The subscription checks only the snapshot from which the kernel has begun. The later ones count too: for their
        digests and skips, for the next snapshot, and for the log that the replica holds.
        """
        if not (unseen := self._snapshots.unseen):
            return False
        lost = [one for one in unseen if contradicts(frames, at, one)]
        self._snapshots.unseen = [one for one in unseen if one.at >= at + len(frames) and one not in lost]
        if lost:
            self._begin_without(lost)
        return bool(lost)

    def fall_back(self, why: str) -> None:
        """Do without the code of previous versions, and ask the leader where to begin."""
        text = "the code of the previous version does not compute its state here, so this replica waits for a transfer"
        _LOG.warning(text, extra={"facts": {"why": why}})
        self._point.distrust_previous()
        self._has_started = False
        self._follower.release()
        self._reader.unsubscribe()
        self._question.ask()

    def ask_leader(self) -> None:
        """Ask the leader where the service stands, and begin again if that has changed."""
        self._question.ask()

    def on_ended(self, error: SequencerError) -> None:
        """Continue elsewhere after the subscription has ended, or raise the error."""
        if not isinstance(error, SubscriptionEndedError):
            raise error
        if error.reason == "trimmed":
            self._on_trimmed(error.position)
        elif error.reason == OTHER_HISTORY:
            self._on_other_history(error.position)
        else:
            raise ended_error(self._settings, self._reader.position, error.reason, error.position)

    def _on_trimmed(self, to: Position) -> None:
        """Find another way, because the log of the nodes begins at a later position. The base may have moved."""
        if self._follower.stage is Stage.STANDING_BY and self._reader.position < self._follower.read_to:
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

    def _on_other_history(self, at: Position) -> None:
        """Start from an older snapshot, because the log lacks the frame at a position with which this one ends.

        Raises:
            SubscriptionEndedError: The replica has read that frame itself, so all that it knows may be of the lost log.
        """
        anchor = self._snapshots.anchor
        if anchor is None or anchor.at != at or anchor == self._reader.subscription.newest:
            raise ended_error(self._settings, self._reader.position, OTHER_HISTORY, at)
        self._begin_without([anchor])

    def _begin_without(self, lost: Sequence[Anchor]) -> None:
        """Discard the snapshots of a lost log and all that they have said, and ask the leader where to begin."""
        for anchor in lost:
            self._snapshots.discard(anchor)
        self._has_started = False
        self._reader.unsubscribe()
        self._follower.forget_log()
        self._question.ask()

    def _bridge(self, to: Position) -> None:
        """Continue from a stored snapshot, or with stored log."""
        follower = self._follower
        at, is_restoring = self._reader.position, follower.stage is Stage.RESTORING
        needs_old_log = (
            follower.takeover.restart.upto is not None or follower.needs_old_log or follower.dispute
        )
        has_state = follower.kernel.position > 0 or is_restoring
        # A silent store is awaited only if the other ones have neither a snapshot nor the log.
        may_omit = has_state and len(self._snapshots.stores) > 1
        self._outage = None
        if not needs_old_log and self._recover(to, may_omit=may_omit):
            follower.restart()
        elif self._reader.bridge(to, has_state=has_state):
            return
        elif may_omit and not needs_old_log and self._recover(to, may_omit=False):
            follower.restart()
        elif is_restoring:
            self._on_missing_log(lost_base_error(self._settings, to, at))
        else:
            self._on_missing_log(ended_error(self._settings, at, "trimmed", to))

    def _recover(self, to: Position, *, may_omit: bool) -> bool:
        try:
            return self._snapshots.loader.recover(to, may_omit=may_omit)
        except UnavailableError as error:
            # fault: replica-needs-the-lost-store
            if len(self._snapshots.stores) == 1:
                raise
            self._outage = error
            return False

    def _on_missing_log(self, error: SubscriptionEndedError) -> None:
        """End with the error, unless only a dispute, a takeover or the code of a previous version needed that log."""
        follower = self._follower
        if self._outage is not None:
            raise self._outage
        if follower.dispute is not None:
            follower.dispute.is_hopeless = True
        elif follower.takeover.give_up():
            follower.restart()
        elif self._point.can_do_without_previous and not self._point.recomputes:
            self.fall_back(f"the log begins at {error.position}")
        elif follower.needs_old_log:
            follower.restart(Restart(follower.extent.narrow()))
        else:
            raise error
