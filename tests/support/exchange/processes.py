"""An exchange with two WebSocket gateways as real processes, with clients that trade through them, and an audit.

Tests can stop, kill and restart the gateways. They can also disconnect a gateway from the cluster while its clients
still reach it; that gateway runs in its own network namespace, which requires the right to create one.
"""

import asyncio
import contextlib
import json
import os
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from http.client import HTTPConnection, HTTPException
from itertools import pairwise
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
from exchange.messages import (
    CASH,
    COMMANDS,
    AccountStatus,
    BookDepth,
    Deposit,
    OpenInstrument,
)
from exchange.wire import MATCHING, RISK, SCHEMAS, publish
from exchange.ws.client import NotTakenError, WsClient
from exchange.ws.config import token_hash
from exchange.ws.proof import Proof, prove
from sequencer.client import Client
from sequencer.local.setup import free_ports
from sequencer.node.config import NodeConfig, Timing
from support.processes.cluster import Cluster, Place
from support.processes.dev_cluster import wait_for
from support.processes.gateways import GatewayProcess
from support.processes.needs import need
from support.processes.probes import free_address
from support.processes.services import ReplicaProcess

EXAMPLE = Path(__file__).parents[3] / "examples" / "exchange"
TIMEOUT_S = 0.6
"""Session timeout of the gateways: four election timeouts of this cluster."""
ACCOUNTS = (1, 2, 3, 4)


def quick(config: NodeConfig, *, host: str = "127.0.0.1") -> NodeConfig:
    """Shorten the election timeout, so that the gateways' timeout may be below a second, and listen at `host`."""

    def at(address: str) -> str:
        return f"{host}:{address.rpartition(':')[2]}"

    peers = tuple(msgspec.structs.replace(peer, address=at(peer.address)) for peer in config.peers)
    timing = Timing(election_timeout_ms=150, heartbeat_ms=25)
    return msgspec.structs.replace(config, listen=at(config.listen), peers=peers, timing=timing)


class Namespace:
    """A network namespace with one link to the current one.

    If `ip` or `nft` is missing, it is installed in continuous integration, and the test is skipped elsewhere (see
    needs.py).

    Attributes:
        outside: Address of the link's end in the current namespace.
        inside: Address of the end in the new namespace.
    """

    def __init__(self) -> None:
        self._ip_path, self._nft_path = need("ip"), need("nft")
        number = os.getpid() % 200 + 20
        self.name = f"gateway-{os.getpid()}"
        self._link = f"gw{os.getpid() % 100_000}"
        self.outside, self.inside = f"10.213.{number}.1", f"10.213.{number}.2"

    @contextlib.contextmanager
    def made(self) -> Iterator[None]:
        """Create the namespace for the duration of the body.

        Raises:
            PermissionError: This process may not create network namespaces.
        """
        peer = f"{self._link}p"
        made = subprocess.run(
            [self._ip_path, "netns", "add", self.name], capture_output=True, text=True, check=False
        )
        if made.returncode != 0:
            raise PermissionError(made.stderr)
        try:
            self._ip("link", "add", self._link, "type", "veth", "peer", "name", peer, "netns", self.name)
            self._ip("addr", "add", f"{self.outside}/30", "dev", self._link)
            self._ip("link", "set", self._link, "up")
            self._ip("-n", self.name, "addr", "add", f"{self.inside}/30", "dev", peer)
            self._ip("-n", self.name, "link", "set", peer, "up")
            self._ip("-n", self.name, "link", "set", "lo", "up")
            yield
        finally:
            # Deleting one end of the link deletes the other.
            self._ip("netns", "del", self.name)
            subprocess.run([self._ip_path, "link", "del", self._link], capture_output=True, check=False)

    def cut(self, ports: Sequence[int]) -> None:
        """Drop all packets to and from these outside ports, without any notification."""
        listed = ", ".join(map(str, ports))
        rules = f"""
            table inet cut {{
                chain out {{
                    type filter hook output priority 0;
                    tcp dport {{ {listed} }} drop;
                }}
                chain in {{
                    type filter hook input priority 0;
                    tcp sport {{ {listed} }} drop;
                }}
            }}
        """
        self._nft(rules)

    def heal(self) -> None:
        """Remove all packet filters."""
        self._nft("flush ruleset")

    @property
    def wrap(self) -> list[str]:
        """Return the command prefix that runs a command in the namespace."""
        return [self._ip_path, "netns", "exec", self.name]

    @property
    def places(self) -> tuple[Place, Place]:
        """Return the places to start processes inside and outside of the namespace."""
        return Place(self.inside, self.wrap), Place(self.outside)

    def _nft(self, rules: str) -> None:
        subprocess.run([*self.wrap, self._nft_path, "-f", "-"], input=rules, text=True, check=True)

    def _ip(self, *arguments: str) -> None:
        subprocess.run([self._ip_path, *arguments], check=True, capture_output=True)


