"""Messages between a warm gateway and the port that the active one has opened for it; see _relay.py.

A connection begins with `HELLO`. Its purpose says what follows:

| purpose | then |
| --- | --- |
| `LEASE` | a `QUESTION` and its `ANSWER`, again and again |
| `CLIENT` | the bytes of a client |
| `NAMED_CLIENT` | the key and the client's address, then its bytes; only to a gateway that has announced a key |
"""

import asyncio
import hmac
import socket
import struct
from typing import Any, Final

from sequencer.node.config_check import split_address

HELLO: Final = struct.Struct("<8sBBI")
"""Magic, purpose, number of the door, epoch of the role."""
MAGIC: Final = b"seqrelay"
LEASE, CLIENT, NAMED_CLIENT = 1, 2, 3
QUESTION: Final = struct.Struct("<Q")
ANSWER: Final = struct.Struct("<QIQ")
"""Number of the question, epoch of the role, and remaining time of the lease in ns; 0 if the gateway is not active."""
KEY_BYTES: Final = 16
_NAME: Final = struct.Struct(f"<{KEY_BYTES}sH64p")
"""Key, port of the client, and its IP address as text."""


class RelayedConnection(socket.socket):
    """Connection from a warm gateway, which names the client as its peer. It takes over the given socket."""

    def __init__(self, connection: socket.socket, client: tuple[Any, ...]) -> None:
        super().__init__(connection.family, connection.type, connection.proto, fileno=connection.detach())
        self.setblocking(False)
        self._client = client

    def getpeername(self) -> Any:  # noqa: ANN401  # as the base class
        """Return the address of the client."""
        return self._client


def client_hello(door: int, epoch: int, key: bytes, client: tuple[Any, ...]) -> bytes:
    """Return the bytes in front of those of a client."""
    if not key:
        return HELLO.pack(MAGIC, CLIENT, door, epoch)
    return HELLO.pack(MAGIC, NAMED_CLIENT, door, epoch) + _NAME.pack(key, client[1], client[0].encode())


async def read_client(connection: socket.socket, key: bytes) -> tuple[Any, ...]:
    """Read the address behind a hello with the purpose `NAMED_CLIENT`, in the form of `getpeername`.

    Raises:
        OSError: The connection has ended, or has another key.
    """
    its_key, port, host = _NAME.unpack(await read(connection, _NAME.size))
    if not hmac.compare_digest(its_key, key):
        raise PermissionError("the key is wrong")
    text = host.decode("ascii", errors="replace")
    return (text, port, 0, 0) if ":" in text else (text, port)


async def connect(address: str, hello: bytes, wait_s: float) -> socket.socket:
    """Connect to the port of another gateway, and send the first bytes.

    Raises:
        OSError: It cannot be reached in time.
    """
    loop = asyncio.get_running_loop()
    split = split_address(address)
    if split is None:
        raise OSError(f"{address!r} is no address")
    # Gateways announce IP addresses, so hundreds of clients need not wait for the threads that resolve names.
    connection = socket.socket(socket.AF_INET6 if ":" in split[0] else socket.AF_INET, socket.SOCK_STREAM)
    try:
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        async with asyncio.timeout(wait_s):
            await loop.sock_connect(connection, split)
        await loop.sock_sendall(connection, hello)
    except BaseException:
        connection.close()
        raise
    return connection


async def read(connection: socket.socket, size: int) -> bytes:
    """Read this many bytes.

    Raises:
        ConnectionError: The connection has ended.
    """
    loop = asyncio.get_running_loop()
    data = b""
    while len(data) < size:
        more = await loop.sock_recv(connection, size - len(data))
        if not more:
            raise ConnectionResetError("the connection has ended")
        data += more
    return data
