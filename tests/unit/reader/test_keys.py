"""Keys across a restore. The real host runs in virtual time, as in `life.readers`."""

import asyncio

import pytest
from life.edges.ground import Ground
from life.readers.history import History, Setting
from life.readers.world import Paid
from life.story import Story


@pytest.mark.parametrize("kept", [0, 1])
def test_outputs_that_a_restore_has_cut_from_their_cause_keep_their_keys(kept):
    ground = Ground(Setting(1, "topic", 0.02, has_stores=True), None, Story(), is_verbose=False)

    async def run():
        history, outputs = History(ground), [Paid(1), Paid(2), Paid(3)]
        history.start()
        await asyncio.sleep(5)
        old = history.cluster
        cause = old.cause()
        count = len(old.frames) + kept
        for paid in outputs:
            history.cluster.emit(cause, paid)
        await asyncio.sleep(5)
        before = list(history.target.rows)

        old.archive()
        history.cluster = old.restore(count)
        for paid in outputs[kept:]:
            history.cluster.emit(cause, paid)
        await history.kill(None)
        await asyncio.sleep(10)
        history.may_stop.add("ahead")
        assert await history.advice(None)
        await asyncio.sleep(10)
        assert len(before) == 3
        assert history.cluster.ledger.state == "running"
        assert history.target.rows == before[kept:]

    ground.play(run())
