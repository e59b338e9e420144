"""Forms of message classes: what they keep, which changes are compatible, and the classes that are built from them."""

import dataclasses
import enum
import uuid
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, Generic, Literal, NamedTuple, TypedDict, TypeVar

import msgspec
import pytest
from msgspec import UNSET, Struct, UnsetType, defstruct
from sequencer.catalogue.classes import build_class, json_schema
from sequencer.catalogue.compatibility import differences
from sequencer.catalogue.forms import describe, read_form
from sequencer.state_machine.json_values import json_fields
from support.expected import expect

T = TypeVar("T")
Side = enum.Enum("Side", {"BUY": "buy", "SELL": "sell"})
Rights = enum.IntFlag("Rights", ["READ", "WRITE"])


class Card(Struct, frozen=True, tag=True):
    number: bytes


class Cash(Struct, frozen=True, tag=True):
    pass


class Line(Struct, frozen=True, array_like=True):
    price: Decimal
    side: Side = Side.BUY


class Box(Struct, Generic[T], frozen=True):
    item: T


@dataclasses.dataclass
class Place:
    city: str


class Point(NamedTuple):
    x: int


class Extra(TypedDict):
    note: str


class Order(Struct, frozen=True, array_like=True, rename="camel"):
    order_id: uuid.UUID
    at: datetime
    lines: list[Line]
    means: Card | Cash | None
    others: tuple[Box[int], Box[str], Place, Point, Extra, Rights]
    parent: "Order | None" = None
    fee: Decimal = Decimal("0.10")
    note: str | UnsetType = ""
    token: uuid.UUID = msgspec.field(default_factory=uuid.uuid4)


def order(parent=None):
    others = (Box(1), Box("a"), Place("Bern"), Point(1), {"note": "n"}, Rights.READ | Rights.WRITE)
    at = datetime(2030, 1, 2, tzinfo=UTC)
    return Order(uuid.UUID(int=1), at, [Line(Decimal("1.50"), Side.SELL)], Card(b"\xff"), others, parent)


def test_a_built_class_decodes_every_kind_of_field():
    message = order(order())
    built = build_class(read_form(describe(Order).to_text()))
    decoded = msgspec.msgpack.decode(msgspec.msgpack.encode(message), type=built)
    assert msgspec.json.encode(json_fields(decoded)) == msgspec.json.encode(json_fields(message))
    assert msgspec.msgpack.encode(decoded) == msgspec.msgpack.encode(message)
    assert repr(decoded.lines) == "[Line(price=Decimal('1.50'), side=<Side.SELL: 'sell'>)]"
    assert (decoded.at, decoded.means.number) == (message.at, b"\xff")


def test_a_default_is_kept_unless_code_computes_it():
    short = msgspec.msgpack.encode(msgspec.structs.astuple(order())[:5])
    decoded = msgspec.msgpack.decode(short, type=build_class(describe(Order)))
    assert (decoded.fee, decoded.token) == (Decimal("0.10"), UNSET)


def test_the_json_schema_allows_the_texts_for_floats_that_are_not_finite():
    fields = [("x", float), ("y", float | None), ("z", float | str)]
    schema = json_schema(describe(msgspec.defstruct("M", fields)))["properties"]
    texts = {"enum": ["-Infinity", "Infinity", "NaN"]}
    assert [texts in schema[name]["anyOf"] for name in "xyz"] == [True, True, False]


def test_the_json_schema_names_the_fields_of_an_array():
    schema = json_schema(describe(Order))
    assert (schema["title"], schema["type"]) == ("Order", "object")
    assert schema["required"] == ["orderId", "at", "lines", "means", "others"]
    assert schema["properties"]["fee"] == {"type": "string", "format": "decimal", "default": "0.10"}
    assert schema["$defs"]["Side"]["enum"] == ["buy", "sell"]


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        '{"name":"A","records":{}}',
        '{"name":"A","records":{"A":{"fields":[{"name":"x","shape":{"kind":"list"}}]}}}',
    ],
)
def test_a_damaged_form_is_none(text):
    assert read_form(text) is None


def test_the_text_has_the_members_of_a_long_enum_once_and_the_text_of_a_release_means_the_same():
    codes = enum.Enum("Code", {f"C{n}": f"C{n}" for n in range(200)})
    described = form(("x", list[codes] | None), ("side", Side))
    released = msgspec.json.encode(described).decode()
    assert (described.to_text().count('"C199"'), released.count('"C199"')) == (1, 2)
    assert read_form(described.to_text()) == read_form(released) == described
    assert describe(Order).to_text() == msgspec.json.encode(describe(Order)).decode()


def form(*fields, **options):
    return describe(defstruct("M", fields, **options))


def nested(*fields):
    inner = defstruct("Inner", fields, frozen=True)
    return "inner", inner, inner()


X, Y = ("x", int), ("y", int)
ARRAY = {"array_like": True}


