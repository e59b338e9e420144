"""Connections of the exchange's WebSocket gateway, and the data they receive: no client delays another.

Input: clients that connect, wait, read slowly or not at all, and request much data; the test decides whether the
gateway is active. Gateway, sockets, risk and matching are real.
"""

import asyncio
import contextlib
import json
import os
import re
from collections.abc import AsyncIterator

import pytest
from exchange.messages import CASH, Deposit, Kind, NewOrder, Side
from exchange.ws.audience import PIECE
from exchange.ws.client import WsClient
from exchange.ws.connection import CLOSE_S, Connection
from exchange.ws.followers import AT_ONCE, Followers
from exchange.ws.protocol import CloseCode, Level
from exchange.ws.view import INCREMENTS_MAX
from sequencer.gateway import DemoteReason
from sequencer.local import rss_kib
from support.exchange.memory_gateway import (
    NEW,
    WAIT_S,
    Door,
    door,
    masked,
    raw,
    read_frame,
    serves_others,
    upgraded,
)
from support.exchange.processes import until


def test_a_login_that_is_replayed_ends_the_connection_before_it_and_hears_what_that_heard() -> None:
    async def story() -> None:
        async with door() as one, raw(one) as first, raw(one) as second:
            await first.log_in()
            await first.say(**NEW)
            seen = await first.hear("execution")
            welcome = await second.log_in(lastExecution=0)
            assert (await second.hear("execution"))["seq"] == seen["seq"] == welcome["executionsFrom"]
            assert (await first.closed())[0] == CloseCode.REPLACED

    asyncio.run(story())


def test_a_warm_one_says_where_to_go_and_welcomes_those_who_waited_once_it_acts() -> None:
    async def story() -> None:
        async with door() as one:
            one.link.demote()
            one.link.active_address = "ws://elsewhere/ws"
            async with raw(one) as client:
                await client.say(type="login", token="token-1")  # noqa: S106  # a test token
                assert (await client.hear("standby"))["use"] == "ws://elsewhere/ws"
                await client.say(**NEW)
                await client.hear("standby")
                assert not one.link.published
                one.link.promote()
                assert (await client.hear("welcome"))["roleEpoch"] == 2

    asyncio.run(story())


def test_who_waits_is_told_again_when_the_address_to_use_changes() -> None:
    async def story() -> None:
        others = ["ws://127.0.0.1:1/ws", "ws://127.0.0.1:2/ws"]
        async with door(others=others) as one:
            one.link.demote()
            async with raw(one) as client:
                await client.say(type="login", token="token-1")  # noqa: S106  # a test token
                assert await client.hear("standby") == {"type": "standby", "use": "", "others": others}
                for use in (*others, ""):
                    one.link.active_address = use
                    assert (await client.hear("standby"))["use"] == use
                one.link.promote()
                assert (await client.hear("welcome"))["others"] == others

    asyncio.run(story())


def test_a_client_that_knows_one_gateway_goes_on_at_the_others() -> None:
    async def story() -> None:
        async with door() as west, door(log=west.link.log, others=[west.url]) as east:
            west.link.demote()
            async with WsClient([east.url], "token-1", silence_s=0.2) as client:
                assert (await client.new(1, "buy", 1, 99)).event == "accepted"
                # Like after a kill: the port is closed, and no close frame is sent.
                server = east.gateway._server
                assert server is not None
                server.close(close_connections=False)
                await client.drop()
                west.link.promote()
                assert (await client.new(1, "buy", 1, 98)).event == "accepted"

    asyncio.run(story())


def test_who_was_welcome_waits_until_another_one_acts_or_this_one_has_handed_over() -> None:
    async def story() -> None:
        for reason in (DemoteReason.TAKEN, DemoteReason.HANDED_OVER):
            async with door() as one, raw(one) as client:
                await client.log_in()
                one.link.demote(DemoteReason.SILENT)
                await client.hear("standby")
                one.link.renew()
                await client.hear("welcome")
                one.link.demote(reason)
                assert (await client.closed())[0] == CloseCode.STANDBY

    asyncio.run(story())


