"""Moves the bytes of one connection to another one and back, as long as a condition holds.

The condition is checked directly before each transmission. While it is false, at most one chunk for each direction
waits in this process, and nothing more is read.
"""

import asyncio
import contextlib
import socket
import struct
from collections.abc import Callable
from typing import Final

CHUNK: Final = 1 << 16
_RESET: Final = struct.pack("ii", 1, 0)


class Pipe:
    """See the module's description. `end` closes both connections.

    Args:
        client: Connection of the client; non-blocking, like the other one.
        server: Connection to the active gateway.
        may_pass: Returns whether bytes may pass at this moment.
        on_hold: Called if bytes may not pass. They wait for `resume` or `end`.
        on_end: Called once, after both connections are closed.

    Attributes:
        is_blocked: Whether bytes wait until one of the two sides reads.
    """

    def __init__(
        self,
        client: socket.socket,
        server: socket.socket,
        *,
        may_pass: Callable[[], bool],
        on_hold: Callable[[Pipe], None],
        on_end: Callable[[Pipe], None],
    ) -> None:
        self._sockets = (client, server)
        self._may_pass = may_pass
        self._on_hold = on_hold
        self._on_end = on_end
        self._held: list[tuple[socket.socket, socket.socket, memoryview]] = []
        self._open_ways = 2
        self.is_blocked = False
        self._loop = asyncio.get_running_loop()
        for one in self._sockets:
            with contextlib.suppress(OSError):
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._loop.add_reader(client, self._read, client, server)
        self._loop.add_reader(server, self._read, server, client)

    def resume(self) -> None:
        """Try again to send the bytes that could not pass."""
        held, self._held = self._held, []
        for source, target, data in held:
            self._loop.add_writer(target, self._write_rest, source, target, data)

    def end(self, *, is_reset: bool = False) -> None:
        """Close both connections.

        Args:
            is_reset: Also drop the bytes that the kernel has not sent yet.
        """
        if self._sockets[0].fileno() < 0:
            return
        self._held.clear()
        for one in self._sockets:
            self._loop.remove_reader(one)
            self._loop.remove_writer(one)
            if is_reset:
                with contextlib.suppress(OSError):
                    one.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            one.close()
        self._on_end(self)

    def _read(self, source: socket.socket, target: socket.socket) -> None:
        try:
            data = source.recv(CHUNK)
        except BlockingIOError, InterruptedError:
            return
        except OSError:
            self.end()
            return
        if data:
            self._write(source, target, memoryview(data), is_waiting=False)
            return
        self._loop.remove_reader(source)
        self._open_ways -= 1
        try:
            target.shutdown(socket.SHUT_WR)
        except OSError:
            self._open_ways = 0
        if not self._open_ways:
            self.end()

    def _write(
        self, source: socket.socket, target: socket.socket, data: memoryview, *, is_waiting: bool
    ) -> None:
        if not self._may_pass():
            self._loop.remove_reader(source)
            self._loop.remove_writer(target)
            self._held.append((source, target, data))
            self._on_hold(self)
            return
        try:
            sent = target.send(data)
        except BlockingIOError, InterruptedError:
            sent = 0
        except OSError:
            self.end()
            return
        if sent < len(data):
            # Read nothing more until the other side has taken the rest.
            self.is_blocked = True
            self._loop.remove_reader(source)
            self._loop.add_writer(target, self._write_rest, source, target, data[sent:])
        elif is_waiting:
            self.is_blocked = False
            self._loop.remove_writer(target)
            self._loop.add_reader(source, self._read, source, target)

    def _write_rest(self, source: socket.socket, target: socket.socket, data: memoryview) -> None:
        self._write(source, target, data, is_waiting=True)
