"""Keys of effects. A real service runs on a `MemoryLog`; the real host runs in virtual time, as in `life.readers`."""

import asyncio
import random
from datetime import timedelta

import msgspec
import pytest
from life.edges.ground import Ground
from life.readers.history import History, Setting
from life.readers.world import Paid
from life.story import Story
from sequencer.reader import Checkpoint, Reader
from sequencer.state_machine import Reject, Request, Requests, StateMachine, handles, message, on_timer
from sequencer.state_machine.notices import Origin
from sequencer.testing import MemoryLog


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


@message(schema=311)
class Order(msgspec.Struct, frozen=True):
    request: Request
    parts: int


@message(schema=312)
class Warned(msgspec.Struct, frozen=True):
    pass


ONCE = timedelta(days=7)


class Shop(StateMachine, name="shop", atomic=True):
    """Each order sets a timer, which is due at the next frame. The second order gets a warning first."""

    requests: Requests[Paid]
    orders: int = 0

    @handles(Order, once=ONCE)
    def order(self, order, ctx):
        self.orders += 1
        if self.orders == 2:
            ctx.emit(Warned())
        for number in range(1, order.parts):
            ctx.emit(Paid(number))
        if order.parts > 9:
            raise Reject(Paid(-1))
        ctx.schedule("later", at=ctx.time_ns + 1)
        self.requests.answer(order.request, Paid(0), ctx)

    @on_timer("later")
    def later(self, ctx):
        ctx.emit(Paid(100))


class Keys(Reader):
    def __init__(self):
        super().__init__()
        self.own, self.of_timers = [], []

    @handles(Paid)
    async def paid(self, paid, delivery):
        (self.of_timers if paid.number == 100 else self.own).append(delivery.key)


def keys_of(*steps):
    """Return the reader of a new log with these orders and pauses."""
    log = MemoryLog()
    log.start(Shop)
    tested = log.read(keys := Keys())
    for step in steps:
        log.publish(step) if isinstance(step, Order) else log.advance(step)
    log.advance(1)
    first = keys.own.copy(), keys.of_timers.copy()
    tested.rebuild()
    assert (keys.own, keys.of_timers) == (2 * first[0], 2 * first[1])
    return first


@pytest.mark.parametrize("parts", [1, 3, 10])
def test_a_request_has_the_same_keys_at_another_position_but_its_timer_has_not(parts):
    order = Order(Request("rent", "ann"), parts)
    own, of_timers = keys_of(order)
    later_own, later_of_timers = keys_of(Order(Request("car", "bob"), 1), 60, order, order)
    assert len(set(own)) == (parts if parts < 10 else 1)
    assert later_own[1:] == own
    assert set(of_timers).isdisjoint(later_of_timers[1:])


@pytest.mark.parametrize("seed", range(5))
def test_requests_that_both_run_share_no_key(seed):
    dice, steps = random.Random(seed), []  # noqa: S311
    for _ in range(40):
        caller, key = dice.choice((("a", "bc"), ("ab", "c"), ("b", "c"), ("", "abc")))
        steps.append(Order(Request(key, caller), dice.choice((2, 2, 10))))
        steps.append(dice.choice((0.001, ONCE.total_seconds() / 2, ONCE.total_seconds())))
    own, of_timers = keys_of(*steps)
    assert len({*own, *of_timers}) == len(own) + len(of_timers) and len(own) > 25


def with_origin(kind, script, *, has_stores=True):
    """Run a script after the origin of three outputs, and the first of them. It emits the others with `go_on`."""
    ground = Ground(Setting(1, kind, 0.02, has_stores), None, Story(), is_verbose=False)

    async def run():
        history = History(ground)
        history.start()
        await asyncio.sleep(5)
        cause = history.cluster.cause()
        history.cluster.emit_origin(cause, Origin(bytes(16), 3))
        history.cluster.emit(cause, Paid(1))
        await asyncio.sleep(5)

        async def go_on():
            for number in (2, 3, 4):
                history.cluster.emit(cause, Paid(number))
            await asyncio.sleep(10)
            return [key.removeprefix(f"7-{'0' * 32}-301-") for _, key in history.target.rows]

        await script(history, go_on, f"7-{cause}-301-")

    ground.play(run())


@pytest.mark.parametrize("kind", ["webhook", "topic"])
def test_keys_outlast_a_restart_and_a_trim_between_the_outputs_of_a_request(kind):
    async def script(history, go_on, by_position):
        cluster = history.cluster
        cluster.pad(1_200_000)
        await asyncio.sleep(5)
        cluster.trim(cluster.end)
        assert cluster.floor > max(cluster.paid)
        await history.kill(None)
        await asyncio.sleep(10)
        assert await go_on() == ["1", "2", "3", f"{by_position}5"]

    with_origin(kind, script, has_stores=False)


def test_a_reader_that_begins_between_the_outputs_of_a_request_has_the_same_keys():
    async def script(history, go_on, by_position):
        history.cluster.order("rewind", history.cluster.end)
        await asyncio.sleep(5)
        assert await go_on() == ["2", "3", f"{by_position}5"]

    with_origin("topic", script)


def test_an_effect_that_an_earlier_release_may_have_begun_keeps_its_key():
    async def script(history, go_on, by_position):
        target, cluster = history.target, history.cluster
        history.instances.pop()[1].kill()
        target.checkpoint = msgspec.structs.replace(target.checkpoint, origins=(), keys_from=None)
        cluster.emit_origin(waiting := cluster.cause(), Origin(b"w" * 16, 1))
        cluster.emit(waiting, Paid(2))
        history.start()
        await asyncio.sleep(10)
        cluster.emit_origin(cause := cluster.cause(), Origin(b"n" * 16, 1))
        cluster.emit(cause, Paid(3))
        await asyncio.sleep(5)
        assert target.rows[1:] == [(2, f"7-{waiting}-301-4"), (3, f"7-{'6e' * 16}-301-1")]

    with_origin("topic", script)


def test_the_log_says_where_the_new_keys_begin_before_an_effect_has_one():
    async def script(history, go_on, _):
        cluster, (host, process, _) = history.cluster, history.instances.pop()
        earlier = msgspec.structs.replace(Checkpoint.from_text(host.turn.data), keys_from=None)
        host.turn.data = earlier.to_text().encode()
        await asyncio.sleep(1)
        process.kill()
        found = []
        history.target.traps["commit"] = lambda _: found.append(cluster.reports()[-1]["data"])
        history.start()
        await go_on()
        assert Checkpoint.from_text(found[0]).keys_from > earlier.token

    with_origin("webhook", script)
