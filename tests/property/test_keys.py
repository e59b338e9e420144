"""Handlers with `once` against a model of their keys, through refusals, failures, skips, expiry, restarts and versions.

Real: the engine and two replicas on a `MemoryLog`, with a second service that
counts the outputs. The model imports nothing of `_keys`.
"""

import uuid
from datetime import timedelta

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule
from msgspec import Struct
from sequencer import (
    MemoryLog,
    Reject,
    Request,
    Requests,
    StateMachine,
    Table,
    handles,
    message,
    on_timer,
    validates,
)
from sequencer.errors import BackpressureError, NoAnswerError, NotHandledError, RejectedError
from sequencer.state_machine import PoisonError
from sequencer.state_machine.notices import Reply, read_notice

LIFETIME_S, KEYS_MAX, TIMER_S = 100, 3, 30
ONCE = {"once": timedelta(seconds=LIFETIME_S), "keys_max": KEYS_MAX}


@message(schema=1)
class Order(Struct, frozen=True):
    request: Request
    how: str


@message(schema=2)
class Done(Struct, frozen=True):
    run: int


@message(schema=3)
class Refused(Struct, frozen=True):
    at: int


@message(schema=4)
class Finish(Struct, frozen=True):
    run: int
    is_undone: bool


class Desk(StateMachine, name="desk", atomic=True, on_error="refuse"):
    requests: Requests[Done | Refused]
    waiting: Table[int, Request]
    runs: int = 0

    @validates(Order)
    def check(self, order: Order, moment):
        if order.how == "invalid":
            raise Reject(Refused(moment.position))

    @handles(Order, **ONCE)
    def order(self, order: Order, ctx):
        self.runs += 1
        if order.how in ("later", "timer"):
            self.waiting[self.runs] = order.request
            if order.how == "timer":
                ctx.schedule("due", at=ctx.time + timedelta(seconds=TIMER_S), payload=self.runs)
            return
        self.requests.answer(order.request, Done(self.runs), ctx)
        if order.how == "reject":
            raise Reject(Refused(ctx.position))
        if order.how in ("bug", "halt"):
            raise {"bug": KeyError, "halt": OSError}[order.how]

    @handles(Finish)
    def finish(self, finish: Finish, ctx):
        self.due(finish.run, ctx)
        if finish.is_undone:
            raise Reject(Refused(0))

    @on_timer("due")
    def due(self, run: int, ctx):
        if (request := self.waiting.pop(run, None)) is not None:
            self.requests.answer(request, Done(run), ctx)


class Fees(StateMachine):
    charged: int = 0

    @handles(Done)
    def done(self, done: Done, ctx):
        self.charged += 1


