"""Gateways of one group as real processes: one is active, and its successor continues where it stopped.

Two gateways publish a word every few milliseconds while active, and record their actions with times (all processes of a
host share one clock). Processes, loopback sockets and files are real. The active gateway is killed, paused for longer
than its timeout, or asked to hand over; the leader is killed; a gateway is started twice. Checked: role epochs never
decrease in the order of the records, each successor has read all earlier words, and the log contains each word and its
reply once.
"""

import asyncio
import contextlib
import json
from collections.abc import Iterator
from http.client import HTTPConnection
from typing import Any
from zlib import crc32

import msgspec
import pytest
from sequencer.cli.exits import ExitCode
from sequencer.client import Client
from sequencer.local.setup import free_ports
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.gateways import HEARD, WORD, Heard, Word
from support.processes.cluster import Cluster, show
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.gateways import TIMEOUT_S, GatewayProcess, read_lines
from support.processes.services import ReplicaProcess

pytestmark = pytest.mark.essential

GROUP = "doors"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run three nodes, and a service that replies to words."""
    place = tmp_path_factory.mktemp("doors")
    with (
        Cluster(place, wrap=lambda node: ["env", f"SEQUENCER_LIFELINE={place}/lifeline-{node}"]) as cluster,
        ReplicaProcess(
            cluster, "listener", 0, machine="support.machines.gateways:Listener", schemas=(WORD,)
        ) as replica,
    ):
        replica.wait_until_ready()
        yield cluster


@pytest.fixture
def doors(cluster: Cluster, request: pytest.FixtureRequest) -> "Doors":
    """Give each test its own group."""
    return Doors(cluster, f"{GROUP}-{crc32(request.node.name.encode()):x}")


class Doors:
    """Two gateways of a group, and the file for their records."""

    def __init__(self, cluster: Cluster, group: str) -> None:
        self.cluster = cluster
        self.said = cluster.directory / f"{group}.jsonl"
        self._group = group
        self._probes: dict[str, int] = {}
        self._config = cluster.directory / f"{group}.toml"
        self._config.write_text(f"said = {json.dumps(str(self.said))}\n", encoding="utf-8")

    def start(self, name: str, *options: str, gateway: str = "Talker") -> GatewayProcess:
        """Start a gateway."""
        port = self._probes[name] = free_ports(1)[0]
        given = (
            "--config",
            str(self._config),
            "--public",
            f"door://{name}",
            "--metrics",
            f"127.0.0.1:{port}",
        )
        return GatewayProcess(
            self.cluster, f"support.machines.gateways:{gateway}", self._group, name, *given, *options
        )

    def probe(self, one: GatewayProcess, path: str) -> tuple[int, str]:
        """Request a path of a gateway's probe endpoint; return status and text."""
        connection = HTTPConnection("127.0.0.1", self._probes[one.name], timeout=10)
        with contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode().strip()

    def of(self, one: GatewayProcess, what: str) -> list[dict[str, Any]]:
        """Return the records of one kind that a gateway has written."""
        return [it for it in read_lines(self.said) if it["pid"] == one.process.pid and it["what"] == what]

    def wait_until_it_speaks(self, one: GatewayProcess, *, more: int = 5) -> float:
        """Wait until a gateway has recorded `more` further words; return the time of the first."""
        before = len(self.of(one, "word"))

        def look() -> float | None:
            words = self.of(one, "word")
            return float(words[before]["at"]) if len(words) >= before + more else None

        return wait_for(look, f"words of {one.name}")

    def check(self) -> int:
        """Check all records and the log; return the number of this group's words in the log."""
        lines = sorted(read_lines(self.said), key=lambda it: float(it["at"]))
        words = [it for it in lines if it["what"] == "word"]
        epochs = [it["epoch"] for it in words]
        assert epochs == sorted(epochs), "one spoke after its successor had begun to"
        counts = [it["count"] for it in words]
        assert counts == sorted(set(counts)), "a word was said twice, or out of order"
        assert not [it for it in lines if it["what"] == "refused"]
        return asyncio.run(self._check_log(words))

    async def _check_log(self, said: list[dict[str, Any]]) -> int:
        # Include the words of other groups, because the service counts all words together.
        words: list[tuple[int, Word]] = []
        heard: list[Heard] = []
        async with Client(list(self.cluster.addresses.values()), cluster=self.cluster.name) as client:
            async for frame in client.subscribe(live=False):
                if frame.kind == FrameKind.MESSAGE and frame.schema_id == WORD:
                    words.append((frame.epoch, msgspec.msgpack.decode(frame.payload, type=Word)))
                elif frame.kind == FrameKind.OUTPUT and frame.schema_id == HEARD:
                    heard.append(msgspec.msgpack.decode(frame.payload, type=Heard))
        assert len(words) == len(set(words)), "a word stands in the log twice"
        speakers = {str(it["pid"]) for it in read_lines(self.said)}
        epochs = [epoch for epoch, word in words if word.speaker in speakers]
        assert epochs == sorted(epochs)
        assert [one.count for one in heard] == list(range(1, len(heard) + 1))
        assert [(one.speaker, one.number) for one in heard] == [(it.speaker, it.number) for _, it in words][
            : len(heard)
        ]
        for one in said:
            # The recorded word is in the log at the same index, with the epoch of the recording gateway or an earlier
            # one.
            assert words[one["count"] - 1][0] <= one["epoch"]
        return len(epochs)


