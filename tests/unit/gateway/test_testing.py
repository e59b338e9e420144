"""The test kit for gateways causes the events of a real group, and finds state that does not follow the log."""

import asyncio
import itertools
from decimal import Decimal, getcontext

import msgspec
import pytest
from ledger import Booked, Ledger, Transfer
from sequencer import Request
from sequencer.errors import NotActiveError, RejectedError, SessionClosedError
from sequencer.gateway import DemoteReason, Gateway, LogMessage
from sequencer.gateway.testing import MemoryGateways
from sequencer.testing import MemoryLog, ReplayMismatchError
from sequencer.types import Position
from support.expected import expect_error

KEYS = itertools.count()


class Counting(Gateway):
    messages = (Booked,)
    count = 0
    events: tuple[object, ...] = ()

    def on_log_message(self, message: LogMessage) -> None:
        self.count += 1

    def on_promote(self, role_epoch: int) -> None:
        self.events += ((role_epoch, self.count),)

    def on_demote(self, reason: DemoteReason) -> None:
        self.events += (reason,)

    def snapshot(self) -> bytes:
        return msgspec.msgpack.encode({"count": self.count})

    def restore(self, state: bytes) -> None:
        self.count = msgspec.msgpack.decode(state)["count"]


class OnlyActive(Counting):
    def on_log_message(self, message: LogMessage) -> None:
        self.count += self.link.may_speak


class Forgetful(Counting):
    def restore(self, state: bytes) -> None:
        pass


class Failing(Counting):
    def on_log_message(self, message: LogMessage) -> None:
        raise LookupError("a bug")


def pair(kind: type[Counting]) -> MemoryGateways[Counting]:
    log = MemoryLog()
    log.start(Ledger)
    return MemoryGateways(log, kind)


def pay(gateway: Gateway) -> "asyncio.Future[Position]":
    return gateway.link.publish(Transfer(Request(str(next(KEYS))), "ann", "bob", 1))


@pytest.mark.parametrize("commit", [False, True])
def test_a_successor_has_read_everything_before_its_promotion(commit: bool) -> None:
    async def scene() -> None:
        async with pair(Counting) as gateways:
            first, second = gateways.active, gateways.warm
            at = await pay(first)
            gateways.expire_lease()
            for silent in (first, second):
                with pytest.raises(NotActiveError):
                    pay(silent)
            gateways.hand_over()
            in_flight = pay(second)
            await gateways.hold()
            await gateways.crash(commit=commit)
            assert isinstance(in_flight.exception(), SessionClosedError)
            assert first.events == ((1, 0), DemoteReason.SILENT, (3, 1 + commit))
            assert second.events == ((2, 1),)
            assert len([one async for one in first.link.read_log(at, gateways.log.end)]) == 1 + commit

    asyncio.run(scene())


def test_a_message_with_a_wrong_type_is_refused_at_once():
    async def scene():
        async with pair(Counting) as gateways:
            with pytest.raises(RejectedError, match="Expected `int`, got `str`"):
                gateways.active.link.publish(Transfer(Request("a"), "ann", "bob", "1"))

    asyncio.run(scene())


@pytest.mark.parametrize("kind", [OnlyActive, Forgetful, Failing])
def test_mistakes_are_found(kind: type[Counting]) -> None:
    async def scene() -> None:
        async with pair(kind) as gateways:
            for _ in range(6):
                await pay(gateways.active)

    with expect_error((ReplayMismatchError, LookupError), numbers=True):
        asyncio.run(scene())


def test_gateways_add_decimals_exactly() -> None:
    class Adding(Counting):
        def on_log_message(self, message: LogMessage) -> None:
            self.events = (Decimal(10**30) + 1,)

    async def scene() -> None:
        async with pair(Adding) as gateways:
            await pay(gateways.active)
            assert gateways.warm.events == (10**30 + 1,)
        assert getcontext().prec == 28

    asyncio.run(scene())
