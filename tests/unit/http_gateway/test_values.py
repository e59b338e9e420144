"""What a request may put into a message, and the rate of a caller."""

import enum
import json
from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import Meta, Struct
from sequencer import Request
from sequencer.http_gateway.rates import Rates
from sequencer.http_gateway.refusals import Refusal
from sequencer.http_gateway.values import Inputs, read_json, write_json
from support.expected import expect_error


class Side(enum.IntEnum):
    BUY = 1


class Card(Struct, frozen=True, tag=True):
    number: int


class Cash(Struct, frozen=True, tag=True):
    number: str


class Order(Struct, frozen=True, rename="camel", array_like=True):
    order_id: int = 0
    price: Decimal = Decimal(0)
    ratio: float = 0.0
    name: str | int = ""
    side: Side | None = None
    ways: tuple[Card | Cash, ...] = ()
    sizes: dict[int, tuple[int, str]] = {}
    due: datetime | None = None
    extra: Any = None

    def __post_init__(self):
        if self.order_id == 13:
            raise ValueError("an unlucky id")


def make(body, **in_url):
    return Inputs(Order, [], "", has_body=True).make(read_json(body.encode(), 4), in_url, Request(), ())


def test_integers_may_be_text_and_decimals_stay_exact():
    body = """{"orderId": "9007199254740993", "price": 12345678901234.56789, "ratio": 0.5, "name": "7", "side": "1",
        "ways": [{"type": "Card", "number": "2"}, {"type": "Cash", "number": "3"}], "sizes": {"4": ["5", "6"]}}"""
    order = make(body)
    assert order == Order(
        2**53 + 1, Decimal("12345678901234.56789"), 0.5, "7", Side.BUY, (Card(2), Cash("3")), {4: (5, "6")}
    )
    for as_text in (False, True):
        assert make(write_json(order, integers_as_text=as_text).decode()) == order
    assert b'"orderId":"9007199254740993"' in write_json(order, integers_as_text=True)
    assert make("", orderId="5", ratio="1.5", name="true") == Order(5, ratio=1.5, name="true")


@pytest.mark.parametrize(
    "body",
    [
        *(
            f'{{"price": {one}}}'
            for one in ('"NaN"', '"Infinity"', '"sNaN"', "1e15", '"1e-19"', "1e9999999999999999999")
        ),
        *(
            f'{{"orderId": {one}}}'
            for one in (
                2**63,
                '"1e3"',
                '" 1"',
                '"\\u0661"',
                1.5,
                "9007199254740993.0",
                "1e999999999",
                "true",
                13,
                "9" * 5000,
            )
        ),
        *(f'{{"extra": {one}}}' for one in ("[[[[1]]]]", "1e999", '{"\\u0000": 1}', 2**64)),
        '{"due": "2027-01-05T10:00:00"}',
        '{"ratio": 1e999}',
        '{"ratio": NaN}',
        '{"name": "a\\u0000"}',
        '{"name": "\\ud800"}',
        '{"order_id": 1}',
        '{"ways": [{"type": "Card", "number": 1, "pin": 2}]}',
        "[]",
        "{",
    ],
)
def test_a_value_that_is_unsafe_or_not_declared_is_refused(body):
    with pytest.raises(Refusal) as caught:
        make(body)
    assert caught.value.code == "invalid_request" and len(caught.value.body) < 700


def test_a_body_may_have_a_byte_order_mark_and_whole_numbers_with_a_point():
    order = make('\ufeff{"orderId": 700.0, "price": 7.0, "side": 1e0, "sizes": {"1": [2.00, "a:b"]}}\r\n')
    assert order == Order(700, Decimal("7.0"), side=Side.BUY, sizes={1: (2, "a:b")})
    assert (type(order.order_id), str(order.price)) == (int, "7.0")


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(b'{"orderId": 1, "orderId": 700}', id="field twice"),
        pytest.param(b'{"orderId": 1, "order\\u0049d": 1}', id="twice in another spelling"),
        pytest.param(b'{"extra": [{"a": 1, "a": 2}]}', id="twice within"),
        pytest.param(rb'{"orderId": "\ud83d"}', id="half a character"),
        pytest.param(b'{"orderId": -' + b"9" * 4300 + b"}", id="long negative number"),
        pytest.param('{"orderId": 1}'.encode("utf-16"), id="UTF-16"),
        pytest.param('{"name": "é"}'.encode("latin-1"), id="Latin-1"),
        pytest.param("{“name”: 1}".encode(), id="typographic quotes"),
    ],
)
def test_a_body_is_read_like_a_line_of_publish(body):
    with expect_error(Refusal):
        read_json(body, 16)


@given(st.integers(-(2**63), 2**63 - 1) | st.sampled_from([2**53 - 1, 2**53, -(2**53)]))
def test_javascript_reads_each_integer_exactly_and_can_send_it_back(number):
    order = (
        Order(number or 1, ways=(Card(number),), sizes={number: (number, "1" * 20)})
        if number != 13
        else Order()
    )
    text = write_json(order, integers_as_text=False)
    as_javascript = json.loads(text, parse_int=lambda one: int(float(one)))
    assert make(json.dumps(as_javascript)) == order
    assert isinstance(as_javascript["orderId"], int) == (abs(number) < 2**53)


def test_a_caller_gets_its_rate_and_callers_at_rest_are_forgotten():
    rates = Rates(10)
    assert sum(rates.admits("ann", 1000.0) for _ in range(30)) == 10
    assert rates.admits("bob", 1000.0)
    assert sum(rates.admits("ann", 1000.0 + step / 100) for step in range(1, 206)) == 20
    assert all(rates.admits(str(number), 2000.0 + number) for number in range(5000))
    assert len(rates._paid_s) <= 1024


def test_a_pattern_ends_where_the_openapi_document_says():
    class Pay(Struct):
        payees: list[Annotated[str, Meta(pattern="^a+$")]]
        memo: str = ""

    inputs = Inputs(Pay, [], "", has_body=True)
    assert inputs.make({"payees": ["a"], "memo": "a\n"}, {}, Request(), ()) == Pay(["a"], "a\n")
    with expect_error(Refusal):
        inputs.make({"payees": ["a\n"]}, {}, Request(), ())
