"""The exchange's WebSocket gateway reports invalid input to the client that sent it, without effect on others.

Input: bytes, frames and messages from a raw socket and from an independent WebSocket library (wsproto). The gateway,
its server, its sockets, risk and matching are real. The log is in memory, and the test decides whether the gateway is
active.
"""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from exchange.ws.client import WsClient
from exchange.ws.protocol import CloseCode
from sequencer.errors import RejectedError
from support.exchange.memory_gateway import (
    NEW,
    WAIT_S,
    Door,
    Raw,
    door,
    masked,
    raw,
    read_frame,
    serves_others,
    upgraded,
)
from support.expected import expect_error
from websockets.exceptions import ConnectionClosed
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, Request, TextMessage

MALFORMED: dict[str, str] = {
    "nothing": "",
    "not JSON": "hello",
    "half an object": '{"type": "new"',
    "a list": "[]",
    "no type": "{}",
    "an unknown type": '{"type": "steal"}',
    "what the gateway says": '{"type": "welcome"}',
    "an unknown field": json.dumps({**NEW, "colour": "red"}),
    "a field that is missing": json.dumps({k: v for k, v in NEW.items() if k != "quantity"}),
    "text for a number": json.dumps({**NEW, "quantity": "1"}),
    "a fraction": json.dumps({**NEW, "price": 1.5}),
    "true for a number": json.dumps({**NEW, "quantity": True}),
    "null": json.dumps({**NEW, "side": None}),
    "quantity 0": json.dumps({**NEW, "quantity": 0}),
    "a negative price": json.dumps({**NEW, "price": -1}),
    "too large a number": json.dumps({**NEW, "quantity": 2**31}),
    "far too large a number": '{"type": "cancel", "clOrdId": 1' + "0" * 400 + ', "origClOrdId": 1}',
    "clOrdId 0": json.dumps({**NEW, "clOrdId": 0}),
    "an unknown side": json.dumps({**NEW, "side": "both"}),
    "deep nesting": "[" * 2_000,
    "a lone surrogate": '{"type": "\\ud800"}',
}


@pytest.mark.parametrize("text", MALFORMED.values(), ids=MALFORMED)
def test_what_makes_no_sense_is_answered_and_changes_nothing(text: str) -> None:
    async def story() -> None:
        async with door() as one, raw(one) as client:
            await client.log_in()
            await client.send(text)
            problem = await client.hear("error")
            assert (problem["code"], "clOrdId" in problem) == ("malformed", True)
            # The connection stays usable.
            await client.say(**NEW)
            assert (await client.hear("execution"))["event"] == "accepted"
            assert len(one.link.published) == 1
            await serves_others(one)

    asyncio.run(story())


Story = Callable[[Door, Raw], Awaitable[None]]


async def _too_much_nonsense(one: Door, client: Raw) -> None:
    await client.log_in()
    for _ in range(one.config.bad_messages_max + 1):
        await client.send("nonsense")


async def _binary(_one: Door, client: Raw) -> None:
    await client.log_in()
    await client.send(b"\x01\x02")


async def _wrong_token(_one: Door, client: Raw) -> None:
    await client.say(type="login", token="token-1 ")  # noqa: S106  # a wrong token


async def _flood(one: Door, client: Raw) -> None:
    await client.log_in()
    with contextlib.suppress(ConnectionClosed):
        for _ in range(20 * one.config.burst):
            await client.say(type="unsubscribe", instrument=1)


async def _huge(one: Door, client: Raw) -> None:
    await client.log_in()
    await client.send("x" * (one.config.message_bytes_max + 1))


async def _silent(_one: Door, _client: Raw) -> None:
    """Send nothing."""


ENDS: dict[str, tuple[Story, int]] = {
    "too much nonsense": (_too_much_nonsense, CloseCode.BAD_MESSAGES),
    "binary frames": (_binary, CloseCode.BAD_MESSAGES),
    "a wrong token": (_wrong_token, CloseCode.BAD_TOKEN),
    "a flood": (_flood, CloseCode.FLOOD),
    "a huge message": (_huge, 1009),
    "no login": (_silent, CloseCode.IDLE),
}


@pytest.mark.parametrize(("act", "code"), ENDS.values(), ids=ENDS)
def test_what_cannot_go_on_is_ended_with_a_reason(act: Story, code: int) -> None:
    async def story() -> None:
        changes: dict[str, Any] = {"burst": 50, "messages_per_s": 10.0, "login_timeout_s": 1.0}
        async with door(**changes) as one, raw(one) as client:
            await act(one, client)
            found, reason = await client.closed()
            assert found == code
            assert reason
            await serves_others(one)
            assert len(one.link.published) == 2

    asyncio.run(story())


def test_before_a_login_nothing_is_taken_and_a_second_login_changes_nothing() -> None:
    async def story() -> None:
        async with door() as one, raw(one) as client:
            await client.say(**NEW)
            assert (await client.hear("error"))["code"] == "not_logged_in"
            await client.log_in()
            await client.say(type="login", token="token-2")  # noqa: S106  # a test token
            assert (await client.hear("error"))["code"] == "logged_in"
            await client.say(**NEW)
            assert (await client.hear("execution"))["event"] == "accepted"
            assert [it.account for it in one.link.published] == [1]  # type: ignore[attr-defined]  # orders have it

    asyncio.run(story())


