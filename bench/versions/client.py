"""A client in a process of its own, which sends deposits at a fixed rate and records how long each one waits.

A wait lasts from the time at which a request is due until its answer is read. So a pause counts in full, although
the client cannot send during all of it.
"""

import contextlib
import multiprocessing
import time
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterator
from functools import partial
from multiprocessing.connection import Connection
from typing import Final, NamedTuple

import msgspec
from sequencer import _native
from sequencer.errors import WindowFullError
from sequencer.local import LocalCluster
from sequencer.service import service_id
from sequencer.state_machine import schema_of
from sequencer.types import FrameKind

from bench.versions.bank import Deposit, Open

NAME: Final = "bank"
_OPENED_AT_ONCE: Final = 1000
_STRIDE: Final = 7919
"""A prime, so that deposits reach all accounts, and neighbours in time lie far apart in memory."""


class Waits(NamedTuple):
    """Waits of the requests that were due in one window, in milliseconds."""

    requests: int
    p50: float
    p99: float
    longest: float
    longest_due_s: float
    """Time at which the request with the longest wait was due."""


class _Sender:
    def __init__(self, cluster: LocalCluster) -> None:
        self._native = _native.Client(cluster.cluster, cluster.addresses, role="operator")
        self._native.open_session(
            f"client-{time.time_ns()}", timeout_s=120, window_messages=4000, window_bytes=1 << 20
        )
        self._native.subscribe(None)
        self._service = service_id(NAME)
        self.due_s, self.answered_s = array("d"), array("d")
        while not any(event[0] == "frames" for event in self._native.poll(0.1)):
            pass

    def turn(self, wait_s: float) -> None:
        for event in self._native.poll(max(0.0, wait_s)):
            if event[0] == "refused":
                raise SystemExit(f"a request was refused: {event}")
            if event[0] == "frames":
                now_s = time.monotonic()
                for frame in _native.decode_frames(event[4], at=event[1], previous_term=event[2]):
                    if frame.kind == FrameKind.OUTPUT and frame.source_id == self._service:
                        self.answered_s.append(now_s)

    def send(self, request: msgspec.Struct, due_s: float) -> None:
        payload, schema = msgspec.msgpack.encode(request), schema_of(type(request), "request").schema_id
        self.due_s.append(due_s)
        while True:
            try:
                self._native.publish(payload, schema_id=schema, schema_version=1)
            except WindowFullError:
                self.turn(0.001)
            else:
                return

    def finish(self) -> None:
        while len(self.answered_s) < len(self.due_s):
            self.turn(0.1)

    def waits(self, first_s: float, last_s: float) -> Waits | None:
        """Return the waits in a window; None until all of its requests are answered."""
        first, end = bisect_left(self.due_s, first_s), bisect_left(self.due_s, last_s)
        if end >= len(self.answered_s):
            return None
        found = sorted((self.answered_s[one] - self.due_s[one], self.due_s[one]) for one in range(first, end))
        p50, p99, longest = (round(found[int(q * (len(found) - 1))][0] * 1000, 1) for q in (0.5, 0.99, 1))
        return Waits(len(found), p50, p99, longest, found[-1][1])


def open_accounts(cluster: LocalCluster, accounts: int) -> None:
    """Create the state of the service, which must be ready."""
    sender = _Sender(cluster)
    for first in range(0, accounts, _OPENED_AT_ONCE):
        sender.send(Open(first, min(_OPENED_AT_ONCE, accounts - first)), 0.0)
    sender.finish()


def _deposit(accounts: int, number: int) -> Deposit:
    return Deposit(number * _STRIDE % accounts, 100)


def _serve(cluster: LocalCluster, make: Callable[[int], msgspec.Struct], rate: int, pipe: Connection) -> None:
    sender, window = _Sender(cluster), None
    began_s = look_s = time.monotonic()
    pipe.send(None)
    while True:
        while (due_s := began_s + len(sender.due_s) / rate) <= (now_s := time.monotonic()):
            sender.send(make(len(sender.due_s)), due_s)
        sender.turn(due_s - now_s)
        if now_s < look_s:
            continue
        look_s = now_s + 0.05
        if window is None and pipe.poll() and (window := pipe.recv()) is None:
            sender.finish()
            pipe.send(len(sender.due_s))
            return
        if window is not None and (found := sender.waits(*window)) is not None:
            pipe.send(found)
            window = None


class Client:
    """The running client. Times are those of `time.monotonic`.

    Attributes:
        sent: Number of its requests, once it has ended.
    """

    def __init__(self, pipe: Connection) -> None:
        self._pipe, self.sent = pipe, 0

    def waits(self, first_s: float, last_s: float) -> Waits:
        """Wait until all requests of a window are answered, and return their waits."""
        self._pipe.send((first_s, last_s))
        found: Waits = self._pipe.recv()
        return found

    def next_waits(self, seconds: float) -> Waits:
        """Return the waits of a window that begins now."""
        now_s = time.monotonic()
        return self.waits(now_s, now_s + seconds)


@contextlib.contextmanager
def sending(
    cluster: LocalCluster, *, accounts: int, rate: int, make: Callable[[int], msgspec.Struct] | None = None
) -> Iterator[Client]:
    """Send deposits during the block, or the requests that a function makes of their numbers."""
    context = multiprocessing.get_context("spawn")
    pipe, other = context.Pipe()
    process = context.Process(
        target=_serve, args=(cluster, make or partial(_deposit, accounts), rate, other), daemon=True
    )
    process.start()
    other.close()
    try:
        pipe.recv()
        yield (client := Client(pipe))
        pipe.send(None)
        client.sent = pipe.recv()
        process.join()
    finally:
        process.kill()
