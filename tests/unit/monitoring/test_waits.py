"""Where messages wait on the leader: from two histograms to the mean times of the slowest messages."""

from sequencer.monitoring.waits import waited_between
from sequencer.node.status import WaitBucket


def bucket(below_us: int, messages: int, disk_us: int) -> WaitBucket:
    return WaitBucket(below_us=below_us, messages=messages, stages_us={"disk": messages * disk_us})


def test_only_new_messages_count_and_the_slowest_come_from_the_highest_buckets() -> None:
    before = [bucket(16, 50, 10), bucket(65536, 9, 60_000)]
    after = [bucket(16, 1049, 10), bucket(1024, 1, 1000), bucket(65536, 9, 60_000)]
    found = {one.messages: one.stages_us["disk"] for one in waited_between(before, after)}
    assert found == {"all": 11.0, "slowest 1 %": 109.0, "slowest 0.1 %": 1000.0}
    assert waited_between(after, after) == ()