class Keys(RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        self.log = MemoryLog()
        self.desk, self.fees = self.log.start(Desk), self.log.start(Fees)
        self.now_s = self.runs = self.done = 0
        self.keys, self.counts, self.open = {}, {}, {}
        self.may_return = False

    def close(self, run, at_s):
        name, _ = self.open.pop(run)
        self.keys[name] = self.keys[name][0], Done(run), at_s + LIFETIME_S
        self.done += 1

    def call(self, order):
        try:
            return self.log.call(self.desk, order, Done | Refused)
        except NotHandledError as error:
            return error.reason
        except (NoAnswerError, RejectedError, BackpressureError) as error:
            return error.kind

    def first_answer(self, at):
        """Return the answer that `key_reused` carries, in the form of `call`."""
        (payload,) = (
            one.payload for one in self.log.frames if one.cause == at and one.source == self.desk.id
        )
        if (first := read_notice(0, 0, payload).first) is None:
            return "in_progress"
        return Reply("", "", answer=first).decode(Done | Refused) or read_notice(*first).reason

    @rule(
        caller=st.sampled_from(["", "ann", "bob"]),
        key=st.sampled_from("abcd"),
        how=st.sampled_from(["now", "later", "timer", "invalid", "reject", "bug", "halt"]),
        repeats=st.integers(0, 1),
    )
    def order(self, caller, key, how, repeats):
        order, at = Order(Request(key, caller), how), self.log.end
        first, answer, end_s = self.keys.get((caller, key), (None, None, 0))
        count, count_end_s = self.counts.get(caller, (0, 0))
        if self.now_s >= count_end_s:
            count, count_end_s = 0, self.now_s + LIFETIME_S
        if self.now_s < end_s:
            assert self.call(order) == (answer if first == how else "key_reused")
            if first != how:
                assert self.first_answer(at) == answer
            return
        if caller and count >= KEYS_MAX:
            with pytest.raises(BackpressureError) as refused:
                self.log.call(self.desk, order, Done | Refused)
            assert (refused.value.kind, refused.value.retry_after_s) == (
                "too_many_keys",
                count_end_s - self.now_s,
            )
            return
        self.counts[caller], end_s = (count + 1, count_end_s), self.now_s + LIFETIME_S
        self.runs += how in ("now", "later", "timer")
        self.done += how == "now"
        answers = {"now": Done(self.runs), "bug": "failed", "halt": "skipped", "later": "in_progress"}
        answer = (answers | {"timer": "in_progress"}).get(how, Refused(at))
        if answer == "in_progress":
            end_s = float("inf")
            self.open[self.runs] = (caller, key), self.now_s + TIMER_S if how == "timer" else end_s
        self.keys[caller, key] = how, answer, end_s
        if how == "halt":
            with pytest.raises(PoisonError):
                self.log.publish(order)
            self.log.skip(self.desk, at)
        for _ in range(repeats + (how != "halt")):
            assert self.call(order) == answer

    @precondition(lambda self: self.open)
    @rule(data=st.data(), is_undone=st.booleans())
    def finish(self, data, is_undone):
        run = data.draw(st.sampled_from(sorted(self.open)))
        self.log.publish(Finish(run, is_undone))
        if not is_undone:
            self.close(run, self.now_s)

    @rule(seconds=st.sampled_from([1, TIMER_S, LIFETIME_S - 1, LIFETIME_S]))
    def wait(self, seconds):
        self.log.advance(seconds)
        self.now_s += seconds
        for run, (_, due_s) in list(self.open.items()):
            if due_s <= self.now_s:
                self.close(run, due_s)

    @rule(has_snapshot=st.booleans())
    def restart(self, has_snapshot):
        if has_snapshot:
            self.desk.snapshot()
        self.desk.restart()

    @rule()
    def switch(self):
        if self.may_return:
            self.log.return_from(self.desk)
        else:
            self.desk = self.log.upgrade(self.desk, Desk)
        self.may_return = not self.may_return
        assert not self.desk.lost

    @invariant()
    def each_key_has_run_once(self):
        desk = self.desk.machine(Desk)
        assert (desk.runs, self.fees.machine(Fees).charged) == (self.runs, self.done)
        waiting = [(one.caller, one.key) for one, _ in desk.requests.unanswered()]
        assert sorted(waiting) == sorted(name for name, _ in self.open.values())

    def teardown(self):
        self.log.check()


TestKeys = Keys.TestCase
TestKeys.settings = settings(
    max_examples=max(10, settings.default.max_examples // 4), stateful_step_count=25, deadline=None
)


class Archive(StateMachine, name="archive", atomic=True):
    requests: Requests[Done]
    runs: int = 0

    @handles(Order, once=timedelta(seconds=LIFETIME_S))
    def order(self, order, ctx):
        self.runs += 1
        self.requests.answer(order.request, Done(self.runs), ctx)


@pytest.mark.parametrize("form", [str, lambda key: key.hex, lambda key: str(key).upper()])
def test_keys_that_fill_many_pages_keep_their_answers_and_their_lifetime(form):
    """The model has too few keys for a packed page."""
    log = MemoryLog()
    archive = log.start(Archive)
    requests = [Request(form(uuid.uuid5(uuid.NAMESPACE_OID, str(n))), f"caller {n % 3}") for n in range(200)]

    def runs():
        return [log.call(archive, Order(one, "now"), Done).run for one in requests]

    assert runs() == [*range(1, 201)]
    archive.snapshot()
    archive.restart()
    archive = log.upgrade(archive, Archive)
    log.advance(LIFETIME_S - 1)
    assert runs() == [*range(1, 201)]
    with pytest.raises(RejectedError) as caught:
        log.call(archive, Order(requests[100], "later"), Done)
    assert caught.value.kind == "key_reused"
    log.advance(1)
    assert runs() == [*range(201, 401)]
    log.check()
