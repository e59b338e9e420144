"""Schedule of a replica's snapshots: state that cannot be saved does not stop the replica.

Input: a state machine that temporarily has such a state; kernel, snapshot schedule and files are real.
"""

import contextlib
import logging
from fractions import Fraction
from pathlib import Path

import msgspec
import pytest
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.service import ServiceSettings
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.state_machine import Context, Input, Kernel, StateMachine, handles, message
from sequencer.testing import MemoryLog
from sequencer.types import Position
from support.expected import expect


@message(schema=1)
class Share(msgspec.Struct, frozen=True):
    of: int


class Shares(StateMachine):
    last: float

    def __init__(self) -> None:
        self.last = 0.0

    @handles(Share)
    def share(self, share: Share, ctx: Context) -> None:
        self.last = Fraction(1, share.of) if share.of % 3 == 0 else 1 / share.of  # type: ignore[assignment]  # an error


def apply(keeper, kernel, item):
    """Apply an input. The keeper gets a frame of the same position and size."""
    kernel.apply([item], Position(item[1]))
    size = item[1] - item[0]
    keeper.applying = size.to_bytes(4, "little").ljust(size, b"\0"), item[0]


def test_a_replica_goes_on_without_a_snapshot_that_is_refused_and_says_why(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    log = MemoryLog()
    log.start(Shares, service=1)
    for number in (3, 3, 3, 4):
        log.publish(Share(number))
    inputs: list[Input] = log._inputs
    settings = ServiceSettings(cluster="c", addresses=(), name="s", service=1, version=1, state=tmp_path)
    with (
        caplog.at_level(logging.ERROR),
        SnapshotDirectory(tmp_path) as snapshots,
        contextlib.closing(ReplicaSnapshots(settings, [Shares], snapshots)) as keeper,
    ):
        kernel = keeper.begin()
        assert isinstance(kernel, Kernel)
        positions = []
        for item in inputs:
            apply(keeper, kernel, item)
            keeper.save()
            keeper.finish()
            positions.append(keeper.position)
        # Snapshots stop before the first share of three, and resume after the last one.
        ends = [item[1] for item in inputs]
        assert positions == [*ends[:2], *[ends[1]] * 3, ends[5]]
        (record,) = caplog.records
        expect(record.__dict__["facts"]["why"])


def test_markers_do_not_pile_up_copies_of_the_process(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    log = MemoryLog()
    log.start(Shares, service=1)
    for _ in range(7):
        log.publish(Share(2))
    *inputs, last = log._inputs
    settings = ServiceSettings(cluster="c", addresses=(), name="s", service=1, version=1, state=tmp_path)
    with (
        caplog.at_level(logging.WARNING),
        SnapshotDirectory(tmp_path) as snapshots,
        contextlib.closing(ReplicaSnapshots(settings, [Shares], snapshots)) as keeper,
    ):
        kernel = keeper.begin()
        assert isinstance(kernel, Kernel)
        kernel.apply(inputs[:-6], Position(inputs[-7][1]))
        # Without a turn, the replica learns of no copy that has ended.
        for item in inputs[-6:]:
            apply(keeper, kernel, item)
            keeper.mark()
        assert keeper.is_marking
        keeper.finish()
        assert (keeper.taken, keeper.is_marking) == (3, False)
        assert caplog.messages == caplog.messages[:1] * 3
        expect(caplog.messages[0])

        apply(keeper, kernel, last)
        keeper.mark()
        keeper.finish()
        assert (keeper.taken, keeper.position) == (4, last[1])
