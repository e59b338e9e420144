"""`Session.call` in both clients: its cost in counts, and its results when something comes in between.

Nodes, replicas, threads and signals are real. `absent` is a registered service without a replica.
"""

import asyncio
import itertools
import re
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from sequencer._problems import problem_of
from sequencer.client import Client as AsyncClient
from sequencer.client.blocking import Client
from sequencer.errors import FencedError, NoAnswerError, SessionClosedError, TimedOutError
from sequencer.node.config import Durability
from sequencer.state_machine import MisuseError
from sequencer.types import FrameKind
from support.expected import expect, expect_error
from support.machines.typed import Divide, Doubled, Quotient, Rest
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.needs import need
from support.processes.probes import free_address, read_page
from support.processes.services import ReplicaProcess
from support.python_calls import PythonCalls


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("calls"), durability=Durability.MEMORY) as cluster:
        machines = "support.machines.typed"
        with ReplicaProcess(cluster, "divider", 1, machine=f"{machines}:Divider", schemas=(801,)) as divider:
            with ReplicaProcess(cluster, "absent", 1, machine=f"{machines}:Deaf", schemas=()) as absent:
                absent.wait_until_ready()
            divider.wait_until_ready()
            yield cluster


def connect(cluster, kind=Client):
    return kind(list(cluster.addresses.values()), cluster=cluster.name)


@pytest.fixture
def session(cluster, request):
    """A blocking session whose next call is a direct one."""
    with connect(cluster) as client:
        session = client.open_session(request.node.name[-60:])
        with pytest.raises(NoAnswerError):
            session.call("absent", Divide(1, 1), Quotient, timeout_s=0.3)
        session.flush()
        assert echo(session, 1) == 1
        yield session


def echo(session, number):
    return session.call("divider", Divide(number, 1), Quotient, timeout_s=WAIT_S).value


def messages_of(cluster, session):
    with connect(cluster) as client:
        frames = client.subscribe(live=False, kinds=[FrameKind.MESSAGE])
        return [frame for frame in frames if frame.source_id == session.id]


def test_a_blocking_call_needs_few_python_calls_and_no_other_thread(session):
    def count():
        with PythonCalls() as calls:
            echo(session, 1)
        return calls.count

    # A call that takes long continues in the client's thread.
    assert min(count() for _ in range(100)) <= 15


def test_concurrent_calls_need_few_python_calls(cluster):
    async def story():
        async with connect(cluster, AsyncClient) as client, await client.open_session("counted") as session:

            async def caller(count):
                for _ in range(count):
                    await session.call("divider", Divide(1, 1), Quotient, timeout_s=WAIT_S)

            await caller(1)
            with PythonCalls() as calls:
                await asyncio.gather(*map(caller, [10] * 256))
            return calls.count / 2560

    assert asyncio.run(story()) < 25


def test_only_a_caller_that_was_alone_sends_at_once(cluster, monkeypatch):
    async def story():
        async with connect(cluster, AsyncClient) as client, await client.open_session("batched") as session:

            def call():
                return session.call("divider", Divide(1, 1), Quotient, timeout_s=WAIT_S)

            await call()
            state, senders = session._standing, []
            turn = state._driver.turn
            monkeypatch.setattr(
                state._driver, "turn", lambda: (senders.append(asyncio.current_task()), turn())
            )
            await call()
            assert senders.count(asyncio.current_task()) == 1
            # This call waits beside the next one, whenever the answer comes.
            unanswered = asyncio.create_task(session.call("absent", Divide(1, 1), Quotient, timeout_s=WAIT_S))
            await asyncio.create_task(call())
            unanswered.cancel()
            await asyncio.wait([unanswered])
            await call()
            assert senders.count(asyncio.current_task()) == 1
            await call()
            assert senders.count(asyncio.current_task()) == 2

    asyncio.run(story())


MARKED_CALLS = """
import os, sys
from sequencer.client.blocking import Client
from support.machines.typed import Divide, Quotient
with Client(sys.argv[2:], cluster=sys.argv[1]) as client, client.open_session("traced") as session:
    for _ in range(100):
        session.call("divider", Divide(1, 1), Quotient, timeout_s=60)
        os.getppid()
"""


