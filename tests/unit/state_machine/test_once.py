"""Mistakes with `once`, services that share a command, and whose answer a call gets. `test_keys.py` has the model."""

from datetime import timedelta
from types import SimpleNamespace
from typing import Annotated

import pytest
from msgspec import Meta, Struct, msgpack
from sequencer import MemoryLog, Reject, Request, Requests, StateMachine, handles, message, upcast
from sequencer._native import PAYLOAD_BYTES_MAX
from sequencer._records._rules import Rules
from sequencer.canary.matching import Matching
from sequencer.catalogue.changes import message_changes
from sequencer.catalogue.contract import conflicts
from sequencer.catalogue.declaring import service_part
from sequencer.catalogue.forms import describe, read_form
from sequencer.catalogue.values import Catalogue
from sequencer.errors import NoAnswerError, NotHandledError, RejectedError
from sequencer.state_machine import MisuseError, PoisonError
from sequencer.state_machine.notices import FailureNotice
from sequencer.state_machine.onlooker import oldest_request_ns
from sequencer.types import FrameKind
from support.expected import expect_error

DAY = timedelta(days=1)


@message(schema=1)
class Bid(Struct, frozen=True):
    request: Request
    cents: Annotated[int, Meta(le=500)] = 0


@message(schema=2)
class Won(Struct, frozen=True):
    caller: str


@message(schema=3)
class Plain(Struct, frozen=True):
    pass


class Auction(StateMachine, name="auction"):
    """Each bid answers the one before it."""

    requests: Requests[Won]
    last: Request | None = None

    @handles(Bid, once=DAY)
    def bid(self, bid: Bid, ctx):
        if self.last is not None:
            self.requests.answer(self.last, Won(self.last.caller), ctx)
        self.last = bid.request


def listener(once, *, has_keys=True, takes=Bid, **options):
    def count(self, bid, ctx):
        self.seen += 1

    annotations = {"seen": int} | ({"requests": Requests[Won]} if has_keys else {})
    fields = {"__annotations__": annotations, "seen": 0, "count": handles(takes, once=once, **options)(count)}
    return type("Audit", (StateMachine,), fields)


@pytest.mark.parametrize(
    "make",
    [
        pytest.param(lambda: listener(None), id="no choice"),
        pytest.param(lambda: listener(DAY, has_keys=False), id="no keys"),
        pytest.param(lambda: listener(DAY, takes=Plain), id="no request"),
        pytest.param(lambda: listener(True), id="true"),
        pytest.param(lambda: listener(timedelta(0)), id="zero lifetime"),
        pytest.param(lambda: listener(DAY, keys_max=0), id="no room"),
        pytest.param(lambda: listener(DAY), id="second service"),
        pytest.param(
            lambda: type("Mute", (StateMachine,), {"__annotations__": {"requests": Requests[None]}}),
            id="no answers",
        ),
        pytest.param(
            lambda: type("Bare", (StateMachine,), {"__annotations__": {"requests": Requests}}), id="bare"
        ),
        pytest.param(
            lambda: type("Odd", (StateMachine,), {"__annotations__": {"requests": Requests[int]}}),
            id="no messages",
        ),
    ],
)
def test_a_service_does_not_start_if_a_repeat_could_surprise_it(make):
    log = MemoryLog()
    log.start(Auction)
    with expect_error(MisuseError):
        log.start(make())


def test_a_listener_sees_each_repeat_and_never_replies():
    log, audit = MemoryLog(), listener(False)
    service = log.start(audit)
    for _ in range(3):
        with pytest.raises(NoAnswerError) as caught:
            log.call(service, Bid(Request("a")), Won)
        assert caught.value.kind == "no_reply"
    assert service.machine(audit).seen == 3
    assert not [one for one in log.frames if one.kind is FrameKind.OUTPUT]
    assert not list(service.machine(audit).requests.unanswered())


def test_a_call_never_takes_the_answer_of_another_caller():
    log = MemoryLog()
    auction = log.start(Auction)
    began_ns = log.time_ns
    log.publish(Bid(Request("a", "ann")))
    assert oldest_request_ns(auction._replicas.kernels[0]) == began_ns
    log.advance(5)
    with pytest.raises(NoAnswerError) as caught:
        log.call(auction, Bid(Request("a", "bob")), Won)
    assert (caught.value.kind, auction.outputs) == ("in_progress", [Won("ann")])
    assert log.call(auction, Bid(Request("a", "ann")), Won) == Won("ann")
    assert oldest_request_ns(auction._replicas.kernels[0]) == log.time_ns


@pytest.mark.parametrize(("rules", "seen"), [(Rules.STRICT, 2), (Rules.EXACT, 3)])
def test_a_caller_has_no_default_limit_but_earlier_epochs_keep_theirs(monkeypatch, rules, seen):
    monkeypatch.setattr("sequencer.state_machine._keys._EARLIER_KEYS_MAX", 2)
    monkeypatch.setattr("sequencer.testing._log.Rules", SimpleNamespace(EXACT=rules))
    log, machine = MemoryLog(), listener(DAY)
    audit = log.start(machine)
    for key in "abc":
        log.publish(Bid(Request(key, "ann")))
    assert audit.machine(machine).seen == seen


