"""Lets changed code begin behind outputs of other services that it cannot decode, once nobody sends them any more.

That is the revert of a consumer: the code in between has read a new form, and the sender has gone back since.

1. The check stops at such an output, or leaves it out and so differs. The replica then waits for the contract.
2. It begins again at its newest snapshot, if that lies behind the output.
3. Otherwise it asks the running replicas for a base. All later replicas start there too.

Invariant: only an output whose form the catalogue shows to be unreadable excuses a part of the log, and only if it was
sent before the contract has permitted this code. Behind it, the check goes on as usual.
"""

import logging
import math
from typing import Final

from sequencer._backoff import Backoff
from sequencer._records._switch_records import ExportPurpose, ExportWanted
from sequencer.service._contract_checks import ContractChecks
from sequencer.service._follower import Follower
from sequencer.service._leader._record_sender import RecordSender
from sequencer.service._mode import Mode
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._switching._epoch_takeover import Restart
from sequencer.state_machine import BadInputReason, Kernel, PoisonError

_LOG = logging.getLogger(__name__)
_LOOK_S: Final = 0.5
_AGAIN_S_MIN: Final = 10.0
_AGAIN_S_MAX: Final = 600.0
"""Times after which the request for a base is repeated. They grow, because an export may take long, or fail."""


class UnreadablePast:
    """The way of one replica past such outputs. Times are in seconds of a monotonic clock.

    Attributes:
        is_waiting: Whether the stop or the difference of the check does not count, at least so far.
        trouble: What the replica waits for besides the contract, with the next step; empty for nothing.
    """

    def __init__(
        self, follower: Follower, snapshots: ReplicaSnapshots, contract: ContractChecks, records: RecordSender
    ) -> None:
        self._follower, self._snapshots, self._contract, self._records = (
            follower,
            snapshots,
            contract,
            records,
        )
        self.is_waiting, self.trouble = False, ""
        self._asked: tuple[int, int] | None = None
        """Positions of the catalogue and of the log's end when the contract has first permitted this code."""
        self._look_s = self._ask_s = -math.inf
        self._again = Backoff(_AGAIN_S_MIN, _AGAIN_S_MAX)

    def turn(self, now_s: float, end: int) -> None:
        """Take the next step, if the check has met such an output. `end` is the end of the committed log."""
        follower, kernel, unread = self._follower, self._follower.kernel, self._contract.unread
        undecoded = self._undecoded() if self._snapshots.code.is_new else {}
        positions = [at for schema, at in undecoded.items() if unread is None or schema in unread]
        self.is_waiting, self.trouble = bool(positions), ""
        if not (positions and isinstance(kernel, Kernel)):
            return
        version = kernel.acting.version
        if (check := self._contract.of(version)) is None or check.conflicts:
            return
        if self._asked is None or self._asked[0] != check.catalogue_at:
            self._asked = check.catalogue_at, end
        if max(positions) >= self._asked[1]:
            # Such outputs are still being sent.
            self.is_waiting = False
        elif self._snapshots.position > max(positions):
            follower.extent.skip()
            follower.restart(Restart(self._snapshots.position))
        else:
            self._await_base(version, max(positions), now_s)

    def _undecoded(self) -> dict[int, int]:
        """Return the newest input of each schema that this code has not decoded, if the check fails."""
        follower, stopped = self._follower, self._follower.kernel.stopped
        if follower.mode is Mode.REJECTED:
            left_out = (one for one in follower.kernel.bad_inputs if one.reason is not BadInputReason.SKIPPED)
            return {one.schema_id: one.position for one in left_out}
        if not isinstance(stopped, PoisonError) or stopped.handler:
            return {}
        # If nobody has got past the output, code with the messages of the catalogue would halt there too.
        is_halt = follower.stops.passed_to is None and all(
            one.is_unchanged for one in self._contract.found or ()
        )
        return {} if is_halt else {stopped.schema_id: stopped.position}

    def _await_base(self, version: int, position: int, now_s: float) -> None:
        self.trouble = (
            f"This code cannot decode the earlier output at {position}, so it waits for the state of a running "
            "replica. If none runs, start one with the code that has answered last. A state above 64 MiB needs a store."
        )
        self._follower.extent.skip()
        if now_s >= self._ask_s:
            _LOG.warning("%s", self.trouble)
            self._records.send(ExportWanted(purpose=ExportPurpose.BASE, version=version))
            self._ask_s = now_s + self._again.take()
        if now_s >= self._look_s:
            # The replica starts again as soon as the leader names another base.
            self._look_s = now_s + _LOOK_S
            self._follower.way.ask_leader()
