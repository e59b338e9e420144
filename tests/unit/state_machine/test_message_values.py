"""Every type that a message may hold keeps its meaning in an export, and in the JSON of `log dump` and `trace`."""

import dataclasses
import enum
import json
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, TypedDict
from uuid import UUID, uuid4

import msgspec
import pyarrow.parquet as pq
import pytest
from msgspec import UNSET, Meta, UnsetType
from sequencer._native import LogWriter
from sequencer.cli.app import run
from sequencer.state_machine import message
from sequencer.types import FrameKind
from support.logs.builder import LogBuilder

WALL = datetime.fromisoformat("2026-07-01T09:30:00")
BERLIN = timezone(timedelta(hours=2))
Naive = Annotated[datetime, Meta(tz=False)]


class Rights(enum.Flag):
    READ = 1
    WRITE = 2


class Limit(msgspec.Struct, tag=True):
    cents: int | UnsetType = UNSET
    until: Naive | None = None


class Market(msgspec.Struct, tag=True):
    pass


class Pair(NamedTuple):
    left: int
    right: float


class Named(TypedDict):
    price: Decimal


@dataclasses.dataclass
class Data:
    day: date


def write(directory, monkeypatch, kind, value):
    """Write a log with one message whose field `it` has this type and value. Return the options that read it."""
    struct = msgspec.defstruct("Held", [("it", kind, UNSET)], frozen=True, module=__name__)
    monkeypatch.setitem(globals(), "Held", message(schema=1)(struct))
    built = LogBuilder()
    built.add(FrameKind.MESSAGE, msgspec.msgpack.encode(struct(value)), schema=(1, 1))
    writer = LogWriter(directory / "log", str(uuid4()), 0, 0)
    writer.append(built.data)
    writer.finish()
    monkeypatch.chdir(directory)
    return [f"--types={__name__}:Held", "--log", "."]


@pytest.mark.parametrize(
    ("kind", "value", "in_table", "in_json"),
    [
        (Naive, WALL, WALL, "2026-07-01T09:30:00"),
        (datetime, WALL.replace(tzinfo=BERLIN), WALL.replace(hour=7, tzinfo=UTC), "2026-07-01T07:30:00Z"),
        (time, time(9, 30, tzinfo=BERLIN), "09:30:00+02:00", "09:30:00+02:00"),
        (timedelta, timedelta(microseconds=-1), timedelta(microseconds=-1), "-PT0.000001S"),
        (int | UnsetType, UNSET, None, None),
        (Decimal | UnsetType, UNSET, None, None),
        (
            list[Limit],
            [Limit(until=WALL)],
            [{"cents": None, "until": WALL}],
            [{"type": "Limit", "until": WALL.isoformat()}],
        ),
        (Limit | Market, Market(), '{"type":"Market"}', {"type": "Market"}),
        (Annotated[int, Meta(gt=0)], 2**64 - 1, 2**64 - 1, 2**64 - 1),
        (float, float("-inf"), float("-inf"), "-Infinity"),
        (Pair, Pair(1, float("nan")), '[1,"NaN"]', [1, "NaN"]),
        (Decimal, Decimal("0.10"), Decimal("0.1"), "0.10"),
        (UUID, UUID(int=1), str(UUID(int=1)), str(UUID(int=1))),
        (bytearray, bytearray(b"\xff"), b"\xff", "/w=="),
        (Rights, Rights(0), "0", 0),
        (Rights, Rights(3), "READ|WRITE", 3),
        (Literal[2, 10], 10, 10, 10),
        (Literal[1, "1"], "1", '"1"', "1"),
        (dict[tuple[int, str], bool], {(1, "a"): True}, r'{"[1,\"a\"]":true}', {'[1,"a"]': True}),
        (dict[bool | None, int], {None: 1, True: 2}, '{"null":1,"true":2}', {"null": 1, "true": 2}),
        (Named, {"price": Decimal("1.50")}, '{"price":"1.50"}', {"price": "1.50"}),
        (Data, Data(WALL.date()), '{"day":"2026-07-01"}', {"day": "2026-07-01"}),
        (frozenset[int], frozenset({4}), "[4]", [4]),
        (msgspec.Raw, msgspec.Raw(b"\x92\x01\xc0"), "[1,null]", [1, None]),
        (Any, msgspec.msgpack.Ext(3, b"\xff"), '{"code":3,"data":"/w=="}', {"code": 3, "data": "/w=="}),
    ],
)
def test_a_value_keeps_its_meaning(tmp_path, monkeypatch, capsys, kind, value, in_table, in_json):
    options = write(tmp_path, monkeypatch, kind, value)
    assert run(["log", "export", *options, "out.parquet"]) == 0
    assert pq.read_table("out.parquet")["it"].to_pylist() == [in_table]
    capsys.readouterr()
    assert run(["log", "dump", options[0], "--log", ".", "--from=72", "-ojson"]) == 0
    assert json.loads(capsys.readouterr().out)["message"] == {"it": in_json}
    assert run(["trace", "72", *options, "-ojson"]) == 0
    assert json.loads(capsys.readouterr().out)["root"]["message"] == {"it": in_json}


@pytest.mark.parametrize(
    ("kind", "value", "advised", "advice"),
    [
        (datetime, WALL, Naive, "tz=False"),
        (list[datetime], [WALL], list[Naive], "tz=False"),
        (int, 2**63, Annotated[int, Meta(ge=0)], "ge=0"),
        (timedelta, timedelta.max, Any, "Any"),
    ],
)
def test_a_value_that_does_not_fit_is_refused(tmp_path, monkeypatch, capsys, kind, value, advised, advice):
    assert run(["log", "export", *write(tmp_path / "one", monkeypatch, kind, value), "out.parquet"]) == 1
    error = capsys.readouterr().err
    assert "Held.it" in error and advice in error
    assert run(["log", "export", *write(tmp_path / "two", monkeypatch, advised, value), "out.parquet"]) == 0
