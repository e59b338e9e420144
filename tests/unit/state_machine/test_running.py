"""The behaviour of state machines on an in-memory log.

Input: messages for a small set of accounts. Checked: outputs, state, timers, ids, random numbers, rejections, queries,
views of other state machines, skips and versions. The kernel is real; there are no nodes and no host.
"""

import msgspec
import pytest
from sequencer.state_machine import (
    BadInputPolicy,
    Context,
    MisuseError,
    Moment,
    PoisonError,
    Reject,
    StateMachine,
    answers,
    handles,
    message,
    on_timer,
    upcast,
    validates,
)
from sequencer.testing import START_NS, MemoryLog, ReplayMismatchError
from sequencer.types import FrameKind, Position
from support.expected import expect_error

SECOND_NS = 1_000_000_000


@message(schema=10, version=2)
class Deposit(msgspec.Struct, frozen=True):
    account: str
    amount: int
    note: str


class DepositV1(msgspec.Struct, frozen=True):
    account: str
    amount: int


@upcast(Deposit, from_version=1)
def deposit_v1(old: DepositV1) -> Deposit:
    return Deposit(old.account, old.amount, "none")


@message(schema=11)
class Balance(msgspec.Struct, frozen=True):
    account: str
    amount: int
    id: int = 0


@message(schema=12)
class Refused(msgspec.Struct, frozen=True):
    account: str
    why: str


@message(schema=13)
class Remind(msgspec.Struct, frozen=True):
    account: str
    after_s: int


@message(schema=14)
class Reminder(msgspec.Struct, frozen=True):
    account: str
    at_ns: int
    source: int


@message(schema=15)
class HowMuch(msgspec.Struct, frozen=True):
    account: str


@message(schema=16)
class Break(msgspec.Struct, frozen=True):
    account: str


class Accounts(StateMachine):
    balances: dict[str, int]
    reminders: dict[str, int]

    def __init__(self) -> None:
        self.balances = {}
        self.reminders = {}

    @validates(Deposit)
    def check(self, deposit: Deposit, moment: Moment) -> None:
        if deposit.amount <= 0:
            raise Reject(Refused(deposit.account, f"{deposit.amount} at {moment.time_ns - START_NS}"))

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.balances[deposit.account] = self.balances.get(deposit.account, 0) + deposit.amount
        ctx.emit(Balance(deposit.account, self.balances[deposit.account], ctx.new_id()))

    @handles(Remind)
    def remind(self, remind: Remind, ctx: Context) -> None:
        if remind.account in self.reminders:
            ctx.cancel(self.reminders.pop(remind.account))
        if remind.after_s >= 0:
            at = ctx.time_ns + remind.after_s * SECOND_NS
            self.reminders[remind.account] = ctx.schedule("reminder", at=at, payload=remind.account)

    @on_timer("reminder")
    def reminder(self, account: str, ctx: Context) -> None:
        del self.reminders[account]
        ctx.emit(Reminder(account, ctx.time_ns - START_NS, ctx.source.id))

    @answers(HowMuch)
    def how_much(self, query: HowMuch, moment: Moment) -> Balance:
        return Balance(query.account, self.balances.get(query.account, 0), int(moment.position))

    @handles(Break)
    def broken(self, order: Break, ctx: Context) -> None:
        ctx.emit(Balance(order.account, -1))
        self.balances[order.account] = -1
        raise ZeroDivisionError("nobody expects it")


class Audit(StateMachine):
    total: int

    def __init__(self) -> None:
        self.total = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.total = sum(ctx.view(Accounts).balances.values())


class Dice(StateMachine):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        ctx.emit(Balance(deposit.account, ctx.random.between(1, 6)))


def test_a_message_is_handled_and_answered_once_by_two_replicas() -> None:
    log = MemoryLog()
    service = log.start(Accounts)
    first = log.publish(Deposit("a", 3, ""))
    log.publish(Deposit("a", 4, ""))
    assert [(it.account, it.amount) for it in service.outputs if isinstance(it, Balance)] == [
        ("a", 3),
        ("a", 7),
    ]
    outputs = [frame for frame in log.frames if frame.kind is FrameKind.OUTPUT]
    assert [frame.sequence for frame in outputs] == [1, 2]
    assert outputs[0].cause == first
    assert service.machine(Accounts).balances == {"a": 7}
    log.check()


def test_what_is_taken_is_new() -> None:
    log = MemoryLog()
    service = log.start(Accounts)
    log.publish(Deposit("a", 3, ""))
    assert len(service.take()) == 1
    assert service.take() == []


def test_a_validator_refuses_before_anything_changes() -> None:
    log = MemoryLog()
    service = log.start(Audit, Accounts)
    log.advance(2)
    log.publish(Deposit("a", -5, ""))
    assert service.outputs == [Refused("a", f"-5 at {2 * SECOND_NS}")]
    assert service.machine(Accounts).balances == {}
    assert service.machine(Audit).total == 0