def test_one_whose_lease_has_lapsed_says_nothing_more_of_the_exchange() -> None:
    async def story() -> None:
        async with door() as one, raw(one) as client:
            await client.log_in()
            await client.say(type="subscribe", instrument=1)
            await client.hear("snapshot")
            one.link.is_lapsed = True
            one.link.log.publish(Deposit(1, CASH, 1))
            one.link.log.publish(NewOrder(1, 1, 1, Side.BUY, Kind.LIMIT, 1, 99))
            one.link.read()
            assert (await client.hear_any("standby", "execution", "level"))["type"] == "standby"
            # After the lease is renewed, the gateway continues with the same data, and the client misses nothing.
            one.link.is_lapsed = False
            welcome = await client.hear_any("welcome", "execution", "level")
            assert (welcome["type"], welcome["executionsFrom"]) == ("welcome", 1)
            assert (await client.hear("execution"))["seq"] == 1
            await client.say(type="subscribe", instrument=1, after=0)
            assert (await client.hear("level"))["seq"] == 1

    asyncio.run(story())


@contextlib.asynccontextmanager
async def who_does_not_read(one: Door) -> AsyncIterator[asyncio.StreamWriter]:
    """A client that subscribes to market data and then stops reading, while more data is waiting than it has read."""
    one.be_narrow()
    reader, writer = await upgraded(one)
    writer.write(masked(json.dumps({"type": "login", "token": "token-1"}).encode()))
    writer.write(masked(b'{"type": "subscribe", "instrument": 1}'))
    await reader.readuntil(b'"snapshot"')
    one.trade(1_000)
    try:
        yield writer
    finally:
        writer.transport.abort()


async def until_alone(one: Door) -> None:
    """Wait until the gateway has no connections."""
    await until(lambda: not one.connections, "nobody is connected", limit_s=WAIT_S)


def test_who_leaves_too_much_unread_is_cut_off_and_memory_stays_flat() -> None:
    async def story() -> None:
        async with door(send_buffer_bytes_max=1 << 16) as one, who_does_not_read(one):
            before_kib = rss_kib(os.getpid())
            one.trade(1_000)
            await until_alone(one)
            await serves_others(one)
            assert rss_kib(os.getpid()) - before_kib < 64 * 1024

    asyncio.run(story())


def test_who_reads_nothing_for_as_long_as_a_ping_may_take_is_cut_off() -> None:
    async def story() -> None:
        async with door(ping_timeout_s=0.3) as one, who_does_not_read(one):
            assert one.connections == 1
            await until_alone(one)

    asyncio.run(story())


def test_who_answers_no_ping_is_cut_off() -> None:
    async def story() -> None:
        async with door(ping_interval_s=0.1, ping_timeout_s=0.2) as one:
            reader, writer = await upgraded(one)
            writer.write(masked(json.dumps({"type": "login", "token": "token-1"}).encode()))
            # The client reads, but does not answer pings.
            async with asyncio.timeout(WAIT_S):
                assert b"keepalive ping timeout" in await reader.read()
            writer.close()
            await until_alone(one)

    asyncio.run(story())


def test_who_does_not_read_is_ended_in_time_all_the_same() -> None:
    async def story() -> None:
        async with door() as one, who_does_not_read(one) as writer:
            for _ in range(one.config.bad_messages_max + 1):
                writer.write(masked(b"nonsense"))
            async with asyncio.timeout(3 * CLOSE_S):
                await until_alone(one)

    asyncio.run(story())


def test_who_does_not_read_holds_up_no_stop() -> None:
    async def story() -> None:
        async with door() as one, who_does_not_read(one):
            async with asyncio.timeout(3 * CLOSE_S):
                await one.gateway.on_stop()

    asyncio.run(story())


def test_who_has_sent_much_is_sent_away_at_once_all_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("exchange.ws.gateway.CLOSE_S", 2 * WAIT_S)

    async def story() -> None:
        async with door() as one:
            reader, writer = await upgraded(one)
            writer.write(masked(json.dumps({"type": "login", "token": "token-1"}).encode()))
            assert json.loads((await read_frame(reader))[1])["type"] == "welcome"
            # More than the library buffers while nothing is read; the client's close frame comes after it.
            writer.write(100 * masked(b'{"type": "unsubscribe", "instrument": 1}'))
            one.link.demote()
            while (frame := await read_frame(reader))[0] != 8:
                pass
            assert int.from_bytes(frame[1][:2], "big") == CloseCode.STANDBY
            writer.write(masked(int(CloseCode.STANDBY).to_bytes(2, "big"), 8))
            async with asyncio.timeout(WAIT_S):
                assert await reader.read() == b""
            writer.close()
            await until_alone(one)

    asyncio.run(story())


