"""Decides when a replica begins and ends a `Dispute`, and tells the leader and the operator about it.

A replica that is the first to report a difference ends, because its process may be at fault. All others stay when the
service halts, and so does that one once it is started again: a switch needs a process with the code of the epoch.
A dispute also ends once a majority is known, for example because a replica that was down has compared the log.
"""

import logging
from collections.abc import Mapping
from functools import partial

from sequencer._records._switch_records import SWITCH_CLUSTER_VERSION
from sequencer._wordings import DISPUTED
from sequencer.node.service_status import HaltCode
from sequencer.service._dispute import Dispute
from sequencer.service._divergence import DivergenceError
from sequencer.service._follower import Follower
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.service._log_reader import LogReader
from sequencer.service._mode import Mode, Stage
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
from sequencer.service.diverged_state import save_diverged_state
from sequencer.state_machine import Divergence, Kernel
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_STATES = {
    Mode.HALTED: "it computes the state again from the last agreed one",
    Mode.RECOMPUTED: "it has computed the state again up to here, with the same answers as the log",
    Mode.CONTRADICTING: "it has computed the state again up to here, with other answers than the log",
}


class Recovery:
    """The way of one replica out of a divergence."""

    def __init__(
        self,
        settings: ServiceSettings,
        follower: Follower,
        *,
        snapshots: ReplicaSnapshots,
        reader: LogReader,
        requests: LeaderRequests,
    ) -> None:
        self._settings = settings
        self._follower = follower
        self._snapshots = snapshots
        self._reader = reader
        self._requests = requests
        self._given_up = 0
        """Epoch of the last dispute that has ended without a switch of the state."""
        self._what = ""
        self._told: object = None
        self._doubted: Divergence | None = None
        self._disputed: Mapping[int, Divergence] = {}
        self._awaits_majority = False

    @property
    def may_stay(self) -> bool:
        """Whether the replica must not end at a difference yet, because the service has halted or may have."""
        is_open = self._awaits_majority or (self._is_possible and not self._reader.has_read_all)
        return self._follower.dispute is not None or is_open

    @property
    def _is_possible(self) -> bool:
        # Changed code would book the past by its own rules.
        found = self._follower.start.found
        # The leader's answer may be older than the service or the finalization. A strict epoch needs a later version.
        has_records = found is not None and found.cluster_version >= SWITCH_CLUSTER_VERSION
        return (
            (has_records or self._follower.kernel.skipping.is_strict)
            and not self._snapshots.code.names_other_code
            and self._follower.kernel.epoch > self._given_up
        )

    def turn(self, now_s: float) -> None:
        """Begin, continue or end a dispute.

        Raises:
            DivergenceError: A frame has promoted other replicas, which need no state from this one.
        """
        follower = self._follower
        found = follower.kernel.divergence
        if found is not None and found is not self._doubted and follower.mode is Mode.DIVERGED:
            self._doubt(found)
        elif follower.mode is Mode.REJECTED:
            self._snapshots.drop_unchecked()
        self._awaits_majority = False
        if (dispute := follower.dispute) is None:
            reported = follower.kernel.reported if follower.ahead is None else follower.ahead.reported
            if (reported or found) and follower.kernel.is_in_charge:
                self._vote(reported)
                self._consider(reported, now_s)
            return
        follower.majority.ask(self._disputed, self._reader.position, now_s)
        if follower.majority.has_outvoted(self._disputed):
            _LOG.info("a majority of the replicas agrees with the log, so the service continues")
            follower.dispute = None
            follower.restart()
        elif dispute.is_hopeless:
            _LOG.error("the state cannot be computed again: the log behind the last agreed one is gone")
            self._give_up(dispute)
        elif self._reader.has_read_all and dispute.announced:
            if not all(one and follower.start.is_own(one) for one in dispute.announced.values()):
                raise dispute.error
            self._give_up(dispute)
        elif self._reader.has_read_all and follower.stage is Stage.HOLDING:
            dispute.read_through = follower.ahead
            if follower.kernel.position < dispute.answered_to:
                dispute.limit = dispute.answered_to
                follower.resume()

    def _doubt(self, found: Divergence) -> None:
        """Set aside the snapshots that may contain what has made this replica differ.

        Invariant: once the log has its report, a replica never starts from a state that no other one has confirmed.
        Otherwise that state could become the truth of the next epoch.
        """
        self._doubted, snapshots, upto = found, self._snapshots, self._follower.kernel.position
        snapshots.finish()
        snapshots.failures.write(
            "new name of a doubtful snapshot", partial(snapshots.directory.doubt, found.cause, upto)
        )

    def _vote(self, reported: Mapping[int, Divergence]) -> None:
        """Note the reports at whose positions this replica has compared the log itself, and agrees with it."""
        follower, snapshots, ahead = self._follower, self._snapshots, self._follower.ahead
        agrees = follower.kernel.divergence is None and not (ahead is not None and ahead.has_other_output)
        follower.majority.outvotes = {
            one
            for one in (reported.values() if agrees and self._reader.is_confirmed else ())
            if follower.computes_itself(one)
            and one.cause <= follower.kernel.position
            and not snapshots.computes_digest(one.cause)
        }

    def _consider(self, reported: Mapping[int, Divergence], now_s: float) -> None:
        follower, kernel, own = self._follower, self._follower.kernel, self._settings.replica
        if follower.mode is Mode.DIVERGED and (found := kernel.divergence) is not None:
            if not self._requests.is_reported:
                return
            reported = {own: found, **reported} if found.epoch == kernel.epoch else reported
        differs_again = kernel.divergence is not None and not self._requests.is_report_new
        if (error := follower.halt_for(reported, differs_again=differs_again)) is None:
            return
        follower.majority.ask(reported, self._reader.position, now_s)
        self._awaits_majority = follower.majority.is_awaited(reported, now_s)
        if not self._awaits_majority and self._is_possible and self._reader.has_read_all:
            self._begin(reported, error)

    def _begin(self, reported: Mapping[int, Divergence], error: DivergenceError) -> None:
        follower, kernel = self._follower, self._follower.kernel
        _LOG.error("%s", error)
        if isinstance(kernel, Kernel) and kernel.stopped is None:
            save_diverged_state(self._settings.state, kernel)
        # If the log turns out to be correct, this version continues from here.
        self._snapshots.save()
        self._requests.forget_report()
        self._disputed = dict(reported)
        first = Position(min(self._reader.position, *(one.cause for one in reported.values())))
        self._what = f"from position {first} on (reported by {', '.join(map(str, sorted(reported)))})"
        follower.dispute = Dispute(self._settings.service, kernel.epoch, first, error)
        follower.try_again()

    def _give_up(self, dispute: Dispute) -> None:
        self._given_up, self._follower.dispute = dispute.epoch, None
        self._follower.restart()

    def report(self) -> None:
        """Report a dispute to the leader as a halt, if there is news; the replica has made its offer."""
        dispute, kernel = self._follower.dispute, self._follower.kernel
        if dispute is None or kernel.stopped is not None:
            return
        mode = self._follower.mode
        position = kernel.position if mode.exports else dispute.first
        if (told := (kernel, mode, position)) != self._told:
            self._told, state = told, _STATES.get(mode, _STATES[Mode.HALTED])
            cause, halts = f"{self._what}; {state}", self._follower.stops.halts
            halts.tell(position, HaltCode.STATE_DISPUTED, cause=cause, reason=f"{DISPUTED} {cause}")
            if mode.exports:
                text = "this replica waits for a switch to other code: %s"
                _LOG.warning(text, state, extra={"facts": {"position": position}})
