"""Typed messages are checked at every depth before they are published, and valid ones keep their bytes."""

import dataclasses
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, Any, TypedDict

import attrs
import msgspec
import pytest
from sequencer.client.messages import encode_message
from sequencer.errors import RejectedError
from sequencer.state_machine import MisuseError, from_json, message
from sequencer.testing import MemoryLog
from support.expected import expect_error


class Leg(msgspec.Struct, frozen=True, omit_defaults=True, rename="camel"):
    symbol: str
    price_limit: Annotated[int, msgspec.Meta(ge=0)] = 0


class Hedge(Leg, frozen=True):
    ratio: int = 1


class Pair(msgspec.Struct, frozen=True, array_like=True, tag=True):
    left: int = 0


@dataclasses.dataclass
class Note:
    text: str = ""


class Extras(TypedDict, total=False):
    desk: str


@message(schema=811)
class Order(msgspec.Struct, frozen=True):
    legs: tuple[Leg, ...] = ()
    by_day: dict[int, Leg] = {}
    pair: Pair | None = None
    note: Note | None = None
    extras: Extras = {}
    price: Decimal = Decimal(0)
    share: float = 0.0
    count: int = 0
    anything: Any = None


def nested(levels):
    value = []
    for _ in range(levels):
        value = [value]
    return value


@pytest.mark.parametrize(
    ("order", "named"),
    [
        (Order(count="1"), "Expected `int`, got `str` - at `$.count`"),
        (Order(count=True), "got `bool`"),
        (Order(count=2**64), "serialize int"),
        (Order(count=object()), "object"),
        (Order(legs=(Leg("X"), Leg("Y", 1.5))), "`$.legs[1].priceLimit`"),
        (Order(legs=(Leg("X", -1),)), ">= 0"),
        (Order(legs=(Leg("\udcff"),)), "surrogates"),
        (Order(legs=({"symbol": "X", "limt": 5},)), "`$.legs[0]`...'limt'"),
        (Order(by_day={1: Hedge("X", ratio=2)}), "`$.by_day.1`...'ratio'"),
        (Order(pair=["Pair", 1, 2]), "`$.pair`...2...3"),
        (Order(note={"txt": ""}), "'txt'"),
        (Order(extras={"dsk": ""}), "'dsk'"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_value_that_a_service_would_skip_or_ignore_is_refused(order, named):
    with pytest.raises(RejectedError) as raised:
        encode_message(order)
    assert raised.value.kind == "invalid_message"
    assert all(part in str(raised.value) for part in named.split("..."))


def test_a_value_that_is_nested_too_deeply_is_refused():
    with expect_error(RejectedError) as raised:
        encode_message(Order(anything=nested(100_000)))
    assert raised.value.kind == "invalid_message"


def test_values_that_decode_as_their_field_are_published_unchanged():
    order = Order(
        legs=[Leg("X"), {"symbol": "Y", "priceLimit": 0}],
        by_day={2: Leg("X", 3)},
        pair=Pair(1),
        note=Note("n"),
        extras={"desk": "a"},
        price="1.50",
        share=float("nan"),
        anything={"a": (1, {2: 3})},
    )
    assert encode_message(order) == (811, 1, msgspec.msgpack.encode(order))


def test_the_log_of_tests_refuses_what_a_client_refuses():
    log = MemoryLog()
    end = log.end
    with pytest.raises(RejectedError, match="Expected `int`, got `str`"):
        log.publish(Order(count="1"))
    assert log.end == end


def test_a_class_that_nobody_can_decode_is_a_misuse():
    @message(schema=812)
    class Either(msgspec.Struct, frozen=True):
        leg: Leg | Hedge

    with expect_error(MisuseError):
        encode_message(Either(Leg("X")))


@pytest.mark.parametrize("text", ['{"currency": "JPY"}', '{"legs": [{"symbol": "A", "currency": "JPY"}]}'])
def test_no_value_of_json_is_dropped(text):
    with pytest.raises(msgspec.DecodeError, match="no field 'currency'"):
        from_json(Order, text)
    found = from_json(Order, '{"legs": [{"symbol": "A", "priceLimit": 2}], "price": 0.10000000000000000001}')
    assert found == Order((Leg("A", 2),), price=Decimal("0.10000000000000000001"))


@attrs.frozen
class Stage:
    at: datetime


@message(schema=819)
class Plan(msgspec.Struct, frozen=True):
    due: dict[str, list[datetime]] = {}
    local: Annotated[datetime, msgspec.Meta(tz=False)] | None = None
    stage: Stage | None = None


def test_a_time_needs_a_zone_unless_its_field_is_local():
    local = datetime.fromisoformat("2030-01-01T00:00")
    assert encode_message(Plan({"a": [local.replace(tzinfo=UTC)]}, local))
    with pytest.raises(RejectedError, match="`due` needs a time zone"):
        encode_message(Plan({"a": [local]}))
    with pytest.raises(RejectedError, match="`stage` needs a time zone"):
        encode_message(Plan(stage=Stage(local)))
