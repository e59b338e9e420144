"""Runs the programs of `shop.py` as processes of any build, and reads their results."""

import contextlib
import json
import sqlite3
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec
from released.build import Build
from released.mixed_cluster import MixedCluster, running
from released.shop import ASK_TOTAL, SELL, SET_ALARMS, AskTotal, Sell, Total
from sequencer.cli.exits import ExitCode
from sequencer.errors import RejectedError
from sequencer.local.setup import free_ports
from sequencer.types import Position
from support.fix.wire import ACCEPTOR, Message, Peer
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.gateways import GatewayProcess
from support.processes.services import UNDECODABLE, ReplicaProcess

TILL, ACCOUNTANT = "till", "accountant"
CUSTOMER: Final = "ann"
COUNTERPARTY: Final = "acme"


class ShopFloor:
    """The shop on one cluster. All files of its programs are in the cluster's directory.

    Args:
        stack: Kills the replicas and gateways that are still running at its end.
        options: Further options of all programs, such as a store.
    """

    def __init__(self, cluster: MixedCluster, stack: contextlib.ExitStack, *options: str) -> None:
        self._cluster = cluster
        self._stack = stack
        self._options = options
        self._client = stack.enter_context(cluster.client())
        self._session = stack.enter_context(self._client.open_session(CUSTOMER))
        (self._port,) = free_ports(1)

    # Services

    def start(self, service: str, build: Build, number: int, *options: str) -> ReplicaProcess:
        """Start a replica of `TILL` or `ACCOUNTANT`, without waiting for it."""
        replica = ReplicaProcess(
            self._cluster,
            service,
            number,
            *self._options,
            *options,
            machine=f"released.shop:{service.title()}",
            schemas=(SELL, SET_ALARMS, ASK_TOTAL) if service == TILL else (),
            python=build.python,
        )
        return self._stack.enter_context(replica)

    def publish(self, *messages: msgspec.Struct) -> Position:
        """Publish messages together, and return the position of the last one."""

        def look() -> Position | None:
            try:
                return Position(self._session.publish_many(messages)[-1])
            except RejectedError as error:
                if error.kind != "unknown_schema":
                    raise
                return None

        return wait_for(look, "the registration of the shop's schemas")

    def sell(self, key: str, cents: int = 100, memo: str = "") -> Position:
        """Publish a sale."""
        return self.publish(Sell(CUSTOMER, key, cents, memo))

    def sell_undecodably(self) -> Position:
        """Publish a sale that no class decodes."""
        return self._session.publish(UNDECODABLE, schema_id=SELL, schema_version=1)

    def total(self, service: str) -> Total:
        """Query the newest state of a service."""
        return self._client.query(service, AskTotal(), Total, latest=True, timeout_s=WAIT_S).value

    def wait_until_counted(self, key: str) -> Total:
        """Wait until the accountant has counted a sale, and return its state."""
        return wait_for(lambda: one if key in (one := self.total(ACCOUNTANT)).keys else None, f"sale {key}")

    # Readers

    @contextlib.contextmanager
    def reading(self, build: Build) -> Iterator[None]:
        """Run the reader and the projection. At the end, they store their cursors and exit."""
        directory = self._cluster.directory
        config = json.dumps({"outbox": str(directory / "outbox")})
        with contextlib.ExitStack() as stack:
            processes = [
                stack.enter_context(
                    running(
                        *(build, directory / f"{name}.log", "reader", "run", f"released.shop:{name.title()}"),
                        *("--name", name, "--state", str(directory / name), "--stop-with-stdin"),
                        *(*more, *self._options, *self._cluster.access),
                    )
                )
                for name, more in (("receipts", ("--config-json", config)), ("revenue", ()))
            ]
            yield
            for process in processes:
                process.terminate()
            assert [process.wait(WAIT_S) for process in processes] == [ExitCode.OK] * 2

    def receipts(self) -> list[str]:
        """Return the lines that the reader has written."""
        outbox = self._cluster.directory / "outbox"
        return outbox.read_text(encoding="utf-8").splitlines() if outbox.exists() else []

    def revenue(self) -> int | None:
        """Return the sum in the projection's table; None while it has no rows."""
        uri = f"{(self._cluster.directory / 'revenue/projection.db').as_uri()}?mode=ro"
        with (
            contextlib.suppress(sqlite3.OperationalError),
            contextlib.closing(sqlite3.connect(uri, uri=True)) as database,
        ):
            cents: int | None = database.execute("SELECT sum(cents) FROM revenue").fetchone()[0]
            return cents
        return None

    def wait_until_read(self, counted: Total, *, has_elections: bool = False) -> None:
        """Wait until the reader and the projection have each of the accountant's sales, and none twice.

        Args:
            has_elections: Whether the reader may have lost its role. It then repeats deliveries, with the same keys.
        """
        wait_for(lambda: len(set(self.receipts())) >= len(counted.keys) or None, "a receipt for each sale")
        wait_for(lambda: (self.revenue() or 0) >= counted.cents or None, "the revenue of all sales")
        receipts = dict.fromkeys(self.receipts()) if has_elections else self.receipts()
        assert [line.split()[0] for line in receipts] == counted.keys
        assert self.revenue() == counted.cents

    # FIX

    def start_gateway(self, build: Build, name: str) -> GatewayProcess:
        """Start a FIX gateway, and wait until it can take the role."""
        config = self._cluster.directory / "fix.toml"
        dictionary = json.dumps(str(Path(__file__).with_name("shop.xml")))
        config.write_text(
            f'host = "127.0.0.1"\nport = {self._port}\ncomp_id = "{ACCEPTOR}"\n'
            f'[counterparties.{COUNTERPARTY}]\ncomp_id = "{COUNTERPARTY.upper()}"\ndictionary = {dictionary}\n',
            encoding="utf-8",
        )
        options = ("--config", str(config), *self._options)
        gateway = GatewayProcess(
            self._cluster, "released.shop:Counter", "fix", name, *options, python=build.python
        )
        self._stack.enter_context(gateway).wait_until_in_line()
        return gateway

    def log_on(self, next_out: int) -> tuple[Peer, Message]:
        """Log the counterparty on, as soon as a gateway admits it; return the connection and the gateway's Logon."""

        def look() -> tuple[Peer, Message] | None:
            with contextlib.suppress(ConnectionError):
                peer = self._stack.enter_context(Peer(self._port, COUNTERPARTY.upper(), next_out=next_out))
                if reply := peer.log_on():
                    assert reply.type == "A", reply
                    return peer, reply
            return None

        return wait_for(look, "a logon")


def order(peer: Peer, key: str) -> Message:
    """Send an order, and return its report."""
    peer.send(f"35=D|11={key}|38=100")
    report = _receive(peer)
    assert report is not None and report.get(11) == key, report
    return report


def log_out(peer: Peer) -> Message:
    """Log the counterparty out, and return the gateway's Logout."""
    peer.send("35=5")
    reply = _receive(peer)
    assert reply is not None and reply.type == "5", reply
    peer.close()
    return reply


def _receive(peer: Peer) -> Message | None:
    """Return the next message other than a TestRequest, which gets its Heartbeat."""
    while (message := peer.receive()) is not None and message.type == "1":
        peer.send(f"35=0|112={message[112]}")
    return message
