"""Accepts the connections of the admin endpoint, with and without TLS on one port: a kubelet has no certificate.

Connections without a certificate share a few places, and a new one evicts the oldest. So they block neither a probe nor
a client with a certificate.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable
from dataclasses import dataclass

from sequencer._system._tls import HANDSHAKE
from sequencer.node.access import Access

STRANGERS_MAX = 64
HANDSHAKE_S_MAX = 5.0
_NO_DESCRIPTOR_S = 0.2


@dataclass
class Caller:
    """The other side of a connection.

    Attributes:
        identity: Result of the handshake: the certified identity, or None without TLS.
    """

    identity: asyncio.Future[str | None]


async def accept_forever(
    listener: socket.socket, access: Access | None, make_protocol: Callable[[Caller], asyncio.Protocol]
) -> None:
    """Serve each connection with a new protocol, until this task is cancelled."""
    loop, strangers = asyncio.get_running_loop(), list[socket.socket]()
    tasks: set[asyncio.Task[None]] = set()

    async def serve(connection: socket.socket) -> None:
        caller, transport = Caller(loop.create_future()), None
        try:
            async with asyncio.timeout(HANDSHAKE_S_MAX):
                tls = (
                    access.tls if await _first_byte(connection) == HANDSHAKE and access is not None else None
                )
                transport, _ = await loop.connect_accepted_socket(
                    lambda: make_protocol(caller), connection, ssl=None if tls is None else tls.context
                )
            identity = None if tls is None else tls.identity_of(transport.get_extra_info("ssl_object"))
            caller.identity.set_result(identity)
            if identity and connection in strangers:
                strangers.remove(connection)
        except OSError:
            caller.identity.set_result("")
        finally:
            if transport is None:
                connection.close()

    listener.listen()
    listener.setblocking(False)
    while True:
        try:
            connection, _ = await loop.sock_accept(listener)
        except OSError:
            await asyncio.sleep(_NO_DESCRIPTOR_S)
            continue
        strangers[:] = [*(one for one in strangers if one.fileno() >= 0), connection]
        if len(strangers) > STRANGERS_MAX:
            with contextlib.suppress(OSError):
                strangers.pop(0).shutdown(socket.SHUT_RDWR)
        tasks.add(task := loop.create_task(serve(connection)))
        task.add_done_callback(tasks.discard)
        # While connections wait, accepting does not yield to other tasks.
        await asyncio.sleep(0)


async def _first_byte(connection: socket.socket) -> bytes:
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(connection, is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(connection)
    return connection.recv(1, socket.MSG_PEEK)