class Exchange:
    """An exchange with two gateways, and clients that trade.

    Args:
        doors: Places of the gateways.
        replicas: Places of the replicas of each service; by default one replica each in the current namespace.
        timeout_s: Session timeout of the gateways, in seconds.

    Attributes:
        replicas: Replicas of risk, followed by those of matching.
        gateways: The gateways "east" and "west".
        urls: URLs of the gateways.
    """

    def __init__(
        self,
        cluster: Cluster,
        stack: contextlib.ExitStack,
        *,
        doors: tuple[Place, Place] = (Place(), Place()),
        replicas: Mapping[str, Sequence[Place]] | None = None,
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        self.cluster = cluster
        self._stack = stack
        self._doors = doors
        self._timeout_s = timeout_s
        self.replicas: list[ReplicaProcess] = []
        stack.enter_context(mock.patch.dict(os.environ, {"PYTHONPATH": str(EXAMPLE)}))
        for name, machines in {
            RISK: ["exchange.risk:Risk"],
            MATCHING: ["exchange.matching:Matching", "exchange.market_data:MarketData"],
        }.items():
            owned = (*COMMANDS, AccountStatus) if name == RISK else (BookDepth,)
            for number, place in enumerate((replicas or {}).get(name, (Place(),))):
                replica = ReplicaProcess(
                    cluster,
                    name,
                    number,
                    *machines[1:],
                    machine=machines[0],
                    schemas=[SCHEMAS[one] for one in owned],
                    wrap=place.wrap,
                )
                stack.enter_context(replica)
                replica.wait_until_ready()
                self.replicas.append(replica)
        asyncio.run(self._open())
        self.hosts = [door.host for door in doors]
        self.ports = free_ports(2)
        self.urls = [f"ws://{host}:{port}/ws" for host, port in zip(self.hosts, self.ports, strict=True)]
        self.gateways = [self.start(0), self.start(1)]

    def start(self, number: int, **changes: Any) -> GatewayProcess:  # fields of WsConfig
        """Start a gateway, with changes to its configuration."""
        name = ("east", "west")[number]
        config = {
            "port": self.ports[number],
            "host": self.hosts[number],
            "others": [self.urls[1 - number]],
            "tokens": {token_hash(f"token-{account}"): account for account in ACCOUNTS},
            **changes,
        }
        path = self.cluster.directory / f"{name}.toml"
        path.write_text(_toml(config), encoding="utf-8")
        one = GatewayProcess(
            self.cluster,
            "exchange.ws.gateway:WsGateway",
            "exchange",
            name,
            *("--config", str(path), "--public", self.urls[number]),
            *("--metrics", free_address(self.hosts[number])),
            wrap=self._doors[number].wrap,
            timeout_s=self._timeout_s,
        )
        self._stack.enter_context(one)
        one.wait_until_in_line()
        if number == 0:
            one.wait_for_state("active")
        return one

    def acting(self) -> int:
        """Return the number of the active gateway, once the other one is warm."""

        def look() -> int | None:
            states = [self._state(number) for number in (0, 1)]
            return states.index("active") if sorted(map(str, states)) == ["active", "warm"] else None

        return wait_for(look, "one active and one warm gateway")

    def _state(self, number: int) -> str | None:
        """Return the state that a gateway reports; None if it does not answer."""
        connection = HTTPConnection(self.hosts[number], self.ports[number], timeout=1.0)
        with contextlib.closing(connection), contextlib.suppress(OSError, HTTPException):
            connection.request("GET", "/healthz")
            return str(json.loads(connection.getresponse().read())["state"])
        return None

    async def _open(self) -> None:
        addresses = list(self.cluster.addresses.values())
        async with (
            Client(addresses, cluster=self.cluster.name) as client,
            await client.open_session("opener") as session,
        ):
            await publish(session, OpenInstrument(1, "ABC", 100))
            for account in ACCOUNTS:
                await publish(session, Deposit(account, CASH, 100_000_000))
                await publish(session, Deposit(account, 1, 1_000_000))

    async def wait_for_opening(self) -> None:
        """Wait until the gateways know the instrument."""
        async with WsClient(self.urls, "token-1") as client:
            await client.subscribe(1)
            await until(lambda: client.markets[1].seq is not None, "a snapshot of the book", client)

    def check(self, clients: Sequence[WsClient]) -> dict[str, int]:
        """Audit the log, and compare it with what each client has received."""
        found = asyncio.run(self._prove(dict(zip(ACCOUNTS, clients, strict=False))))
        assert found.faults == [], "\n".join(found.faults)
        return {"commands": found.commands, "repeats in the log": found.repeats, "trades": found.trades}

    async def _prove(self, clients: dict[int, WsClient]) -> Proof:
        async with Client(list(self.cluster.addresses.values()), cluster=self.cluster.name) as client:
            return await prove(client, clients)


class Trader:
    """A client that trades, and records the times of the decisions.

    Args:
        rest_s: Pause between a decision and the next order, in seconds.

    Attributes:
        decided_s: Time of each decision, by the clock of the event loop.
    """

    def __init__(self, client: WsClient, number: int, *, rest_s: float = 0.0) -> None:
        self.client = client
        self._number = number
        self._rest_s = rest_s
        self.decided_s: list[float] = []

    async def trade(self, stopping: asyncio.Event) -> None:
        """Send orders, replaces and cancels until `stopping` is set; this function sends each command once."""
        step, loop = 0, asyncio.get_running_loop()
        while not stopping.is_set():
            step += 1
            if self._rest_s:
                await asyncio.sleep(self._rest_s)
            side = "buy" if (step + self._number) % 2 else "sell"
            with contextlib.suppress(NotTakenError):
                order = await self.client.new(1, side, 1 + step % 5, 98 + step * 7 % 5)
                self.decided_s.append(loop.time())
                if order.event == "accepted" and step % 3 == 0:
                    await self.client.replace(order.order, 2 + step % 7, 98 + step % 5)
                    self.decided_s.append(loop.time())
                if order.event == "accepted" and step % 2 == 0:
                    await self.client.cancel(order.order)
                    self.decided_s.append(loop.time())

    def gap_s(self, since_s: float) -> float:
        """Return the longest time between two consecutive decisions, the second of which came after `since_s`."""
        times = self.decided_s
        return max(
            (after - before for before, after in pairwise(times) if after >= since_s),
            default=float("inf"),
        )


async def until(look: Any, what: str, *clients: WsClient, limit_s: float = 60.0) -> None:  # any value
    """Wait for a condition, and check the clients meanwhile."""
    deadline_s = asyncio.get_running_loop().time() + limit_s
    while not look():
        for client in clients:
            client.check()
        assert asyncio.get_running_loop().time() < deadline_s, f"{what}: not within {limit_s:.0f} s"
        await asyncio.sleep(0.01)


def _toml(config: dict[str, Any]) -> str:
    """Encode a configuration of plain values and at most one table."""
    lines = [
        f"{name} = {value!r}".replace("'", '"')
        for name, value in config.items()
        if not isinstance(value, dict)
    ]
    lines += ["[tokens]", *(f'"{token}" = {account}' for token, account in config["tokens"].items())]
    return "\n".join(lines) + "\n"
