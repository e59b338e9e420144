"""Typed messages, calls and the health of services, with real nodes and real replicas."""

import asyncio
import json
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, assert_type

import msgspec
import pytest
from sequencer.client import Client as AsyncClient
from sequencer.client.blocking import Client, Positions
from sequencer.errors import NoAnswerError, RejectedError, UndecodableError
from sequencer.local import LocalCluster, LocalNode
from sequencer.local.cluster import write_cluster
from sequencer.state_machine import message, upcast
from sequencer.types import FrameKind, service_id
from support.expected import expect, expect_error
from support.machines.typed import Divide, Drift, Pay, Quotient, Rest
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, problem_in, sequencer, sequencer_here, wait_for
from support.processes.services import TESTS, ReplicaProcess


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with (
        Cluster(tmp_path_factory.mktemp("typed")) as cluster,
        pytest.MonkeyPatch.context() as patch,
    ):
        nodes = tuple(
            LocalNode(id=one.node, address=one.listen, admin=one.admin) for one in cluster.configs.values()
        )
        write_cluster(cluster.directory, LocalCluster(cluster=cluster.name, insecure=True, nodes=nodes))
        patch.setenv("PYTHONPATH", str(TESTS))
        with replica(cluster, "Divider", 1) as one:
            one.wait_until_ready()
            yield cluster


def replica(cluster: Cluster, machine: str, number: int) -> ReplicaProcess:
    options = ("--from-clients", "--replicas", "2")
    return ReplicaProcess(
        cluster, machine.lower(), number, *options, machine=f"support.machines.typed:{machine}", schemas=()
    )


def health(cluster: Cluster, name: str, state: str) -> dict[str, Any]:
    def look() -> dict[str, Any] | None:
        (found,) = json.loads(
            sequencer_here("service", "status", name, "--dir", cluster.directory, "-o", "json").stdout
        )
        return found if found["state"] == state and (state == "up" or found["down_s"]) else None

    return wait_for(look, f"{name} is {state}")


def test_concurrent_calls_get_their_own_answers(cluster: Cluster) -> None:
    async def calls() -> list[Quotient]:
        async with (
            AsyncClient.from_directory(cluster.directory) as client,
            await client.open_session("many") as session,
        ):
            return await asyncio.gather(
                *(session.call("divider", Divide(2 * n, 2), Quotient, timeout_s=WAIT_S) for n in range(500))
            )

    assert asyncio.run(calls()) == [Quotient(n) for n in range(500)]


def test_a_call_selects_its_answer_or_says_where_its_message_is(cluster: Cluster) -> None:
    with Client.from_directory(cluster.directory) as client, client.open_session("one") as session:
        first = session.call("divider", Divide(7, 2), Quotient | Rest, timeout_s=WAIT_S)
        assert assert_type(first, Quotient | Rest) == Quotient(3)
        assert session.call(
            "divider", Divide(7, 2), Quotient | Rest, where=lambda one: one.value == 1
        ) == Rest(1)
        with expect_error(NoAnswerError) as raised:
            session.call("divider", Divide(7, 2), Drift, timeout_s=WAIT_S)
        assert raised.value.position and raised.value.kind == "unexpected_answer"
        with pytest.raises(RejectedError, match="nobody") as refused:
            client.query("nobody", Divide(7, 2), Rest)
        assert refused.value.kind == "unknown_service"


@message(schema=803, version=2)
class Remainder(msgspec.Struct, frozen=True):
    text: str


@upcast(Remainder, from_version=1)
def from_rest(old: Rest) -> Remainder:
    return Remainder(f"1/{1 // old.value}")


def test_a_typed_subscription_converts_old_versions_and_ends_at_an_undecodable_one(cluster: Cluster) -> None:
    async def read(position: int) -> list[Divide | Remainder]:
        async with AsyncClient.from_directory(cluster.directory) as client:
            found = client.subscribe_messages(Divide | Remainder, position, live=False)
            return [one.value async for one in found]

    with Client.from_directory(cluster.directory) as client, client.open_session("typed") as session:
        first = session.publish(Divide(7, 2))
        for whole in (8, 9):
            session.call("divider", Divide(whole, 2), Rest, timeout_s=WAIT_S)
        messages = client.subscribe_messages(Remainder, first)
        received = next(messages)
        assert (received.value, received.cause, received.service) == (
            Remainder("1/1"),
            first,
            service_id("divider"),
        )
        with pytest.raises(UndecodableError, match=r"Remainder\D+1\b") as raised:
            next(messages)
        assert list(messages) == []
    assert asyncio.run(read(raised.value.end)) == [Divide(9, 2), Remainder("1/1")]


