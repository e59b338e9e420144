"""A recorded log as Arrow and Parquet: column types, several classes, old versions and undecodable messages."""

import enum
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from uuid import uuid4

import msgspec
import pyarrow.parquet as pq
import pytest
from log_builder import LogBuilder
from sequencer._native import LogWriter
from sequencer.cli.app import run
from sequencer.replay import RecordedLog
from sequencer.state_machine import message, upcast
from sequencer.types import FrameKind, Position, Term

NOON = datetime(2026, 1, 2, 12, tzinfo=UTC)


class Side(enum.IntEnum):
    BUY = 1


class Fill(msgspec.Struct, frozen=True):
    price: Decimal


@message(schema=1, version=2)
class Order(msgspec.Struct, frozen=True, array_like=True):
    fills: tuple[Fill, ...]
    side: Side | None = None
    time: datetime = NOON
    tags: dict[str, int] | None = None


@upcast(Order, from_version=1)
def from_fill(old: Fill) -> Order:
    return Order((old,))


@message(schema=2)
class Close(msgspec.Struct, frozen=True):
    pass


@pytest.fixture
def log(tmp_path: Path) -> RecordedLog:
    built, encode = LogBuilder(), msgspec.msgpack.encode
    built.add(FrameKind.MESSAGE, encode(Close()), schema=(2, 1))
    built.add(FrameKind.MESSAGE, encode(Fill(Decimal("0.10"))), schema=(1, 1))
    built.message()
    built.add(FrameKind.OUTPUT, encode(Order((), Side.BUY, tags={"ü": 1})), schema=(1, 2), source=7, cause=72)
    built.add(FrameKind.MESSAGE, b"\xc1", schema=(1, 2))
    writer = LogWriter(tmp_path / "log", str(uuid4()), Position(0), Term(0))
    writer.append(built.data)
    writer.finish()
    return RecordedLog(tmp_path)


def test_one_class_has_a_column_for_each_field(log: RecordedLog) -> None:
    assert log.to_arrow(Order).drop_columns(["position", "time"]).to_pydict() == {
        "cause": [0, 72, 0],
        "source_id": [0, 7, 0],
        "fills": [[{"price": "0.10"}], [], None],
        "side": [None, "BUY", None],
        "message.time": [NOON, NOON, None],
        "tags": [None, '{"ü":1}', None],
    }


def test_uncommitted_messages_are_left_out(log: RecordedLog) -> None:
    log.committed = Position(72)
    assert log.to_parquet(log.path / "empty.parquet", Order, Close) == 0


def test_a_module_is_exported_in_the_order_of_the_log(log: RecordedLog, tmp_path: Path) -> None:
    words = ["log", "export", "--types", __name__, "--log", str(tmp_path)]
    assert run([*words, str(tmp_path / "all.parquet")]) == 0
    table = pq.read_table(tmp_path / "all.parquet")
    assert table["type"].to_pylist() == ["Close", "Order", "Order", "Order"]
    assert table.flatten()["Order.side"].to_pylist() == [None, None, "BUY", None]
    assert run([*words, str(tmp_path / "missing" / "all.parquet")]) == 1