def test_an_empty_key_is_refused():
    log = MemoryLog()
    auction = log.start(Auction)
    with pytest.raises(RejectedError) as caught:
        log.call(auction, Bid(Request()), Won)
    assert (caught.value.kind, auction.machine(Auction).last) == ("key_missing", None)


def test_a_release_between_two_attempts_changes_nothing():
    @message(schema=1)
    class NewBid(Struct, frozen=True):
        request: Request
        cents: int = 0
        memo: str = ""

    @message(schema=2, version=2)
    class NewWon(Struct, frozen=True):
        name: str

    @upcast(NewWon, from_version=1)
    def renamed(old: Won):
        return NewWon(old.caller)

    class Second(StateMachine, name="auction"):
        requests: Requests[NewWon]
        last: Request | None = None

        @handles(NewBid, once=DAY)
        def bid(self, bid, ctx):
            raise AssertionError

    log, sent = MemoryLog(), Request("a", "ann", digest="as sent")
    first = log.start(Auction)
    for one in (sent, Request("b")):
        log.publish(Bid(one))
    second = log.upgrade(first, Second)
    assert log.call(second, NewBid(sent, memo="a new default"), NewWon) == NewWon("ann")


def test_a_result_is_never_refused():
    class Careful(StateMachine, atomic=True, on_error="refuse"):
        @handles(Plain)
        def plain(self, plain, ctx):
            raise KeyError

    log = MemoryLog()
    log.start(Careful)
    at = log.publish(Plain())
    with pytest.raises(PoisonError):
        log.publish(Plain(), cause=at)


def test_the_contract_refuses_a_second_service_with_once():
    deployed = Catalogue((service_part("auction", [Auction]),))
    assert not conflicts(service_part("audit", [listener(False)]), deployed)
    shorter = service_part("auction", [listener(DAY / 24)])
    assert not conflicts(shorter, deployed)
    (change,) = (
        one for one in message_changes(deployed.parts[0], shorter, deployed) if one.name == "reads Bid"
    )
    assert [one.name for one in change.details] == ["(once)"]
    (found,) = conflicts(service_part("audit", [listener(DAY)]), deployed)
    assert (found.message, found.other) == ("Bid", "service auction")
    forms = {one.form.name: one.form for one in deployed.parts[0].entries}
    assert read_form(forms["Bid"].to_text()).once_ns == 86_400 * 10**9
    assert "once" not in forms["Won"].to_text()
    assert deployed.forms()[1][1] == [describe(Bid)]


def test_a_canary_compares_answers_but_no_replies():
    log = MemoryLog()
    auction = log.start(Auction)
    for key in "abab":
        log.publish(Bid(Request(key)))
    judged = Matching(auction.id, own_epochs=lambda _: False).take(log.inputs, [])
    assert [item[-4] for one in judged for item in one.logged] == [2]


def test_an_origin_in_the_log_hides_no_failure_of_a_canary():
    log = MemoryLog()
    auction = log.start(Auction)
    at = log.publish(Bid(Request("a")))
    log.publish(Bid(Request("b")))
    failure = msgpack.encode(FailureNotice("failed", 1, 1, "Auction.bid", "KeyError"))
    judged = Matching(auction.id, own_epochs=lambda _: False).take(log.inputs, [(0, 0, at, failure)])
    assert [one.cause for one in judged if one.failure] == [at]


def test_extremes_find_a_value_that_halts_a_service():
    class Divider(StateMachine):
        requests: Requests[Won]

        @handles(Bid, once=DAY)
        def bid(self, bid: Bid, ctx):
            assert bid.cents <= 500
            _ = 100 // (bid.cents - 500)

    log = MemoryLog()
    log.start(Divider)
    with pytest.raises(PoisonError) as caught:
        log.publish_extremes(Bid(Request("a"), 5))
    assert isinstance(caught.value.__cause__, ZeroDivisionError)
    assert "cents=500" in caught.value.__notes__[0]


@message(schema=4)
class Filled(Struct, frozen=True):
    filling: bytes


@message(schema=5)
class Fill(Struct, frozen=True):
    request: Request
    size: int
    way: str = "answer"


class Filler(StateMachine, name="filler", atomic=True, on_error="refuse"):
    requests: Requests[Filled]

    @handles(Fill, once=DAY)
    def fill(self, fill: Fill, ctx):
        if fill.way == "reject":
            raise Reject(Filled(bytes(fill.size)))
        self.requests.answer(fill.request, Filled(bytes(fill.size)), ctx)


@pytest.mark.parametrize("size", [600_000, 1_047_950, 2_000_000])
def test_an_answer_that_is_too_large_costs_only_its_request(size):
    log = MemoryLog()
    service = log.start(Filler)
    with pytest.raises(NotHandledError, match="MisuseError"):
        log.call(service, Fill(Request("k" * 128), size), Filled)
    assert len(log.call(service, Fill(Request("next"), 500_000), Filled).filling) == 500_000


def test_a_reply_that_the_log_would_refuse_halts_in_front_of_its_request():
    log = MemoryLog()
    log.start(Filler)
    with expect_error(PoisonError):
        log.publish(Fill(Request("k" * 200), PAYLOAD_BYTES_MAX - 100, "reject"))
