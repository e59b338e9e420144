"""Early answers on real processes: they arrive while nothing can be committed, and the next leader commits the same."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import msgspec
from sequencer.client import Client as AsyncClient
from sequencer.client.blocking import Client
from sequencer.node.config import Timing
from sequencer.types import FrameKind
from support.machines.typed import Divide, Quotient
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S
from support.processes.services import ReplicaProcess


def patient(config):
    """Let a leader without followers go on for long enough."""
    return msgspec.structs.replace(config, timing=Timing(election_timeout_ms=4000))


def test_both_clients_get_an_answer_that_only_the_next_leader_commits(tmp_path):
    machine = "support.machines.typed:Picky"
    with (
        Cluster(tmp_path, change=patient) as cluster,
        ReplicaProcess(cluster, "divider", 1, machine=machine, schemas=(801,)) as replica,
        Client(addresses := list(cluster.addresses.values()), cluster=cluster.name) as client,
        ThreadPoolExecutor() as pool,
    ):

        def call(number, early):
            session = client.open_session(f"caller-{number}")
            return session.call("divider", Divide(number, 1), Quotient, early=early, timeout_s=WAIT_S)

        async def call_in_asyncio(number):
            async with AsyncClient(addresses, cluster=cluster.name) as other:
                session = await other.open_session("asyncio")
                answer = await session.call(
                    "divider", Divide(number, 1), Quotient, early=True, timeout_s=WAIT_S
                )
                # An orderly end would need a commit.
                session.abandon()
                return answer

        def read(kind, count):
            with client.subscribe(0, kinds=[kind]) as frames:
                return [next(frames) for _ in range(count)]

        replica.wait_until_ready()
        assert call(0, early=False) == Quotient(0)
        replica.pause()
        ordinary = pool.submit(call, 1, early=False)
        read(FrameKind.MESSAGE, 2)
        early = [pool.submit(call, 2, early=True), pool.submit(asyncio.run, call_in_asyncio(3))]
        read(FrameKind.MESSAGE, 4)
        cluster.wait_until_all_agree()
        leader = cluster.leader()
        followers = [node for node in cluster.running if node != leader]
        for node in followers:
            cluster.freeze(node)
        replica.resume()

        assert [one.result() for one in early] == [Quotient(2), Quotient(3)]
        assert not ordinary.done()

        # The followers never read the outputs from their sockets, so these are lost with the leader.
        cluster.kill(leader, *followers)
        cluster.start(*followers)
        assert ordinary.result() == Quotient(1)
        assert call(4, early=True) == Quotient(4)
        answers = [msgspec.msgpack.decode(one.payload, type=Quotient) for one in read(FrameKind.OUTPUT, 5)]
        assert sorted(one.value for one in answers) == [0, 1, 2, 3, 4]
