"""Ports of a gateway, and a listening socket for a server library that gets only the connections chosen for it."""

import asyncio
import contextlib
import errno
import socket
from collections import deque
from collections.abc import Callable
from typing import Any, Final

_BACKLOG: Final = 1024
_NO_ROOM: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})
_NO_ROOM_S: Final = 0.2
"""Time until the next attempt to accept a connection, if the process has no descriptor left."""


def open_port(host: str, port: int) -> socket.socket:
    """Listen on a port.

    Raises:
        OSError: The port is in use, or the host has no such address.
    """
    return _bind(*_resolve(host, port), listens=True)


def _resolve(host: str, port: int) -> tuple[int, tuple[Any, ...]]:
    found = socket.getaddrinfo(
        host or None, port, type=socket.SOCK_STREAM, proto=socket.IPPROTO_TCP, flags=socket.AI_PASSIVE
    )
    family, _, _, _, address = found[0]
    return family, address


def _bind(family: int, address: tuple[Any, ...], *, listens: bool) -> socket.socket:
    # `asyncio` sends small messages at once only if the socket names the protocol. `socket.create_server` does not.
    bound = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.bind(address)
        if listens:
            bound.listen(_BACKLOG)
        else:
            # With this option, Linux would let another process listen on the port.
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
        bound.setblocking(False)
    except BaseException:
        bound.close()
        raise
    return bound


class Port:
    """Accepts connections at a port, or lets the kernel refuse them while the port stays reserved.

    Args:
        take: Called with each connection, which is non-blocking, and the address of its peer.
        is_shared: Leave the port to other processes, except between calls of `listen` that want it.

    Attributes:
        address: Address that clients connect to.

    Raises:
        OSError: The port is in use and not shared, or the host has no such address.
    """

    def __init__(
        self, host: str, port: int, take: Callable[[socket.socket, Any], None], *, is_shared: bool = False
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._take, self._is_shared = take, is_shared
        self._family, self.address = _resolve(host, port)
        self._socket: socket.socket | None = None
        self._listens = self._is_closed = False
        if is_shared and port:
            _bind(self._family, (self.address[0], 0, *self.address[2:]), listens=False).close()
        else:
            self.listen(is_wanted=True)

    def listen(self, *, is_wanted: bool) -> None:
        """Begin to accept connections, or to refuse them. Established connections stay.

        Raises:
            OSError: Another process has the port. The call may be repeated.
        """
        if is_wanted == self._listens or self._is_closed:
            return
        self._release()
        if is_wanted or not self._is_shared:
            self._socket = _bind(self._family, self.address, listens=is_wanted)
            self._listens, self.address = is_wanted, self._socket.getsockname()
            self._watch()

    def close(self) -> None:
        """Release the port for good."""
        self._is_closed = True
        self._release()

    def _release(self) -> None:
        bound, self._socket, self._listens = self._socket, None, False
        if bound is not None:
            self._loop.remove_reader(bound)
            with contextlib.suppress(OSError):
                # A forked copy of the process, which writes a snapshot, would keep the socket listening.
                bound.shutdown(socket.SHUT_RDWR)
            bound.close()

    def _watch(self) -> None:
        if self._listens and self._socket is not None:
            self._loop.add_reader(self._socket, self._accept, self._socket)

    def _accept(self, listening: socket.socket) -> None:
        try:
            connection, address = listening.accept()
        except OSError as error:
            if error.errno in _NO_ROOM:
                # The connection stays ready, so the event loop would do nothing else.
                self._loop.remove_reader(listening)
                self._loop.call_later(_NO_ROOM_S, self._watch)
            return
        connection.setblocking(False)
        with contextlib.suppress(OSError):
            # The server cannot set this for a relayed client, whose host may be gone without a word.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self._take(connection, address)


class ChosenConnections(socket.socket):
    """Takes the place of a listening socket in a server of `asyncio`, and accepts what `pass_on` was given.

    It is one end of a socket pair, and readable while connections wait.

    Args:
        port: Port that clients connect to. It is closed with this socket.
        on_close: Called before that.
    """

    def __init__(self, port: Port, on_close: Callable[[], None] = lambda: None) -> None:
        self._signal, own = socket.socketpair()
        super().__init__(own.family, own.type, own.proto, fileno=own.detach())
        self.port = port
        self._on_close = on_close
        self._waiting: deque[tuple[socket.socket, Any]] = deque()

    def pass_on(self, connection: socket.socket, address: object) -> None:
        """Let the server accept a connection."""
        # One byte stands for all waiting connections: the pair has room for only a few hundred writes.
        if not self._waiting:
            self._signal.send(b"\0")
        self._waiting.append((connection, address))

    def accept(self) -> tuple[socket.socket, Any]:
        """Return the next connection.

        Raises:
            BlockingIOError: None is waiting.
        """
        if len(self._waiting) <= 1:
            self.recv(1)
        return self._waiting.popleft()

    def listen(self, backlog: int = 0, /) -> None:
        """Do nothing: the port is open."""

    def getsockname(self) -> Any:  # noqa: ANN401  # as the base class
        """Return the address that clients connect to."""
        return self.port.address

    def close(self) -> None:
        """Close the port, and the connections that the server has not accepted."""
        if self.fileno() < 0:
            return
        self._on_close()
        self.port.close()
        self._signal.close()
        while self._waiting:
            self._waiting.popleft()[0].close()
        super().close()