def test_messages_and_bytes_are_published_in_order(cluster: Cluster) -> None:
    with Client.from_directory(cluster.directory) as client, client.open_session("mixed") as session:
        positions = session.publish_many([Divide(1, 1), b"raw", Divide(2, 1)])
        with expect_error(RejectedError):
            session.publish(Divide(3, 1), schema_id=9)
        frames = list(client.subscribe(positions[0], live=False, kinds=[FrameKind.MESSAGE]))
    assert [frame.schema_id for frame in frames] == [801, 0, 801]
    assert frames[2].payload == msgspec.msgpack.encode(Divide(2, 1))


def published_by(client, session):
    frames = client.subscribe(live=False, kinds=[FrameKind.MESSAGE])
    return [msgspec.msgpack.decode(one.payload, type=Divide) for one in frames if one.source_id == session.id]


def test_a_misspelt_service_and_a_wrong_type_are_refused_before_the_log(cluster):
    wrong = Divide("7", 2)
    with Client.from_directory(cluster.directory) as client, client.open_session("wrong") as session:
        for _ in range(2):
            with pytest.raises(RejectedError, match="dividr") as raised:
                session.call("dividr", Divide(7, 2), Rest, timeout_s=WAIT_S)
            assert raised.value.kind == "unknown_service"
        positions = Positions()
        for send in (
            lambda: session.call("divider", wrong, Rest),
            lambda: session.publish(wrong),
            lambda: session.publish_nowait(wrong),
            lambda: session.ask("divider", wrong, Rest),
            lambda: client.query("divider", wrong, Rest),
            lambda: session.publish_many([Divide(1, 1), Divide(2, 1), wrong, Divide(3, 1)], into=positions),
        ):
            with pytest.raises(RejectedError, match=r"Expected `int`, got `str` - at `\$.whole`") as raised:
                send()
            assert raised.value.kind == "invalid_message"
        assert len(positions) == 2
        assert published_by(client, session) == [Divide(1, 1), Divide(2, 1)]


def test_the_check_of_a_service_keeps_the_order_and_waits_for_no_replica(cluster):
    async def story():
        async with (
            AsyncClient.from_directory(cluster.directory) as client,
            await client.open_session("ordered") as session,
        ):
            call = asyncio.create_task(session.call("absent", Divide(1, 1), Rest, timeout_s=None))
            await asyncio.wait_for(asyncio.create_task(session.publish(Divide(2, 1))), WAIT_S)
            call.cancel()
            return session

    with ReplicaProcess(cluster, "absent", 1, machine="support.machines.typed:Deaf", schemas=()) as one:
        one.wait_until_ready()
    session = asyncio.run(story())
    with Client.from_directory(cluster.directory) as client:
        assert published_by(client, session) == [Divide(1, 1), Divide(2, 1)]


def test_indented_json_is_published_and_a_line_without_an_end_is_refused(cluster, tmp_path):
    def publish(path, *options):
        with path.open("rb") as source:
            command = [sys.executable, "-m", "sequencer.cli", "publish", "-", "--dir", cluster.directory]
            return subprocess.run(
                [*command, *options],
                stdin=source,
                capture_output=True,
                text=True,
                check=False,
                timeout=WAIT_S,
            )

    (tmp_path / "two.json").write_text(2 * (json.dumps({"whole": 4, "by": 2}, indent=2) + "\n"))
    result = publish(tmp_path / "two.json", "--type", "support.machines.typed:Divide")
    assert result.returncode == 0
    expect(result.stderr, numbers=True)
    result = publish(Path("/dev/zero"))
    assert result.returncode == 1
    expect(result.stderr, numbers=True)


def test_a_wrong_field_is_named_and_nothing_is_published(cluster: Cluster) -> None:
    texts = ('{"whole": 1, "by": 1}', '{"whole": 1, "by": "x"}')
    result = sequencer_here(
        "publish", "--type", "support.machines.typed:Divide", *texts, "--dir", cluster.directory, "-o", "json"
    )
    assert (result.returncode, result.stdout) == (2, "")
    expect(problem_in(result)["text"], numbers=True)


