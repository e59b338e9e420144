"""Event streams whose clients do not read, and what the kernel of Linux queues for them."""

import socket
from pathlib import Path

from support.processes.dev_cluster import WAIT_S


def open_stream(port: int, path: str, token: str) -> socket.socket:
    """Return the connection of a stream whose answer has begun. Nothing of it is read, and it has no chunks."""
    connection = socket.socket()
    # With the default, 10,000 clients would take 1.3 GB of the memory that the host has for all sockets.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 10)
    connection.settimeout(WAIT_S)
    connection.connect(("127.0.0.1", port))
    connection.sendall(f"GET {path} HTTP/1.0\r\nAuthorization: Bearer {token}\r\n\r\n".encode())
    connection.recv(1, socket.MSG_PEEK)
    return connection


def unsent_bytes(port: int) -> list[int]:
    """Return the size of the send queue of each connection that a server has accepted."""
    rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
    return [int(row[4][:8], 16) for row in rows if row[1].endswith(f":{port:04X}") and row[3] == "01"]
