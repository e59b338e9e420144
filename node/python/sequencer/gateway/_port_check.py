"""Checks that clients of other hosts can reach a gateway at the port to which a load balancer routes them.

It reads the kernel's list of listening sockets. A trial connection would look like a client to the gateway's server.
Only Linux has that list; elsewhere the check passes.
"""

import ipaddress
import itertools
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from sequencer._system._platform import proc_path

_TABLES: Final = [path for name in ("net/tcp", "net/tcp6") if (path := proc_path(name))]
_LISTENS: Final = "0A"


class PortCheck:
    """Check of one port, which passes for good once it has passed.

    Args:
        port: 0 for no check.
    """

    def __init__(self, port: int) -> None:
        self._port = port
        self._has_passed = not port or not any(map(Path.exists, _TABLES))

    def trouble(self) -> str:
        """Return why clients cannot reach the port, as a clause; empty if they can."""
        if self._has_passed:
            return ""
        addresses = [address for address, port in _listeners() if port == self._port]
        if not all(address.is_loopback for address in addresses):
            self._has_passed = True
            return ""
        why = f"it listens only on {addresses[0]}" if addresses else "it does not listen there"
        return f"clients cannot reach it at port {self._port}, since {why}"


def _listeners() -> Iterator[tuple[ipaddress.IPv4Address | ipaddress.IPv6Address, int]]:
    for table in filter(Path.exists, _TABLES):
        with table.open(encoding="ascii") as lines:
            rows = (line.split() for line in itertools.islice(lines, 1, None))
            # The kernel lists listening sockets first, and a gateway may have many connections.
            for row in itertools.takewhile(lambda row: row[3] == _LISTENS, rows):
                host, _, port = row[1].partition(":")
                words = (struct.pack("=I", int(host[at : at + 8], 16)) for at in range(0, len(host), 8))
                yield ipaddress.ip_address(b"".join(words)), int(port, 16)
