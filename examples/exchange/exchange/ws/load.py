"""Load through the WebSocket gateways: `python -m exchange.ws.load --url ws://127.0.0.1:8801/ws --token demo-1`.

The program sends orders, replaces and cancels near the last price, at a fixed rate that does not depend on the answers.
Each command is timed from its due time to its decision, so the time includes all failures in between.
"""

import argparse
import asyncio
import random
import signal
import sys
import time
from collections import deque
from collections.abc import Sequence
from typing import Any, Protocol

import msgspec
from sequencer.errors import SequencerError

from exchange.answers import percentiles_us
from exchange.ws.client import NotTakenError, WsClient
from exchange.ws.protocol import Execution

OPEN_KEPT = 40
"""Approximate number of open orders. Above it, the program cancels more orders than it sends."""
TRIPS_KEPT = 100_000
LOOK_EVERY_S = 0.05
DECISIONS_KEPT = 1000
PENDING_MAX = 2000
"""Limit of pending commands. A client repeats them all after an outage, and a gateway takes too many for a flood."""


class Trader(Protocol):
    """Client that sends commands and waits for their decisions, such as `WsClient`."""

    def check(self) -> None:
        """Raise the error that has ended the client, if any."""

    async def new(self, instrument: int, side: str, quantity: int, price: int) -> Execution:
        """Send an order."""

    async def cancel(self, order: int) -> Execution:
        """Cancel an order."""

    async def replace(self, order: int, quantity: int, price: int) -> Execution:
        """Replace an order."""


class WsLoad:
    """See the module's description.

    Attributes:
        decided: Number of decided commands.
        trips_s: Times from due to decided, for the newest commands.
        dues_s: Due times of these commands, on the monotonic clock.
        gap_s: Longest time without a decision while a command was pending.
        refused: Number of commands that the gateway has refused.
        skipped: Number of commands that were not sent, because too many were pending.
    """

    def __init__(self, client: Trader, seed: int) -> None:
        self._client = client
        # These random numbers need not be secure.
        self._random = random.Random(seed)  # noqa: S311
        self._price = 100
        self._orders: list[int] = []
        self._last_s = time.monotonic()
        self.decided = 0
        self.trips_s: deque[float] = deque(maxlen=TRIPS_KEPT)
        self.dues_s: deque[float] = deque(maxlen=TRIPS_KEPT)
        self.gap_s = 0.0
        self.refused = 0
        self.skipped = 0

    async def run(self, rate: float, seconds: float, stopping: asyncio.Event) -> None:
        """Send for `seconds` (0: no limit) or until `stopping` is set, and then wait for pending commands."""
        began_s = time.monotonic()
        due_s, tasks = began_s, set[asyncio.Task[None]]()
        while not stopping.is_set() and (not seconds or due_s < began_s + seconds):
            self._client.check()
            wait_s = due_s - time.monotonic()
            if wait_s > 0:
                await asyncio.sleep(min(wait_s, LOOK_EVERY_S))
                continue
            if len(tasks) < PENDING_MAX:
                task = asyncio.create_task(self._one(due_s))
                tasks.add(task)
                task.add_done_callback(tasks.discard)
            else:
                self.skipped += 1
            due_s += 1 / rate
        await asyncio.gather(*tasks)

    async def _one(self, due_s: float) -> None:
        try:
            decided = await self._send()
        except NotTakenError:
            self.refused += 1
            return
        now_s = time.monotonic()
        self.decided += 1
        self.trips_s.append(now_s - due_s)
        self.dues_s.append(due_s)
        self.gap_s = max(self.gap_s, now_s - max(self._last_s, due_s))
        self._last_s = now_s
        if decided.request == "new" and decided.event == "accepted":
            self._orders.append(decided.order)

    async def _send(self) -> Execution:
        rand = self._random
        if self._orders and rand.random() < len(self._orders) / (2 * OPEN_KEPT):
            order = self._orders.pop(rand.randrange(len(self._orders)))
            return await self._client.cancel(order)
        self._price = min(max(self._price + rand.choice((-1, 0, 0, 1)), 80), 120)
        side = rand.choice(("buy", "sell"))
        away = rand.choice((-1, 0, 1, 1, 2, 2, 3, 4, 5))
        price = self._price - away if side == "buy" else self._price + away
        if self._orders and rand.random() < 0.1:
            return await self._client.replace(rand.choice(self._orders), rand.randint(1, 30), price)
        return await self._client.new(1, side, rand.randint(1, 20), price)


async def run(wishes: argparse.Namespace) -> dict[str, Any]:
    """Send commands and measure."""
    stopping = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopping.set)
    if wishes.stop_with_stdin:
        loop.add_reader(sys.stdin.fileno(), stopping.set)
    async with WsClient(wishes.url, wishes.token, kept=DECISIONS_KEPT) as client:
        load = WsLoad(client, wishes.seed)
        await load.run(wishes.rate, wishes.seconds, stopping)
        return {
            "decided": load.decided,
            "refused": load.refused,
            "skipped": load.skipped,
            "welcomes": client.welcomes,
            "rtt_us": percentiles_us(load.trips_s),
            "longest_gap_ms": round(load.gap_s * 1000, 1),
        }


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the program with the options of the command line."""
    parser = argparse.ArgumentParser(
        prog="exchange.ws.load", description="Generate load through the WebSocket gateways."
    )
    parser.add_argument("--url", action="append", required=True, help="URL of a gateway; may be repeated")
    parser.add_argument(
        "--token", required=True, help="token of the account; no other client may use it meanwhile"
    )
    parser.add_argument("--rate", type=float, default=100.0, help="commands per second")
    parser.add_argument("--seconds", type=float, default=5.0, help="duration in seconds; 0 for no limit")
    parser.add_argument("--seed", type=int, default=1, help="seed of the orders")
    parser.add_argument("--stop-with-stdin", action="store_true", help="stop when standard input ends")
    wishes = parser.parse_args(arguments)
    try:
        found = asyncio.run(run(wishes))
    except SequencerError as error:
        sys.stderr.write(f"{error}\n")
        return 1
    sys.stdout.write(f"{msgspec.json.encode(found).decode()}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
