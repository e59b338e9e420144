"""The native codec of flat types gives the bytes and the values of `msgspec`, or leaves the work to it.

Input: values at the borders of msgpack's forms, in fields of any type; and payloads with one byte changed.
"""

import contextlib
import enum
import math
from decimal import Decimal
from typing import Annotated, Any, Literal

import msgspec
import pytest
from msgspec.msgpack import Decoder, encode
from sequencer._decimals import AMOUNT_PLACES_MAX, AMOUNT_WHOLE_DIGITS_MAX
from sequencer._native import TableMapping
from sequencer.state_machine import PoisonError, StateMachine, handles
from sequencer.state_machine._flat import flat_codec
from sequencer.testing import MemoryLog
from support.expected import expect_error
from support.machines.tables import Done, Refused

Side, Word = enum.IntEnum("Side", {"BUY": 1, "SELL": 300}), enum.StrEnum("Word", {"A": "a"})
SIZES = (0, 1, 31, 32, 255, 256, 65535)
BORDERS = [
    (sign << bits) + step for sign in (1, -1) for bits in (0, 5, 7, 8, 15, 16, 31, 32) for step in (-1, 0)
]
USUAL = {
    int: [*BORDERS, 2**63 - 1, -(2**63)],
    float: [0.0, -0.0, 1.5, math.inf],
    str: ["é" * 16, "\0😀", *("a" * size for size in SIZES)],
    bytes: [*map(bytes, SIZES)],
    bool: [False, True],
    Side: [*Side],
    Word | None: [Word.A, None],
    Literal[1, 2] | float: [1, 1.0],
    int | str | None: [1, "a", None],
    int | float: [1, 1.0],
    Decimal: [*map(Decimal, ("0", "-0.00", "1.50", "0.000001", "9" * 15 + "." + "9" * 15))],
    Decimal | None: [Decimal(-7), None],
}
VALUES = [one for some in USUAL.values() for one in some]
VALUES += [2**64 - 1, 2**64, math.nan, "\ud800", "a" * 65536, bytes(65536), bytearray(1), msgspec.UNSET]
VALUES += [*map(Decimal, ("NaN", "-Infinity", "1E+3", "1E-7")), "1.", ".5", "-", "1.2.3", "007", " 1", "1_0"]
UNUSUAL = object()


def encoded(kind, value):
    return flat_codec(kind).encode_or(lambda _: UNUSUAL, value)


def decoded(kind, payload):
    writer, reader = TableMapping(), TableMapping()
    writer._bind((b"i", False), bytes, bytes, None)
    reader._bind((b"i", False), bytes, lambda _: UNUSUAL, flat_codec(kind))
    writer[0] = payload
    reader._load(writer._rows())
    return reader[0]


def check_decoding(kind, payload):
    if (found := decoded(kind, payload)) is not UNUSUAL:
        assert repr(found) == repr(Decoder(kind).decode(payload))


@pytest.mark.parametrize("field", USUAL, ids=str)
@pytest.mark.parametrize("options", [None, {"tag": 7, "rename": "upper"}, {"array_like": True, "tag": "t"}])
def test_values_agree_with_msgspec(field, options):
    kind = field if options is None else msgspec.defstruct("Row", [("a", field), ("b", int, 0)], **options)
    make = (lambda value: value) if options is None else kind
    for value in map(make, USUAL[field]):
        assert encoded(kind, value) == encode(value)
        assert decoded(kind, encode(value)) == value
    for value in map(make, VALUES):
        if (payload := encoded(kind, value)) is not UNUSUAL:
            assert (payload, Decoder(kind).decode(payload)) == (encode(value), value)
        with contextlib.suppress(OverflowError, UnicodeEncodeError, TypeError):
            payload = encode(value)
        if payload is not UNUSUAL:
            check_decoding(kind, payload)


@pytest.mark.parametrize(
    "text", ["1" * (AMOUNT_WHOLE_DIGITS_MAX + 1), "0." + "1" * (AMOUNT_PLACES_MAX + 1), "1E+99"]
)
def test_a_decimal_that_a_rule_may_refuse_is_left_to_the_checks(text):
    assert encoded(Decimal, Decimal(text)) is decoded(Decimal, encode(text)) is UNUSUAL


class Row(msgspec.Struct):
    a: int
    b: str | None
    c: bytes = b"1"


def test_damaged_payloads_agree_with_msgspec():
    whole = encode(Row(-300, "é"))
    for at in range(len(whole) + 1):
        check_decoding(Row, whole[:at])
        for byte in range(256):
            check_decoding(Row, whole[:at] + bytes([byte]) + whole[at + 1 :])


@pytest.mark.parametrize("count", [1, 12, 13])
@pytest.mark.parametrize("kw_only", [False, True])
def test_inherited_fields_keep_their_order(count, kw_only):
    base = msgspec.defstruct("Base", [("a", int, 1), ("b", int, 2), ("c", int, 3)], kw_only=kw_only)
    kind = msgspec.defstruct(
        "Wide", [("b", str, ""), *((f"f{at}", int, at) for at in range(count))], bases=(base,)
    )
    assert encoded(kind, kind()) == encode(kind())
    assert encoded(base, kind(b=2)) is UNUSUAL
    check_decoding(kind, encode(kind()))


def test_a_deleted_field_is_left_to_msgspec():
    row = Row(1, "")
    del row.b
    assert encoded(Row, row) is UNUSUAL


@pytest.mark.parametrize(
    "options",
    [{"omit_defaults": True}, *({"namespace": {name: print}} for name in ("__eq__", "__post_init__"))],
)
def test_a_class_with_rules_of_its_own_is_not_flat(options):
    assert flat_codec(msgspec.defstruct("Own", [("a", int, 0)], **options)) is None


@pytest.mark.parametrize("kind", [int | Annotated[int, msgspec.Meta(ge=5)], Side | Any], ids=str)
def test_a_union_is_flat_only_if_all_members_are(kind):
    assert flat_codec(kind) is None


def test_an_invalid_output_is_refused_behind_valid_ones():
    class Sender(StateMachine):
        @handles(Done)
        def send(self, done, ctx):
            ctx.emit(Refused(done.key or 1))

    log = MemoryLog()
    log.start(Sender)
    log.publish(Done("a"))
    with expect_error(PoisonError):
        log.publish(Done(""))
