"""Runs the exchange's WebSocket gateway on an in-memory log, with clients that send any message a test needs.

The gateway, its server, its sockets, risk and matching are real. The test decides whether the gateway is active.
"""

import asyncio
import base64
import contextlib
import json
import os
from collections.abc import AsyncIterator
from socket import SO_RCVBUF, SO_SNDBUF, SOL_SOCKET, socket
from typing import Any

from exchange.market_data import MarketData
from exchange.matching import Matching
from exchange.messages import CASH, Deposit, Kind, NewOrder, OpenInstrument, Side
from exchange.risk import Risk
from exchange.ws.client import WsClient
from exchange.ws.config import WsConfig, token_hash
from exchange.ws.gateway import WsGateway
from sequencer.testing import MemoryLog
from support.fakes.gateway_log import MemoryLink
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed

WAIT_S = 20.0
NARROW_BYTES = 4096
NEW = {"type": "new", "clOrdId": 1, "instrument": 1, "side": "buy", "quantity": 1, "price": 100}


class Door:
    """An active gateway on an in-memory log.

    Attributes:
        config: Configuration of the gateway.
        link: Link with which the test promotes and demotes the gateway.
        port: Port of the gateway's server.
    """

    def __init__(self, log: MemoryLog | None = None, **changes: Any) -> None:  # WsConfig fields
        tokens = {token_hash(f"token-{account}"): account for account in (1, 2, 3)}
        self.config = WsConfig(port=0, tokens=tokens, **changes)
        self.gateway = WsGateway(self.config)
        log = log or opened()
        self.link = MemoryLink(self.gateway, log)
        self.port = 0
        self._key = 0

    @property
    def url(self) -> str:
        """Return the URL for clients."""
        return f"ws://127.0.0.1:{self.port}/ws"

    @property
    def connections(self) -> int:
        """Return the number of open connections."""
        return len(self.gateway._connections)

    def be_narrow(self) -> None:
        """Shrink the kernel's send buffer, so that the gateway soon notices a client that does not read."""
        self.gateway._server.sockets[0].setsockopt(SOL_SOCKET, SO_SNDBUF, NARROW_BYTES)

    def trade(self, count: int, account: int = 2) -> None:
        """Change the book `count` times with orders of another client."""
        for _ in range(count):
            self._key += 1
            order = NewOrder(
                account, self._key, 1, Side.SELL, Kind.LIMIT, 1, 1_000 + self._key % 50, self._key
            )
            self.link.log.publish(order)
        self.link.read()


def opened() -> MemoryLog:
    """Return the log of an exchange with one instrument, cash in two accounts and holdings in one."""
    log = MemoryLog()
    log.start(Risk, service=5)
    log.start(Matching, MarketData, service=6)
    log.publish(OpenInstrument(1, "ABC", 100))
    for account, what, amount in ((1, CASH, 10**9), (2, CASH, 10**9), (2, 1, 10**6)):
        log.publish(Deposit(account, what, amount))
    return log


@contextlib.asynccontextmanager
async def door(log: MemoryLog | None = None, **changes: Any) -> AsyncIterator[Door]:  # WsConfig fields
    """Run a gateway, and call `on_tick` as the host would."""
    one = Door(log, **changes)
    await one.gateway.on_start()
    one.port = one.gateway._server.sockets[0].getsockname()[1]
    one.link.promote()

    async def tick() -> None:
        while True:
            one.gateway.on_tick()
            await asyncio.sleep(0.02)

    ticking = asyncio.create_task(tick())
    try:
        yield one
    finally:
        ticking.cancel()
        await one.gateway.on_stop()


class Raw:
    """A connection that sends any message, valid or not."""

    def __init__(self, connection: ClientConnection) -> None:
        self._socket = connection

    async def say(self, **message: Any) -> None:  # any JSON value
        """Send a message."""
        await self._socket.send(json.dumps(message))

    async def hear(self, kind: str) -> dict[str, Any]:
        """Wait for the next message of this type; other messages are skipped."""
        return await self.hear_any(kind)

    async def hear_any(self, *kinds: str) -> dict[str, Any]:
        """Wait for the next message of one of these types."""
        async with asyncio.timeout(WAIT_S):
            while True:
                found: dict[str, Any] = json.loads(await self._socket.recv())
                if found["type"] in kinds:
                    return found

    async def log_in(self, account: int = 1, **more: Any) -> dict[str, Any]:  # fields of Login
        """Log in, and wait for the welcome."""
        await self.say(type="login", token=f"token-{account}", **more)
        return await self.hear("welcome")

    async def is_heard(self) -> None:
        """Wait until the gateway has processed all sent messages: it always answers a second login."""
        await self.say(type="login", token="again")  # noqa: S106  # not checked
        problem = await self.hear("error")
        assert problem["code"] == "logged_in", problem

    async def closed(self) -> tuple[int, str]:
        """Wait until the gateway closes the connection, and return close code and reason."""
        async with asyncio.timeout(WAIT_S):
            try:
                while True:
                    await self._socket.recv()
            except ConnectionClosed as error:
                return (0, "") if error.rcvd is None else (error.rcvd.code, error.rcvd.reason)

    async def send(self, data: str | bytes) -> None:
        """Send raw data."""
        await self._socket.send(data)


@contextlib.asynccontextmanager
async def raw(one: Door) -> AsyncIterator[Raw]:
    """Open a connection."""
    async with connect(
        one.url, compression=None, close_timeout=0.2, ping_interval=None, proxy=None
    ) as connection:
        yield Raw(connection)


async def serves_others(one: Door) -> None:
    """Check that another client can still trade."""
    async with WsClient([one.url], "token-2") as client:
        order = await client.new(1, "sell", 1, 1_000)
        assert order.event == "accepted"
        await client.cancel(order.order)


async def upgraded(one: Door) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Open a raw socket with a small receive buffer, and complete the handshake of RFC 6455."""
    bare = socket()
    bare.setsockopt(SOL_SOCKET, SO_RCVBUF, NARROW_BYTES)
    bare.setblocking(False)  # the library's way
    await asyncio.get_running_loop().sock_connect(bare, ("127.0.0.1", one.port))
    reader, writer = await asyncio.open_connection(sock=bare, limit=NARROW_BYTES)
    key = base64.b64encode(os.urandom(16)).decode()
    writer.write(
        f"GET /ws HTTP/1.1\r\nHost: 127.0.0.1:{one.port}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        f"Sec-WebSocket-Key: {key}\r\nSec-WebSocket-Version: 13\r\n\r\n".encode()
    )
    await reader.readuntil(b"\r\n\r\n")
    return reader, writer


async def read_frame(reader: asyncio.StreamReader) -> tuple[int, bytes]:
    """Read one unfragmented, unmasked frame from the server, and return opcode and payload."""
    async with asyncio.timeout(WAIT_S):
        head, length = await reader.readexactly(2)
        if length == 126:
            length = int.from_bytes(await reader.readexactly(2), "big")
        assert head & 0xF0 == 0x80
        assert length < 1 << 16
        return head & 0x0F, await reader.readexactly(length)


def masked(payload: bytes, opcode: int = 1, *, masked: bool = True, fin: bool = True) -> bytes:
    """Encode one frame as a client does, with a mask of zeros."""
    head = bytes([(0x80 if fin else 0) | opcode])
    bit = 0x80 if masked else 0
    length = (
        bytes([bit | len(payload)])
        if len(payload) < 126
        else bytes([bit | 126]) + len(payload).to_bytes(2, "big")
    )
    return head + length + (b"\0\0\0\0" if masked else b"") + payload
