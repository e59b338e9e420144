"""A trial of a new version on a log that the active one has answered.

Input: deposits with the replies of the active version, and new versions with bugs, intended changes and faulty
migrations. Checked: which inputs count as different, that a difference has no consequences for later inputs, and which
conditions keep a version from its promotion.
"""

import cProfile
from collections.abc import Sequence
from decimal import Decimal
from fractions import Fraction
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from sequencer.canary import (
    CanaryReport,
    CanaryState,
    Expectation,
    MessageCount,
    NewerSchema,
    Rehearsal,
    Trial,
    read_expectation,
    unmet,
)
from sequencer.canary._expectations import first_unexpected
from sequencer.canary._report import find_unmet
from sequencer.canary.decoding import Decoding
from sequencer.errors import ConfigError
from sequencer.replay import What
from sequencer.state_machine import Context, Kernel, StateMachine, handles, message, migrates
from sequencer.types import Position
from support.expected import expect
from support.machines.bank import SERVICE, Balance, Bank, Deposit, Till, WrongTill
from support.promotions import brief


class Rounding(Till, name="Till"):
    """Books one cent too little for one amount."""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book the deposit."""
        super().deposit(Deposit(deposit.cents - (deposit.cents == 77)), ctx)


class Crashing(Till, name="Till"):
    """Fails at one amount."""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book the deposit."""
        if deposit.cents == 77:
            raise ZeroDivisionError
        super().deposit(deposit, ctx)


class Refusing(Crashing, name="Till", atomic=True, on_error="refuse"):
    """Undoes the deposit at which it fails."""

    cents: int


class Silent(Till, name="Till"):
    """Does not reply to large deposits."""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book the deposit."""
        self.cents += deposit.cents
        if deposit.cents < 100:
            ctx.emit(Balance(self.cents))


@message(schema=402, version=2)
class NewBalance(msgspec.Struct, frozen=True):
    """Another form of the reply."""

    cents: int
    currency: str = "EUR"


class Newer(Till, name="Till"):
    """Replies in a schema version that readers may not know."""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book the deposit."""
        self.cents += deposit.cents
        ctx.emit(NewBalance(self.cents))


class Forgetful(Till, name="Till"):
    """Its way back loses the balance."""

    @migrates(to_version=1)
    def to_first(self, before: Till) -> None:
        """Forget everything."""
        before.cents = 0


class Broken(Till, name="Till"):
    """Cannot take over the state."""

    @migrates(from_version=1)
    def from_first(self, before: Till) -> None:
        """Fail."""
        raise KeyError("limits")


CENTS = [1, 77, 5, 6, 77, 200, 8, 9]


def answered(path: Path, machine: type[StateMachine] = Till) -> Bank:
    """Return a log in which version 1 has replied to all deposits."""
    bank = Bank(path)
    with bank.replica(machine, 1, version=1) as host:
        for cents in CENTS:
            bank.deposit(cents)
            bank.run(host)
        bank.promote(1)
        bank.run(host)
    return bank


def run(
    bank: Bank,
    new: type[StateMachine],
    *,
    copy: type[StateMachine] = Till,
    expectations: Sequence[Expectation] = (),
    at_once: int = 1,
) -> tuple[Trial, Kernel]:
    """Feed the log to a trial, a few frames at a time."""
    observer = Kernel([new], service=SERVICE, version=2, previous={1: [copy]})
    now_s = 0.0
    trial = Trial(SERVICE, [new, copy], expectations, clock=lambda: now_s)
    frames = bank.log.frames()
    for first in range(0, len(frames), at_once):
        part = frames[first : first + at_once]
        data = bank.log.data[part[0].at : part[-1].end]
        observer.apply_frames(data, part[0].at)
        trial.read(observer, data, part[0].at)
        now_s += 1
    return trial, observer


def counts(trial: Trial) -> tuple[int, int, int]:
    found = list(trial.messages.values())
    return (
        sum(one.compared for one in found),
        sum(one.differing for one in found),
        sum(one.expected for one in found),
    )


@pytest.mark.parametrize("at_once", [1, 2, 3, 5])
def test_equal_code_has_no_differences(tmp_path: Path, at_once: int) -> None:
    trial, observer = run(answered(tmp_path), Till, at_once=at_once)
    assert counts(trial)[1:] == (0, 0)
    assert counts(trial)[0] >= len(CENTS) - at_once
    assert observer.observed_difference is None


