"""Fault injection for an exchange under load: processes are killed and restarted, one after another.

Each wait is for a condition with a timeout: a number of answers, a new leader, the end of a client.
"""

import asyncio
import random
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from sequencer.client import Client
from sequencer.errors import FailedError
from sequencer.local import Process, RunningCluster

from exchange.load import ask
from exchange.messages import BookDepth, Depth
from exchange.processes import SERVICES, running, start, wait_for
from exchange.wire import MATCHING

NODES: Final = 3
CLIENTS: Final = {"north": "1,2,3,4", "south": "5,6,7,8"}
"""Sessions, with the accounts of each."""
LEADER: Final = "leader"
FOLLOWER: Final = "follower"
KILLS: Final = ((0.25, f"{MATCHING} 0"), (0.55, LEADER))
"""Processes to kill, each with the fraction of orders that must be answered before."""
GONE_ON: Final = 0.02
"""Fraction of the orders that must be answered after a kill before the exchange counts as recovered."""


@dataclass
class Driver:
    """A client process and its reported figures."""

    name: str
    answered: int = 0
    figures: dict[str, Any] = field(default_factory=dict)

    def take(self, event: dict[str, Any]) -> None:
        """Process a line of the client's output."""
        if event.get("event") == "progress":
            self.answered = event["answered"]
        elif "event" not in event:
            self.figures, self.answered = event, event["answered"]


@dataclass
class Kill:
    """A killed process, and the recovery of the exchange. Times are wall-clock times.

    Attributes:
        gone_on_s: Time at which further orders had been answered.
        gap_s: Longest time in between for which a client waited without an answer; 0 if it was below `GAP_S`.
    """

    what: str
    at_s: float
    gone_on_s: float = 0.0
    gap_s: float = 0.0

    def note(self, gaps: list[list[float]]) -> None:
        """Update `gap_s` from the gaps of a client, given by their ends and lengths in ms."""
        near = [
            length_ms / 1000
            for end_s, length_ms in gaps
            if end_s >= self.at_s and end_s - length_ms / 1000 <= self.gone_on_s
        ]
        self.gap_s = max([self.gap_s, *near])


@dataclass(frozen=True)
class Wishes:
    """Load of the clients, and the kills.

    Attributes:
        orders: Number of orders, cancels and replaces of all clients.
        rate: Commands per second of all clients; 0 to send as fast as answers arrive.
        window: Maximum number of commands in flight, for each client.
        seed: Seed of the order flow.
        kills: Fraction of answered orders before each kill, and the target: a service with the number of its replica,
            the leader, or a follower.
    """

    orders: int
    rate: float
    window: int
    seed: int
    kills: Sequence[tuple[float, str]] = KILLS


def seeded_kills(seed: int, count: int) -> list[tuple[float, str]]:
    """Choose times and targets of kills from a seed, with time for recovery between them."""
    chance = random.Random(seed)  # noqa: S311  # a seed is to repeat it
    targets = [f"{service} {number}" for service in SERVICES for number in (0, 1)] + [LEADER, FOLLOWER]
    room = 0.8 / max(count, 1)
    return [(0.1 + room * (place + chance.random() / 2), chance.choice(targets)) for place in range(count)]