def test_the_printed_command_repairs_a_halted_service_also_after_an_election(cluster: Cluster) -> None:
    with Client.from_directory(cluster.directory) as client, client.open_session("poison") as session:
        at = session.publish(Divide(1, 0))
    health(cluster, "divider", "halted")
    cluster.terminate(leader := cluster.leader())
    cluster.start(leader)
    cluster.wait_until_all_agree()
    found = health(cluster, "divider", "halted")
    assert (found["problem"]["code"], found["problem"]["facts"]["position"]) == ("service_halted", at)
    assert str(at) in found["why"]
    (command,) = (one for one in found["remedies"].values() if " skip " in one)
    for words in (["status"], ["top", "--once", "--every", "0.1"]):
        assert command in sequencer_here(*words, "--dir", cluster.directory).stdout
    assert sequencer_here(*shlex.split(command)[1:]).returncode == 0
    assert health(cluster, "divider", "up")["replicas"] == [1]


def test_the_name_of_a_service_and_the_text_of_a_client_stay_text(cluster):
    name, account = "pay[/eu]", "x\x1b]0;title\x07\nSecond line"
    with ReplicaProcess(
        cluster, "pay", 1, "--name", name, machine="support.machines.typed:Strict", schemas=(805,)
    ) as one:
        one.wait_until_ready()
        with Client.from_directory(cluster.directory) as client, client.open_session("text") as session:
            session.publish(Pay(account))
        assert account in health(cluster, name, "halted")["why"]
        for words in (["status"], ["service", "status"], ["top", "--once", "--every", "0.1"]):
            shown = sequencer_here(*words, "--dir", cluster.directory).stdout
            assert r"no account x\u001b]0;title\u0007\nSecond line" in shown
            assert f" {name}" in shown


def test_a_divergence_is_traced_to_its_attribute(cluster: Cluster) -> None:
    with replica(cluster, "Drifter", 1) as one:
        one.wait_until_ready()
    (command,) = health(cluster, "drifter", "down")["remedies"].values()
    assert "--name drifter" in command
    with replica(cluster, "Drifter", 2) as one, replica(cluster, "Drifter", 3):
        with Client.from_directory(cluster.directory) as client, client.open_session("drift") as session:
            session.publish(Drift())
        sequencer_here("service", "snapshot", "drifter", "--dir", cluster.directory)
        health(cluster, "drifter", "diverged")
        wait_for(lambda: (one.state / "diverged-state-1").exists() or None, "the saved state")
    options = ("--log", cluster.log_directory(1), "--diverged", one.state / "diverged-state-1")
    result = sequencer("replay", "support.machines.typed:Drifter", *options)
    assert re.search(rf"Drifter\.host\D+{one.process.pid}\b", result.stdout), result.stderr


@pytest.mark.parametrize("end", ["flush", "close"])
def test_messages_behind_the_check_of_a_service_are_accepted_and_awaited(cluster, end):
    async def story():
        async with AsyncClient.from_directory(cluster.directory) as client:
            session = await client.open_session(f"behind-{end}")
            call = asyncio.create_task(session.call("divider", Divide(1, 1), Rest, timeout_s=WAIT_S))
            await asyncio.sleep(0)
            buffer = bytearray(msgspec.msgpack.encode(Divide(2, 1)))
            session.publish_nowait(buffer, schema_id=801, schema_version=1)
            buffer.clear()
            session.publish_nowait(Divide(3, 1)).cancel()
            last = session.publish_nowait(Divide(4, 1))
            await getattr(session, end)()
            with Client.from_directory(cluster.directory) as reader:
                assert published_by(reader, session) == [Divide(n, 1) for n in (1, 2, 3, 4)]
            assert await last
            await asyncio.gather(call, return_exceptions=True)

    asyncio.run(asyncio.wait_for(story(), WAIT_S))


def test_a_list_for_the_positions_is_refused_before_the_log(cluster):
    with (
        Client.from_directory(cluster.directory) as client,
        client.open_session("list") as session,
        pytest.raises(TypeError, match=r"Positions\(\)"),
    ):
        session.publish_many([], into=[])


def test_a_module_that_exits_is_no_success(cluster, tmp_path, monkeypatch):
    (tmp_path / "script.py").write_text("import sys\nsys.exit(0)\n")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    words = ["publish", "--dir", str(cluster.directory), "--type", "script:Pay", "{}"]
    done = subprocess.run(
        [sys.executable, "-m", "sequencer.cli", *words], capture_output=True, text=True, check=False
    )
    assert done.returncode == 3
    assert re.search(r"script\.py\D+2\b", done.stderr)