def test_machines_see_neighbours_at_the_same_position_in_the_declared_order() -> None:
    log = MemoryLog()
    after = log.start(Accounts, Audit, service=1)
    before = log.start(Audit, Accounts, service=2)
    log.publish(Deposit("a", 5, ""))
    assert (after.machine(Audit).total, before.machine(Audit).total) == (5, 0)
    log.check()


def test_ids_are_never_the_same_and_grow() -> None:
    log = MemoryLog()
    service = log.start(Accounts)
    for _ in range(3):
        log.publish(Deposit("a", 1, ""))
    ids = [it.id for it in service.outputs if isinstance(it, Balance)]
    assert ids == sorted(set(ids))


def test_random_numbers_are_the_same_after_a_restart() -> None:
    log = MemoryLog()
    service = log.start(Dice)
    log.publish(Deposit("a", 1, ""))
    service.snapshot()
    service.restart()
    for _ in range(20):
        log.publish(Deposit("a", 1, ""))
    assert len({it.amount for it in service.outputs if isinstance(it, Balance)}) > 2
    log.check()


def test_an_old_version_of_a_message_is_upcast() -> None:
    log = MemoryLog()
    service = log.start(Accounts)
    log.publish_raw(msgspec.msgpack.encode(DepositV1("a", 2)), schema=(10, 1))
    assert service.machine(Accounts).balances == {"a": 2}


@pytest.mark.parametrize(
    ("payload", "version", "reason"),
    [
        (b"\xc1", 2, "undecodable"),
        (msgspec.msgpack.encode(Deposit("??", 1, "")).replace(b"??", b"\xff\xff"), 2, "undecodable"),
        (b"\x80", 3, "too_new"),
        (b"\x80", 0, "no_upcaster"),
    ],
)
def test_what_cannot_be_decoded_is_named_and_skipped_or_stops(
    payload: bytes, version: int, reason: str
) -> None:
    log = MemoryLog()
    service = log.start(Accounts, bad_input=BadInputPolicy.SKIP)
    log.publish_raw(payload, schema=(10, version))
    log.publish(Deposit("a", 2, ""))
    assert service.machine(Accounts).balances == {"a": 2}
    log = MemoryLog()
    service = log.start(Accounts)
    with pytest.raises(PoisonError, match=reason) as caught:
        log.publish_raw(payload, schema=(10, version))
    assert caught.value.schema_version == version