def test_a_blocking_call_needs_few_system_calls(cluster, tmp_path, request):
    trace = tmp_path / "trace"
    program = [sys.executable, "-c", MARKED_CALLS, cluster.name, *cluster.addresses.values()]
    tests = request.config.rootpath / "tests"
    subprocess.run(
        [need("strace", package="strace"), "-f", "-o", trace, *program], cwd=tests, check=True, timeout=WAIT_S
    )
    names = re.findall(r"^\d+ +(\w+)\(", trace.read_text(), re.MULTILINE)
    marks = [index for index, name in enumerate(names) if name == "getppid"]
    # One write, after which a socket may report room; a wait and a read each for acknowledgement and answer.
    counts = sorted(later - mark - 1 for mark, later in itertools.pairwise(marks))
    assert counts[len(counts) // 4] <= 6


def test_threads_share_a_session_across_an_election(cluster, session):
    is_elected = threading.Event()

    def caller(first):
        count = 0
        while not is_elected.is_set():
            count += 1
            assert echo(session, first + count) == first + count
            if count % 7 == 0:
                session.publish(Divide(0, 1))
        return count + count // 7

    before, epoch = len(messages_of(cluster, session)), session.epoch
    with ThreadPoolExecutor(3) as pool:
        callers = [pool.submit(caller, first) for first in (10**6, 10**7, 10**8)]
        try:
            cluster.hand_over(cluster.leader() % 3 + 1)
            wait_for(lambda: session.epoch > epoch or None, "the session is opened again")
        finally:
            is_elected.set()
        published = sum(one.result() for one in callers)
    assert len(messages_of(cluster, session)) == before + published


def test_early_calls_and_others_share_a_session(session):
    for number in range(30):
        answer = session.call(
            "divider", Divide(number, 1), Quotient | Rest, early=number % 3 > 0, timeout_s=WAIT_S
        )
        assert answer == Quotient(number)


def test_the_asyncio_client_takes_early_answers(cluster):
    async def story():
        async with connect(cluster, AsyncClient) as client, await client.open_session("early") as session:
            return [
                await session.call("divider", Divide(number, 1), Quotient, early=True, timeout_s=WAIT_S)
                for number in range(10)
            ]

    assert asyncio.run(story()) == list(map(Quotient, range(10)))


def test_a_call_follows_a_chain_only_on_request(cluster, session):
    machine = "support.machines.typed:Doubler"
    with ReplicaProcess(cluster, "doubler", 1, machine=machine, schemas=()) as doubler:
        doubler.wait_until_ready()
        with expect_error(NoAnswerError) as raised:
            session.call("doubler", Divide(4, 1), Doubled, timeout_s=WAIT_S)
        assert raised.value.kind == "unknown_query"
        answer = session.call("doubler", Divide(21, 1), Doubled, through=["divider"], timeout_s=WAIT_S)
        assert answer == Doubled(42)


@pytest.mark.parametrize("kind", [KeyboardInterrupt, SystemExit, asyncio.CancelledError])
def test_any_exception_of_a_condition_reaches_only_its_caller(cluster, kind):
    def fail(_):
        raise kind

    async def story():
        async with connect(cluster, AsyncClient) as client, await client.open_session("failing") as session:
            with pytest.raises(kind):
                await session.call("divider", Divide(1, 1), Quotient, where=fail, timeout_s=WAIT_S)
            return await session.call("divider", Divide(2, 1), Quotient, timeout_s=WAIT_S)

    with connect(cluster) as client, client.open_session("failing") as session:
        # The first call of a session runs in the client's thread.
        for _ in range(3):
            with pytest.raises(kind):
                session.call("divider", Divide(1, 1), Quotient, where=fail, timeout_s=WAIT_S)
            assert echo(session, 2) == 2
    assert asyncio.run(story()) == Quotient(2)


def test_a_condition_sees_each_output_once(session):
    for _ in range(20):
        seen = []

        def is_rest(answer, seen=seen):
            seen.append(answer.value)
            return isinstance(answer, Rest)

        assert session.call(
            "divider", Divide(7, 2), Quotient | Rest, where=is_rest, timeout_s=WAIT_S
        ) == Rest(1)
        assert sorted(seen) == [1, 3]
        with pytest.raises(ZeroDivisionError):
            session.call("divider", Divide(7, 2), Rest, where=lambda _: 1 / 0, timeout_s=WAIT_S)
        assert echo(session, 5) == 5


def test_a_timeout_says_where_the_message_is(cluster, session):
    def time_out():
        with pytest.raises(NoAnswerError) as raised:
            session.call("absent", Divide(1, 1), Quotient, timeout_s=0.5)
        # The timeout also covers the way into the log, which a busy host may delay for seconds.
        return raised.value.position and raised.value

    error = wait_for(time_out, "a timeout after the acknowledgement")
    assert error.position == messages_of(cluster, session)[-1].at
    assert problem_of(error).code == "call_timed_out" and "0.5" in str(error)
    expect(error)
    with expect_error(TimedOutError, numbers=True):
        session.ask("absent", Divide(1, 1), Quotient, timeout_s=0)
    with pytest.raises(MisuseError):
        session.call("divider", Divide(1, 1), [Quotient, Rest])
    assert echo(session, 2) == 2


def test_the_first_call_of_a_session_learns_that_the_service_has_sent_nothing(tmp_path):
    with (
        Cluster(tmp_path, nodes=1, durability=Durability.MEMORY) as cluster,
        ReplicaProcess(
            cluster,
            "picky",
            1,
            "--metrics",
            probes := free_address(),
            machine="support.machines.typed:Picky",
            schemas=(801,),
        ),
    ):
        wait_for(lambda: read_page(probes, "/readyz"), "a ready replica")
        for name in ("before-any-output", "behind-an-output"):
            with connect(cluster) as client, client.open_session(name) as session:
                # The second call finds a progress with the same state and the same outputs in the log.
                for _ in range(2):
                    with pytest.raises(NoAnswerError) as raised:
                        session.call("picky", Divide(1, 0), Quotient, timeout_s=WAIT_S)
                    assert raised.value.kind == "unknown_query"
                assert session.call("picky", Divide(6, 2), Quotient, timeout_s=WAIT_S) == Quotient(3)


def test_an_interrupted_call_leaves_the_session_usable(session):
    def interrupt(*_):
        raise KeyboardInterrupt

    before = signal.signal(signal.SIGVTALRM, interrupt)
    try:
        for delay_s in (0.0, 0.001, 0.01, 0.05):
            assert echo(session, 3) == 3
            timer = threading.Timer(delay_s, signal.pthread_kill, (threading.get_ident(), signal.SIGVTALRM))
            with pytest.raises(KeyboardInterrupt):  # noqa: PT012  # the signal may come at once
                timer.start()
                session.call("absent", Divide(1, 1), Quotient, timeout_s=None)
            timer.join()
            assert session.publish(Divide(1, 1))
    finally:
        signal.signal(signal.SIGVTALRM, before)
    assert not session._inner._standing.calls.waiting


def test_a_session_without_calls_notices_that_it_was_fenced(cluster, session):
    with connect(cluster) as client, client.open_session(session.name):
        wait_for(lambda: session._inner.end, "a heartbeat is refused")
    with pytest.raises(FencedError):
        echo(session, 1)


def test_the_end_of_a_session_tells_each_caller_what_is_known(cluster):
    async def story():
        async with connect(cluster, AsyncClient) as client:
            session = await client.open_session("ending")

            def start():
                return asyncio.create_task(session.call("absent", Divide(1, 1), Quotient, timeout_s=None))

            cancelled, acknowledged = start(), start()
            await asyncio.sleep(0)
            await session.flush()
            cancelled.cancel()
            unacknowledged = start()
            await asyncio.sleep(0)
            session.abandon()
            return session, await asyncio.gather(
                cancelled, acknowledged, unacknowledged, return_exceptions=True
            )

    session, errors = asyncio.run(story())
    assert list(map(type, errors)) == [asyncio.CancelledError, NoAnswerError, SessionClosedError]
    assert errors[1].position == messages_of(cluster, session)[1].at
    assert str(errors[1].position) in str(errors[1])
    expect(errors[1])