def pair(doors: Doors, stack: contextlib.ExitStack, *options: str) -> tuple[GatewayProcess, GatewayProcess]:
    """Start two gateways; the first one is active."""
    first = stack.enter_context(doors.start("east", *options))
    doors.wait_until_it_speaks(first)
    second = stack.enter_context(doors.start("west", *options))
    second.wait_until_in_line()
    return first, second


def test_after_a_kill_the_other_one_goes_on_within_its_time_out(doors: Doors) -> None:
    with contextlib.ExitStack() as stack:
        first, second = pair(doors, stack)
        for _ in range(2):
            first.kill()
            last_s = float(doors.of(first, "word")[-1]["at"])
            began_s = doors.wait_until_it_speaks(second)
            show("takeover after a kill", seconds=round(began_s - last_s, 3), timeout=TIMEOUT_S)
            lined_up = first.session_count()
            first.again()
            first.wait_until_in_line(lined_up + 1)
            first, second = second, first
        assert doors.check() > 20


def test_one_that_was_stopped_says_nothing_when_it_wakes_up(doors: Doors) -> None:
    with contextlib.ExitStack() as stack:
        first, second = pair(doors, stack)
        first.pause()
        began_s = doors.wait_until_it_speaks(second)
        first.resume()
        wait_for(lambda: doors.of(first, "demoted") or None, "it finds out")
        doors.wait_until_it_speaks(second, more=50)
        assert [one for one in doors.of(first, "word") if one["at"] >= began_s] == []
        # The first gateway is warm again, and takes over next.
        second.kill()
        doors.wait_until_it_speaks(first)
        assert doors.check() > 20


def test_a_planned_hand_over_takes_no_time_out(doors: Doors) -> None:
    with contextlib.ExitStack() as stack:
        # No wait of the test lasts that long.
        first, second = pair(doors, stack, "--takeover-after", str(2 * WAIT_S))
        assert doors.probe(first, "/readyz") == (200, "active")
        assert doors.probe(second, "/readyz") == (503, "warm")
        assert doors.probe(second, "/startedz") == doors.probe(second, "/healthz") == (200, "warm")
        assert "sequencer_gateway_role_epoch" in doors.probe(second, "/metrics")[1]
        gaps = []
        for _ in range(4):
            lined_up = first.session_count()
            first.hand_over()
            began_s = doors.wait_until_it_speaks(second)
            last_s = max(float(it["at"]) for it in doors.of(first, "demoted"))
            gaps.append(round((began_s - last_s) * 1000, 1))
            first.wait_until_in_line(lined_up + 1)
            first, second = second, first
        show("hand-overs, from the last word of one to the first of the next", ms=gaps)
        assert first.stop() == ExitCode.OK
        doors.wait_until_it_speaks(second)
        assert second.stop() == ExitCode.OK
        assert doors.check() > 20