class TestTimers:
    def test_a_timer_runs_at_the_first_frame_that_reaches_it_and_is_caused_by_that(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        log.publish(Remind("a", 10))
        log.advance(9.999)
        assert service.outputs == []
        due = log.advance(5, jump=True)
        assert service.outputs == [Reminder("a", round(14.999 * SECOND_NS), 0)]
        assert [frame.cause for frame in log.frames if frame.kind is FrameKind.OUTPUT] == [due]
        log.check()

    def test_timers_run_in_order_of_due_time_and_age_before_the_frame_itself(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        for account, after_s in (("late", 3), ("first", 2), ("second", 2)):
            log.publish(Remind(account, after_s))
        log.time_ns += 5 * SECOND_NS
        log.publish(Deposit("x", 1, ""))
        assert [getattr(it, "account", "") for it in service.outputs] == ["first", "second", "late", "x"]

    def test_a_timer_that_is_due_already_waits_for_the_next_frame(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        log.publish(Remind("a", 0))
        assert service.outputs == []
        log.advance()
        assert len(service.outputs) == 1

    def test_a_timer_that_was_taken_back_does_not_run(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        log.publish(Remind("a", 2))
        log.publish(Remind("a", -1))
        log.advance(5)
        assert service.outputs == []

    def test_timers_are_there_after_a_restart(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        log.publish(Remind("a", 2))
        service.snapshot()
        service.restart()
        log.advance(5)
        assert len(service.outputs) == 1
        log.check()


class Misusing(StateMachine):
    @handles(Remind)
    def remind(self, remind: Remind, ctx: Context) -> None:
        match remind.account:
            case "unknown":
                ctx.schedule("nothing", at=0)
            case "payload":
                ctx.schedule("number", at=0, payload="text")
            case "view":
                ctx.view(Accounts)
            case "ids":
                for _ in range(2000):
                    ctx.new_id()
            case "emit":
                ctx.emit(DepositV1("a", 1))
            case _:
                raise Reject(Refused("a", "too late"))

    @on_timer("number")
    def number(self, payload: int, ctx: Context) -> None:
        ctx.emit(Refused("", str(payload)))


@pytest.mark.parametrize(
    "what",
    [
        "unknown",
        "payload",
        "view",
        "ids",
        "emit",
        "reject",
    ],
)
def test_misuse_of_the_context_stops_with_a_sentence(what: str) -> None:
    log = MemoryLog()
    log.start(Misusing)
    with expect_error(PoisonError, numbers=True) as caught:
        log.publish(Remind(what, 0))
    assert caught.value.handler == "Misusing.remind" or what == "emit"
    assert isinstance(caught.value.__cause__, MisuseError | Reject)


def test_a_query_is_answered_at_its_position() -> None:
    log = MemoryLog()
    service = log.start(Accounts)
    log.publish(Deposit("a", 5, ""))
    answer = log.ask(service, HowMuch("a"), Balance)
    query = next(frame for frame in log.frames if frame.kind is FrameKind.SEQUENCED_QUERY)
    assert answer == Balance("a", 5, int(query.position))
    log.check()


class TestPoison:
    def test_a_handler_that_raises_stops_in_front_of_the_input(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        log.publish(Deposit("a", 5, ""))
        with pytest.raises(PoisonError, match="nobody expects it") as caught:
            log.publish(Break("a"))
        at = caught.value.position
        assert (caught.value.service, caught.value.schema_id, caught.value.handler) == (
            service.id,
            16,
            "Accounts.broken",
        )
        assert isinstance(caught.value.__cause__, ZeroDivisionError)
        assert log.frames[-1].position == at
        assert service.outputs == [Balance("a", 5, service.outputs[0].id)]  # type: ignore[attr-defined]  # it is one
        log.check()

    def test_a_skip_leaves_nothing_of_it_behind(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        log.publish(Deposit("a", 5, ""))
        with pytest.raises(PoisonError) as caught:
            log.publish(Break("a"))
        log.skip(service, caught.value.position)
        assert service.machine(Accounts).balances == {"a": 5}
        log.publish(Deposit("a", 1, ""))
        assert service.machine(Accounts).balances == {"a": 6}
        log.check()

    def test_a_skip_of_an_input_that_is_sound_changes_nothing(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        at = log.publish(Deposit("a", 5, ""))
        log.skip(service, at)
        assert service.machine(Accounts).balances == {"a": 5}
        log.check()


class Fragile(StateMachine):
    count: int

    def __init__(self) -> None:
        self.count = 0

    @handles(Remind)
    def remind(self, remind: Remind, ctx: Context) -> None:
        ctx.schedule("fragile", at=ctx.time_ns + remind.after_s * SECOND_NS, payload=remind.account)

    @on_timer("fragile")
    def fragile(self, account: str, ctx: Context) -> None:
        self.count += 1
        ctx.emit(Refused(account, "timer"))
        if account == "broken":
            raise ZeroDivisionError


def test_a_timer_that_raises_is_skipped_alone() -> None:
    log = MemoryLog()
    service = log.start(Fragile)
    for account in ("before", "broken", "after"):
        log.publish(Remind(account, 1))
    with pytest.raises(PoisonError) as caught:
        log.advance(1)
    assert caught.value.handler == "Fragile.fragile"
    assert service.outputs == [], "all of a frame happens, or nothing"
    log.skip(service, caught.value.position)
    assert [getattr(it, "account", "") for it in service.outputs] == ["before", "after"]
    assert service.machine(Fragile).count == 2
    log.check()


class AccountsV2(Accounts, name="Accounts"):
    @handles(Remind)
    def remind(self, remind: Remind, ctx: Context) -> None:
        ctx.emit(Refused(remind.account, "version 2 has no reminders"))


def test_the_new_version_answers_what_comes_after_its_promotion() -> None:
    log = MemoryLog()
    old = log.start(Accounts, version=1)
    log.publish(Deposit("a", 5, ""))
    new = log.start(AccountsV2, version=2)
    log.publish(Remind("a", 1))
    log.publish(Deposit("a", 6, ""))
    log.promote(new)
    log.publish(Remind("a", 1))
    log.publish(Deposit("a", 7, ""))
    kinds = [frame.kind for frame in log.frames if frame.kind in (FrameKind.OUTPUT, FrameKind.OUTPUT_END)]
    assert kinds == [FrameKind.OUTPUT] * 2 + [FrameKind.OUTPUT_END] + [FrameKind.OUTPUT] * 2
    assert [(frame.epoch, frame.sequence) for frame in log.frames if frame.kind in kinds] == [
        (1, 1),
        (1, 2),
        (1, 3),
        (2, 1),
        (2, 2),
    ]
    assert old.machine(Accounts).balances == new.machine(AccountsV2).balances == {"a": 18}
    log.check()


LEAKED: list[int] = []


class Leaking(StateMachine):
    """Faulty: keeps state in a global variable, which all replicas of the process share."""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        LEAKED.append(deposit.amount)
        ctx.emit(Balance(deposit.account, len(LEAKED)))


def test_state_outside_of_a_machine_is_found() -> None:
    log = MemoryLog()
    log.start(Leaking)
    with expect_error(ReplayMismatchError):
        log.publish(Deposit("a", 1, ""))


def test_positions_are_those_of_a_real_log() -> None:
    log = MemoryLog()
    assert log.end == 72
    at = log.publish(Deposit("a", 5, "x"))
    assert (at, log.end % 8) == (Position(72), 0)