@pytest.mark.parametrize(
    ("written", "read", "field"),
    [
        (form(X), form(X, (*Y, 0)), None),
        (form(X, Y), form(Y), None),
        (form(X, Y), form(Y, X), None),
        (form(X, **ARRAY), form(X, (*Y, 0), **ARRAY), None),
        (form(X, **ARRAY), form((*Y, msgspec.field(name="x")), **ARRAY), None),
        (form(X), form((*Y, msgspec.field(name="x"))), None),
        (form(("x", Annotated[int, msgspec.Meta(ge=0, lt=2**53)])), form(("x", float | None)), None),
        (form((*X, 0)), form(("x", Decimal, Decimal(0))), None),
        (form((*X, 0)), form(X), None),
        (form(X), form((*X, 5)), None),
        (form(nested((*X, 0))), form(nested((*X, 0), (*Y, 0))), None),
        (form(("x", Side)), form(("x", str)), None),
        (form(("x", Card)), form(("x", Card | Cash)), None),
        (form(("x", list[int])), form(("x", tuple[int, ...])), None),
        pytest.param(form(X), form(X, Y), "M.y", id="new required"),
        pytest.param(form(X), form((*Y, 0)), "M.y", id="renamed"),
        pytest.param(form(X), form(("y", int | None, None)), "M.y", id="renamed to optional"),
        pytest.param(form(X), form(("note", str, ""), (*Y, 0)), "M.note", id="renamed beside new"),
        pytest.param(form(X, nested()), form(nested((*X, 0))), "M.inner.x", id="moved inwards"),
        pytest.param(
            form(("x", Literal[0])),
            form(("x", Literal[0] | Annotated[int, msgspec.Meta(ge=1)])),
            "M.x",
            id="literal or range",
        ),
        pytest.param(form((*X, 0)), form((*X, 1)), "M.x", id="other default"),
        pytest.param(form(X, **ARRAY), form(Y, **ARRAY), "M.y", id="renamed in array"),
        pytest.param(
            form(X, Y),
            form((*X, msgspec.field(name="y")), (*Y, msgspec.field(name="x"))),
            "M",
            id="swapped names",
        ),
        pytest.param(form(X), form(("x", float | Decimal)), "M.x", id="int to float"),
        pytest.param(form(X, Y, **ARRAY), form(Y, X, **ARRAY), "M.y", id="swapped in array"),
        pytest.param(form(X), form(X, **ARRAY), "M", id="map to array"),
        pytest.param(form(X, Y), form(X, forbid_unknown_fields=True), "M.y", id="forbidden"),
        pytest.param(form((*X, 0), omit_defaults=True), form(X), "M.x", id="omitted default"),
        pytest.param(form((*X, 0), omit_defaults=True), form((*X, 1)), "M.x", id="other omitted default"),
        pytest.param(form(("x", int | UnsetType, UNSET)), form(X), "M.x", id="unset"),
        pytest.param(form(("x", int | None)), form(X), "M.x", id="none"),
        pytest.param(form(("x", Decimal)), form(("x", float)), "M.x", id="decimal to float"),
        pytest.param(form(("x", Side)), form(("x", Literal["buy"])), "M.x", id="fewer members"),
        pytest.param(form(("x", Card | Cash)), form(("x", Card)), "M.x", id="fewer tags"),
        pytest.param(form(X), form(("x", Annotated[int, msgspec.Meta(ge=0)])), "M.x", id="narrower range"),
        pytest.param(form(("x", list[Box[int]])), form(("x", list[Box[str]])), "M.x[].item", id="generic"),
    ],
)
def test_a_change_is_compatible_or_names_its_field(written, read, field):
    found = differences(written, read)
    assert (found[0].field if found else None) == field
    if found:
        expect(found[0].text, numbers=True)


def tagged(name, tag):
    return msgspec.defstruct(name, [("cents", int)], tag=tag)


SIZE, ENTRY = enum.IntEnum("Size", "SMALL LARGE"), tagged("Credit", "c") | tagged("Debit", "d")


@pytest.mark.parametrize(
    ("written", "read", "differs"),
    [
        pytest.param(SIZE, enum.IntEnum("Size", "LARGE SMALL"), True, id="swapped numbers"),
        pytest.param(
            list[SIZE], list[enum.IntEnum("Size", "TINY SMALL LARGE") | None], True, id="shifted numbers"
        ),
        pytest.param(SIZE, enum.IntEnum("Size", "SMALL BIG HUGE"), False, id="renamed member"),
        pytest.param(Side, enum.Enum("Side", {"BUY": "sell", "SELL": "buy"}), True, id="swapped texts"),
        pytest.param(ENTRY, tagged("Credit", "d") | tagged("Debit", "c"), True, id="swapped tags"),
        pytest.param(
            ENTRY, msgspec.defstruct("Credit", [], tag="c", tag_field="kind"), True, id="other tag field"
        ),
        pytest.param(ENTRY, tagged("Entry", False), True, id="no tag"),
        pytest.param(
            ENTRY,
            tagged("Credit", "c") | tagged("Charge", "d") | tagged("Fee", "f"),
            False,
            id="renamed class",
        ),
    ],
)
def test_a_value_that_is_decoded_with_another_meaning_is_a_silent_difference(written, read, differs):
    found = differences(*(describe(msgspec.defstruct("M", [("x", one)])) for one in (written, read)))
    assert all(one.is_silent for one in found)
    assert bool(found) == differs
    if found:
        expect(found[0].text, numbers=True)
