"""Each client command has one outcome at the exchange's WebSocket gateway, however often it is sent.

Input: messages of clients; the test decides when published messages enter the log, and when the gateway is active.
Gateway, sockets, risk and matching are real.
"""

import asyncio
import json
from unittest.mock import patch

from exchange.messages import Kind, NewOrder, Side
from exchange.ws.client import WsClient
from sequencer.errors import BackpressureError, NotActiveError, RejectedError
from sequencer.gateway import DemoteReason
from sequencer.testing import MemoryLog
from support.exchange.memory_gateway import NEW, door, masked, raw, read_frame, upgraded
from support.exchange.processes import until


def test_a_repeat_is_answered_as_the_command_was_decided_and_published_once() -> None:
    async def story() -> None:
        async with door() as one, raw(one) as client:
            await client.log_in()
            await client.say(**NEW)
            first = await client.hear("execution")
            await client.say(**{**NEW, "quantity": 9})
            again = await client.hear("repeat")
            assert (again["clOrdId"], again["execution"]) == (1, first)
            assert len(one.link.published) == 1

    asyncio.run(story())


def test_an_account_continues_behind_the_orders_that_a_program_sent_without_keys():
    async def story():
        async with door() as one, raw(one) as client:
            one.link.log.publish(NewOrder(1, 40, 1, Side.BUY, Kind.IMMEDIATE, 1, 100))
            one.link.read()
            key = (await client.log_in())["lastClOrdId"] + 1
            await client.say(**{**NEW, "clOrdId": key})
            assert (key, (await client.hear("execution"))["event"]) == (41, "accepted")

    asyncio.run(story())


def test_a_command_is_published_without_a_task_but_never_in_front_of_an_earlier_message():
    def frame(**message):
        return masked(json.dumps(message).encode())

    async def story():
        async with door() as one:
            one.link.is_held, tasks, publish = True, [], one.link.publish
            one.link.publish = lambda message: (tasks.append(asyncio.current_task()), publish(message))[1]
            reader, writer = await upgraded(one)
            writer.write(frame(type="login", token="token-1") + frame(**NEW))  # noqa: S106  # of the test
            await read_frame(reader)
            await until(lambda: tasks, "the first command")
            third = json.dumps({**NEW, "clOrdId": 3}).encode()
            fragments = masked(third[:9], fin=False) + masked(third[9:], 0)
            writer.write(frame(**{**NEW, "clOrdId": 2}) + fragments + frame(**{**NEW, "clOrdId": 4}))
            await until(lambda: len(tasks) == 4, "all commands")
            assert [command.key for command in one.link.published] == [1, 2, 3, 4]
            assert [task is None for task in tasks] == [False, True, False, False]
            writer.close()

    asyncio.run(story())


def test_a_client_gets_the_executions_and_increments_of_a_batch_in_one_write():
    async def story():
        async with door() as one, raw(one) as client:
            await client.log_in(2)
            await client.say(type="subscribe", instrument=1)
            await client.hear("snapshot")
            (socket,) = one.gateway._server.connections
            with patch.object(socket, "transport", wraps=socket.transport) as transport:
                one.trade(3)
            assert transport.write.call_count == 1
            assert [(await client.hear("execution"))["seq"] for _ in range(6)] == [1, 2, 3, 4, 5, 6]
            assert [(await client.hear("level"))["seq"] for _ in range(3)] == [1, 2, 3]

    asyncio.run(story())


def test_a_repeat_of_what_is_under_way_is_left_alone() -> None:
    async def story() -> None:
        async with door() as one, raw(one) as client:
            await client.log_in()
            one.link.is_held = True
            for _ in range(3):
                await client.say(**NEW)
            await client.say(type="subscribe", instrument=1)
            await client.hear("snapshot")
            assert len(one.link.published) == 1
            one.link.release()
            assert (await client.hear("execution"))["clOrdId"] == 1

    asyncio.run(story())


def test_a_number_that_was_passed_over_is_stale_and_one_that_was_refused_is_not_taken() -> None:
    async def story() -> None:
        async with door() as one, raw(one) as client:
            await client.log_in()
            await client.say(**{**NEW, "clOrdId": 5})
            await client.hear("execution")
            await client.say(**{**NEW, "clOrdId": 3})
            problem = await client.hear("error")
            assert (problem["code"], problem["clOrdId"]) == ("stale", 3)
            one.link.refusal = BackpressureError("full", retry_after_s=1.0)
            await client.say(**{**NEW, "clOrdId": 6})
            problem = await client.hear("error")
            assert (problem["code"], problem["clOrdId"]) == ("not_taken", 6)
            assert len(one.link.published) == 1

    asyncio.run(story())


