"""A recorded log as Arrow and Parquet: column types, several classes, old versions and undecodable messages."""

import enum
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from uuid import uuid4

import msgspec
import pyarrow.parquet as pq
import pytest
from sequencer._native import LogWriter
from sequencer._problems import problem_of
from sequencer.cli.app import run
from sequencer.errors import RejectedError
from sequencer.replay import RecordedLog
from sequencer.replay._columns import Columns
from sequencer.replay.catalogues import require_known
from sequencer.state_machine import message, upcast
from sequencer.types import FrameKind, Position, Term
from support.expected import expect
from support.logs.builder import LogBuilder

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
    return write_log(tmp_path, msgspec.msgpack.encode(Order(())), 2)


def write_log(tmp_path: Path, last: bytes, version: int) -> RecordedLog:
    built, encode = LogBuilder(), msgspec.msgpack.encode
    built.add(FrameKind.MESSAGE, encode(Close()), schema=(2, 1))
    built.add(FrameKind.MESSAGE, encode(Fill(Decimal("0.10"))), schema=(1, 1))
    built.message()
    built.time_ns += 999
    built.add(FrameKind.OUTPUT, encode(Order((), Side.BUY, tags={"ü": 1})), schema=(1, 2), source=7, cause=72)
    built.add(FrameKind.MESSAGE, last, schema=(1, version))
    writer = LogWriter(tmp_path / "log", str(uuid4()), Position(0), Term(0))
    writer.append(built.data)
    writer.finish()
    return RecordedLog(tmp_path)


def test_one_class_has_a_column_for_each_field(log: RecordedLog) -> None:
    assert log.to_arrow(Order).drop_columns(["position", "time"]).to_pydict() == {
        "cause": [0, 72, 0],
        "source_id": [0, 7, 0],
        "fills": [[{"price": Decimal("0.10")}], [], []],
        "side": [None, "BUY", None],
        "message.time": [NOON, NOON, NOON],
        "tags": [None, '{"ü":1}', None],
    }


@pytest.mark.parametrize(
    ("value", "places", "fits"),
    [
        ("-" + "9" * 20 + "." + "9" * 18, 18, True),
        ("1." + "0" * 60, 18, True),
        ("1E+3", 0, True),
        ("1E-19", 18, False),
        ("1E+20", 18, False),
        ("0.125", 2, False),
        ("NaN", 18, False),
        ("-Infinity", 18, False),
    ],
)
def test_a_decimal_keeps_its_value_or_the_export_fails(value: str, places: int, fits: bool) -> None:
    fills = [Fill(Decimal(value))]
    assert Columns(Fill, None).of(fills)["price"].to_pylist() == [str(Decimal(value))]
    if fits:
        assert Columns(Fill, places).of(fills)["price"].to_pylist() == [Decimal(value)]
    else:
        with pytest.raises(RejectedError, match=r"Fill\.price.*`--decimal-places`"):
            Columns(Fill, places).of(fills)


@pytest.mark.parametrize(("places", "kind"), [("2", "decimal128(38, 2)"), ("text", "string"), ("39", None)])
def test_the_command_chooses_the_column_for_decimals(log: RecordedLog, places: str, kind: str | None) -> None:
    file = log.path / "orders.parquet"
    words = ["log", "export", "--types", f"{__name__}:Order", "--log", str(log.path), str(file)]
    assert run([*words, "--decimal-places", places]) == (0 if kind else 2)
    assert not kind or f"price: {kind}" in str(pq.read_schema(file).field("fills").type)


def test_messages_that_may_be_committed_fail_the_export(log: RecordedLog) -> None:
    log.committed, file = log.to_arrow(Order)["position"][-1].as_py(), log.path / "orders.parquet"
    with pytest.raises(RejectedError) as raised:
        log.to_parquet(file, Order)
    problem = problem_of(raised.value)
    assert (problem.code, problem.facts["messages"], file.exists()) == ("export_incomplete", 1, False)
    assert log.to_parquet(file, Order, until=problem.facts["position"]) == 2