BAD_FRAMES: dict[str, tuple[bytes, int]] = {
    "without a mask": (masked(b"{}", masked=False), 1002),
    "an unknown opcode": (masked(b"{}", 3), 1002),
    "reserved bits": (b"\xf1\x80\0\0\0\0", 1002),
    "a continuation of nothing": (masked(b"{}", 0), 1002),
    "a long ping": (masked(b"x" * 126, 9), 1002),
    "a ping in pieces": (masked(b"x", 9, fin=False), 1002),
    "a close code that there is not": (masked((1005).to_bytes(2, "big"), 8), 1002),
    "bytes that are no text": (masked(b"\xff\xfe"), 1007),
    "more than the limit, as announced": (b"\x81\xff" + (1 << 40).to_bytes(8, "big") + b"\0\0\0\0", 1009),
    "pieces that are too much together": (
        masked(b"x" * 3_000, 1, fin=False) + masked(b"x" * 3_000, 0),
        1009,
    ),
}


@pytest.mark.parametrize(("frame", "code"), BAD_FRAMES.values(), ids=BAD_FRAMES)
def test_frames_that_break_rfc_6455_end_the_connection_with_its_code(frame: bytes, code: int) -> None:
    async def story() -> None:
        async with door() as one:
            reader, writer = await upgraded(one)
            writer.write(frame)
            opcode, payload = await read_frame(reader)
            assert (opcode, int.from_bytes(payload[:2], "big")) == (8, code)
            writer.close()
            await serves_others(one)

    asyncio.run(story())


LOGIN = b'{"type": "login", "token": "token-1"}'
NO_MESSAGE = '{"type": "\u00f6"}'.encode()
GOOD_FRAMES: dict[str, tuple[bytes, list[tuple[int, bytes]]]] = {
    "a ping between two pieces of a message": (
        masked(LOGIN[:9], fin=False) + masked(b"now", 9) + masked(LOGIN[9:], 0),
        [(10, b"now"), (1, b'{"type":"welcome"')],
    ),
    "pieces that hold nothing": (
        masked(b"", fin=False) + masked(b"", 0, fin=False) + masked(LOGIN, 0),
        [(1, b'{"type":"welcome"')],
    ),
    "a character in two pieces": (
        masked(NO_MESSAGE[:11], fin=False) + masked(NO_MESSAGE[11:], 0),
        [(1, b'{"type":"error","code":"malformed"')],
    ),
    "a ping that is as long as it may be": (masked(b"x" * 125, 9), [(10, b"x" * 125)]),
    "a pong that nobody asked for": (masked(b"x", 10) + masked(b"y", 9), [(10, b"y")]),
    "an end without a code": (masked(b"", 8), [(8, b"")]),
} | {
    f"an end with code {code}": (masked(code.to_bytes(2, "big") + b"bye", 8), [(8, code.to_bytes(2, "big"))])
    for code in (1000, 1001, 1011, 3000, 3999, 4000, 4999)
}


@pytest.mark.parametrize(("frames", "answers"), GOOD_FRAMES.values(), ids=GOOD_FRAMES)
def test_frames_that_rfc_6455_allows_are_answered_as_it_says(
    frames: bytes, answers: list[tuple[int, bytes]]
) -> None:
    async def story() -> None:
        async with door() as one:
            reader, writer = await upgraded(one)
            writer.write(frames)
            for opcode, begin in answers:
                found, payload = await read_frame(reader)
                assert (found, payload[: len(begin) or None]) == (opcode, begin)
            writer.close()

    asyncio.run(story())


def test_half_a_frame_and_half_a_handshake_hold_nobody_up() -> None:
    async def story() -> None:
        async with door(login_timeout_s=1.0) as one:
            reader, writer = await upgraded(one)
            writer.write(masked(b'{"type": "login"}')[:7])
            _, half = await asyncio.open_connection("127.0.0.1", one.port)
            half.write(b"GET /ws HTTP/1.1\r\nHost: x\r\n")
            await serves_others(one)
            async with asyncio.timeout(WAIT_S):
                assert (await reader.readexactly(4))[2:] == int(CloseCode.IDLE).to_bytes(2, "big")
            writer.close()
            half.close()

    asyncio.run(story())


def test_an_independent_library_is_served() -> None:
    async def story() -> None:
        async with door() as one:
            ws = WSConnection(ConnectionType.CLIENT)
            reader, writer = await asyncio.open_connection("127.0.0.1", one.port)
            writer.write(ws.send(Request(host="127.0.0.1", target="/ws")))
            said: list[dict[str, Any]] = []
            sent = False
            async with asyncio.timeout(WAIT_S):
                while not any(it["type"] == "execution" for it in said):
                    ws.receive_data(await reader.read(4096))
                    for event in ws.events():
                        if isinstance(event, AcceptConnection):
                            writer.write(
                                ws.send(TextMessage(json.dumps({"type": "login", "token": "token-1"})))
                            )
                        elif isinstance(event, TextMessage):
                            said.append(json.loads(event.data))
                    if not sent and any(it["type"] == "welcome" for it in said):
                        sent = True
                        writer.write(ws.send(TextMessage(json.dumps(NEW))))
            writer.close()

    asyncio.run(story())


def test_what_is_no_websocket_is_answered_as_http() -> None:
    async def ask(one: Door, path: str) -> bytes:
        reader, writer = await asyncio.open_connection("127.0.0.1", one.port)
        writer.write(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        async with asyncio.timeout(WAIT_S):
            found = await reader.read()
        writer.close()
        return found

    async def story() -> None:
        async with door() as one:
            assert b"200 OK" in await ask(one, "/healthz")
            assert b'"state":"active"' in await ask(one, "/healthz")
            for path in ("/nothing", "/../config.py", "/page/../gateway.py", "//etc/passwd"):
                assert b"404 Not Found" in await ask(one, path)

    asyncio.run(story())


def test_a_client_with_a_wrong_token_is_told_so() -> None:
    async def story() -> None:
        async with door() as one:
            with expect_error(RejectedError):
                async with WsClient([one.url], "nobody's"):
                    pass

    asyncio.run(story())
