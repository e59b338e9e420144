"""The exchange's FIX mapping turns any request into a command or a refusal, and keeps decimals exact.

Input: requests as bytes. The codec, the example's dictionary, risk and matching are real; there is no session.
"""

from decimal import Decimal
from fractions import Fraction

import pytest
from exchange.fix.gateway import Orders
from exchange.fix.messages import UNFIT
from exchange.fix.prices import average_price, lots_of, price_of, ticks_of
from exchange.messages import PRICE_MAX, QUANTITY_MAX
from hypothesis import given
from hypothesis import strategies as st
from sequencer.fix import Counterparty, Refuse
from sequencer.fix._mapping import Translator
from support.exchange.fix_venue import Venue
from support.exchange.fix_wire import HEADER, OURS, to_wire
from support.expected import expect, expect_error
from support.fix.wire import Message, frame

ORDER = {11: "A", 55: "ABC", 54: "1", 60: "20250615-15:06:40", 38: "10", 40: "2", 44: "1.00"}


def answers(venue, changes, *, account="1") -> list[Message]:
    """Send an order with these changes, where None removes a field."""
    fields = "".join(f"{tag}={text}|" for tag, text in (ORDER | changes).items() if text is not None)
    message = OURS.decode(frame("FIX.4.4", f"35=D|{HEADER}{fields}"))
    command = Translator(Orders).receive(message, Counterparty(name="acme", account=account))
    return [Message(to_wire(event)) for event in venue.send(command)]


def test_reports_have_exact_values_and_the_time_of_the_log():
    venue = Venue()
    answers(venue, {11: "S", 54: "2", 38: "1"}, account="2")
    answers(venue, {11: "T", 54: "2", 38: "2", 44: "1.01"}, account="2")
    venue.log.advance(1.2345)
    reports = answers(venue, {11: "é =\t", 1: "1", 38: "010.0", 44: "1.0100", 59: "1", 5001: "alpha"})
    shown = [[it.get(tag) for tag in (11, 150, 38, 44, 59, 32, 31, 14, 151, 6, 5001)] for it in reports]
    assert [it for it in shown if it[0] not in "ST"] == [
        ["é =\t", "0", "10", "1.01", "1", None, None, "0", "10", "0.00", "alpha"],
        ["é =\t", "F", "10", "1.01", "1", "1", "1.00", "1", "9", "1.00", "alpha"],
        ["é =\t", "F", "10", "1.01", "1", "2", "1.01", "3", "7", "1.00666667", "alpha"],
    ]
    assert {it[60] for it in reports} == {"20250615-15:06:41.234"}


def test_values_that_do_not_fit_get_a_rejected_report():
    table = [
        *(({44: price}, "Price") for price in (None, "0", "-1", "1.001", f"1.{'0' * 40}1", "9" * 9_000)),
        *(
            ({38: lots}, "OrderQty")
            for lots in ("0", "-1", ".5", f"1.{'0' * 40}1", "2147483648", "9" * 9_000)
        ),
        ({40: "1"}, "Price"),
        ({55: "abc"}, "Symbol"),
        ({54: "5"}, "Side"),
        *((changes, "OrdType") for changes in ({40: "3"}, {40: "ÿ"}, {59: "4"}, {59: "\0"})),
    ]
    venue = Venue()
    for number, (changes, text) in enumerate(table):
        (report,) = answers(venue, changes | {11: str(number)})
        assert [report[tag] for tag in (11, 37, 150, 39, 151)] == [str(number), "NONE", "8", "8", "0"]
        assert text in report[58], changes
        if changes == {40: "1"}:
            expect(report[58])


@pytest.mark.parametrize(
    ("changes", "account"),
    [
        *(pytest.param({tag: "x" * 65}, "1", id=f"long {tag}") for tag in (11, 55, 5001)),
        pytest.param({54: "Z"}, "1", id="side"),
        pytest.param({1: "2"}, "1", id="other account"),
        *(pytest.param({}, account, id=f"account {account[:4]}") for account in ("acme", "²", "9" * 30)),
    ],
)
def test_values_that_no_report_can_repeat_are_refused(changes, account):
    with expect_error(Refuse, numbers=True):
        answers(None, changes, account=account)


@given(st.decimals(allow_nan=False, allow_infinity=False) | st.decimals(0, 30_000_000, places=2))
def test_a_decimal_is_converted_exactly_or_not_at_all(number):
    for found, scale, most in (ticks_of(number), 100, PRICE_MAX), (lots_of(number), 1, QUANTITY_MAX):
        exact = Fraction(number) * scale
        assert found == (exact if exact.denominator == 1 and 0 <= exact <= most else UNFIT)


@given(st.lists(st.tuples(st.integers(1, 2**20), st.integers(1, PRICE_MAX)), min_size=1, max_size=5))
def test_the_average_price_is_rounded_to_eight_decimals(fills):
    exact = sum(lots * Fraction(price_of(ticks)) for lots, ticks in fills) / sum(lots for lots, _ in fills)
    found = average_price(sum(lots * ticks for lots, ticks in fills), sum(lots for lots, _ in fills))
    assert abs(Fraction(found) - exact) <= Fraction(1, 2 * 10**8)
    assert found == found.quantize(Decimal("1e-8"))
