"""The expiry of keys in an `ExpiringMap`: alone, and on a log in memory."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer.gateway import LogMessage
from sequencer.state_machine import (
    Context,
    ExpiringMap,
    MisuseError,
    Moment,
    Reject,
    StateMachine,
    answers,
    handles,
    invariant,
    validates,
)
from sequencer.state_machine._codec._state import StateCodec
from sequencer.testing import MemoryLog
from sequencer.types import FrameKind
from support.expected import expect_error
from support.machines.request_keys import MINUTE, Done, Look, Refused, Request


class Desk(StateMachine):
    given: ExpiringMap[str, Done | Refused]
    handled: int = 0

    def __init__(self):
        self.given = ExpiringMap()

    @validates(Request)
    def check(self, request: Request, moment: Moment) -> None:
        if answer := self.given.get(request.key, moment):
            raise Reject(answer)

    @handles(Request)
    def handle(self, request: Request, ctx: Context) -> None:
        self.handled += 1
        answer = (Done if self.handled % 2 else Refused)(request.key)
        self.given.put(request.key, answer, ctx, keep=MINUTE)
        ctx.emit(answer)

    @answers(Look)
    def look(self, look: Look, moment: Moment) -> Done | Refused | Look:
        return self.given.get(look.key, moment) or look

    @invariant
    def has_own_keys(self, moment: Moment) -> bool:
        return all(key == answer.key for key, answer in self.given.items(moment))


def test_a_key_expires_at_its_time_without_an_input_and_across_restarts_and_versions():
    log, anything = MemoryLog(), Done | Refused | Look
    desk = log.start(Desk)
    assert log.call(desk, Request("a"), anything) == Done("a")
    log.advance(60, ns=-1)
    desk.snapshot()
    desk.restart()
    desk = log.upgrade(desk, Desk)
    assert log.call(desk, Request("a"), anything) == log.query(desk, Look("a"), anything).value == Done("a")
    log.advance(ns=1)
    assert log.query(desk, Look("a"), anything).value == log.ask(desk, Look("a"), anything) == Look("a")
    assert log.call(desk, Request("a"), anything) == Refused("a")
    log.check()


def at(seconds):
    return SimpleNamespace(time_ns=seconds * 10**9)


@settings(max_examples=60, deadline=None)
@given(
    st.lists(st.tuples(st.integers(0, 3), st.sampled_from("abcdefghijkl"), st.integers(0, 9)), max_size=60)
)
def test_the_map_equals_a_dict_that_is_filtered_at_each_lookup(steps):
    codec, now, puts = StateCodec(Desk), 0, []
    steady, restarted, model = Desk(), Desk(), {}
    for pause, key, keep in steps:
        now += pause**3
        model.pop(key, None)
        for desk in (steady, restarted):
            if keep:
                desk.given.put(key, Done(str(now)), at(now), keep=timedelta(seconds=keep))
            else:
                desk.given.discard(key)
        if keep:
            model[key] = now + keep, Done(str(now))
            puts.append((now, 1 + sum(then > now - 9 for then, _ in puts)))
        restarted = codec.decode(codec.keep(restarted))
        live = {key: value for key, (end, value) in model.items() if now < end}
        assert list(steady.given.items(at(now))) == list(live.items())
        assert all(steady.given.get(key, at(now)) == live.get(key) for key in model)
        assert codec.encode(restarted) == codec.encode(steady)
        assert steady.given.stored <= max((count for _, count in puts), default=0)


@pytest.mark.parametrize("lasting", [1, 700])
def test_entries_with_a_long_keep_hold_back_only_a_few_expired_ones(lasting):
    keys = ExpiringMap.of(dict.fromkeys(range(-lasting, 0), 0), until=datetime(2100, 1, 1, tzinfo=UTC))
    for second in range(5000):
        keys.put(second, 0, at(second), keep=MINUTE)
        assert keys.stored <= lasting + 61 + lasting // 7
    assert len(list(keys.items(at(4999)))) == lasting + 60


@pytest.mark.parametrize("is_gateway", [False, True])
def test_outside_of_a_strict_epoch_the_queue_keeps_the_order_of_earlier_releases(is_gateway):
    keys = ExpiringMap()
    for second in range(100):
        message = LogMessage(0, second * 10**9, FrameKind.MESSAGE, 0, 0, 0, 0, 0, None)
        lenient = SimpleNamespace(time_ns=message.time_ns, _is_strict=False)
        keys.put(second, 0, message if is_gateway else lenient, keep=MINUTE * (1000 if second == 0 else 1))
    assert (keys.stored, list(keys._keys)) == (100, list(range(100)))


def test_a_put_after_a_pause_frees_only_a_few_entries_and_later_ones_free_the_rest():
    keys = ExpiringMap()
    for key in range(800):
        keys.put(key, key, at(0), keep=MINUTE)
    keys.put(-1, 0, at(60), keep=MINUTE)
    assert keys.stored == 800 - 8 + 1
    for second in range(61, 1000):
        keys.put(-second, 0, at(second), keep=MINUTE)
    assert keys.stored == 60


def test_misuse_of_the_map_names_the_remedy():
    with pytest.raises(MisuseError, match=r"`get\(key, moment\)`"):
        assert "a" in ExpiringMap()
    with pytest.raises(MisuseError, match=r"`y: ExpiringMap\[...\]`"):
        MemoryLog().start(
            type("Books", (StateMachine,), {"__init__": lambda it: setattr(it, "y", ExpiringMap())})
        )
    for keep in (60, timedelta(0)):
        with expect_error(MisuseError):
            ExpiringMap().put("a", 1, at(0), keep=keep)


def test_a_handler_may_put_a_short_lived_entry_behind_a_long_lived_one():
    class Mixed(StateMachine):
        given: ExpiringMap[str, int]

        def __init__(self):
            self.given = ExpiringMap()

        @handles(Request)
        def give(self, request: Request, ctx):
            self.given.put(request.key, 0, ctx, keep=MINUTE * (999 if request.key == "long" else 1))

    log = MemoryLog()
    service = log.start(Mixed)
    for key in ("long", *"abcdef"):
        log.publish(Request(key))
        log.advance(2 * MINUTE)
    assert service.machine(Mixed).given.stored == 2
    log.check()
