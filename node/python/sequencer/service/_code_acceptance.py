"""Decides whether changed code of the same version has passed its check against the log.

The kernel compares outputs, and the digests that all replicas compute at the same positions. The newest inputs lie
behind those, so at the end of the log:

1. A check that has compared too little begins again at an earlier position: see `_check_extent`.
2. The replica requests a marker, and waits for the digest that a running replica reports there.
3. If the leader knows none, or the service has halted, it uses the newest digest in the log, or in the snapshot that
   the previous code has left. Nobody knows that position beforehand, so the kernel computes the log up to there again.
4. An unknown build that begins at a base in the middle of its epoch waits for as many live outputs as it has left out.
5. Without a fresh digest, a message that only this code handles must lie in front of the newest one.
6. An unknown build must have kept the methods with `@migrates`, as long as a replica without a snapshot needs them.
7. An unknown build that computes the first state of a later epoch itself needs a digest of that epoch.
8. If a running replica has given a digest, both must answer its recent queries alike: see `_query_check`. If it gives
   no answers, the replica requests a marker again, and waits for as long as the other one runs.
9. The log names the build, and the replica answers from there on: see `_build_record`.

Invariant: code is accepted only if it has computed all that the log has of its epoch, and has matched a fresh digest if
a running replica gives one. Until then the replica is not ready, and a difference ends only this replica.
"""

import logging
import math
from typing import Final

from sequencer._native import decode_body, decode_inputs
from sequencer._problems import Problem
from sequencer._records._bodies import NO_SERVICE
from sequencer.errors import FailedError
from sequencer.hosting.service_frames import frames_of_service
from sequencer.service._build_record import BuildRecord
from sequencer.service._declaration import Declaration
from sequencer.service._divergence import DivergenceError, changed_code_error
from sequencer.service._follower import Follower
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.service._mode import Mode, Stage
from sequencer.service._query_check import QueryCheck
from sequencer.service._running_replicas import RunningReplicas
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
from sequencer.service._switching._epoch_takeover import Restart
from sequencer.state_machine import Diverged, Divergence, Kernel, Progress
from sequencer.state_machine.inputs import (
    AT,
    CAUSE,
    EPOCH,
    KIND,
    KINDS_OF_INPUT,
    PAYLOAD,
    SCHEMA_ID,
    SEQUENCE,
)
from sequencer.state_machine.skips import skipped_position
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
PATIENCE_S: Final = 2.0
"""Time for another replica to report its digest, besides the time that this one has needed; doubled for each marker.

After it, the replica asks the leader who else runs. An earlier question could miss one that is reconnecting.
"""
_MARKER_S_MAX: Final = 10.0
"""Time for a marker to reach this replica. The others cannot answer before that, so their time begins then."""
_MARKERS_MAX: Final = 4
"""Markers after which the patience grows no more, and the leader is asked although others answer clients."""
_LOGGED_MAX: Final = 64
_CAUGHT_UP: Final = (Mode.CHECKING, Mode.STANDBY, Mode.CONVERTING)
"""Modes in which changed code can pass once it has caught up. Without a state, there is nothing to compare."""


