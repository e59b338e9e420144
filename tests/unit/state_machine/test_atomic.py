"""Atomic services: `Reject` in a handler, and exceptions that cost one request."""

import time
from datetime import timedelta

import msgspec
import pytest
from sequencer.errors import NotHandledError
from sequencer.state_machine import (
    DeterminismError,
    ExpiringMap,
    ExpiringTable,
    Kernel,
    MisuseError,
    PoisonError,
    Reject,
    StateMachine,
    Table,
    handles,
    message,
    on_timer,
    upcast,
    validates,
)
from sequencer.state_machine.onlooker import failed_messages
from sequencer.testing import MemoryLog
from support.expected import expect_error
from support.machines.tables import Account, Done, Refused, books


@message(schema=921)
class Work(msgspec.Struct, frozen=True):
    key: str
    end: str = ""


@message(schema=922)
class Relay(msgspec.Struct, frozen=True):
    key: str
    end: str = ""


ENDS = {
    "": lambda ctx: None,
    "reject": lambda ctx: _raise(Reject(Refused("rejected"))),
    "bug": lambda ctx: {}["a secret"],
    "invalid output": lambda ctx: ctx.emit(Done(7)),
    "invalid rejection": lambda ctx: _raise(Reject("no message")),
    "clock": lambda ctx: time.time(),
    **{
        one.__name__: lambda ctx, one=one: _raise(one())
        for one in (MemoryError, RecursionError, OSError, SystemError, ImportError)
    },
}


def _raise(error):
    raise error


class First(StateMachine, atomic=True):
    """Changes everything that a handler can change."""

    rows: Table[str, int]
    wiped: Table[str, int]
    keys: ExpiringTable[str, int]
    count: int = 0
    timer: int = 0

    @validates(Work)
    def check(self, work: Work, moment):
        if work.key == "invalid":
            ENDS[work.end](moment)

    @handles(Work)
    def work(self, work: Work, ctx):
        self.count += 1
        self.rows[work.key] = self.rows["all"] = ctx.random.below(1000)
        self.rows.pop("0", None)
        self.wiped = Table({work.key: 1})
        self.keys.put(work.key, self.count, ctx, keep=timedelta(seconds=5))
        ctx.cancel(self.timer)
        ctx.cancel(ctx.schedule("later", at=ctx.time_ns, payload=""))
        self.timer = ctx.schedule(
            "later", at=ctx.time + timedelta(hours=1), payload=work.end if work.key == "timer" else ""
        )
        ctx.new_id()
        ctx.emit(Done(work.key))

    @on_timer("later")
    def later(self, end: str, ctx):
        ENDS[end](ctx)


class Second(StateMachine, atomic=True):
    last: str = ""

    @handles(Work)
    @handles(Relay)
    def end(self, work, ctx):
        self.last = work.key
        ENDS["" if work.key == "timer" else work.end](ctx)


class FirstRefuses(First, name="First", on_error="refuse"):
    pass


class SecondRefuses(Second, name="Second", on_error="refuse"):
    pass


class SecondHalts(Second, name="Second", on_error="halt"):
    pass


def started(*machines):
    log = MemoryLog()
    service = log.start(*machines)
    for number in range(20):
        log.publish(Work(f"{number + 1}"))
    log.advance(10)
    service.take()
    return log, service


def whole_state(service):
    kernel = service._replicas.kernels[0]
    cursors = [table.rows.cursor for table in kernel._machines.tables().values()]
    return kernel.state_parts(), kernel.attributes(), kernel._machines.timers.save(has_rows=False), cursors


def test_a_rejection_undoes_all_handlers_of_the_message():
    log, service = started(First, Second)
    before = whole_state(service)
    log.publish(Work("new", "reject"))
    assert (service.take(), whole_state(service)) == ([Refused("rejected")], before)
    log.publish(Work("next"))
    assert (service.take(), service.machine(First).count) == ([Done("next")], 21)
    log.check()


def test_a_rejected_message_gives_its_ids_back():
    class Ids(StateMachine, atomic=True):
        @handles(Work)
        def take(self, work: Work, ctx):
            ctx.new_id()
            raise Reject(Refused(""))

    log = MemoryLog()
    kernel = log.start(Ids)._replicas.kernels[0]
    at = log.publish(Work(""))
    assert kernel._machines.contexts[0].new_id() == at << 10


