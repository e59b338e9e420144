"""Clients may connect to any gateway of a group: warm gateways relay them to the active one.

Three gateways run as real processes. Clients stay connected to each of them, and note the role epoch and the time of
each line that they receive. The active gateway is killed or hands over, and a warm one is stopped while its buffers
fill. No client ever receives a line of an earlier epoch after any client has received one of a later epoch.
"""

import asyncio
import contextlib
import errno
import re
import socket
import threading
import time
from collections.abc import Iterator
from http.client import HTTPConnection
from typing import Self

import msgspec
import pytest
from sequencer._system._tls import Tls
from sequencer.client import Client
from sequencer.gateway import _relay_wire as wire
from sequencer.gateway._role import read_announcement
from sequencer.local.setup import free_ports
from support.machines.gateways import WORD
from support.machines.relay import ask_who
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.gateways import GatewayProcess
from support.processes.secure_cluster import Certificates
from support.processes.services import ReplicaProcess

NAMES = ("east", "north", "west")
PATIENT_S = 10.0
"""Timeout with which a busy host neither moves the role nor closes waiting clients."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run three nodes, and a service that accepts words."""
    with (
        Cluster(tmp_path_factory.mktemp("relay")) as cluster,
        ReplicaProcess(
            cluster, "listener", 0, machine="support.machines.gateways:Listener", schemas=(WORD,)
        ) as replica,
    ):
        replica.wait_until_ready()
        yield cluster


class Listener(threading.Thread):
    """A client that reconnects to one gateway again and again.

    Attributes:
        heard: Time and role epoch of each received line.
    """

    def __init__(self, port: int) -> None:
        super().__init__(daemon=True)
        self._port = port
        self._is_stopped = threading.Event()
        self.heard: list[tuple[float, int]] = []

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_stopped.set()
        self.join()

    def run(self) -> None:
        """Record all lines."""
        while not self._is_stopped.is_set():
            with (
                contextlib.suppress(OSError),
                socket.create_connection(("127.0.0.1", self._port), 1) as found,
            ):
                found.settimeout(0.2)
                self._listen(found)
            time.sleep(0.005)

    def _listen(self, found: socket.socket) -> None:
        rest = b""
        while not self._is_stopped.is_set():
            try:
                data = found.recv(1 << 16)
            except TimeoutError:
                continue
            if not data:
                return
            at_s = time.monotonic()
            *lines, rest = (rest + data).split(b"\n")
            self.heard += [(at_s, int(line)) for line in lines]

    def wait_for_epoch(self, epoch: int) -> int:
        """Wait until a line of this epoch or a later one has come, and return that epoch."""

        def look() -> int | None:
            newest = self.heard[-1][1] if self.heard else 0
            return newest if newest >= epoch else None

        return wait_for(look, f"a line of epoch {epoch}")