def test_between_two_welcomes_the_loop_goes_round_and_the_lease_is_looked_at() -> None:
    async def story() -> None:
        async with door() as one, contextlib.AsyncExitStack() as stack:
            one.link.demote()
            clients = [await stack.enter_async_context(raw(one)) for _ in (1, 2, 3)]
            for account, client in enumerate(clients, 1):
                await client.say(type="login", token=f"token-{account}")
                await client.hear("standby")
            one.link.promote()
            await asyncio.sleep(0)
            # The loop has run once: one client has its welcome, and the lease expires before the next one.
            one.link.is_lapsed = True
            assert (await clients[0].hear("welcome"))["roleEpoch"] == 2
            await clients[0].hear("standby")
            one.link.demote(DemoteReason.SILENT)
            one.link.is_lapsed = False
            one.link.promote()
            assert [(await client.hear("welcome"))["roleEpoch"] for client in clients] == [3, 3, 3]

    asyncio.run(story())


def test_who_waits_is_welcome_also_when_the_lease_lapsed_for_a_moment() -> None:
    async def story() -> None:
        async with door() as one, raw(one) as client:
            one.link.demote()
            await client.say(type="login", token="token-1")  # noqa: S106  # a test token
            await client.hear("standby")
            one.link.is_lapsed = True
            one.link.promote()
            for _ in range(5):
                await asyncio.sleep(0)
            # The gateway gets no notification when the lease is valid again, because it remained active.
            one.link.is_lapsed = False
            assert (await client.hear("welcome"))["roleEpoch"] == 2

    asyncio.run(story())


def test_a_second_subscription_to_an_instrument_is_answered_with_nothing() -> None:
    async def story() -> None:
        async with door() as one, raw(one) as client:
            await client.log_in()
            one.trade(10)
            for _ in range(3):
                await client.say(type="subscribe", instrument=1, after=0)
            await client.say(type="subscribe", instrument=2)
            seen = []
            while (it := await client.hear_any("level", "error"))["type"] == "level":
                seen.append(it["seq"])
            assert seen == list(range(1, 11))

    asyncio.run(story())


def test_who_has_missed_many_increments_is_sent_the_book() -> None:
    async def story() -> None:
        async with door() as one, raw(one) as first, raw(one) as second:
            one.trade(INCREMENTS_MAX + 1)
            await first.log_in(1)
            await first.say(type="subscribe", instrument=1, after=1)
            assert (await first.hear_any("level", "snapshot"))["seq"] == 2
            await second.log_in(2)
            await second.say(type="subscribe", instrument=1, after=0)
            assert (await second.hear_any("level", "snapshot"))["type"] == "snapshot"

    asyncio.run(story())


def test_who_has_missed_much_is_told_all_of_it_as_fast_as_it_reads_while_more_comes() -> None:
    async def story() -> None:
        async with door(send_buffer_bytes_max=1 << 17) as one:
            one.be_narrow()
            one.trade(10 * PIECE)
            async with raw(one) as client:
                welcome = await client.log_in(2, lastExecution=0)
                assert (welcome["executionsFrom"], welcome["executionsTo"]) == (1, 20 * PIECE)
                for seq in range(1, 20 * PIECE + 21):
                    if seq == PIECE:
                        one.trade(10)
                    assert (await client.hear("execution"))["seq"] == seq

    asyncio.run(story())


def test_thousands_of_followers_are_told_some_at_a_time_and_each_hears_every_number_once() -> None:
    class Reader(Connection):
        """A connection without a socket; records the numbers of the messages sent to it."""

        def __init__(self) -> None:
            self.heard: list[int] = []
            self.subscriptions = {}

        def send_frame(self, frame: bytes) -> None:
            self.heard += [int(it) for it in re.findall(rb'"seq":(\d+)', frame)]

    def level(seq: int) -> Level:
        return Level(instrument=1, seq=seq, side="buy", price=1, quantity=1)

    async def story() -> None:
        followers = Followers(lambda: True, asyncio.create_task)
        first = [Reader() for _ in range(3 * AT_ONCE)]
        for one in first:
            followers.add(one, 1, 0)
        followers.tell(1, level(1))
        followers.flush()
        await asyncio.sleep(0)
        assert [len(one.heard) for one in first] == [1] * AT_ONCE + [0] * 2 * AT_ONCE
        # Meanwhile more messages arrive, and a new follower subscribes with a snapshot of the book at number 2.
        followers.tell(1, level(2))
        second = Reader()
        followers.add(second, 1, 2)
        followers.tell(1, level(3))
        followers.flush()
        followers.drop(first[-1], 1)
        for _ in range(20):
            await asyncio.sleep(0)
        assert {tuple(one.heard) for one in first[:-1]} == {(1, 2, 3)}
        assert (first[-1].heard, second.heard) == ([], [3])

    asyncio.run(story())
