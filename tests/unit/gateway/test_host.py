"""The gateway host: snapshots of the gateway's state, repeated reading of the log, and failed starts.

Input: parts of a log, as a subscription delivers them. The directory for snapshots is real; there are no nodes.
"""

import asyncio
import socket
from collections.abc import AsyncGenerator
from pathlib import Path
from threading import Event
from typing import cast
from unittest.mock import patch
from urllib.error import HTTPError
from urllib.request import urlopen

import msgspec
import pytest
from sequencer.client import Batch, Client
from sequencer.environment import Environment
from sequencer.errors import StartError
from sequencer.gateway import Gateway, GatewayHost, GatewaySettings, LogMessage
from sequencer.gateway._role import Grant, RoleView
from sequencer.gateway._settings import group_id
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.gateway._states import GatewayState
from sequencer.gateway.metrics import serve_metrics
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead
from sequencer.types import FrameKind, Position, Term
from support.expected import expect
from support.logs.builder import LogBuilder
from support.machines.gateways import WORD, Word
from support.processes.probes import read_json

SETTINGS = GatewaySettings(cluster="c", addresses=("a:1",), group="doors", name="east", snapshot_bytes=4096)
WAIT_S = 10.0


class Counter(Gateway):
    """Counts words."""

    messages = (Word,)

    def __init__(self) -> None:
        super().__init__()
        self.read: list[LogMessage] = []
        self.count = 0
        self.is_stopped = False

    def on_log_message(self, message: LogMessage) -> None:
        """Count the word."""
        self.read.append(message)
        self.count += 1

    async def on_stop(self) -> None:
        """Record the stop."""
        self.is_stopped = True

    def snapshot(self) -> bytes | None:
        """Encode the count."""
        return msgspec.msgpack.encode(self.count)

    def restore(self, state: bytes) -> None:
        """Restore the count."""
        self.count = msgspec.msgpack.decode(state, type=int)


class LogClient:
    """Delivers a log in batches of one frame each."""

    def __init__(self, log: LogBuilder) -> None:
        self._log = log
        self.open = 0

    async def _follow(self, position: int, *, at: str) -> AsyncGenerator[Batch, None]:
        """Deliver the log from a position on, without an end."""
        assert at == "any"
        self.open += 1
        try:
            for frame in Batch(Position(0), Term(0), self._log.end, self._log.data).frames():
                if frame.at >= position:
                    part = self._log.data[frame.at : frame.end]
                    yield Batch(frame.at, Term(0 if not frame.at else 1), self._log.end, part)
            await asyncio.Event().wait()
        finally:
            self.open -= 1


async def begin(keeper, role=None):
    """Restore the newest snapshot, and return its position."""
    start, _ = await keeper.find(can_read=None, is_lost=lambda _: asyncio.sleep(0, False))
    return keeper.begin(start, role or RoleView(group_id("doors")))


def words(count: int) -> LogBuilder:
    """Return a log with this many words."""
    log = LogBuilder()
    for number in range(count):
        payload = msgspec.msgpack.encode(Word("somebody", number))
        log.add(FrameKind.MESSAGE, payload, source=5, epoch=1, sequence=number + 1, schema=(WORD, 1))
    return log


def test_a_part_of_the_log_is_read_again_up_to_where_it_was_read() -> None:
    async def story() -> None:
        log, gateway = words(10), Counter()
        client = LogClient(log)
        host = GatewayHost(SETTINGS, gateway, GatewaySnapshots(SETTINGS, gateway, None), cast(Client, client))
        host._on_batch(Batch(Position(0), Term(0), log.end, log.data))
        known = gateway.read

        async def read(begin: Position, end: Position) -> list[LogMessage]:
            async with asyncio.timeout(WAIT_S):
                return [it async for it in host.read_log(begin, end)]

        assert await read(known[3].position, known[7].position) == known[3:7]
        assert await read(known[8].position, Position(log.end + 1_000)) == known[8:]
        assert await read(known[3].position, known[3].position) == []
        assert client.open == 0
        assert len(gateway.read) == 10, "it is told nothing twice"

    asyncio.run(story())


def test_a_snapshot_says_who_held_the_role_so_that_a_warm_one_knows_where_to_send_clients(
    tmp_path: Path,
) -> None:
    async def story() -> None:
        with SnapshotDirectory(tmp_path) as snapshots:
            first = Counter()
            first.count = 5
            role = RoleView(group_id("doors"))
            role.grant, role.address = Grant(3, 7, 2), "ws://west"
            await GatewaySnapshots(SETTINGS, first, snapshots).save(Position(4096), role)
            second, found = Counter(), RoleView(group_id("doors"))
            # Any gateway of the group may use the snapshot.
            other = msgspec.structs.replace(SETTINGS, name="west")
            assert await begin(GatewaySnapshots(other, second, snapshots), found) == 4096
            assert (second.count, found.grant, found.address) == (5, role.grant, "ws://west")

    asyncio.run(story())


def test_snapshots_are_kept_as_the_log_goes_on(tmp_path: Path) -> None:
    async def story() -> None:
        log, gateway = words(100), Counter()
        with SnapshotDirectory(tmp_path) as snapshots:
            client = cast(Client, LogClient(log))
            host = GatewayHost(SETTINGS, gateway, GatewaySnapshots(SETTINGS, gateway, snapshots), client)
            host._on_batch(Batch(Position(0), Term(0), log.end, log.data))
            await asyncio.gather(*host._tasks)
            again = Counter()
            assert await begin(GatewaySnapshots(SETTINGS, again, snapshots)) == log.end
            assert again.count == 100

    asyncio.run(story())


