"""Where messages have waited on the leader, from the histogram in its status."""

from collections import Counter, deque
from collections.abc import Sequence

import msgspec

from sequencer.node.status import NodeStatus, WaitBucket

_GROUPS = (("all", 1.0), ("slowest 1 %", 0.01), ("slowest 0.1 %", 0.001))


class Waited(msgspec.Struct, frozen=True, kw_only=True):
    """Mean time of a group of messages in each stage, in microseconds."""

    messages: str
    stages_us: dict[str, float]


class WaitWindow:
    """Keeps earlier histograms of the leader. Its first result covers the time since the start of that node."""

    def __init__(self, window_s: float) -> None:
        self._window_s = window_s
        self._seen: deque[NodeStatus] = deque()

    def look(self, leader: NodeStatus | None) -> tuple[Waited, ...]:
        """Return the waits within the window."""
        if leader is None:
            return ()
        seen = self._seen
        if seen and seen[-1].term != leader.term:
            seen.clear()
        seen.append(leader)
        while len(seen) > 2 and seen[1].uptime_s <= leader.uptime_s - self._window_s:
            seen.popleft()
        return waited_between(seen[0].waits if len(seen) > 1 else (), leader.waits)


def waited_between(before: Sequence[WaitBucket], after: Sequence[WaitBucket]) -> tuple[Waited, ...]:
    """Return the waits of all and of the slowest messages between two histograms; empty without messages."""
    earlier = {one.below_us: one for one in before}
    grown = [_minus(one, earlier.get(one.below_us)) for one in reversed(after)]
    grown = [one for one in grown if one.messages > 0]
    total = sum(one.messages for one in grown)
    return tuple(
        Waited(messages=name, stages_us=_mean(grown, part * total)) for name, part in _GROUPS if total
    )


def _minus(bucket: WaitBucket, earlier: WaitBucket | None) -> WaitBucket:
    if earlier is None:
        return bucket
    stages = Counter(bucket.stages_us)
    stages.subtract(earlier.stages_us)
    return WaitBucket(below_us=bucket.below_us, messages=bucket.messages - earlier.messages, stages_us=stages)


def _mean(buckets: Sequence[WaitBucket], count: float) -> dict[str, float]:
    """Return the mean times of the first `count` messages."""
    means, left = dict.fromkeys(buckets[0].stages_us, 0.0), count
    for bucket in buckets:
        taken = min(left, bucket.messages)
        left -= taken
        for stage, sum_us in bucket.stages_us.items():
            means[stage] += sum_us / bucket.messages * taken / count
    return {stage: round(us, 1) for stage, us in means.items()}
