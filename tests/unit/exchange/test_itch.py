"""Reading ITCH 5.0, and converting it to commands.

Input: bytes from the project's own writer, handwritten layouts, and damaged data. Recorded days are large and belong to
others, so the repository has none; the tests generate a small one.
"""

import gzip
import io
import struct
import zlib
from pathlib import Path

import pytest
from exchange.itch import (
    DamagedError,
    FormatError,
    ItchError,
    ItchReader,
    SoundPart,
    TruncatedError,
    open_itch,
)
from exchange.itch_commands import MAKER, TAKER, Converter
from exchange.itch_messages import (
    AddOrder,
    Message,
    OrderCancel,
    OrderDelete,
    OrderExecuted,
    OrderExecutedWithPrice,
    OrderReplace,
    StockDirectory,
    SystemEvent,
    Trade,
    write_record,
)
from exchange.matching import Matching
from exchange.messages import ExecutionReport, NewOrder, Rejected, ReplaceOrder, Why
from exchange.risk import Risk
from hypothesis import given
from hypothesis import strategies as st
from sequencer.testing import MemoryLog
from support.expected import expect, expect_error

STOCK = StockDirectory(7, 0, 1, "ABCD", "Q", "N", 100, "N", "C", "Z", "P", "N", "N", "1", "N", 0, "N")
DAY: list[Message] = [
    SystemEvent(0, 0, 0, "O"),
    STOCK,
    AddOrder(7, 0, 10, 100, "B", 300, "ABCD", 99_0000),
    AddOrder(7, 0, 11, 101, "S", 200, "ABCD", 101_0000),
    AddOrder(7, 0, 12, 102, "S", 100, "ABCD", 101_0000, "MMKR"),
    OrderExecuted(7, 0, 13, 101, 150, 1),
    OrderCancel(7, 0, 14, 100, 100),
    OrderReplace(7, 0, 15, 102, 103, 120, 102_0000),
    OrderExecutedWithPrice(7, 0, 16, 101, 50, 2, "Y", 100_5000),
    Trade(7, 0, 17, 0, "B", 10, "ABCD", 100_0000, 3),
    OrderExecuted(7, 0, 18, 103, 20, 4),
    OrderDelete(7, 0, 19, 103),
    SystemEvent(0, 0, 20, "C"),
]
BYTES = b"".join(map(write_record, DAY))
END_OF_SESSION = b"\x00\x00"
ITCH_4_1 = (
    b"\x00\x05T\x00\x00\x62\x70\x00\x06S\x00\x00\x00\x7bO\x00\x14R\x00\x00\x00\x05AAPL    QN\x00\x00\x00dN"
)
"""The current second, the start of messages, and a stock."""
WEB_PAGE = b"<!DOCTYPE html>\n<html><head><title>404 Not Found</title></head></html>\n"


def read(data: bytes) -> list[Message]:
    return list(ItchReader(io.BytesIO(data)))


def refusal_of(data: bytes) -> tuple[ItchReader, ItchError | None]:
    """Read and convert messages to the end or to the first error; return the reader and that error."""
    reader = ItchReader(io.BytesIO(data))
    try:
        for _ in Converter().commands(reader):
            pass
    except ItchError as error:
        return reader, error
    return reader, None


def test_an_order_is_laid_out_as_the_specification_says() -> None:
    body = b"A" + struct.pack(">HH", 7, 5) + (34_200_000_000_000).to_bytes(6, "big")
    body += struct.pack(">QcI8sI", 2**40, b"S", 300, b"ABCD    ", 1_234_500)
    assert len(body) == 36
    record = struct.pack(">H", len(body)) + body
    expected = AddOrder(7, 5, 34_200_000_000_000, 2**40, "S", 300, "ABCD", 1_234_500)
    assert read(record) == [expected]
    assert write_record(expected) == record


@pytest.mark.parametrize(
    ("message", "length"),
    [
        *((DAY[0], 12), (STOCK, 39), (DAY[2], 36), (DAY[4], 40), (DAY[5], 31), (DAY[8], 36)),
        *((DAY[6], 23), (DAY[11], 19), (DAY[7], 35), (DAY[9], 44)),
    ],
)
def test_messages_are_as_long_as_the_specification_says(message: Message, length: int) -> None:
    record = write_record(message)
    assert int.from_bytes(record[:2], "big") == length == len(record) - 2
    assert read(record) == [message]


def test_others_are_counted_and_passed_over() -> None:
    other = struct.pack(">H", 25) + b"H" + bytes(24)
    reader = ItchReader(io.BytesIO(other + BYTES + other))
    assert list(reader) == DAY
    assert reader.skipped == {"H": 2}
    assert (reader.records, reader.offset) == (len(DAY) + 2, len(BYTES) + 54)


@pytest.mark.parametrize("is_compressed", [False, True])
def test_files_may_be_compressed(tmp_path: Path, is_compressed: bool) -> None:
    path = tmp_path / "day"
    path.write_bytes(gzip.compress(BYTES) if is_compressed else BYTES)
    with open_itch(path) as file:
        assert list(ItchReader(file)) == DAY