def test_a_module_is_exported_in_the_order_of_the_log(log: RecordedLog, tmp_path: Path) -> None:
    words = ["log", "export", "--types", __name__, "--log", str(tmp_path)]
    assert run([*words, str(tmp_path / "all.parquet")]) == 0
    table = pq.read_table(tmp_path / "all.parquet")
    assert table["type"].to_pylist() == ["Close", "Order", "Order", "Order"]
    assert table.flatten()["Order.side"].to_pylist() == [None, None, "BUY", None]
    assert run([*words, str(tmp_path / "missing" / "all.parquet")]) == 1


@pytest.mark.parametrize(
    ("payload", "version"),
    [
        pytest.param(b"\xc1", 2, id="no msgpack"),
        pytest.param(msgspec.msgpack.encode([[]]), 3, id="a newer version"),
        pytest.param(msgspec.msgpack.encode([[], None, NOON, None, "JPY"]), 2, id="a further field"),
        pytest.param(msgspec.msgpack.encode([[{"price": "1", "currency": "JPY"}]]), 2, id="an inner field"),
        pytest.param(
            msgspec.msgpack.encode({"price": "1", "currency": "JPY"}), 1, id="a field before the upcaster"
        ),
    ],
)
def test_a_missing_value_fails_the_export_and_the_advice_leaves_out_only_that_message(
    tmp_path, capsys, payload, version
):
    write_log(tmp_path, payload, version)
    file, before = tmp_path / "orders.parquet", set(tmp_path.iterdir())
    words = ["log", "export", f"--types={__name__}:Order", f"--log={tmp_path}", str(file), "-ojson"]
    assert run(words) == 1
    problem = msgspec.json.decode(capsys.readouterr().err.splitlines()[0])["problem"]
    assert (problem["code"], set(tmp_path.iterdir())) == ("export_incomplete", before)
    for option, fact, rows in (("--to", "position", 2), ("--from", "end", 0)):
        assert run([*words, option, str(problem["facts"][fact])]) == 0
        assert len(pq.read_table(file)) == rows


def test_an_export_of_all_messages_needs_a_class_for_each_schema(log):
    schemas = {one.schema_id for part in log.stream(Position(0)) for one in part.decode()} - {0}
    require_known(log, schemas, Position(0), None)
    for missing in schemas:
        with pytest.raises(RejectedError) as raised:
            require_known(log, schemas - {missing}, Position(0), None)
        assert problem_of(raised.value).facts["schema"] == missing
    assert {1, 2} <= schemas


def test_a_message_from_before_a_new_field_gets_its_default(tmp_path):
    assert (
        write_log(tmp_path, msgspec.msgpack.encode([[]]), 2).to_arrow(Order)["message.time"][2].as_py()
        == NOON
    )


def test_the_type_names_the_column_also_if_classes_share_a_name(log):
    table = log.to_arrow(message(schema=2)(msgspec.defstruct("Order", [], frozen=True, module="json")), Order)
    assert table["type"].to_pylist() == ["Order", "Order_1", "Order_1", "Order_1"]
    assert "Order_1" in table.column_names


@pytest.mark.parametrize("name", ["day-18:30.parquet", "file:day", "C# 100%?.parquet", "x" * 255])
def test_an_export_has_any_name_and_replaces_an_earlier_one(log, tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    assert [log.to_parquet(name, one) for one in (Order, Close)] == [3, 1]
    with Path(name).open("rb") as file:
        assert len(pq.read_table(file)) == 1


def test_an_export_destroys_no_other_file(log, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("ledger.py").write_text("my code")
    Path("out.parquet.incomplete").write_text("my notes")
    pq.write_table(log.to_arrow(Order).select(["side"]), "report.parquet")
    before = {one: one.read_bytes() for one in Path().iterdir() if one.is_file()}
    words = ["log", "export", "--types", __name__, "--log", "."]
    for name in ("ledger.py", "report.parquet", "log", "."):
        assert run([*words, name]) == 1
        expect(capsys.readouterr().err)
    assert run([*words, "out.parquet"]) == 0
    assert {one: one.read_bytes() for one in before} == before


def test_times_in_microseconds_become_datetimes_without_pandas(log):
    exact = [one.value for one in log.to_arrow(Order)["time"]]
    assert any(one % 1000 for one in exact)
    rows = log.to_arrow(Order, time_unit="us").to_pylist()
    assert [round(row["time"].timestamp() * 1e6) for row in rows] == [one // 1000 for one in exact]