class CodeAcceptance:
    """The end of the check of one replica. Times are in seconds of a monotonic clock."""

    def __init__(
        self,
        settings: ServiceSettings,
        follower: Follower,
        snapshots: ReplicaSnapshots,
        requests: LeaderRequests,
        record: BuildRecord,
        declaration: Declaration,
    ) -> None:
        self._record, self._declaration = record, declaration
        self._gained, self._gained_at = frozenset[int](), -1
        """Schemas that only this code handles, once it looks for their messages; and the newest of those."""
        self._settings = settings
        self._follower = follower
        self._snapshots = snapshots
        self._requests = requests
        self._queries = QueryCheck(requests.leader, settings, lambda: follower.kernel)
        self._others = RunningReplicas(requests.leader, settings)
        self._logged: dict[Position, Progress] = {}
        """The last progress frames, by position of their state."""
        self._own: dict[Position, Progress] = {}
        """Progress of this replica at the markers since `_fresh_from`, and where it has repeated the check."""
        self._fresh_from: Position | None = None
        self._asked_at = Position(0)
        """Position of the kernel at the last request for a marker."""
        self._has_run = self._is_heard = self._is_overdue = self._has_given_up = self._has_read_saved = False
        self._markers = self._term = 0
        self._asked_s = self._due_s = -math.inf
        self._output_trouble = self._digest_trouble = ""

    @property
    def trouble(self) -> str:
        """What the check waits for, with the next step, if that may last; otherwise empty."""
        if self._output_trouble or self._has_given_up:
            return self._output_trouble
        return self._queries.trouble or self._digest_trouble

    def read(self, frames: bytes, at: Position) -> None:
        """Note what other replicas have sent in a part of the log."""
        self._queries.read(frames, at)
        if self._gained:
            inputs, _ = decode_inputs(
                frames, at=at, previous_term=0, kinds=KINDS_OF_INPUT, schemas=self._gained, service=NO_SERVICE
            )
            self._gained_at = max(
                [self._gained_at, *(one[AT] for one in inputs if one[SCHEMA_ID] in self._gained)]
            )
        for one in frames_of_service(frames, at, service=self._settings.service):
            if one[KIND] in (FrameKind.OUTPUT, FrameKind.PROGRESS):
                self._has_run = self._is_heard = True
            if one[KIND] == FrameKind.PROGRESS and (body := decode_body(FrameKind.PROGRESS, one[PAYLOAD])):
                applied = Position(one[CAUSE])
                self._logged[applied] = Progress(one[EPOCH], applied, one[SEQUENCE], body["digest"])
                if len(self._logged) > _LOGGED_MAX:
                    del self._logged[min(self._logged)]

    def on_applied(self) -> None:
        """Compute the digest if the kernel stands where the log has its newest one."""
        self._queries.on_applied()
        kernel = self._follower.kernel
        if kernel.position == self._follower.extent.cut_at and (found := kernel.measure()) is not None:
            self._own[found.applied] = found

    def turn(self, mode: Mode, now_s: float, *, has_caught_up: bool, is_permitted: bool, term: int) -> None:
        """Take the next step for a replica that has read the whole log, and accept its code if none is left.

        Args:
            has_caught_up: Whether nothing but the check keeps the replica from being ready.
            is_permitted: Whether the code keeps the contract. Halted code needs that too: it answers behind a skip.

        Raises:
            DivergenceError: The state differs from a digest in the log, or an answer from that of a running replica.
            FailedError: There is nothing to compare the code with.
        """
        follower, snapshots = self._follower, self._snapshots
        needs_proof = follower.kernel.is_in_charge and follower.dispute is None
        if needs_proof:
            self._check_migrations()
        if needs_proof and (earlier := self._earlier_start(is_permitted=is_permitted)) is not None:
            follower.restart(Restart(earlier))
            return
        if not (is_permitted and self._has_reproduced(mode, has_caught_up=has_caught_up)):
            return
        if needs_proof:
            self._note_marker(now_s)
            has_matched = self._has_matched()
            is_in_doubt = bool(self._queries.trouble) and not self._has_fresh_digest
            if (is_in_doubt or not has_matched) and self._awaits_digest(now_s, term):
                return
            self._digest_trouble = ""
            if not has_matched and self._repeats_check():
                return
            self._check_first_state()
            if self._looks_for_gained() or self._lacks_outputs() or self._compares_queries(now_s, term):
                return
            if not self._is_named(now_s, term):
                return
            self._report_pass()
        snapshots.accept_code()

    def _report_pass(self) -> None:
        """Log that the check has passed, and warn if it had no evidence of one kind."""
        follower, extent, lacks = self._follower, self._follower.extent, ""
        _LOG.info("the changed code has passed its check", extra={"facts": {"outputs": extent.compared}})
        if (extent.start > 0 or follower.kernel.epoch > 1) and not extent.compared:
            lacks = "output"
        elif follower.start.is_unknown(self._snapshots.build) and not self._has_digest_behind(extent.start):
            lacks = "digest of the state"
        if lacks:
            _LOG.warning(
                "the check has reached no %s, so it may have missed a changed rule. If you have changed a "
                "rule, a variable or a data file, stop this replica, and release the change as a higher version",
                lacks,
            )

    def _has_digest_behind(self, position: Position) -> bool:
        epoch = self._follower.kernel.epoch
        return any(at > position and one.epoch == epoch for at, one in self._logged.items())

    def _earlier_start(self, *, is_permitted: bool) -> Position | None:
        """Return the newest position from which the check must begin again; None if it is long enough."""
        extent, start, build = self._follower.extent, self._follower.start, self._snapshots.build
        if extent.is_enough:
            return None
        if not self._snapshots.is_of_own_build:
            return extent.widen()
        own = [one for one in start.builds(build) if build.has(one.build)]
        # The contract comes first: it names the newer build, which a replay of older log would take for a lost handler.
        if not (own and is_permitted and self._settings.check_code) or start.found is None:
            return None
        return extent.widen_own(start.found.last_cause, own[-1].checked_from)

    def _check_migrations(self) -> None:
        start, snapshots = self._follower.start, self._snapshots
        if start.begins_with_conversion and start.is_unknown(snapshots.build) and snapshots.lacks_migrations:
            snapshots.drop_unchecked()
            raise FailedError(
                f"The code of this replica ({self._settings.replica}) could not start from an empty disk, because it "
                f"lacks a method that has converted the state at {self._follower.origin}. It has sent nothing. Put "
                "the `@migrates` methods back; the next version may drop them."
            )

    def _check_first_state(self) -> None:
        """A conversion in process, or a recomputed state, has no digest in the log, and outputs show little of it."""
        start, begin, epoch = self._follower.start, self._follower.extent.start, self._follower.kernel.epoch
        if (
            start.is_unknown(self._snapshots.build)
            and start.computes_first_state(epoch, begin)
            and not self._has_digest_behind(begin)
        ):
            text = (
                f"The code of this replica ({self._settings.replica}) has changed, and cannot be checked: it computes "
                f"the state with which epoch {epoch} has begun, and the log has no digest of that state yet. It has "
                "sent nothing. Start the code that was promoted, and then this code beside it. If that code halts, "
                "promote this one as a higher version."
            )
            raise Problem("code_unchecked", text).error(FailedError)

    @property
    def _has_fresh_digest(self) -> bool:
        """Whether a replica that ran during this check has reported a digest that this one has computed too."""
        fresh_from = self._fresh_from
        return fresh_from is not None and any(at > fresh_from for at in self._own.keys() & self._logged)

    def _compares_queries(self, now_s: float, term: int) -> bool:
        """Return whether the answers of a running replica are awaited. At a halt or a switch, it gives none."""
        follower = self._follower
        if not self._has_fresh_digest or follower.stage is not Stage.APPLYING or follower.kernel.stopped:
            return False
        failures = self._queries.failures
        try:
            is_pending = self._queries.is_pending(now_s, term)
        except DivergenceError:
            self._snapshots.drop_unchecked()
            raise
        if self._queries.failures > failures:
            # The other replica may have ended.
            self._fresh_from, self._has_given_up = None, False
            self._wait_anew()
        return is_pending

    def _looks_for_gained(self) -> bool:
        """Read the log again for the messages that only this code handles, once; return False if that is not needed.

        Raises:
            FailedError: No digest shows whether such a message has changed the state.
        """
        follower, kernel = self._follower, self._follower.kernel
        if self._has_fresh_digest or not isinstance(kernel, Kernel):
            return False
        if not self._gained and (gained := self._declaration.gained_handlers(kernel.acting.version)):
            self._gained = gained
            follower.restart(Restart(follower.extent.start))
            return True
        if self._gained_at >= max(self._logged, default=0):
            self._snapshots.drop_unchecked()
            raise FailedError(
                f"The code of this replica ({self._settings.replica}) handles the message at {self._gained_at}, which "
                "the code before it has passed, and no digest shows that this leaves the state as it was. It has sent "
                "nothing. Start it beside a running replica of that code, or promote it as a higher version."
            )
        return False

    def _lacks_outputs(self) -> bool:
        """Without a running replica one output is enough, as for a trimmed log. A halted service gives none."""
        follower, extent = self._follower, self._follower.extent
        is_short = extent.has_skipped or (extent.start <= follower.origin and follower.kernel.stopped is None)
        is_live = extent.has_skipped or (self._fresh_from is not None and not self._has_given_up)
        needed = extent.left_out if is_live else min(1, extent.left_out)
        was_waiting, self._output_trouble = bool(self._output_trouble), ""
        if is_short and extent.compared < needed and follower.start.is_unknown(self._snapshots.build):
            self._output_trouble = (
                f"This code cannot be compared with the log before position {extent.start}, so it waits until the "
                f"code that has answered last has sent {needed} output{'s' * (needed > 1)} behind it. "
                "If the service has no traffic, promote this code as a higher version."
            )
            if not was_waiting:
                _LOG.warning("%s", self._output_trouble)
        return bool(self._output_trouble)

    def _is_named(self, now_s: float, term: int) -> bool:
        """Let the log name the build. A version whose epoch is not open yet answers nothing, and names it later."""
        kernel = self._follower.kernel
        if kernel.awaited is not None or not kernel.is_registered:
            return True
        version = kernel.acting.version if isinstance(kernel, Kernel) else self._settings.version
        build, extent = self._snapshots.running_build, self._follower.extent
        return term > 0 and self._record.turn(kernel.epoch, build, extent, now_s, checked=version)

    def _has_reproduced(self, mode: Mode, *, has_caught_up: bool) -> bool:
        """Code that stops at an input which no replica has handled counts too: a switch needs its outputs and state."""
        # fault: failing-code-passes-its-check/2
        follower = self._follower
        if follower.ahead is not None and follower.ahead.differs:
            return False
        if mode is Mode.CHECK_STOPPED:
            is_compared = not self._snapshots.awaits_digest(follower.kernel.position)
            return is_compared and follower.ahead is not None and follower.stops.passed_to is None
        return mode in _CAUGHT_UP and has_caught_up

    def _note_marker(self, now_s: float) -> None:
        marked, fresh_from = self._snapshots.marked, self._fresh_from
        if fresh_from is None:
            return
        # Only the first marker behind a request counts. Later ones, as of a canary, could prolong the wait for ever.
        known, is_first = len(self._own), max(self._own, default=0) <= self._asked_at
        if marked is not None and marked.applied > fresh_from:
            self._own[marked.applied] = marked
        if is_first and (len(self._own) > known or self._snapshots.is_marking):
            # A large state takes the others as long as this replica.
            self._due_s = now_s + PATIENCE_S * 2 ** (self._markers - 1) + (now_s - self._asked_s)

    def _has_matched(self) -> bool:
        pairs = [(own, self._logged[at]) for at, own in self._own.items() if at in self._logged]
        for own, logged in pairs:
            if own != logged:
                where = own.epoch, own.k, own.applied, self._settings.replica
                self._snapshots.drop_unchecked()
                raise changed_code_error(Divergence(*where, Diverged.DIGEST, own.digest, logged.digest))
        return bool(pairs)

    def _awaits_digest(self, now_s: float, term: int) -> bool:
        """Request a marker if one is due; return False once no fresh digest can be had."""
        follower, kernel = self._follower, self._follower.kernel
        may_have_others = self._has_run or follower.extent.start > 0
        # At a halt or a switch, no replica gets to a new marker.
        is_moving = follower.stage is Stage.APPLYING and kernel.stopped is None
        if self._has_given_up or not (may_have_others and is_moving and self._requests.may_mark):
            return False
        if term != self._term:
            # An election loses markers and digests, and silences all replicas.
            self._term = term
            self._wait_anew()
        if term == 0:
            return True
        if self._markers > 0 and now_s >= self._due_s:
            self._is_overdue |= not self._is_heard or self._markers == _MARKERS_MAX
        # A single replica has company only in a rolling restart, so it asks at once.
        is_single = self._settings.replicas == 1 and self._fresh_from is None and not self._queries.trouble
        if self._is_overdue or is_single:
            if self._others.have_ended(now_s):
                self._has_given_up = True
                if self._is_overdue:
                    _LOG.warning(
                        "no other replica reports a digest, so only the log can check the changed code"
                    )
                return False
            if self._others.numbers is None:
                return True
            if self._is_overdue:
                self._note_silence(self._others.numbers)
        if now_s < self._due_s:
            return True
        _LOG.info("the changed code waits for a digest of a running replica")
        self._requests.request_marker()
        self._fresh_from = self._fresh_from or kernel.position
        self._asked_at, self._asked_s, self._due_s = kernel.position, now_s, now_s + _MARKER_S_MAX
        self._markers, self._is_heard = min(self._markers + 1, _MARKERS_MAX), False
        return True

    def _wait_anew(self) -> None:
        self._markers, self._due_s, self._is_overdue = 0, -math.inf, False
        self._others.forget()

    def _note_silence(self, numbers: list[int]) -> None:
        was_waiting = bool(self._digest_trouble)
        self._digest_trouble = (
            f"This code waits for a digest of replica {' or '.join(map(str, numbers))}, which is connected and "
            "reports none. Look at the log and the lag of that replica, or stop it."
        )
        if not was_waiting:
            _LOG.warning("%s", self._digest_trouble)

    def _read_saved(self) -> None:
        """Add the digest of the previous code's last snapshot, if the log has no later one, and no later skip."""
        follower, snapshots, self._has_read_saved = self._follower, self._snapshots, True
        newest = max(snapshots.directory.positions(), default=0)
        is_newest = snapshots.code.names_other_code and newest > max([follower.extent.start, *self._logged])
        if is_newest and all(skipped_position(one) < follower.extent.start for one in follower.skips):
            saved = snapshots.saved_progress(follower.skips)
            self._logged |= {} if saved is None else {saved.applied: saved}

    def _repeats_check(self) -> bool:
        """Compute the log again up to its newest digest, once; return False if that would compare nothing new."""
        kernel, extent, marked = self._follower.kernel, self._follower.extent, self._snapshots.marked
        if not (extent.cut_at or self._has_read_saved):
            self._read_saved()
        newest = max((at for at, one in self._logged.items() if one.epoch == kernel.epoch), default=0)
        is_new = extent.start < newest <= kernel.position and (marked is None or marked.applied != newest)
        if extent.cut_at or not is_new:
            return False
        extent.cut_at = Position(newest)
        own = [at for at in self._snapshots.unchecked if at < newest]
        self._follower.restart(Restart(max(self._follower.origin, extent.start, *own)))
        return True