def test_each_wrong_reply_counts_once_and_not_its_consequences(tmp_path: Path) -> None:
    bank = answered(tmp_path)
    trial, _ = run(bank, Rounding)
    assert counts(trial)[1] == 2
    first, second = trial.differences
    assert [one.input.fields for one in (first, second) if one.input] == [{"cents": "77"}] * 2
    assert first.computed is not None
    assert first.logged is not None
    assert (first.computed.fields, first.logged.fields) == ({"cents": "77"}, {"cents": "78"})
    frames = {frame.at: frame for frame in bank.log.frames()}
    assert frames[Position(first.position)].cause == first.cause


def test_code_that_fails_is_a_difference_and_the_trial_goes_on_behind_it(tmp_path: Path) -> None:
    trial, _ = run(answered(tmp_path), Crashing)
    assert [(one.what, one.detail) for one in trial.differences] == [(What.STOP, "ZeroDivisionError: ")] * 2
    assert counts(trial)[0] > 4


def test_a_message_that_an_exception_refuses_is_a_difference_that_names_the_exception(tmp_path: Path) -> None:
    trial, _ = run(answered(tmp_path), Refusing)
    assert [(one.what, one.computed) for one in trial.differences] == [(What.STOP, None)] * 2
    (detail,) = {one.detail for one in trial.differences}
    assert "Crashing.deposit" in detail and "ZeroDivisionError" in detail
    expect(detail)


def test_a_new_exception_differs_without_any_output_and_an_old_one_does_not(tmp_path: Path) -> None:
    class Mute(StateMachine, name="Till", atomic=True, on_error="refuse"):
        @handles(Deposit)
        def deposit(self, deposit: Deposit, ctx: Context) -> None:
            pass

    class Failing(Mute, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit: Deposit, ctx: Context) -> None:
            if deposit.cents == 77:
                raise LookupError

    trial, _ = run(answered(tmp_path / "mute", Mute), Failing, copy=Mute)
    assert "LookupError" in trial.differences[0].detail
    trial, _ = run(answered(tmp_path / "failing", Failing), Failing, copy=Failing)
    assert counts(trial)[0] > 0 and not trial.differences


def test_declared_differences_are_counted_apart(tmp_path: Path) -> None:
    bank = answered(tmp_path)
    whole, field = (
        read_expectation("Balance=no replies to large deposits"),
        read_expectation("Balance.cents = rounding"),
    )
    assert counts(run(bank, Silent)[0])[1:] == (1, 0)
    assert counts(run(bank, Silent, expectations=[whole])[0])[1:] == (0, 1)
    assert counts(run(bank, Silent, expectations=[field])[0])[1:] == (1, 0), (
        "a missing reply is more than a field"
    )
    trial, _ = run(bank, Rounding, expectations=[field])
    assert counts(trial)[1] == 0
    assert counts(trial)[2] >= 2, "and perhaps their consequences"
    for wrong in (
        "Balance",
        "=why",
        "Balance= ",
        "Balance[0..1]=why",
        "Balance.cents[1..0]=why",
        "Balance.cents[1]=why",
    ):
        with pytest.raises(ConfigError) as raised:
            read_expectation(wrong)
        assert raised.value.path == "expected"


@message(schema=404)
class Order(msgspec.Struct, frozen=True):
    text: str
    cents: int = 0


@message(schema=404)
class LongerOrder(msgspec.Struct, frozen=True):
    __module__ = "support.machines.bank"  # one module may have only one class for a schema
    text: str
    cents: int
    currency: str


@message(schema=405)
class NamedOrder(msgspec.Struct, frozen=True):
    text: str
    cents: dict[str, int]


def ordering(order: msgspec.Struct, fee: int = 0) -> type[StateMachine]:
    class Ordering(Till, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit: Deposit, ctx: Context) -> None:
            ctx.emit(Balance(deposit.cents - fee))
            ctx.emit(order)

    return Ordering


LONG = "x" * 300


