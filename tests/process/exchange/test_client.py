"""Clients of the exchange's WebSocket gateways: choice of the gateway, stored decisions, and many market followers.

Input: gateways on an in-memory log; the test decides which one is active. Failures of real gateways are tested in
tests/process/exchange/test_gateway.py.
"""

import asyncio

import pytest
from exchange.messages import Kind, NewOrder, Side
from exchange.ws import client as module
from exchange.ws.client import NotTakenError, WsClient
from exchange.ws.crowd import gather
from sequencer.gateway import DemoteReason
from support.exchange.memory_gateway import WAIT_S, door
from support.exchange.processes import until
from support.expected import expect
from websockets.protocol import State


def test_it_remembers_the_newest_commands_and_no_more() -> None:
    async def story() -> None:
        async with door() as one, WsClient([one.url], "token-1", kept=4) as client:
            for key in range(1, 31):
                assert (await client.new(1, "buy", 1, 50)).cl_ord_id == key
                assert key in client.decisions
                assert len(client.decisions) <= 8
            assert set(range(27, 31)) <= client.decisions.keys()

    asyncio.run(story())


def test_the_decision_on_the_same_number_of_another_client_is_not_its_own() -> None:
    async def story() -> None:
        async with door() as one, WsClient([one.url], "token-1") as client:
            one.link.is_held = True
            order = asyncio.create_task(client.new(1, "buy", 1, 50))
            await until(lambda: bool(one.link.published), "a command on its way")
            one.link.log.publish(NewOrder(1, 1, 1, Side.BUY, Kind.LIMIT, 1, 50, 1))
            one.link.is_held = False
            one.link.release()
            with pytest.raises(NotTakenError):
                await order
            assert (await client.new(1, "buy", 1, 50)).order == 2

    asyncio.run(story())


def test_who_is_sent_away_goes_to_the_next_gateway_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The retry delay applies only to gateways that do not answer; here it is longer than the test may take."""
    monkeypatch.setattr(module, "_RETRY_S", 10 * WAIT_S)

    async def story() -> None:
        async with door() as west:
            west.link.demote()
            async with (
                door(log=west.link.log, others=[west.url]) as east,
                WsClient([east.url], "token-1", silence_s=WAIT_S) as client,
            ):
                west.link.role_epoch = east.link.role_epoch
                for old, new in ((east, west), (west, east)):
                    welcomes = client.welcomes
                    old.link.demote(DemoteReason.HANDED_OVER)
                    new.link.promote()
                    await until(lambda w=welcomes: client.welcomes > w, "it is welcome at the other", client)
                    new.link.role_epoch = old.link.role_epoch = client.role_epoch
                    assert (await client.new(1, "buy", 1, 50)).event == "accepted"
                    old.link.read()

    asyncio.run(story())


def test_it_leaves_a_gateway_that_takes_no_more_of_its_repeated_commands() -> None:
    async def story() -> None:
        async with door() as one, WsClient([one.url], "token-1", silence_s=0.5) as client:
            one.link.is_held = True
            order = asyncio.create_task(client.new(1, "buy", 1, 50))
            await until(lambda: bool(one.link.published), "a command on its way")
            first = client._socket
            assert first is not None
            # The transport reports a full buffer in this way, for example after the gateway's host has failed.
            first.pause_writing()
            one.link.demote(DemoteReason.SILENT)
            one.link.renew()
            await until(lambda: client._socket not in (None, first), "another connection")
            one.link.release()
            assert (await order).event == "accepted"

    asyncio.run(story())


def test_its_connection_is_closed_even_if_it_is_cancelled_while_it_leaves() -> None:
    async def story() -> None:
        async with door() as one, WsClient([one.url], "token-1") as client:
            socket, runner = client._socket, client._runner
            assert socket is not None
            assert runner is not None
            # The gateway's reply to the close frame never arrives.
            socket.transport.pause_reading()
            runner.cancel()
            await asyncio.sleep(0)
            assert socket.state is State.CLOSING
        assert socket.transport.is_closing()

    asyncio.run(story())


def test_a_crowd_hears_every_increment_and_notices_its_end() -> None:
    async def story() -> None:
        async with door() as one:
            crowd = await gather([one.url], ("token-1", "token-2", "token-3"))
            one.trade(10)
            await until(lambda: {it.increments for it in crowd} == {10}, "all have heard all")
            assert not any(it.fault for it in crowd)
            one.link.demote()
            await until(lambda: all(it.fault for it in crowd), "all are sent away")
            expect("\n".join(it.fault for it in crowd))

    asyncio.run(story())
