"""Each kind of reader adds decimals exactly, and leaves the precision of its caller alone."""

import asyncio
from collections import deque
from datetime import timedelta
from decimal import Decimal, getcontext
from types import SimpleNamespace

import msgspec
import pytest
from sequencer.connectors.kafka import KafkaSink
from sequencer.connectors.kafka._mapping import Mapper
from sequencer.connectors.kafka._marks import Mark
from sequencer.connectors.kafka._obstacles import Obstacle
from sequencer.reader import Reader, handles
from sequencer.reader.calling import Caller
from sequencer.reader.config import make_reader
from sequencer.state_machine import message
from sequencer.testing import MemoryLog

LARGE, SMALL = Decimal(10**12), Decimal("0.000000000000000001")
SUM = Decimal("1000000000000.000000000000000001")


@message(schema=3720)
class Paid(msgspec.Struct, frozen=True):
    amount: Decimal


@message(schema=3721)
class Summed(msgspec.Struct, frozen=True):
    total: Decimal = Decimal(0)


class Plain(Reader):
    @handles(Paid)
    def paid(self, paid, delivery):
        self.total = LARGE + paid.amount


class Awaiting(Reader):
    @handles(Paid)
    async def paid(self, paid, delivery):
        self.total = LARGE + paid.amount


class Calling(Reader):
    @handles(Paid, deadline=timedelta(seconds=30), unknown=Summed)
    async def paid(self, paid, delivery) -> Summed:
        self.total = LARGE + paid.amount
        return Summed(self.total)


class Feed(KafkaSink):
    @handles(Paid)
    def paid(self, paid, delivery):
        self.total = LARGE + paid.amount


@pytest.mark.parametrize("make", [Plain, Awaiting, Calling, Feed.in_memory])
def test_a_handler_adds_exactly(make):
    log, reader, precision = MemoryLog(), make(), getcontext().prec
    log.read(reader)
    log.publish(Paid(SMALL))
    assert (reader.total, getcontext().prec) == (SUM, precision)


def test_a_constructor_adds_exactly():
    class Prepared(Plain):
        def __init__(self):
            super().__init__()
            self.total = LARGE + SMALL

    precision = getcontext().prec
    assert (make_reader(Prepared).total, getcontext().prec) == (SUM, precision)


def test_a_source_adds_exactly_and_stops_at_a_quotient_that_no_service_would_handle():
    def record(offset):
        return SimpleNamespace(
            offset=lambda: offset, partition=lambda: 0, topic=lambda: "payments", error=lambda: None
        )

    mapper = Mapper(lambda record: Paid((LARGE + SMALL) / (1, 3)[record.offset()]))
    records, mark, commands = deque(map(record, (0, 1))), Mark([("payments", "id")], []), []
    fill, failure = mapper.filler(records, mark, commands, ()), None
    while records:
        failure = asyncio.run(Caller()(fill))
    assert commands == [Paid(SUM)] and mark.runs[-1].end == 1
    assert isinstance(failure, Obstacle) and not failure.may_pass
