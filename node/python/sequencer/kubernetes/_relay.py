"""Carries many connections over one pair of byte streams: the input and output of `kubectl exec`.

Both ends of the tunnel run this module. The far end gets its text at the start, so it works in the images of all
releases. **It may therefore import only the standard library, and must run on Python 3.11.**

A packet is a header (kind, number of the connection, size), and for OPEN and DATA that many bytes. Each end may send
`WINDOW_BYTES` of a connection ahead of the CREDIT that the other end returns. So a program that stops reading delays no
other connection, and the memory in the pod is bounded.
"""

import contextlib
import itertools
import os
import queue
import select
import socket
import struct
import threading
from collections.abc import Callable

OPEN, DATA, CREDIT, CLOSE, HEARTBEAT = range(5)
HEADER = struct.Struct("!BII")
WINDOW_BYTES = 512 << 10
CONNECTIONS_MAX = 64
"""With full windows, this many connections take 32 MiB of the pod's memory."""
HEARTBEAT_S = 1.0
_CHUNK_BYTES = 64 << 10
_CONNECT_S = 5.0
_ORPHAN_S = 30.0
"""Silence after which the far end stops. Its input does not always end with `kubectl`, such as after a network loss."""


class _Connection:
    """Bytes that wait for one socket, and the window for the bytes that come from it."""

    def __init__(self) -> None:
        self.arrived: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._changed = threading.Condition()
        self._window, self._is_closed = WINDOW_BYTES, False

    def add_credit(self, size: int) -> None:
        with self._changed:
            self._window += size
            self._changed.notify()

    def wait_for_window(self) -> int:
        """Return how many bytes may be sent next; 0 once the connection is closed."""
        with self._changed:
            self._changed.wait_for(lambda: self._window > 0 or self._is_closed)
            return 0 if self._is_closed else min(self._window, _CHUNK_BYTES)

    def close(self) -> None:
        with self._changed:
            self._is_closed = True
            self._changed.notify()
        self.arrived.put(b"")


class Relay:
    """One end of the tunnel.

    Args:
        source: Descriptor from which the packets of the other end are read.
        sink: Descriptor to which packets are written. The relay closes it when it has ended.
        dial: Connects to an address for the other end. None at the near end, which a pod must not make connect.
    """

    def __init__(self, source: int, sink: int, dial: Callable[[str], socket.socket] | None = None) -> None:
        self._source, self._sink, self._dial = source, sink, dial
        self._writing = threading.Lock()
        self._connections: dict[int, _Connection] = {}
        self._numbers = itertools.count(1)
        self._ended = threading.Event()

    def run(self, silence_s: float) -> None:
        """Pass on packets until the other end has stopped, or was silent for this long. Then close all connections."""
        _start(self._beat)
        try:
            with contextlib.suppress(OSError, EOFError):
                while True:
                    self._receive(silence_s)
        finally:
            self._ended.set()
            for connection in list(self._connections.values()):
                connection.close()

    def carry(self, near: socket.socket, address: str) -> None:
        """Connect a socket with an address at the other end. Return when the connection has ended."""
        number, connection = next(self._numbers), _Connection()
        self._connections[number] = connection
        if self._ended.is_set():
            connection.close()
        self._send(OPEN, number, address.encode())
        self._serve(number, connection, lambda: near)

    def _receive(self, silence_s: float) -> None:
        """Handle one packet. This never writes, so the two ends cannot wait for each other."""
        kind, number, size = HEADER.unpack(self._read(HEADER.size, silence_s))
        if kind > HEARTBEAT or size > _CHUNK_BYTES:
            raise EOFError
        data = self._read(size, silence_s) if kind in (OPEN, DATA) else b""
        connection = self._connections.get(number)
        if kind == OPEN:
            self._connections[number] = opened = _Connection()
            _start(lambda: self._serve(number, opened, lambda: self._connect(data.decode())))
        elif connection is None:
            return
        elif kind == DATA:
            connection.arrived.put(data)
        elif kind == CREDIT:
            connection.add_credit(size)
        elif kind == CLOSE:
            connection.close()

    def _connect(self, address: str) -> socket.socket:
        if self._dial is None or len(self._connections) > CONNECTIONS_MAX:
            raise ConnectionRefusedError
        return self._dial(address)

    def _serve(self, number: int, connection: _Connection, connect: Callable[[], socket.socket]) -> None:
        """Write the bytes that arrive to the socket, while another thread reads from it."""
        with contextlib.suppress(OSError, ValueError), connect() as own:
            reader = _start(lambda: self._forward(number, connection, own))
            try:
                while data := connection.arrived.get():
                    own.sendall(data)
                    self._send(CREDIT, number, size=len(data))
                connection.close()
                own.shutdown(socket.SHUT_RDWR)
            finally:
                # After a failed write, the socket may still hold the last answer, such as a refusal.
                reader.join()
        del self._connections[number]
        self._send(CLOSE, number)

    def _forward(self, number: int, connection: _Connection, own: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while (size := connection.wait_for_window()) and (data := own.recv(size)):
                connection.add_credit(-len(data))
                self._send(DATA, number, data)
        connection.close()

    def _beat(self) -> None:
        self._send(HEARTBEAT, 0)
        while not self._ended.wait(HEARTBEAT_S):
            self._send(HEARTBEAT, 0)
        with self._writing:
            os.close(self._sink)

    def _send(self, kind: int, number: int, data: bytes = b"", size: int = 0) -> None:
        packet = memoryview(HEADER.pack(kind, number, size or len(data)) + data)
        # `run` notices that the other end is gone.
        with self._writing, contextlib.suppress(OSError):
            while packet and not self._ended.is_set():
                packet = packet[os.write(self._sink, packet) :]

    def _read(self, size: int, silence_s: float) -> bytes:
        data = b""
        while len(data) < size:
            is_readable = select.select([self._source], [], [], silence_s)[0]
            if not is_readable or not (more := os.read(self._source, size - len(data))):
                raise EOFError
            data += more
        return data


def dial(address: str) -> socket.socket:
    """Connect to `host:port`.

    Raises:
        OSError, ValueError: The address does not answer, or is invalid.
    """
    host, _, port = address.rpartition(":")
    made = socket.create_connection((host.strip("[]"), int(port)), _CONNECT_S)
    made.settimeout(None)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return made


def _start(work: Callable[[], None]) -> threading.Thread:
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    return thread


if __name__ == "__main__":
    Relay(0, 1, dial).run(_ORPHAN_S)