@pytest.mark.parametrize("days", [1, 2])
def test_a_session_ends_with_a_record_without_a_message(days: int) -> None:
    reader = ItchReader(io.BytesIO((BYTES + END_OF_SESSION) * days))
    assert list(reader) == DAY * days
    assert (reader.records, reader.offset) == (len(DAY) * days, (len(BYTES) + 2) * days)


@pytest.mark.parametrize("days", [1, 5000])
def test_everything_before_the_cut_of_a_compressed_file_is_read(tmp_path: Path, days: int) -> None:
    path = tmp_path / "day.gz"
    cut = gzip.compress(BYTES * days)[:-20]
    path.write_bytes(cut)
    left = zlib.decompressobj(wbits=31).decompress(cut)
    with open_itch(path) as file:
        reader = ItchReader(file)
        part = SoundPart(reader)
        messages = list(part)
    assert isinstance(part.error, TruncatedError)
    expect(part.error)
    assert messages == (DAY * days)[: len(messages)]
    # Only the start of one record is left.
    assert 0 <= len(left) - reader.offset < 50


def test_a_file_without_a_sound_record_is_refused() -> None:
    with pytest.raises(TruncatedError):
        list(SoundPart(ItchReader(io.BytesIO(BYTES[:5]))))


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(b"", id="empty"),
        pytest.param(ITCH_4_1, id="ITCH 4.1"),
        pytest.param(ITCH_4_1[:15], id="ITCH 4.0"),
        pytest.param(WEB_PAGE, id="web page"),
        pytest.param(b"\xef\xbb\xbf\r\n" + WEB_PAGE, id="web page with BOM"),
        pytest.param(WEB_PAGE.decode().encode("utf-16"), id="web page in UTF-16"),
        pytest.param(b'<?xml version="1.0"?><Error><Code>AccessDenied</Code></Error>', id="XML"),
        pytest.param("time;price\r\n34200,01;1000 €\r\n".encode("cp1252"), id="text"),
        pytest.param(b"PK\x03\x04" + BYTES, id="ZIP"),
        pytest.param(gzip.compress(gzip.compress(BYTES)), id="gzip"),
    ],
)
@pytest.mark.parametrize("is_compressed", [False, True])
def test_other_formats_are_named(tmp_path: Path, data: bytes, is_compressed: bool) -> None:
    path = tmp_path / "day.gz"
    path.write_bytes(gzip.compress(data) if is_compressed else data)
    with expect_error(FormatError, numbers=True):
        open_itch(path)


@given(st.integers(0, len(BYTES)))
def test_a_file_that_ends_within_a_record_says_where(length: int) -> None:
    reader, error = refusal_of(BYTES[:length])
    assert BYTES[: reader.offset] == b"".join(map(write_record, DAY[: reader.records]))
    assert (error is None) == (reader.offset == length)
    if error is not None:
        assert isinstance(error, TruncatedError)
        assert (error.offset, error.records) == (reader.offset, reader.records)


@given(st.binary(max_size=200))
def test_any_bytes_are_read_or_refused(data: bytes) -> None:
    reader, error = refusal_of(data)
    assert error is not None or reader.offset == len(data)


@given(st.integers(0, len(BYTES) - 1), st.integers(0, 255))
def test_a_changed_byte_is_read_or_refused(at: int, value: int) -> None:
    _, error = refusal_of(BYTES[:at] + bytes([value]) + BYTES[at + 1 :])
    assert error is None or error.offset <= len(BYTES)


@pytest.mark.parametrize(
    "record",
    [
        pytest.param(b"\x00\x0c\x01" + bytes(11), id="type"),
        pytest.param(b"\x00\x02AA", id="length"),
        pytest.param(write_record(DAY[2]).replace(b"ABCD", b"\xff\xff\xff\xff"), id="stock"),
        pytest.param(write_record(DAY[2]).replace(b"B\x00\x00\x01", b"X\x00\x00\x01"), id="side"),
    ],
)
def test_damage_is_named(record: bytes) -> None:
    with expect_error(DamagedError, numbers=True) as caught:
        read(BYTES + record)
    assert (caught.value.offset, caught.value.records) == (len(BYTES), len(DAY))


def test_a_day_becomes_commands_that_lead_to_the_same_book() -> None:
    log = MemoryLog()
    risk, matching = log.start(Risk, service=5), log.start(Matching, service=6)
    converter = Converter()
    for command in converter.commands(DAY):
        log.publish(command)
    assert not [it for it in risk.outputs if isinstance(it, Rejected)]
    reports = [it for it in matching.outputs if isinstance(it, ExecutionReport)]
    trades = [(it.last_quantity, it.last_price) for it in reports if it.account == TAKER]
    assert trades == [(150, 101_0000), (50, 101_0000), (20, 102_0000)]
    assert not [it for it in reports if it.why is Why.REMAINDER]
    orders = matching.machine(Matching).orders
    assert [(it.account, it.price, it.leaves) for it in orders.values()] == [(MAKER, 99_0000, 200)]
    expect(sorted(converter.passed_over.items()), numbers=True)
    log.check()


def test_what_the_file_never_told_is_counted() -> None:
    converter = Converter(stocks=["WXYZ"])
    commands = list(converter.commands(DAY))
    assert not [it for it in commands if isinstance(it, NewOrder | ReplaceOrder)]
    expect(sorted(converter.passed_over.items()), numbers=True)