@pytest.mark.parametrize(
    ("old", "new", "declared", "is_expected"),
    [
        (Order(LONG + "1"), Order(LONG + "100"), "Balance.cents", False),
        (Order(LONG + "1"), Order(LONG + "100"), "Order.cents", False),
        (Order(LONG, 1), Order(LONG, 2), "Order.cents", True),
        (Order(LONG, 1), Order(LONG, 2), "Order.cent", False),
        (Order(LONG, 1), Order(LONG, 2), "Order.cents[0..1]", True),
        (Order(LONG, 1), Order(LONG, 3), "Order.cents[0..1]", False),
        (Order(LONG, 1), Order(LONG, 0), "Order.cents[0..1]", False),
        (Order("a", 1), Order("b", 2), "Order.cents[0..1]", False),
        (Order("a"), Order("b"), "Order.text[0..1]", False),
        (NamedOrder("", {"a": 1}), NamedOrder("", {"b": 1}), "NamedOrder.cents[0..1]", False),
        (LongerOrder("", 1, "EUR"), Order("", 2), "Order.cents", False),
        (NamedOrder("", {"a": 1, "b": 1}), NamedOrder("", {"a": 2, "b": 1}), "NamedOrder.cents.a", True),
        (NamedOrder("", {"a": 1, "b": 1}), NamedOrder("", {"a": 2, "b": 2}), "NamedOrder.cents.a", False),
    ],
)
def test_a_declaration_hides_only_the_values_that_it_names(
    tmp_path: Path, old: msgspec.Struct, new: msgspec.Struct, declared: str, is_expected: bool
) -> None:
    bank = answered(tmp_path, ordering(old))
    expectations = [read_expectation(f"{what}=intended") for what in ("Balance.cents", declared)]
    trial, _ = run(bank, ordering(new, fee=1), copy=ordering(old), expectations=expectations)
    assert counts(trial)[0] == counts(trial)[2 if is_expected else 1] > 0
    for difference in trial.differences:
        assert difference.computed is not None
        assert (difference.computed.name, difference.ordinal) == (type(new).__name__, 1), (
            "the one that is not declared"
        )


AMOUNTS = st.decimals(-3, 3, places=1)


@given(st.sampled_from([0, 10**36]), AMOUNTS, AMOUNTS, st.lists(AMOUNTS, min_size=2, max_size=2).map(sorted))
def test_a_bound_excuses_exactly_the_changes_within_it(base, old, new, bounds):
    decoding, (least, most) = Decoding([Till], {}), bounds
    old, new = (Decimal(f"{10 * base + int(10 * one)}e-1") for one in (old, new))
    logged, computed = ([decoding.read(7, 1, msgspec.msgpack.encode({"fee": one}))] for one in (old, new))
    found = first_unexpected([read_expectation(f"7.fee[{least}..{most}]=why")], decoding, computed, logged)
    assert (found is None) == (old == new or least <= Fraction(new) - Fraction(old) <= most)


@pytest.mark.parametrize(
    ("name", "is_excused"),
    [("Noted", True), ("Noted.note", True), ("Noted.cents", False), ("Deposit", False)],
)
def test_the_name_of_an_output_covers_its_earlier_version_in_the_log(name, is_excused):
    noted = message(schema=702, version=2)(
        msgspec.defstruct("Noted", [("cents", int), ("note", str)], frozen=True)
    )
    decoding = Decoding([Till], {(702, 2): noted})
    computed = [decoding.read(702, 2, msgspec.msgpack.encode(noted(5, "new")))]
    logged = [decoding.read(702, 1, msgspec.msgpack.encode({"cents": 5}))]
    assert (
        first_unexpected([read_expectation(f"{name}=why")], decoding, computed, logged) is None
    ) == is_excused


def test_an_attribute_takes_no_bounds():
    with pytest.raises(ConfigError) as raised:
        Trial(1, [Till], [read_expectation("Till.cents[0..1]=why")])
    assert raised.value.path == "expected"


def test_a_payload_that_is_nested_too_deeply_has_no_fields() -> None:
    decoding, payload = Decoding([Till], {}), b"\x91" * 5000 + b"\x01"
    assert (decoding.read(7, 1, payload).fields, decoding.leaves(7, 1, payload)) == (None, None)


def test_the_modules_of_all_versions_are_searched_once_and_not_for_each_message(tmp_path: Path) -> None:
    bank = answered(tmp_path)
    with cProfile.Profile() as profile:
        trial, _ = run(bank, WrongTill, expectations=[read_expectation("Balance=all")])
    calls = [one.callcount for one in profile.getstats() if getattr(one.code, "co_name", "") == "add_modules"]
    assert (counts(trial)[2] > 1, calls) == (True, [1])


