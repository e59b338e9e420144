"""The backlog of a reader never reads past frames that a node has left out."""

import asyncio

import pytest
from sequencer._native import encode_frame
from sequencer.client import Batch
from sequencer.reader import Retry
from sequencer.reading._backlog import Backlog
from sequencer.state_machine.decoders import Decoders
from sequencer.types import FrameKind


async def read(positions, floor):
    """Return how far a backlog reads ticks at these positions, and the error that ends it."""

    async def batches():
        for at in positions:
            yield Batch(at, 1, at, encode_frame(FrameKind.TICK, b"", at=at, term=1, timestamp_ns=1))

    async with Backlog(batches(), Decoders(()), begin=0, floor=floor) as backlog:
        with pytest.raises((Retry, ConnectionError)) as caught:
            await backlog.wait(60)
        return backlog.end, caught.type


@pytest.mark.parametrize(
    ("positions", "floor", "result"),
    [
        ([0, 48, 96], 0, (144, ConnectionError)),
        ([0, 96], 0, (48, Retry)),
        ([48], 0, (0, Retry)),
        ([0, 4096], 4096, (4144, ConnectionError)),
    ],
    ids=["whole", "hidden frame", "hidden first frame", "gap of a restore"],
)
def test_only_a_restore_may_leave_a_gap(positions, floor, result):
    assert asyncio.run(read(positions, floor)) == result
