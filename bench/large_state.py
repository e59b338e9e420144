"""Measures how long clients wait while the replicas of a service take a snapshot of a large state.

A cluster, its replicas and a client run on this machine. The client sends requests at a fixed rate, first for a calm
while, and then until every replica has written the snapshot of a marker. A gap is the longest time without an answer.
The output is one line of JSON.

Usage: python -m bench large_state [--mib N] [--replicas N] [--rate N] [--seconds N]
"""

import argparse
import json
import os
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import msgspec
from sequencer import _native
from sequencer.errors import WindowFullError
from sequencer.local import rss_kib
from sequencer.service import service_id
from sequencer.state_machine import Context, StateMachine, handles, message
from sequencer.types import FrameKind, Position

from bench.cluster import CLI, Dev, cluster

NAME = "large"
ENTRY_BYTES = 1000
FILLED_AT_ONCE = 1000


@message(schema=3001)
class Fill(msgspec.Struct, frozen=True):
    """Request for more state."""

    first: int
    count: int


@message(schema=3002)
class Ask(msgspec.Struct, frozen=True):
    """Request for an answer."""

    number: int


@message(schema=3003)
class Answer(msgspec.Struct, frozen=True):
    """Answer to either request."""

    number: int


class Large(StateMachine):
    """Holds as much state as it is told to."""

    entries: dict[int, bytes]

    def __init__(self) -> None:
        self.entries = {}

    @handles(Fill)
    def fill(self, fill: Fill, ctx: Context) -> None:
        """Add entries of 1,000 bytes."""
        for number in range(fill.first, fill.first + fill.count):
            self.entries[number] = number.to_bytes(8, "little") * (ENTRY_BYTES // 8)
        ctx.emit(Answer(fill.first))

    @handles(Ask)
    def ask(self, ask: Ask, ctx: Context) -> None:
        """Change one entry, and answer."""
        number = ask.number * 7919 % len(self.entries)
        self.entries[number] = ask.number.to_bytes(8, "big") * (ENTRY_BYTES // 8)
        ctx.emit(Answer(ask.number))


class Asker:
    """Client that counts the answers and their longest gap."""

    def __init__(self, dev: Dev) -> None:
        known = json.loads((dev.directory / "cluster.json").read_text(encoding="utf-8"))
        addresses = [node["address"] for node in known["nodes"]]
        self._native = _native.Client(known["cluster"], addresses, role="operator")
        self._native.open_session("asker", timeout_s=30, window_messages=4000, window_bytes=1 << 20)
        self._native.subscribe(Position(0))
        self._last_s = time.perf_counter()
        self.longest_s = 0.0
        self.sent = self.answers = self.schemas = 0

    def turn(self, wait_s: float = 0.001) -> None:
        """Process events."""
        for event in self._native.poll(wait_s):
            if event[0] == "refused":
                raise SystemExit(f"a request was refused: {event}")
            if event[0] != "frames":
                continue
            for frame in _native.decode_frames(event[4], at=event[1], previous_term=event[2]):
                self.schemas += frame.kind == FrameKind.SCHEMA_REGISTRATION
                if frame.kind == FrameKind.OUTPUT and frame.source_id == service_id(NAME):
                    now_s = time.perf_counter()
                    self.longest_s, self._last_s = max(self.longest_s, now_s - self._last_s), now_s
                    self.answers += 1

    def send(self, request: Fill | Ask, schema: int) -> None:
        """Send a request once there is room for it."""
        payload = msgspec.msgpack.encode(request)
        while True:
            try:
                self._native.publish(payload, schema_id=schema, schema_version=1)
            except WindowFullError:
                self.turn()
                continue
            self.sent += 1
            return

    def fill(self, mib: int) -> None:
        """Wait for the service, and create its state."""
        while self.schemas < 2:
            self.turn()
        for first in range(0, max(mib * (1 << 20) // ENTRY_BYTES, 1), FILLED_AT_ONCE):
            self.send(Fill(first, FILLED_AT_ONCE), 3001)
        self.until_answered()

    def until_answered(self) -> None:
        """Wait for all answers."""
        while self.answers < self.sent:
            self.turn()

    def ask_while(self, is_going_on: list[subprocess.Popen[str]], rate: int, seconds: float) -> float:
        """Send requests for a time, and until a process has ended; return the longest gap in ms."""
        self.until_answered()
        self.longest_s, self._last_s = 0.0, time.perf_counter()
        began_s, number = time.perf_counter(), 0
        while time.perf_counter() - began_s < seconds or any(one.poll() is None for one in is_going_on):
            while number < (time.perf_counter() - began_s) * rate:
                number += 1
                self.send(Ask(number), 3002)
            self.turn()
        self.until_answered()
        return round(self.longest_s * 1000, 1)


def start_replica(dev: Dev, number: int, *options: str) -> subprocess.Popen[str]:
    """Start a replica. It stops when its standard input is closed."""
    command = [*CLI, "service", "bench.large_state:Large", "--dir", str(dev.directory), "--name", NAME]
    command += ["--replica", str(number), "--client-schema", "3001", "--client-schema", "3002"]
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[1])}
    with (dev.directory / f"{NAME}-{number}.log").open("a", encoding="utf-8") as log:
        return subprocess.Popen(
            [*command, "--stop-with-stdin", *options],
            stdin=subprocess.PIPE,
            stderr=log,
            env=environment,
            text=True,
        )


def main() -> int:
    """Run the measurement."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--mib", type=int, default=1024, help="size of the state")
    parser.add_argument("--replicas", type=int, default=2)
    parser.add_argument("--rate", type=int, default=1000, help="requests per second")
    parser.add_argument("--seconds", type=float, default=10.0, help="duration of the calm while")
    wishes = parser.parse_args()
    with cluster("--durability", "memory", "--idle", "wait") as dev, ExitStack() as replicas:
        running = [
            replicas.enter_context(start_replica(dev, number, "--replicas", str(wishes.replicas)))
            for number in range(1, wishes.replicas + 1)
        ]
        asker = Asker(dev)
        asker.fill(wishes.mib)
        calm_ms = asker.ask_while([], wishes.rate, wishes.seconds)
        snapshot = [
            *CLI,
            "service",
            "snapshot",
            NAME,
            "--dir",
            str(dev.directory),
            "--wait",
            "300",
            "-o",
            "json",
        ]
        with subprocess.Popen(snapshot, stdout=subprocess.PIPE, text=True) as marking:
            snapshot_ms = asker.ask_while([marking], wishes.rate, wishes.seconds)
            told = json.loads(marking.communicate()[0])
        memory = [round(rss_kib(process.pid) / 1024) for process in running]
        for process in running:
            process.communicate()
    figures = {
        "mib": wishes.mib,
        "replicas": wishes.replicas,
        "calm_gap_ms": calm_ms,
        "snapshot_gap_ms": snapshot_ms,
        "replica_mib": memory,
        "position": told["snapshot"],
    }
    print(json.dumps(figures))
    return 0


if __name__ == "__main__":
    sys.exit(main())