def test_a_reply_in_a_newer_schema_version_is_reported_even_if_it_is_intended(tmp_path: Path) -> None:
    intended = read_expectation("Balance=it has a currency")
    trial, _ = run(
        answered(tmp_path), Newer, expectations=[intended, read_expectation("NewBalance=likewise")]
    )
    assert trial.differences == []
    newer = NewerSchema(schema_id=402, name="NewBalance", version=2)
    assert list(trial.newer.values()) == [newer]


def test_the_promotion_is_rehearsed_with_the_way_back(tmp_path: Path) -> None:
    bank = answered(tmp_path)
    for new, lost in ((Till, []), (Forgetful, ["Till.cents"])):
        rehearsal = run(bank, new)[0].rehearsal
        assert rehearsal is not None
        assert (rehearsal.lost, rehearsal.problem, rehearsal.way_back) == (lost, "", "")
    failed = run(bank, Broken)[0]
    assert failed.rehearsal is not None
    assert "KeyError: «'limits'»" in failed.rehearsal.problem
    assert counts(failed) == (0, 0, 0)


def test_a_wrong_copy_of_the_active_version_is_not_blamed_on_the_new_one(tmp_path: Path) -> None:
    _, observer = run(answered(tmp_path), Till, copy=WrongTill)
    assert observer.observed_difference is not None
    assert observer.divergence is None


GOOD = CanaryReport(
    service="till",
    version=2,
    replica=3,
    state=CanaryState.COMPARING,
    continues=1,
    epoch=1,
    position=4096,
    lag_bytes=0,
    since=64,
    seconds=60.0,
    starts=1,
    messages={401: MessageCount(name="Deposit", compared=500)},
    rehearsal=Rehearsal(seconds=0.001),
    p99_us=(20.0, 15.0),
)


@pytest.mark.parametrize(
    ("changed", "gates", "code", "facts"),
    [
        pytest.param({"state": CanaryState.ACTIVE}, {}, "not_comparing", {"state": "active"}, id="active"),
        pytest.param(
            {"state": CanaryState.FAILED, "problem": "it cannot"},
            {},
            "not_comparing",
            {"state": "failed"},
            id="failed",
        ),
        pytest.param({"control": "the copy differs"}, {}, "copy_differs", {}, id="control"),
        pytest.param({"awaits_digest": True}, {}, "digest_awaited", {"continues": 1}, id="digest"),
        pytest.param({"lag_bytes": 2 << 20}, {}, "canary_lags", {"lag_bytes": 2 << 20}, id="lag"),
        pytest.param({}, {"min_messages": 501}, "too_few_compared", {"compared": 500}, id="messages"),
        pytest.param(
            {}, {"min_per_type": 501}, "too_few_compared", {"compared": 500, "message": "Deposit"}, id="type"
        ),
        pytest.param({}, {"min_seconds": 61.0}, "too_few_compared", {"seconds": 60}, id="seconds"),
        pytest.param(
            {"newer": [NewerSchema(schema_id=1, name="A", version=2)]},
            {},
            "newer_output",
            {"schema": 1},
            id="newer",
        ),
        pytest.param(
            {"outside": {"calendar": "not today"}},
            {},
            "outside_condition",
            {"name": "calendar"},
            id="outside",
        ),
        pytest.param(
            {}, {"max_p99_ratio": 1.2}, "canary_slow", {"p99_us": 20, "active_p99_us": 15}, id="slow"
        ),
        pytest.param({"starts": 4}, {"max_starts": 3}, "canary_restarted", {"starts": 4}, id="starts"),
        pytest.param({"rehearsal": None}, {}, "not_rehearsed", {}, id="no rehearsal"),
        pytest.param(
            {"rehearsal": Rehearsal(seconds=0.0, lost=["Till.cents"])},
            {},
            "no_way_back",
            {"lost": ["Till.cents"]},
            id="loss",
        ),
        pytest.param(
            {"rehearsal": Rehearsal(seconds=0.0, way_back="no timer")},
            {},
            "no_way_back",
            {},
            id="no way back",
        ),
    ],
)
def test_each_condition_keeps_a_version_from_its_promotion(
    changed: dict[str, object], gates: dict[str, int], code: str, facts: dict[str, object]
) -> None:
    assert list(unmet(GOOD, brief())) == []
    (found,) = find_unmet(msgspec.structs.replace(GOOD, **changed), msgspec.structs.replace(brief(), **gates))
    assert (found.code, found.facts) == (code, facts)
    expect(found.text, numbers=True)