def test_the_loop_goes_round_while_a_snapshot_is_written_and_the_state_is_that_of_its_position(
    tmp_path: Path,
) -> None:
    has_turned = Event()

    class SlowDisk(SnapshotDirectory):
        def save(self, head: SnapshotHead, kernel: bytes) -> int:
            assert has_turned.wait(WAIT_S), "the loop stands still while this is written"
            return super().save(head, kernel)

    async def story() -> None:
        with SlowDisk(tmp_path) as snapshots:
            gateway, role = Counter(), RoleView(group_id("doors"))
            keeper = GatewaySnapshots(SETTINGS, gateway, snapshots, environment=Environment(forks=False))
            assert keeper.is_due(Position(4096), is_busy=False)
            gateway.count = 1
            saving = asyncio.create_task(keeper.save(Position(4096), role))
            gateway.count = 2
            await asyncio.sleep(0)
            assert not keeper.is_due(Position(1 << 30), is_busy=False), "one at a time"
            has_turned.set()
            await saving
            assert keeper.is_due(Position(1 << 30), is_busy=False)
            again = Counter()
            await begin(GatewaySnapshots(SETTINGS, again, snapshots))
            assert again.count == 1

    asyncio.run(story())


def test_a_snapshot_of_another_form_is_passed_over(tmp_path: Path) -> None:
    async def story() -> None:
        with SnapshotDirectory(tmp_path) as snapshots:
            head = SnapshotHead(cluster="c", service=group_id("doors"), name="doors", version=1, position=8)
            snapshots.save(head, msgspec.msgpack.encode(5))
            assert await begin(GatewaySnapshots(SETTINGS, Counter(), snapshots)) == 0

    asyncio.run(story())


def test_a_start_that_the_machine_refuses_is_said_in_a_sentence() -> None:
    class Busy(Counter):
        async def on_start(self) -> None:
            raise OSError(98, "address already in use")

    async def story() -> None:
        gateway = Busy()
        client = cast(Client, LogClient(words(0)))
        host = GatewayHost(SETTINGS, gateway, GatewaySnapshots(SETTINGS, gateway, None), client)
        with pytest.raises(StartError, match=r"doors/east.*address already in use"):
            await host.run(asyncio.Event())
        assert not gateway.is_stopped

    asyncio.run(story())


@pytest.mark.parametrize("listen", ["127.0.0.1", "[::]"])
def test_probes_are_answered_by_the_protocol_that_the_address_names(listen: str) -> None:
    async def story() -> None:
        gateway = Counter()
        client = cast(Client, LogClient(words(0)))
        host = GatewayHost(SETTINGS, gateway, GatewaySnapshots(SETTINGS, gateway, None), client)
        server = serve_metrics(host, f"{listen}:0")
        try:
            # A server on all IPv6 addresses accepts IPv4 connections as well.
            url = f"http://127.0.0.1:{server.server_port}/healthz"
            async with asyncio.timeout(WAIT_S):
                assert await asyncio.to_thread(lambda: urlopen(url, timeout=WAIT_S).status) == 200
        finally:
            server.shutdown()
            server.server_close()

    asyncio.run(story())


@pytest.mark.parametrize(
    ("address", "is_that_port", "is_reached"),
    [
        ("0.0.0.0", True, True),  # noqa: S104  # as in a pod
        ("::", True, True),
        ("0.0.0.0", False, False),  # noqa: S104
        ("127.0.0.1", True, False),
        ("::1", True, False),
    ],
)
def test_probes_fail_if_clients_cannot_reach_the_port(
    address: str, is_that_port: bool, is_reached: bool
) -> None:
    def probe(port: int, path: str) -> tuple[int, str]:
        try:
            answer = urlopen(f"http://127.0.0.1:{port}/{path}", timeout=WAIT_S)
        except HTTPError as error:
            answer = error
        with answer:
            return answer.status, answer.read().decode()

    gateway = Counter()
    client = cast(Client, LogClient(words(0)))

    async def story() -> None:
        host = GatewayHost(SETTINGS, gateway, GatewaySnapshots(SETTINGS, gateway, None), client)
        with host.listen(address, 0) as door, socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            port = (door if is_that_port else unused).getsockname()[1]
            server = serve_metrics(host, "127.0.0.1:0", check_port=port)
            try:
                with patch.object(GatewayHost, "state", GatewayState.ACTIVE):
                    role = read_json(f"127.0.0.1:{server.server_port}", "/role")
                    assert role["port_code"] == ("" if is_reached else "wrong_port")
                    trouble = role["port_trouble"]
                    assert bool(trouble) != is_reached
                    if trouble:
                        expect(trouble.replace(str(port), "PORT"), numbers=True)
                    for path in ("startedz", "readyz", "role"):
                        status, text = probe(server.server_port, path)
                        assert status == (503 if trouble and path != "role" else 200)
                        assert trouble in text
            finally:
                server.shutdown()
                server.server_close()

    asyncio.run(story())


def test_a_gateway_reports_that_it_runs_only_once_it_has_caught_up() -> None:
    async def story() -> None:
        gateway, client = Counter(), cast(Client, LogClient(words(0)))
        host = GatewayHost(SETTINGS, gateway, GatewaySnapshots(SETTINGS, gateway, None), client)
        assert host._trouble() is None
        host.member.state = GatewayState.WARM
        assert host._trouble() == (None, "")

    asyncio.run(story())
