"""Queries of services by real clients, with real nodes and replicas: the guarantees of each kind during failures.

Input: messages that a service counts, and queries for the count. Processes, loopback sockets and files are real.
Replicas are paused or killed, and the leader is killed during queries. Every wait is for a condition, with a time
limit.
"""

import asyncio
import json
import signal
import subprocess
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import msgspec
import pytest
from sequencer.client import Client as AsyncClient
from sequencer.client.blocking import Client, Session
from sequencer.errors import RejectedError, TimedOutError, UnavailableError
from sequencer.state_machine import MisuseError
from sequencer.types import FrameKind, Position, service_id
from support.expected import expect
from support.machines.services import ASK, FAIL, HOW_MANY, POISON, Answer, Ask, Counted, Fail, HowMany
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, sequencer, sequencer_here, wait_for
from support.processes.services import ReplicaProcess

TESTS = Path(__file__).parents[2]
NAME = "asked"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run three nodes."""
    with Cluster(tmp_path_factory.mktemp("nodes")) as cluster:
        cluster.leader()
        yield cluster


@pytest.fixture(scope="module")
def replicas(cluster: Cluster) -> Iterator[list[ReplicaProcess]]:
    """Run two replicas, which register their service and its schemas."""
    # A sequenced query enters the log like a message, so its schema must be registered too.
    options = ("--client-schema", str(HOW_MANY), "--client-schema", str(FAIL))
    with (
        ReplicaProcess(cluster, NAME, 0, *options) as one,
        ReplicaProcess(cluster, NAME, 1, *options) as two,
    ):
        with client_of(cluster) as client, client.open_session("warm up") as session:
            publish(session, 0)
            wait_for(lambda: count_of(client) or None, "both replicas")
        yield [one, two]


def client_of(cluster: Cluster) -> Client:
    """Return a client of the cluster."""
    return Client(list(cluster.addresses.values()), cluster=cluster.name)


def publish(session: Session, number: int) -> Position:
    """Publish a message that the service counts, once its schema is registered."""
    payload = msgspec.msgpack.encode(Ask(number))

    def look() -> Position | None:
        try:
            return session.publish(payload, schema_id=ASK, schema_version=1)
        except RejectedError as error:
            if error.kind != "unknown_schema":
                raise
            return None

    return wait_for(look, "the registration of a schema")


def count_of(client: Client, *, at_least: Position | None = None, timeout_s: float = WAIT_S) -> int:
    """Query the number of counted messages."""
    return client.query(NAME, HowMany(), Counted, at_least=at_least, timeout_s=timeout_s).value.count


def test_who_writes_reads_what_it_wrote_whichever_replica_is_stopped(
    cluster: Cluster, replicas: list[ReplicaProcess]
) -> None:
    with client_of(cluster) as client, client.open_session("writer") as session:
        before = count_of(client)
        for number, paused in enumerate(replicas * 2):
            paused.process.send_signal(signal.SIGSTOP)
            try:
                position = publish(session, number)
                found = client.query(NAME, HowMany(), Counted, at_least=position, timeout_s=WAIT_S)
            finally:
                paused.process.send_signal(signal.SIGCONT)
            assert found.value.count == before + number + 1
            assert found.position >= position
            assert replicas[found.replica] is not paused


def test_what_nobody_can_answer_in_time_is_told_so_and_later_it_is_answered(
    cluster: Cluster, replicas: list[ReplicaProcess]
) -> None:
    with client_of(cluster) as client, client.open_session("writer") as session:
        before = count_of(client)
        for replica in replicas:
            replica.process.send_signal(signal.SIGSTOP)
        try:
            position = publish(session, 1)
            with pytest.raises(TimedOutError) as late:
                count_of(client, at_least=position, timeout_s=0.6)
            assert late.value.kind == "query_timed_out"
        finally:
            for replica in replicas:
                replica.process.send_signal(signal.SIGCONT)
        assert count_of(client, at_least=position) == before + 1
        # The query waits for a position that the log has not reached.
        with pytest.raises(TimedOutError):
            count_of(client, at_least=Position(1 << 60), timeout_s=0.3)


@pytest.mark.usefixtures("replicas")
def test_the_latest_holds_what_others_were_told_of(cluster: Cluster) -> None:
    with (
        client_of(cluster) as writer,
        client_of(cluster) as reader,
        writer.open_session("writer") as session,
    ):
        before = count_of(reader)
        for number in range(1, 51):
            position = publish(session, number)
            found = reader.query(NAME, HowMany(), Counted, timeout_s=WAIT_S)
            assert found.value.count >= before + number
            assert found.position >= position


async def until(condition: Callable[[], bool], what: str) -> None:
    """Wait for a condition without blocking the event loop."""
    await asyncio.to_thread(wait_for, lambda: condition() or None, what)


@pytest.mark.usefixtures("replicas")
def test_queries_go_on_over_a_change_of_leader_and_never_backwards(cluster: Cluster) -> None:
    def has_come_back(node: int) -> bool:
        status = cluster.status(node)
        return status is not None and status.is_caught_up

    async def ask_all() -> None:
        addresses = list(cluster.addresses.values())
        async with (
            AsyncClient(addresses, cluster=cluster.name) as client,
            await client.open_session("writer") as session,
        ):
            written = (await client.query(NAME, HowMany(), Counted)).value.count
            is_over = False

            def has_written(count: int) -> bool:
                return written >= count

            async def write() -> None:
                nonlocal written
                while not is_over:
                    await session.publish(
                        msgspec.msgpack.encode(Ask(written)), schema_id=ASK, schema_version=1
                    )
                    written += 1

            async def read(latest: bool) -> int:
                seen = answers = 0
                while not is_over:
                    least = written if latest else 0
                    found = await client.query(NAME, HowMany(), Counted, latest=latest, timeout_s=WAIT_S)
                    assert found.value.count >= least
                    seen = max(seen, found.value.count)
                    answers += 1
                return answers

            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(write())
                readers = [tasks.create_task(read(latest)) for latest in (True, True, False, False)]
                for _ in range(2):
                    start = written
                    leader = await asyncio.to_thread(cluster.leader)
                    cluster.kill(leader)
                    await asyncio.to_thread(cluster.leader, other_than=leader)
                    await until(partial(has_written, start + 20), "messages that are written")
                    cluster.start(leader)
                    await until(partial(has_come_back, leader), "the return of a node")
                is_over = True
            assert all(reader.result() for reader in readers)

    asyncio.run(ask_all())


@pytest.mark.usefixtures("replicas")
def test_a_sequenced_query_is_answered_once_as_of_its_position(cluster: Cluster) -> None:
    async def ask_all() -> dict[int, int]:
        addresses = list(cluster.addresses.values())
        async with (
            AsyncClient(addresses, cluster=cluster.name) as client,
            await client.open_session("asker") as session,
        ):

            async def write() -> None:
                for number in range(100):
                    await session.publish(
                        msgspec.msgpack.encode(Ask(number)), schema_id=ASK, schema_version=1
                    )

            async def ask() -> tuple[int, int]:
                found = await session.ask(NAME, HowMany(), Counted, timeout_s=WAIT_S)
                return found.position, found.value.count

            writing = asyncio.create_task(write())
            found = dict(await asyncio.gather(*(ask() for _ in range(20))))
            found |= dict([await ask() for _ in range(3)])
            await writing
            # One more query, when no other query is pending.
            await asyncio.sleep(0)
            found |= dict([await ask()])
            return found

    answers = asyncio.run(ask_all())
    assert len(answers) == 24
    counted = 0
    causes: dict[int, list[int]] = {}
    before: dict[int, int] = {}
    with client_of(cluster) as client:
        for frame in client.subscribe(0, live=False):
            if frame.kind == FrameKind.MESSAGE and frame.schema_id == ASK:
                counted += 1
            elif frame.kind == FrameKind.SEQUENCED_QUERY:
                before[frame.at] = counted
            elif frame.kind == FrameKind.OUTPUT and frame.cause in answers:
                value = msgspec.msgpack.decode(frame.payload, type=Counted)
                causes.setdefault(frame.cause, []).append(value.count)
    for position, count in answers.items():
        assert causes[position] == [count]
        assert count == before[position]


@pytest.mark.usefixtures("replicas")
def test_a_sequenced_query_that_fails_has_an_answer_and_stops_nobody(cluster: Cluster) -> None:
    with client_of(cluster) as client, client.open_session("asker") as session:

        def refused(request: msgspec.Struct, answer: type[msgspec.Struct]) -> str:
            with pytest.raises(RejectedError) as error:
                session.ask(NAME, request, answer, timeout_s=WAIT_S)
            return error.value.kind

        assert refused(Fail(), Counted) == "query_failed"
        # An answer of another type is detected at the service's next output or progress report.
        assert refused(HowMany(), Answer) == "unexpected_answer"
        assert refused(Fail(), Counted) == "query_failed"
        before = session.ask(NAME, HowMany(), Answer | Counted, timeout_s=WAIT_S).value
        assert isinstance(before, Counted)
        publish(session, 1)
        assert session.ask(NAME, HowMany(), Counted, timeout_s=WAIT_S).value.count == before.count + 1


@pytest.mark.usefixtures("replicas")
def test_what_cannot_be_answered_is_refused_with_a_reason(cluster: Cluster) -> None:
    with client_of(cluster) as client:

        def refused(service: str, request: msgspec.Struct, answer: type[msgspec.Struct]) -> str:
            with pytest.raises(RejectedError) as error:
                client.query(service, request, answer, timeout_s=WAIT_S)
            return error.value.kind

        assert refused("nobody", HowMany(), Counted) == "unknown_service"
        assert refused(NAME, Ask(1), Counted) == "unknown_query"
        assert refused(NAME, Fail(), Counted) == "query_failed"
        assert refused(NAME, HowMany(), Answer) == "unexpected_answer"
        assert refused(NAME, HowMany((1 << 20) + 1), Counted) == "answer_too_large"
        with pytest.raises(RejectedError) as wrong:
            client.query_raw(NAME, (HOW_MANY, 1, b"no msgpack"), timeout_s=WAIT_S)
        assert wrong.value.kind == "undecodable"
        large = client.query(NAME, HowMany(1_000_000), Counted, timeout_s=WAIT_S)
        assert len(large.value.padding) == 1_000_000
        with pytest.raises(MisuseError):
            client.query(NAME, HowMany(), msgspec.Struct)


@pytest.mark.usefixtures("replicas")
def test_the_command_prints_the_answer(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    def query(*arguments: str, run=sequencer_here) -> subprocess.CompletedProcess[str]:
        where = ["--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name]
        return run("query", *arguments, *where)

    monkeypatch.setenv("PYTHONPATH", str(TESTS))

    with client_of(cluster) as client:
        count = count_of(client)
    found = query(NAME, "support.machines.services:HowMany", '{"padding": 2}', "-o", "json", run=sequencer)
    assert found.returncode == 0, found.stderr
    printed = json.loads(found.stdout)
    assert printed["answer"] == {"count": count, "padding": "xx"}
    assert printed.keys() == {"answer", "position", "version", "replica"}
    by_id = query(
        str(service_id(NAME)), "support.machines.services:HowMany", "--at-least", str(printed["position"])
    )
    assert (by_id.returncode, json.loads(by_id.stdout)["count"]) == (0, count)
    expect(by_id.stderr)
    assert query("nobody", "support.machines.services:HowMany").returncode == 1
    assert query(NAME, "support.machines.services:HowMany", '{"paddin": 2}').returncode == 2
    assert query(NAME, "support.machines.services:Nothing").returncode == 3
    late = query(NAME, "support.machines.services:HowMany", "--at-least", str(1 << 60), "--timeout", "0.3")
    assert late.returncode == 4


@pytest.mark.usefixtures("replicas")
def test_a_service_without_replicas_and_one_that_has_stopped(cluster: Cluster) -> None:
    with client_of(cluster) as client, client.open_session("before the registration") as session:
        publish(session, 1)
    with (
        client_of(cluster) as client,
        client.open_session("stopper") as session,
        ReplicaProcess(cluster, "stopping", 0) as replica,
    ):

        def look() -> int | None:
            try:
                return client.query("stopping", HowMany(), Counted, timeout_s=WAIT_S).value.count
            except RejectedError as error:
                if error.kind != "unknown_service":
                    raise
                return None

        assert wait_for(look, "the registration of the service") == 0
        # The message stops every service that handles it, so no later test may use the shared service either.
        session.publish(b"\x90", schema_id=POISON, schema_version=1)
        replica.wait_until_halted()
        with pytest.raises(TimedOutError) as stopped:
            client.query("stopping", HowMany(), Counted, timeout_s=0.5)
        assert stopped.value.kind == "service_stopped"
        replica.kill()
        with pytest.raises(TimedOutError) as lost:
            client.query("stopping", HowMany(), Counted, timeout_s=0.5)
        assert lost.value.kind == "no_replica"
        assert not issubclass(TimedOutError, UnavailableError)