class Group:
    """Three gateways with relays, and a client at each."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self._name = name
        self.ports = dict(zip(NAMES, free_ports(3), strict=True))
        self._probes = dict(zip(NAMES, free_ports(3), strict=True))

    def start(
        self, name: str, tls: str = "", more: str = "", kind: str = "Crier", linger_s: int = 0, **process
    ) -> GatewayProcess:
        """Start a gateway, and wait until it could take the role."""
        config = self._cluster.directory / f"{self._name}-{name}.toml"
        config.write_text(f"port = {self.ports[name]}\ntls = {tls!r}\n{more}", encoding="utf-8")
        options = ("--config", str(config), "--relay-host", "127.0.0.1")
        options += ("--linger", str(linger_s)) if linger_s else ()
        probe = ("--metrics", f"127.0.0.1:{self._probes[name]}")
        made = GatewayProcess(
            self._cluster, f"support.machines.relay:{kind}", self._name, name, *options, *probe, **process
        )
        made.wait_until_in_line()
        return made

    def ask(self, name: str, path: str) -> tuple[int, bytes]:
        """Request a path of the probe endpoint of a gateway."""
        connection = HTTPConnection("127.0.0.1", self._probes[name], timeout=10)
        with contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read()

    def is_active(self, name: str) -> bool:
        """Return whether a gateway says that it is the active one."""
        return bool(msgspec.json.decode(self.ask(name, "/role")[1])["is_active"])


def check(listeners: dict[str, Listener]) -> None:
    """Check that no line of an epoch came after one of a later epoch, at any client."""
    epochs = [epoch for _, epoch in sorted(line for one in listeners.values() for line in one.heard)]
    assert epochs == sorted(epochs)


@contextlib.contextmanager
def running(
    cluster: Cluster, name: str
) -> Iterator[tuple[Group, dict[str, GatewayProcess], dict[str, Listener]]]:
    """Run a group whose gateway `east` is active, with a client at each gateway."""
    group = Group(cluster, name)
    with contextlib.ExitStack() as stack:
        gateways = {one: stack.enter_context(group.start(one)) for one in NAMES}
        listeners = {one: stack.enter_context(Listener(port)) for one, port in group.ports.items()}
        for listener in listeners.values():
            listener.wait_for_epoch(1)
        assert [group.is_active(one) for one in NAMES] == [True, False, False]
        yield group, gateways, listeners
        check(listeners)


def test_clients_of_all_gateways_follow_the_role_when_it_is_handed_over_or_its_holder_is_killed(
    cluster: Cluster,
) -> None:
    with running(cluster, "follow") as (group, gateways, listeners):
        epoch = listeners["west"].wait_for_epoch(1)
        gateways["east"].hand_over()
        for listener in listeners.values():
            epoch = max(epoch, listener.wait_for_epoch(epoch + 1 if listener is listeners["east"] else epoch))
        assert {group.ask(name, "/readyz")[0] for name in NAMES} == {200}, "clients may go to each of them"
        active = next(name for name in NAMES if group.is_active(name))
        assert active != "east"
        gateways[active].kill()
        for name in set(NAMES) - {active}:
            listeners[name].wait_for_epoch(epoch + 1)


def test_a_warm_gateway_that_was_stopped_hands_on_nothing_that_its_buffers_hold(cluster: Cluster) -> None:
    with running(cluster, "stopped") as (_, gateways, listeners):
        epoch = listeners["north"].wait_for_epoch(1)
        gateways["north"].pause()
        count = len(listeners["north"].heard)
        # Lines for the clients of the stopped gateway wait in its buffers now.
        before = len(listeners["east"].heard)
        wait_for(lambda: len(listeners["east"].heard) > before + 5 or None, "more lines")
        gateways["east"].hand_over()
        listeners["west"].wait_for_epoch(epoch + 1)
        gateways["north"].resume()
        listeners["north"].wait_for_epoch(epoch + 1)
        assert len(listeners["north"].heard) > count


def test_no_client_waits_for_the_last_snapshot_of_a_gateway(cluster: Cluster) -> None:
    group = Group(cluster, "endless")
    with group.start("east", kind="EndlessCrier") as east, group.start("west", kind="EndlessCrier") as west:
        for name, gateway in (("west", west), ("east", east)):
            address = ("127.0.0.1", group.ports[name])
            with socket.create_connection(address, WAIT_S) as client:
                assert client.recv(1)
                gateway.process.terminate()
                while client.recv(1 << 16):
                    pass
            wait_for(lambda address=address: is_refused(address) or None, "a closed port")
            assert gateway.process.poll() is None
            gateway.kill()


def is_refused(address: tuple[str, int]) -> bool:
    with socket.socket() as client:
        client.settimeout(WAIT_S)
        return client.connect_ex(address) == errno.ECONNREFUSED


def test_a_gateway_that_stops_serves_its_clients_until_others_can_be_routed_elsewhere(
    cluster: Cluster,
) -> None:
    group = Group(cluster, "linger")
    with (
        group.start("west"),
        group.start("east", linger_s=600) as lingering,
        Listener(group.ports["east"]) as client,
    ):
        epoch = client.wait_for_epoch(1)
        assert group.is_active("west")
        lingering.process.terminate()
        lingering.wait_for_role(is_stopping=True)
        count = len(client.heard)
        wait_for(lambda: len(client.heard) > count + 5 or None, "lines after the stop request")
        assert client.heard[-1][1] >= epoch
        check({"east": client})


def test_tls_of_a_client_reaches_through_a_warm_gateway_to_the_active_one(cluster: Cluster) -> None:
    group, certificates = Group(cluster, "secret"), Certificates(cluster.directory / "tls")
    tls = Tls(certificates.write("client"), is_server=False)
    with group.start("east", certificates.write("east")), group.start("west", certificates.write("west")):
        wait_for(lambda: group.ask("west", "/readyz")[0] == 200 or None, "a relay")
        with tls.context.wrap_socket(
            socket.create_connection(("127.0.0.1", group.ports["west"]), WAIT_S)
        ) as one:
            assert tls.identity_of(one) == "east"
            assert one.recv(1).isdigit()


def test_much_data_passes_in_both_directions_although_the_client_reads_slowly(cluster: Cluster) -> None:
    group = Group(cluster, "much")
    with group.start("east"), group.start("west"), contextlib.ExitStack() as stack:
        wait_for(lambda: group.ask("west", "/readyz")[0] == 200 or None, "a relay")
        assert group.is_active("east")
        one = stack.enter_context(connect(group.ports["west"]))
        sent = b"x" * (8 << 20)
        threading.Thread(target=one.sendall, args=(sent,), daemon=True).start()
        found = 0
        while found < len(sent):
            data = one.recv(1 << 14)
            assert data, "the connection has ended"
            found += data.count(b"x")


def test_without_a_relay_only_the_active_gateway_listens_at_a_port_that_is_active_only(cluster):
    ports = dict(zip(("east", "west"), free_ports(2), strict=True))

    def start(name, port):
        config = cluster.directory / f"only-{name}.toml"
        config.write_text(f"port = {port}\nactive_only = true\n", encoding="utf-8")
        return GatewayProcess(cluster, "support.machines.relay:Crier", "only", name, "--config", str(config))

    def refuses(name):
        return is_refused(("127.0.0.1", ports[name]))

    with start("east", ports["east"]) as east, Listener(ports["east"]) as at_east:
        epoch = at_east.wait_for_epoch(1)
        with start("west", ports["west"]) as west, Listener(ports["west"]) as at_west:
            west.wait_until_in_line()
            assert refuses("west")
            with start("north", ports["west"]) as north:
                north.wait_for_text("Address already in use")
            east.hand_over()
            epoch = at_west.wait_for_epoch(epoch + 1)
            wait_for(lambda: refuses("east") or None, "a closed port")
            west.hand_over()
            at_east.wait_for_epoch(epoch + 1)


@pytest.fixture(scope="module")
def pair(cluster):
    """Run two gateways whose clients stay during elections. The warm one starts with a limit of 1,024 files."""
    group, more = Group(cluster, "pair"), "active_only = true\nstays = true\nis_quiet = true\n"
    with (
        group.start("east", more=more, timeout_s=PATIENT_S) as east,
        group.start(
            "west", more=more, timeout_s=PATIENT_S, wrap=("sh", "-c", 'ulimit -Sn 1024; exec "$@"', "sh")
        ),
    ):
        wait_for(lambda: group.ask("west", "/readyz")[0] == 200 or None, "a relay")
        yield group, east


def connect(port):
    return socket.create_connection(("127.0.0.1", port), WAIT_S)


def test_the_server_sees_the_address_of_each_of_many_clients_that_connect_at_once_through_a_relay(pair):
    group, _ = pair
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connect(group.ports["west"])) for _ in range(520)]
        assert [ask_who(one) for one in clients] == [one.getsockname() for one in clients]


def test_a_relayed_connection_continues_after_an_election(cluster, pair):
    group, _ = pair

    def promotions():
        return float(re.search(r"promotions_total\{.*\} (.+)", group.ask("east", "/metrics")[1].decode())[1])

    with connect(group.ports["west"]) as client:
        assert ask_who(client) == client.getsockname()
        before = promotions()
        cluster.hand_over(to=min(set(cluster.running) - {cluster.leader()}))
        wait_for(lambda: promotions() > before, "the promotion in the new term")
        assert ask_who(client) == client.getsockname()


def test_only_a_reader_of_the_log_can_name_a_client_at_the_port_for_other_gateways(cluster, pair):
    async def announcement():
        async with (
            Client(list(cluster.addresses.values()), cluster=cluster.name) as client,
            contextlib.aclosing(client.subscribe(None)) as frames,
        ):
            async for frame in frames:
                if found := read_announcement(frame.payload):
                    return found, frame.epoch
        return None

    found, epoch = asyncio.run(asyncio.wait_for(announcement(), WAIT_S))
    claimed = ("2001:db8::1", 7, 0, 0)
    for key, expected in ((found.key, claimed[:2]), (bytes(wire.KEY_BYTES), None), (b"", None)):
        with connect(int(found.relay.rpartition(":")[2])) as one:
            one.sendall(wire.client_hello(0, epoch, key, claimed))
            assert ask_who(one) == expected
