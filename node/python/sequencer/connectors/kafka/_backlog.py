"""How long records have waited in Kafka, by the ends of all partitions. Nothing here does I/O.

A consumer gets no record behind an open transaction, or from a partition without a leader, so it cannot see their age.

Invariant: a source counts as behind while an offset is below an end that Kafka has named, or while an end is unknown.
Ages count from the answer that named the end, so they are never too high.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from sequencer._problems import Problem, Step
from sequencer.connectors.kafka._marks import Offsets

_ENDS_MAX: Final = 64
"""Ends that are kept for one partition. Beyond that, every second one is dropped."""


class Partition(NamedTuple):
    """One partition of one topic."""

    topic: str
    topic_id: str
    number: int


class End(NamedTuple):
    """Offset of the oldest open transaction of a partition, or else its end; and the end of all its records."""

    stable: int
    high: int


class Backlog:
    """The ends that a source has not reached. It outlives the source's connections."""

    def __init__(self) -> None:
        self._unreached: dict[Partition, list[tuple[int, int]]] = {}
        """Ends, ascending, each with the time at which it was first seen."""
        self._unknown: dict[Partition, int] = {}
        self._ends: Mapping[Partition, End | None] = {}

    def add(self, ends: Mapping[Partition, End | None], now_ns: int) -> None:
        """Take the ends of all partitions; None where Kafka has named none."""
        self._ends = ends
        self._unknown = {one: self._unknown.get(one, now_ns) for one, end in ends.items() if end is None}
        self._unreached = {one: self._unreached.get(one, []) for one in ends}
        for partition, end in ends.items():
            seen = self._unreached[partition]
            if end is None:
                continue
            while seen and seen[-1][0] > end.high:
                seen.pop()
            if not seen or seen[-1][0] < end.high:
                seen.append((end.high, now_ns))
            if len(seen) > _ENDS_MAX:
                del seen[1::2]

    def advance(self, offsets: Offsets) -> int:
        """Forget the ends that these offsets have reached. Return since when the source is behind; 0 if it is not."""
        for partition, seen in list(self._unreached.items()):
            offset = _offset(offsets, partition)
            while seen and (offset is None or seen[0][0] <= offset):
                del seen[0]
            if not seen:
                del self._unreached[partition]
        return min((*(seen[0][1] for seen in self._unreached.values()), *self._unknown.values()), default=0)

    def stall(self, offsets: Offsets, before_ns: int) -> Problem | None:
        """Return the problem if Kafka has withheld a partition since before a time. `advance` comes first."""
        for partition, since_ns in self._unknown.items():
            if since_ns < before_ns:
                text = f"Kafka names no end of topic {partition.topic}, partition {partition.number}."
                step = Step("Check that the partition has a leader, and that this host reaches that broker.")
                return Problem("partition_unavailable", text, _facts(partition), (step,))
        for partition, seen in self._unreached.items():
            end = self._ends[partition]
            if end is not None and seen[0][1] < before_ns and end.stable == _offset(offsets, partition):
                text = (
                    f"An open transaction holds back the records of topic {partition.topic}, partition "
                    f"{partition.number}, from offset {end.stable} on."
                )
                step = Step(
                    "Let its producer commit or abort; Kafka aborts it at its `transaction.timeout.ms`."
                )
                return Problem("open_transaction", text, _facts(partition), (step,))
        return None


def _offset(offsets: Offsets, partition: Partition) -> int | None:
    """Return the next offset of a partition; None if the source has moved to another topic of that name."""
    topic = offsets[partition.topic]
    if topic.id != partition.topic_id:
        return None
    return topic.next[partition.number] if partition.number < len(topic.next) else 0


def _facts(partition: Partition) -> dict[str, object]:
    return {"topic": partition.topic, "partition": partition.number}