@pytest.mark.parametrize(
    ("key", "end", "method", "error"),
    [
        ("new", "bug", "Second.end", "KeyError"),
        ("new", "invalid output", "Second.end", "MisuseError"),
        ("new", "invalid rejection", "Second.end", "MisuseError"),
        ("invalid", "bug", "First.check", "KeyError"),
    ],
)
def test_a_bug_costs_one_request(key, end, method, error, caplog):
    log, service = started(First, Second)
    before = whole_state(service)
    with pytest.raises(NotHandledError, match=f"{method}.*{error}") as raised:
        log.call(service, Work(key, end), Done)
    assert (raised.value.reason, service.take(), whole_state(service)) == ("failed", [], before)
    assert "a secret" not in str(raised.value)
    assert failed_messages(service._replicas.kernels[0]) == {method: 1}
    assert any(one.exc_info and one.facts["method"] == method for one in caplog.records)
    assert log.call(service, Work("next"), Done) == Done("next")
    log.check()


def test_a_bug_in_an_upcaster_costs_one_request():
    @message(schema=923)
    class Old(msgspec.Struct, frozen=True):
        cents: int

    @message(schema=923, version=2)
    class New(msgspec.Struct, frozen=True):
        share: int

    @upcast(New, from_version=1)
    def shared(old: Old) -> New:
        return New(100 // old.cents)

    class Shares(StateMachine, atomic=True, on_error="refuse"):
        @handles(New)
        def take(self, new: New, ctx):
            ctx.emit(Done(f"{new.share}"))

    log = MemoryLog()
    service = log.start(Shares)
    with pytest.raises(NotHandledError, match=r"upcaster.*ZeroDivisionError"):
        log.call(service, Old(0), Done)
    assert log.call(service, Old(4), Done) == Done("25")


@pytest.mark.parametrize(
    "end", ["clock", "MemoryError", "RecursionError", "OSError", "SystemError", "ImportError"]
)
def test_what_may_differ_between_replicas_still_halts(end):
    log, _ = started(FirstRefuses, SecondRefuses)
    with pytest.raises(DeterminismError if end == "clock" else PoisonError):
        log.publish(Work("new", end))


@pytest.mark.parametrize("end", ["bug", "reject"])
def test_a_timer_still_halts(end):
    log, _ = started(FirstRefuses, SecondRefuses)
    log.publish(Work("timer", end))
    with pytest.raises(PoisonError) as raised:
        log.advance(timedelta(hours=2))
    assert raised.value.handler == "First.later"


def test_an_output_of_another_service_is_never_dropped_for_a_bug():
    class Sender(StateMachine):
        @handles(Done)
        def send(self, done: Done, ctx):
            ctx.emit(Relay("new", done.key))

    log = MemoryLog()
    service = log.start(SecondRefuses)
    log.start(Sender)
    log.publish(Done("reject"))
    assert service.take() == [Refused("rejected")]
    with pytest.raises(PoisonError, match="KeyError"):
        log.publish(Done("bug"))


def test_a_class_may_choose_to_halt_and_only_an_atomic_handler_may_reject():
    class Plain(Second, atomic=False):
        pass

    for machine, end, said in (
        (SecondHalts, "bug", "KeyError"),
        (Plain, "bug", "KeyError"),
        (Plain, "reject", "`atomic=True`"),
    ):
        log = MemoryLog()
        log.start(machine)
        with pytest.raises(PoisonError, match=said):
            log.publish(Work("new", end))


@pytest.mark.parametrize(
    "members",
    [
        pytest.param(books(dict[str, int]), id="mapping"),
        pytest.param(books(tuple[list[int], ...]), id="list"),
        pytest.param(books(ExpiringMap[str, int]), id="expiring map"),
        pytest.param(books(tuple[tuple[int, ...]], lambda: ([],)), id="list in a value"),
        pytest.param(books(tuple[tuple[int, ...]], x=([],)), id="list in the class"),
        pytest.param(books(Account, lambda: msgspec.defstruct("Thawed", ["cents"])(1)), id="thawed value"),
        pytest.param(books(int, __slots__=("y",)), id="slots"),
    ],
)
def test_state_that_cannot_be_undone_is_refused_at_the_start(members):
    with expect_error(MisuseError):
        Kernel([type("Books", (members,), {}, atomic=True)], service=1, version=1)


def test_the_classes_of_a_service_must_agree():
    for other in (books(int), SecondHalts):
        with expect_error(MisuseError):
            Kernel([FirstRefuses, other], service=1, version=1)
    for on_error in ("refuse", "skip"):
        with expect_error(MisuseError):
            type("Wrong", (StateMachine,), {}, on_error=on_error)
