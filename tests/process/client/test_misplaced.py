"""A client in a forked child or a second event loop names the cause, and sends nothing. Node and forks are real."""

import asyncio
import os
import signal
import threading

import pytest
from sequencer.client import Client
from sequencer.errors import RejectedError, SessionClosedError
from sequencer.local import ClusterSettings, run_cluster
from support.machines.typed import Divide, Quotient
from support.processes.dev_cluster import WAIT_S

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


@pytest.fixture(scope="module")
def connection(tmp_path_factory):
    with run_cluster(tmp_path_factory.mktemp("cluster"), ClusterSettings(nodes=1)) as cluster:
        yield cluster.admin.resolved()


def is_refused_in_child(use, then):
    if (pid := os.fork()) == 0:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(int(WAIT_S))
        try:
            use()
        except SessionClosedError as error:
            then()
            os._exit(error.kind != "client_forked")
        finally:
            os._exit(1)
    return os.waitpid(pid, 0)[1] == 0


def test_a_blocking_client_after_a_fork(connection):
    with connection.client() as client, client.open_session("parent") as session:

        def replace_client():
            client.close()
            with connection.client() as own, own.open_session("child") as other:
                other.publish(b"child")

        with client.subscribe(0) as frames:
            assert is_refused_in_child(lambda: list(frames), frames.close)
        assert is_refused_in_child(lambda: session.publish(b"misplaced"), replace_client)
        assert session.publish(b"parent")


def test_an_asyncio_client_in_another_loop_and_after_a_fork(connection):
    with asyncio.Runner() as home:
        client = Client(connection.addresses, cluster=connection.cluster)
        session = home.run(client.open_session("first"))
        with pytest.raises(RejectedError):
            home.run(client.query("divider", Divide(1, 1), Quotient))
        for use in (
            lambda: session.publish(b"misplaced"),
            lambda: session.call("divider", Divide(1, 1), Quotient),
            lambda: client.query("divider", Divide(1, 1), Quotient),
            session.close,
        ):
            with pytest.raises(RejectedError) as raised:
                asyncio.run(use())
            assert raised.value.kind == "other_event_loop"
        assert is_refused_in_child(lambda: session.publish_nowait(b"misplaced"), session.abandon)
        home.run(asyncio.wait_for(session.publish(b"home"), WAIT_S))
        home.run(client.close())
    with connection.client() as reader:
        assert {b"home", b"misplaced"} & {one.payload for one in reader.subscribe(0, live=False)} == {b"home"}


def test_a_blocking_client_whose_thread_is_that_of_another_loop(connection, monkeypatch):
    async def create():
        # As under gevent, a new thread runs on the present one.
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", threading.Thread.run)
            connection.client()

    with pytest.raises(RejectedError) as raised:
        asyncio.run(create())
    assert raised.value.kind == "no_own_thread"
