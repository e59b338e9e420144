"""The part of a history in which one service has had the same leader and epoch, and how far its replicas are behind.

Invariant: silence is not lag. A replica is behind only by committed inputs of the schemas that it handles.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from sequencer.performance.samples import Arrival, Look

FRESH_S: Final = 3.0
"""Age up to which a sample describes the present."""
_STALLED_LOOKS: Final = 3
"""Looks without progress that a stall needs. With fewer, a pause of the node itself would be one."""


class Lag(NamedTuple):
    """Age of the oldest unprocessed input, and the number of such inputs."""

    behind_s: float
    backlog: int


class Window:
    """See the module's description.

    Attributes:
        times: Time of each look, oldest first.
        looks: The service at these times.
        now: The last of them.
        first_commit: Commit position at the first of them.
        arrivals: Samples of each present replica, oldest first.
    """

    def __init__(self, history: Sequence[Look], service: int) -> None:
        last = history[-1]
        self.now = last.services[service]

        def is_same(look: Look) -> bool:
            found = look.services.get(service)
            return look.term == last.term and found is not None and found.epoch == self.now.epoch

        part = list(takewhile(is_same, reversed(history)))[::-1]
        self.times = [one.at_s for one in part]
        self.looks = [one.services[service] for one in part]
        self._commits = [one.commit for one in part]
        self.first_commit = part[0].commit
        self._last_inputs = [one.last_input for one in self.looks]
        self.arrivals = {
            replica: list({it.at_s: it for one in self.looks if (it := one.arrivals.get(replica))}.values())
            for replica in sorted(self.now.arrivals)
        }

    def age_s(self, replica: int) -> float:
        """Return the age of a replica's newest sample."""
        return max(0.0, self.times[-1] - self.arrivals[replica][-1].at_s)

    @property
    def fresh(self) -> list[int]:
        """Replicas that send samples."""
        return [replica for replica in self.arrivals if self.age_s(replica) <= FRESH_S]

    def recent(self, replica: int, span_s: float) -> list[Arrival]:
        """Return the samples that cover a span before the replica's newest one, or as much of it as there is."""
        arrivals = self.arrivals[replica]
        first = bisect_right(arrivals, arrivals[-1].at_s - span_s, key=lambda one: one.at_s) - 1
        return arrivals[max(0, first) :]

    def lag_at(self, arrival: Arrival) -> Lag:
        """Return how far a replica was behind when this sample arrived."""
        sample = arrival.sample
        behind_s = arrival.at_s - self._waiting_since_s(sample.position, arrival.commit)
        if sample.running:
            behind_s = max(behind_s, (arrival.time_ns - sample.running_time_ns) / 1e9)
        return self._lag(arrival.at_s, behind_s)

    def lag(self, replica: int) -> Lag:
        """Return how far a replica is behind. If its samples have ended, it has made no progress as far as is known."""
        newest = self.arrivals[replica][-1]
        if self.age_s(replica) <= FRESH_S:
            return self.lag_at(newest)
        # Answers in the log are those of this replica only if too few others work.
        position = max(newest.sample.position, self.now.answered if len(self.fresh) < self.now.agree else 0)
        behind_s = self.times[-1] - self._waiting_since_s(position, self._commits[-1])
        if newest.sample.running and position == newest.sample.position:
            behind_s = max(behind_s, self.lag_at(newest).behind_s + self.age_s(replica))
        return self._lag(self.times[-1], behind_s)

    def stalled_s(self, replica: int) -> float:
        """Return for how long a replica has had work and has finished none."""
        now_s, sample = self.times[-1], self.arrivals[replica][-1].sample
        progress = sample.progress
        same = list(takewhile(lambda one: one.sample.progress == progress, reversed(self.arrivals[replica])))
        since_s = self._waiting_since_s(sample.position, self._commits[-1])
        if sample.running or sample.is_halted:
            since_s = min(since_s, *(one.at_s for one in same if one.sample.running or one.sample.is_halted))
        since_s = max(since_s, same[-1].at_s)
        return (
            now_s - since_s if len(self.times) - bisect_left(self.times, since_s) >= _STALLED_LOOKS else 0.0
        )

    def may_have_ended(self, replica: int) -> bool:
        """Return whether the log has answers to all the inputs behind a replica's last sample."""
        return self.age_s(replica) > FRESH_S / 2 and self.now.last_input < self.now.answered

    def _waiting_since_s(self, position: int, commit: int) -> float:
        """Return the time of the first look that has seen an input from a position on; the present if none has."""
        index = bisect_left(self._last_inputs, position)
        return self.times[index] if index < len(self.times) and position < commit else self.times[-1]

    def _lag(self, at_s: float, behind_s: float) -> Lag:
        if behind_s <= 0:
            return Lag(0.0, 0)
        return Lag(behind_s, max(1, round(self._inputs_at(at_s) - self._inputs_at(at_s - behind_s))))

    def _inputs_at(self, at_s: float) -> float:
        index = bisect_left(self.times, at_s)
        if index in (0, len(self.times)):
            return self.looks[min(index, len(self.times) - 1)].inputs
        (before_s, after_s), (before, after) = (
            self.times[index - 1 : index + 1],
            self.looks[index - 1 : index + 1],
        )
        return before.inputs + (after.inputs - before.inputs) * (at_s - before_s) / (after_s - before_s)