def test_after_the_leader_is_killed_one_of_them_speaks_again(doors: Doors) -> None:
    with contextlib.ExitStack() as stack:
        first, second = pair(doors, stack)
        cluster = doors.cluster
        leader = cluster.leader()
        before = len(doors.of(first, "word")) + len(doors.of(second, "word"))
        cluster.kill(leader)
        wait_for(
            lambda: len(doors.of(first, "word")) + len(doors.of(second, "word")) > before + 50 or None,
            "words after the leader's end",
        )
        cluster.start(leader)
        assert doors.check() > 20


def test_a_second_process_of_the_same_name_ends_the_first(doors: Doors) -> None:
    with contextlib.ExitStack() as stack:
        first = stack.enter_context(doors.start("east"))
        doors.wait_until_it_speaks(first)
        state = ("--state", str(doors.cluster.directory / "elsewhere"))
        twin = stack.enter_context(doors.start("east", *state))
        assert first.wait() == ExitCode.FAILED
        (said,) = (line for line in first.text().splitlines() if not line.startswith("time="))
        expect(said.replace(doors._group, "GROUP"))
        doors.wait_until_it_speaks(twin)
        doors.check()


def test_a_gateway_goes_on_from_its_snapshot(doors: Doors) -> None:
    with contextlib.ExitStack() as stack:
        first = stack.enter_context(doors.start("east"))
        doors.wait_until_it_speaks(first)
        assert first.stop() == ExitCode.OK
        assert list(first.state.glob("snapshot-*"))
        first.again()
        doors.wait_until_it_speaks(first)
        assert first.snapshots_loaded() == 1
        assert first.stop() == ExitCode.OK
        doors.check()


def test_a_canary_is_not_started_for_its_probes_and_a_differing_one_ends(doors: Doors) -> None:
    with contextlib.ExitStack() as stack:
        first = stack.enter_context(doors.start("east", "--check-code"))
        doors.wait_until_it_speaks(first)
        forgetful = stack.enter_context(doors.start("west", "--check-code", gateway="Forgetful"))
        assert forgetful.wait() == ExitCode.FAILED
        expect(forgetful.text().splitlines()[-1])
        options = ("--check-code", "--check-messages", "1000000")
        canary = stack.enter_context(doors.start("north", *options, gateway="Successor"))
        canary.wait_for_state("canary")
        wait_for(lambda: "1000000" in canary.role()["waits_for"] or None, "a comparison")
        assert doors.probe(canary, "/startedz") == doors.probe(canary, "/readyz") == (503, "canary")
        assert (canary.stop(), first.stop()) == (ExitCode.OK, ExitCode.OK)
        doors.check()


def test_a_node_on_the_same_host_sees_that_a_gateway_has_died_so_the_other_one_need_not_wait(
    cluster: Cluster, doors: Doors
) -> None:
    options = ("--takeover-after", "24", "--lifeline", f"{cluster.directory}/lifeline-*")
    with contextlib.ExitStack() as stack:
        east = stack.enter_context(doors.start("east", *options))
        doors.wait_until_it_speaks(east)
        west = stack.enter_context(doors.start("west", *options))
        west.wait_until_in_line()
        for one in (east, west):
            one.wait_for_role(lifelines=1)
        east.kill()
        doors.wait_until_it_speaks(west)
        lined_up = east.session_count()
        east.again()
        east.wait_until_in_line(lined_up + 1)
        # A planned stop closes the session itself.
        assert west.stop() == 0
        doors.wait_until_it_speaks(east)
        east.wait_for_role(lifelines=1)
        # If a node is killed, no gateway has died.
        cluster.kill(1)
        cluster.start(1)
        east.wait_for_role(lifelines=2)
        doors.wait_until_it_speaks(east)
        deaths = sum(cluster.log_text(node).count("has died") for node in cluster.configs)
        assert deaths == cluster.log_text(1).count("has died") == 1
    doors.check()