class Play:
    """See the module's description.

    Args:
        is_told: Print the progress.

    Attributes:
        kills: Processes that were killed.
        drivers: The clients.
    """

    def __init__(self, directory: Path, wishes: Wishes, *, is_told: bool) -> None:
        self._directory = directory
        self._wishes = wishes
        self._is_told = is_told
        self._began_s = time.monotonic()
        self.drivers = [Driver(name) for name in CLIENTS]
        self.kills: list[Kill] = []

    def tell(self, text: str) -> None:
        """Print a line with the time since the start, unless the output is for programs."""
        if self._is_told:
            sys.stdout.write(f"{time.monotonic() - self._began_s:6.1f} s  {text}\n")
            sys.stdout.flush()

    def drive(self) -> None:
        """Run the whole scenario, from the start of all processes to their end.

        Raises:
            SequencerError: A condition was not met in time, or a process has ended.
        """
        self.tell(f"starting {NODES} nodes, each with its own log on disk (fsync), in {self._directory}")
        with running(self._directory, NODES) as (cluster, replicas):
            leader = cluster.wait_for_leader().node
            self.tell(f"node {leader} is the leader; starting two replicas of risk and two of matching")
            clients = [self._client(number) for number in range(len(self.drivers))]
            try:
                self._disturb(cluster, replicas, clients)
                for client in clients:
                    wait_for(client.poll, f"the end of {client.name}")
                    client.check(may_end=True)
            finally:
                for client in clients:
                    client.stop()
            wait_for(cluster.is_caught_up, "all nodes to catch up", cluster.check)
            self.tell("all orders are answered, and all nodes have caught up")
            self._stop(replicas[MATCHING].pop(1))
            depth = asyncio.run(_depth(self._directory))
            self.tell(
                f"the remaining replica of matching returns {len(depth.bids)} bids and {len(depth.asks)} asks"
            )
            for replica in [one for children in replicas.values() for one in children]:
                replica.check()
                self._stop(replica)

    def _disturb(
        self, cluster: RunningCluster, replicas: dict[str, list[Process]], clients: list[Process]
    ) -> None:
        """Kill one process after another, and restart each once the others have made progress."""

        def check() -> None:
            for client in clients:
                client.check(may_end=True)

        for part, target in self._wishes.kills:
            self._wait_until_answered(part, check)
            if self._answered() >= self._total():
                raise FailedError(f"The clients finished before the kill of {target}. Use more --orders.")
            if target in (LEADER, FOLLOWER):
                self._kill_node(cluster, target, check)
            else:
                service, _, number = target.rpartition(" ")
                self._kill_replica(replicas[service][int(number)], service, check)

    def _kill_replica(self, replica: Process, service: str, check: Callable[[], None]) -> None:
        before, kill = self._answered(), Kill(f"replica of {service}", time.time())
        replica.kill()
        self.tell(f"{before:,} orders answered; killed {replica.name} (kill -9)")
        self._overcome(kill, before, check)
        replica.restart()
        self.tell(
            f"{self._answered():,} orders answered; restarted {replica.name}, which reads the missed part of the log"
        )

    def _kill_node(self, cluster: RunningCluster, what: str, check: Callable[[], None]) -> None:
        leader = wait_for(cluster.leader, "a leader").node
        node = leader if what == LEADER else min(cluster.nodes.keys() - {leader})
        before, kill = self._answered(), Kill(what, time.time())
        cluster.nodes[node].kill()
        self.tell(f"{before:,} orders answered; killed the {what}, node {node} (kill -9)")
        leads = wait_for(cluster.leader, "a leader").node
        self._overcome(kill, before, check)
        self.tell(f"{self._answered():,} orders answered; node {leads} is the leader; restarting node {node}")
        cluster.nodes[node].restart()

    def _overcome(self, kill: Kill, before: int, check: Callable[[], None]) -> None:
        """Wait until further orders are answered after a kill."""
        wanted = min(before + round(GONE_ON * self._total()), self._total())
        wait_for(lambda: self._answered() >= wanted or None, f"{wanted:,} answers", check)
        kill.gone_on_s = time.time()
        self.kills.append(kill)

    def _client(self, number: int) -> Process:
        """Start a client, which sends its share of the orders."""
        driver = self.drivers[number]
        share = self._wishes.orders // len(CLIENTS)
        options = {
            "--dir": self._directory,
            "--session": driver.name,
            "--accounts": CLIENTS[driver.name],
            "--seed": self._wishes.seed + number,
            "--commands": share,
            "--rate": self._wishes.rate / len(CLIENTS),
            "--window": self._wishes.window,
            "--acknowledged": self.seen_path(driver),
            "--output": "json",
        }
        words = [str(word) for pair in options.items() for word in pair]
        log = self._directory / f"{driver.name}.log"
        return start(
            f"client {driver.name}",
            ["exchange.load", *words, "--progress", "--stop-with-stdin"],
            log,
            driver.take,
        )

    def _stop(self, replica: Process) -> None:
        code = replica.stop()
        if code != 0:
            raise FailedError(
                f"{replica.name} did not stop cleanly (exit code {code}):\n{replica.log_tail()}"
            )

    def seen_path(self, driver: Driver) -> Path:
        """Return the file to which a client writes its observations."""
        return self._directory / f"{driver.name}.json"

    def _total(self) -> int:
        return int(self._wishes.orders // len(CLIENTS) * len(CLIENTS))

    def _answered(self) -> int:
        return sum(driver.answered for driver in self.drivers)

    def _wait_until_answered(self, part: float, check: Callable[[], None]) -> None:
        wanted = round(part * self._total())
        wait_for(lambda: self._answered() >= wanted or None, f"{wanted:,} answers", check)


async def _depth(directory: Path) -> Depth:
    """Query market data for the book."""
    async with Client.from_directory(directory) as client, await client.open_session("onlooker") as session:
        _, answer = await ask(client, session, MATCHING, BookDepth(1, 100))
    if not isinstance(answer, Depth):
        raise FailedError(f"Unexpected answer of market data: {answer}.")
    return answer
