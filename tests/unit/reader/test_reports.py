"""What a reader reports in the log while it has trouble. The real host runs in virtual time, as in `life.readers`."""

import asyncio

import pytest
from life.edges.ground import Ground
from life.readers.history import History, Setting
from life.readers.world import Paid
from life.story import Story
from sequencer.reader import Retry

KINDS = ("table", "webhook")


def play(kind, script):
    """Run a script beside one instance."""
    ground = Ground(Setting(1, kind, 0.02, has_stores=True), None, Story(), is_verbose=False)

    async def run():
        history = History(ground)
        history.start()
        await asyncio.sleep(5)
        await script(history, history.cluster)

    ground.play(run())


async def stop_at_a_message(history, cluster):
    at = cluster.emit(cluster.cause(), Paid(1, "target"))
    await asyncio.sleep(10)
    assert (cluster.ledger.state, cluster.ledger.problem_at) == ("stopped", at)
    return cluster.ledger, cluster.end


@pytest.mark.parametrize("kind", KINDS)
def test_a_stop_stays_in_the_log_through_orders_restarts_and_elections(kind):
    async def script(history, cluster):
        stop, end = await stop_at_a_message(history, cluster)
        cluster.order("retry")
        await asyncio.sleep(10)
        assert cluster.ledger.obeyed == cluster.ledger.ordered
        await history.kill(None)
        await asyncio.sleep(10)
        cluster.elect(1)
        await asyncio.sleep(10)
        reports = {(one["state"], one["problem"]) for one in cluster.reports(end)}
        assert reports == {("stopped", stop.problem)}

        history.target.is_mended = True
        await history.kill(None)
        await asyncio.sleep(10)
        assert (cluster.ledger.state, cluster.ledger.problem_at) == ("running", 0)

    play(kind, script)


@pytest.mark.parametrize("kind", KINDS)
def test_an_outage_keeps_the_position_of_a_stop(kind):
    async def script(history, cluster):
        stop, end = await stop_at_a_message(history, cluster)
        history.target.down_until_s = float("inf")
        cluster.order("retry")
        await asyncio.sleep(10)
        assert cluster.ledger.state == "retrying"
        assert {one["problem_at"] for one in cluster.reports(end)} == {stop.problem_at}

    play(kind, script)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("trouble", ["outage", "changing text", "stop"])
def test_lasting_trouble_adds_no_more_records_than_idleness(kind, trouble):
    async def count_records(history):
        await asyncio.sleep(120)
        before = history.cluster.end
        await asyncio.sleep(300)
        return len(history.cluster.reports(before))

    async def fail(*_):
        raise Retry(f"no answer at {asyncio.get_running_loop().time()}")

    async def script(history, cluster):
        idle = await count_records(history)
        if trouble == "outage":
            history.target.down_until_s = float("inf")
        elif trouble == "changing text":
            history.target.request = fail
        cluster.emit(cluster.cause(), Paid(1, "target"))
        assert 4 <= await count_records(history) <= idle + 1
        assert cluster.ledger.state == ("stopped" if trouble == "stop" else "retrying")

    play(kind, script)
