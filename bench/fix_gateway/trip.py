"""The round trip of an order at the example exchange, through its FIX gateway and through its WebSocket gateway.

Both pairs of gateways follow one log. Both clients are plain sockets, and wait for the same answer: risk has accepted
the order.
"""

import contextlib
import json
import os
import socket
import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from exchange.fix.processes import COMP_ID, fix_gateway
from exchange.serve import NAMES, TIMEOUT_S, state_at, token, wait_for_all
from sequencer.local import cpu_s, free_ports

from bench.fix_gateway.client import WAIT_S, Client, after
from bench.fix_gateway.figures import Figure, costs, times
from bench.gateway import exchange

_UPGRADE: Final = (
    b"GET /ws HTTP/1.1\r\nHost: 127.0.0.1:%d\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)
_NEW: Final = b'{"type":"new","clOrdId":%d,"instrument":1,"side":"buy","quantity":1,"price":1}'
_TEXT: Final = 0x81
_PING: Final = 0x89
_PONG: Final = 0x8A


class WebSocket:
    """A client of the WebSocket gateway that does as little for an order as the FIX client."""

    def __init__(self, connection: socket.socket, account: int) -> None:
        self._connection, self._input, self._number = connection, b"", 0
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.sendall(_UPGRADE % connection.getpeername()[1])
        while b"\r\n\r\n" not in self._input:
            self._receive()
        self._input = self._input.partition(b"\r\n\r\n")[2]
        self._send(_TEXT, json.dumps({"type": "login", "token": token(account)}).encode())
        self._wait_for(b'"welcome"')

    def one_by_one(self, until: Callable[[], bool]) -> list[float]:
        """Send one order at a time, and return the round trips."""
        trips_s = []
        while not until():
            sent_s, self._number = time.monotonic(), self._number + 1
            self._send(_TEXT, _NEW % self._number)
            self._wait_for(b'"accepted"')
            trips_s.append(time.monotonic() - sent_s)
        return trips_s

    def _send(self, kind: int, payload: bytes) -> None:
        # A mask of zeros leaves the payload as it is.
        self._connection.sendall(bytes((kind, 0x80 | len(payload), 0, 0, 0, 0)) + payload)

    def _wait_for(self, word: bytes) -> None:
        while True:
            data = self._input.ljust(4, b"\xff")
            start, size = (4, int.from_bytes(data[2:4])) if data[1] >= 126 else (2, data[1])
            if len(self._input) < start + size:
                self._receive()
                continue
            payload, self._input = data[start : start + size], self._input[start + size :]
            if data[0] == _PING:
                self._send(_PONG, payload)
            elif word in payload:
                return
            assert b'"rejected"' not in payload, payload
            assert b'"error"' not in payload, payload

    def _receive(self) -> None:
        if not (data := self._connection.recv(1 << 16)):
            raise SystemExit("The WebSocket gateway has closed the connection.")
        self._input += data


def trip(scale: float) -> Iterator[Figure]:
    """One order at a time at the example exchange, until risk has accepted it; beside the WebSocket gateway."""
    with exchange(range(0), messages_per_s=10**6) as pair, contextlib.ExitStack() as stack:
        ports, probes, gateways = free_ports(2), free_ports(2), []
        for name, port, probe in zip(NAMES, ports, probes, strict=True):
            options = ("--takeover-after", str(TIMEOUT_S), "--metrics", f"127.0.0.1:{probe}")
            gateways.append(fix_gateway(pair.directory, name, port, options))
            stack.callback(gateways[-1].stop)
        wait_for_all(probes, gateways, "/role")
        active, acting = [state_at(probe, "/role") for probe in probes].index("active"), pair.acting()
        fix = stack.enter_context(Client([ports[active]], ["TRADER44"], COMP_ID))
        connection = stack.enter_context(socket.create_connection(("127.0.0.1", pair.ports[acting]), WAIT_S))
        sides: dict[str, Callable[[Callable[[], bool]], list[float]]] = {
            "FIX": partial(fix.fill_windows, fix.sessions, 1),
            "WebSocket": WebSocket(connection, 4).one_by_one,
        }
        parts = {
            "FIX gateways": [one.pid for one in gateways],
            "WebSocket gateways": [one.pid for one in pair.gateways],
            "replicas": [one.pid for one in pair.replicas],
            "nodes": [one.pid for one in pair.cluster.nodes.values()],
            "client": [os.getpid()],
        }
        for run in sides.values():
            run(after(scale))
        trips_s = defaultdict[str, list[float]](list)
        used_s = {name: dict.fromkeys(parts, 0.0) for name in sides}
        for name, run in 20 * list(sides.items()):
            before_s = {part: sum(map(cpu_s, pids)) for part, pids in parts.items()}
            trips_s[name] += run(after(0.5 * scale))
            for part, pids in parts.items():
                used_s[name][part] += sum(map(cpu_s, pids)) - before_s[part]
        for name, found in trips_s.items():
            yield Figure(f"{name}: {times(found)}")
            yield Figure(costs(dict.fromkeys(parts, 0.0), used_s[name], len(found)))
        ours, theirs = map(statistics.median, trips_s.values())
        yield Figure(f"ratio of p50: {ours / theirs:.2f}", "at most 1", ours <= theirs)
