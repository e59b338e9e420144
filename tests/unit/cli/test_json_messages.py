"""Messages that people write as JSON: what is read, and what the refusals say."""

import itertools
import json
import re
from decimal import Decimal
from typing import Annotated, Literal

import msgspec
import pytest
import typer
from sequencer._problems import problem_of
from sequencer.cli.input_lines import join_objects
from sequencer.cli.json_messages import parse_message
from sequencer.errors import FailedError
from sequencer.state_machine.json_values import json_fields
from support.expected import expect


class Leg(msgspec.Struct, frozen=True, omit_defaults=True, tag="leg"):
    symbol: str
    limit: int = 0


class Order(msgspec.Struct, frozen=True, array_like=True):
    legs: tuple[Leg, ...] = ()
    by_day: dict[int, Leg | None] = {}
    price: Decimal = Decimal(0)
    count: int = 0


def test_fields_are_read_at_every_depth():
    text = '{"legs": [{"type": "leg", "symbol": "[{", "limit": 0}], "by_day": {"7": {"symbol": "Y"}}, "price": 0.10}'
    order = parse_message(Order, text)
    assert order == Order((Leg("[{"),), {7: Leg("Y")}, Decimal("0.10"))
    assert str(order.price) == "0.10"


def refusal(text):
    with pytest.raises(typer.BadParameter) as raised:
        parse_message(Order, text)
    return raised.value.message


MISTAKES = {
    "field in a list": '{"legs": [{"symbol": "X", "limt": 500}]}',
    "field in a dict": '{"by_day": {"7": {"symbol": "X", "limt": 5}}}',
    "field": '{"lgs": []}',
    "repeated field": '{"legs": [{"symbol": "X", "limit": 1, "limit": 2}]}',
    "digits": '{"count": ' + 5000 * "9" + "}",
    "depth": '{"legs":' + 5000 * "[" + 5000 * "]" + "}",
    "list": '[{"count": 1}]',
    "nan": '{"price": NaN}',
    "number": "7",
    "no-break space": '{"count":\xa01}',
    "curly quotes": "{\u201ccount\u201d: 1}",
    "two objects": '{"count": 1} {"count": 2}',
    "no end": '{"count": 1',
    "latin-1": b'{"legs": [{"symbol": "Z\xfcrich"}]}',
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_refusal_names_the_mistake(mistake):
    expect(refusal(MISTAKES[mistake]), numbers=True)


def test_a_refusal_passes_on_the_complaint_of_the_encoder_and_the_place_of_the_parser():
    assert "serialize int" in refusal('{"count": 18446744073709551616}')
    assert re.search(r"\b2\D+13\b", refusal('{\n  "count": 1,\n}'))


class Sample(msgspec.Struct, frozen=True):
    value: float | None = 0.0
    name: str | int | None = ""
    count: int = 0


class Series(msgspec.Struct, frozen=True):
    top: Annotated[float, msgspec.Meta(ge=0)] = 0.0
    samples: tuple[Sample, ...] = ()
    by_level: dict[float, float] = {}
    either: float | str = ""
    limit: float | Literal["none"] = "none"


def test_floats_that_are_not_finite_are_read_as_they_are_printed():
    inf = float("inf")
    samples = (Sample(float("nan"), "NaN", 1), Sample(None, "null"), Sample(1.0, "5"))
    series = Series(inf, samples, {1.5: -inf, inf: 2.0}, "NaN", inf)
    assert repr(parse_message(Series, json.dumps(json_fields(series)))) == repr(series)


@pytest.mark.parametrize(
    "given",
    [
        {"top": "1.5"},
        {"top": "-Infinity"},
        {"samples": [{"value": "NaN", "count": "1"}]},
        {"samples": [{"value": "NaN", "count": 1.0}]},
        {"samples": [{"count": "NaN"}]},
    ],
)
def test_no_other_text_is_read_as_a_number(given):
    with pytest.raises(typer.BadParameter, match="Series"):
        parse_message(Series, json.dumps(given))


@pytest.mark.parametrize("indent", [None, 0, 2, "\t"])
def test_objects_are_found_however_they_are_indented_and_arrive(indent):
    value = {"legs": [{"symbol": '}"]\\'}, {"symbol": "{"}]}
    lines = [b"", *json.dumps(value, indent=indent).encode().split(b"\n")] * 2
    for batches in ([lines], [[line] for line in lines]):
        found = [(first, json.loads(text)) for batch in join_objects(batches) for first, text in batch]
        assert found == [(2, value), (2 + len(lines) // 2, value)]


def test_an_object_without_its_end_is_not_awaited_for_ever():
    assert next(join_objects([[b'{"count": 1', b'{"count": 2}']])) == [
        (1, b'{"count": 1'),
        (2, b'{"count": 2}'),
    ]
    with pytest.raises(FailedError) as raised:
        list(join_objects(itertools.repeat([b"[" + 100_000 * b" "], 1000)))
    assert (problem_of(raised.value).code, problem_of(raised.value).facts) == ("invalid_input", {"line": 1})