def test_more_than_may_be_in_flight_or_in_a_second_is_refused_by_number() -> None:
    async def story() -> None:
        async with door(in_flight_max=2, burst=6, messages_per_s=0.001) as one, raw(one) as client:
            await client.log_in()
            one.link.is_held = True
            codes = []
            for key in range(1, 9):
                await client.say(**{**NEW, "clOrdId": key})
                if key > 2:
                    problem = await client.hear("error")
                    codes.append((problem["clOrdId"], problem["code"]))
            words = dict(codes)
            assert words == dict.fromkeys((3, 4, 5), "in_flight") | dict.fromkeys((6, 7, 8), "rate_limited")
            assert len(one.link.published) == 2

    asyncio.run(story())


def test_a_refused_command_stays_refused_when_its_copy_arrives() -> None:
    """After a second `welcome`, a client repeats commands whose first copies the gateway has not read yet."""

    async def story() -> None:
        async with door(in_flight_max=1) as one, raw(one) as client:
            await client.log_in()
            one.link.is_held = True
            await client.say(**NEW)
            await client.say(**{**NEW, "clOrdId": 2})
            assert (await client.hear("error"))["code"] == "in_flight"
            one.link.release()
            await client.hear("execution")
            await client.say(**{**NEW, "clOrdId": 2})
            assert (await client.hear("error"))["code"] == "stale"
            assert len(one.link.published) == 1

    asyncio.run(story())


def test_what_may_be_in_the_log_is_never_called_not_taken() -> None:
    async def story() -> None:
        async with door(burst=4, messages_per_s=0.001, kept=1) as one, raw(one) as client:
            await client.log_in()
            for key in (1, 2, 3):
                await client.say(**{**NEW, "clOrdId": key})
                await client.hear("execution")
            # The rate limit is exhausted by now, and only the newest decision is still stored.
            await client.say(**{**NEW, "clOrdId": 3})
            assert (await client.hear("repeat"))["clOrdId"] == 3
            await client.say(**{**NEW, "clOrdId": 1})
            assert (await client.hear("error"))["code"] == "forgotten"
            await client.say(**{**NEW, "clOrdId": 4})
            assert (await client.hear("error"))["code"] == "rate_limited"
            assert len(one.link.published) == 3

    asyncio.run(story())


def test_a_command_that_is_under_way_when_the_lease_lapses_and_comes_back_is_left_alone() -> None:
    async def story() -> None:
        async with door(burst=4, messages_per_s=0.001) as one:
            async with raw(one) as client:
                await client.log_in()
                one.link.is_held = True
                await client.say(**NEW)
                await client.is_heard()
                one.link.demote(DemoteReason.SILENT)
                await client.hear("standby")
            one.link.renew()
            async with raw(one) as again:
                await again.log_in(lastExecution=0)
                for _ in range(one.config.burst):
                    await again.say(type="unsubscribe", instrument=1)
                assert (await again.hear("error"))["code"] == "rate_limited"
                # The command was published in this role, so it will enter the log; the rate limit must not refuse it.
                await again.say(**NEW)
                await again.is_heard()
                one.link.release()
                assert (await again.hear_any("execution", "error"))["event"] == "accepted"
                assert len(one.link.published) == 1

    asyncio.run(story())


def test_a_command_that_a_change_of_leader_kept_out_of_the_log_is_not_refused_for_that() -> None:
    async def story() -> None:
        async with door() as one, WsClient([one.url], "token-1") as client:
            one.link.is_held = True
            order = asyncio.create_task(client.new(1, "buy", 1, 99))
            await until(lambda: bool(one.link.published), "a command on its way")
            one.link.refuse(NotActiveError("The role has ended."))
            one.link.is_held = False
            one.link.demote(DemoteReason.SILENT)
            one.link.promote()
            assert (await order).event == "accepted"
            assert not client.refused

    asyncio.run(story())


def test_what_becomes_of_a_command_under_an_earlier_role_says_nothing_of_its_repeat() -> None:
    async def story() -> None:
        async with door() as one:
            async with raw(one) as client:
                await client.log_in()
                one.link.is_held = True
                await client.say(**NEW)
                await client.is_heard()
                one.link.demote()
                await client.closed()
            one.link.promote()
            async with raw(one) as again:
                await again.log_in(lastExecution=0)
                await again.say(**NEW)
                await again.is_heard()
                assert len(one.link.published) == 2
                one.link.refuse(RejectedError("This role has ended."))
                await again.say(**NEW)
                await again.is_heard()
                assert len(one.link.published) == 2, "the repeat is under way still"
                one.link.release()
                assert (await again.hear_any("execution", "error"))["event"] == "accepted"

    asyncio.run(story())


def test_commands_that_risk_has_not_decided_count_as_in_flight() -> None:
    async def story() -> None:
        log = MemoryLog()
        async with door(log=log, in_flight_max=2) as one, raw(one) as client:
            await client.log_in()
            # Risk does not run here, so the commands are in the log without a decision.
            for key in (1, 2, 3):
                await client.say(**{**NEW, "clOrdId": key})
                if key < 3:
                    await client.is_heard()
            problem = await client.hear("error")
            assert (problem["code"], problem["clOrdId"]) == ("in_flight", 3)
            assert len(one.link.published) == 2

    asyncio.run(story())
