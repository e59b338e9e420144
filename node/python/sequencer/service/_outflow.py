"""Decides when outputs and progress may leave a replica, and what a refusal means. `_output_sender` is the queue."""

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from sequencer import _native
from sequencer.service._follower import Follower
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.service._log_reader import LogReader
from sequencer.service._mode import Mode
from sequencer.service._output_sender import OutputSender, facts_of
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._switching._switches import Switches

if TYPE_CHECKING:
    from sequencer._native import _Why as Why

_LOG = logging.getLogger(__name__)


class Outflow:
    """Outputs and progress of one replica. Times are in seconds of a monotonic clock.

    Attributes:
        sent: Number of outputs sent so far, repeats included.
    """

    def __init__(
        self,
        native: _native.Client,
        follower: Follower,
        sending: OutputSender,
        *,
        reader: LogReader,
        requests: LeaderRequests,
        snapshots: ReplicaSnapshots,
        switches: Switches,
        clock: Callable[[], float],
    ) -> None:
        self._native = native
        self._follower = follower
        self._sending = sending
        self._reader = reader
        self._requests = requests
        self._snapshots = snapshots
        self._switches = switches
        self._clock = clock
        self.sent = 0

    def choose(self) -> None:
        """Send the remaining outputs of a halted version, or, once its epoch has ended, those of the kernel."""
        remainder = self._follower.takeover.remainder
        self._sending.replace(self._follower.kernel if remainder is None else remainder)

    def send_now(self) -> None:
        """Send the new outputs, if the current mode allows it."""
        self.choose()
        self.send(self._follower.mode, self._clock())

    def send(self, mode: Mode, now_s: float) -> None:
        """Send the outputs that are due, if this mode allows it."""
        if self.may_send(mode):
            self.sent += self._sending.turn(now_s)

    def may_send(self, mode: Mode) -> bool:
        """Return whether outputs may leave in this mode."""
        return mode.sends_outputs and self._reader.is_confirmed

    def report_progress(self) -> None:
        """Report progress as soon as the mode allows it; uploads and canaries wait for the digests at markers.

        Invariant: progress enters the log behind the outputs that it counts. No later version answers the inputs in
        front of it, so they would stay without an answer if this replica halted before it had sent those outputs.
        """
        unreported, kernel, ahead = self._snapshots.unreported, self._follower.kernel, self._follower.ahead
        is_all_logged = kernel.outbox_len == 0 or (ahead is not None and ahead.is_complete)
        while unreported and self._follower.mode.reports_progress and self._reader.is_confirmed:
            if not is_all_logged and kernel.admitted < (unreported[0].epoch, unreported[0].k):
                break
            self._requests.tell_progress(unreported.popleft())

    def on_refused(self, k: int, why: Why, *, declare: Callable[[float], None]) -> None:
        """Send a refused output again later, or raise the error if the log will never admit it.

        Args:
            declare: Sends the descriptions of the replica's messages.
        """
        kind, message, _, _ = why
        now_s = self._clock()
        _LOG.debug("an output was refused", extra={"facts": {"k": k, "kind": kind}})
        if kind == "unknown_schema":
            # So the description of a new output lies in front of its first frame.
            declare(now_s)
            facts = facts_of(why)
            schema, version = facts.get("schema"), facts.get("version")
            if (
                isinstance(schema, int)
                and isinstance(version, int)
                and self._requests.register_output(
                    schema, version, now_s, has_owner=facts.get("newest") is not None
                )
            ):
                self._sending.retry_later(now_s)
                return
        if kind == "skip_unknown":
            # Invariant: a kernel names a skip only once it has checked that its state lacks the skipped input.
            if isinstance(at := facts_of(why)["at"], int) and self._follower.kernel.skipping.obeyed_to > at:
                self._native.name_skips(at + 1)
            self._sending.retry_later(now_s)
            return
        if kind == "cause_outside" and (self._switches.is_pending or not self._reader.has_read_all):
            # Other replicas have halted at an input that this one has handled, and a switch continues their state.
            self._sending.retry_later(now_s)
            return
        error = self._sending.on_refused(why, now_s)
        if error is not None:
            facts = {"k": k, "why": message}
            _LOG.error("an output was refused permanently", extra={"facts": facts})
            raise error
