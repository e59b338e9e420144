"""A cluster of both builds serves commands of each build, requests of the operator, and a service written in Rust.

All tests here share one cluster. Processes, loopback sockets and files are real.
"""

import asyncio
import itertools
import json
from collections.abc import Iterator

import aiohttp
import msgspec
import pytest
from released.build import CURRENT, Build
from released.mixed_cluster import MixedCluster, run
from released.scene import compare_snapshots
from sequencer.cli.exits import ExitCode
from sequencer.errors import NoAnswerError
from sequencer.service.echo import ECHO_ANSWER, ECHO_MESSAGE, EchoMessage
from sequencer.types import FrameKind
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.plan.facts import NodeFacts
from support.machines.typed import Divide, Doubled, Quotient, Rest
from support.processes.cluster import with_patient_leader
from support.processes.dev_cluster import WAIT_S
from support.processes.services import ReplicaProcess

MESSAGES = 500


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, released: Build) -> Iterator[MixedCluster]:
    """Run two members of the release, and one of this build."""
    cluster = MixedCluster(tmp_path_factory.mktemp("mixed"), {1: released, 2: released, 3: CURRENT})
    for config in list(cluster.configs.values()):
        cluster.configure(with_patient_leader(config))
    with cluster:
        yield cluster


async def ask_as_operator(cluster: MixedCluster) -> dict[int, NodeFacts]:
    """Read the status of all members as the operator does."""
    async with aiohttp.ClientSession() as session:
        addresses = {node: config.admin for node, config in cluster.configs.items()}
        return await NodeAdmin(session).read_all(addresses, token="")


def test_commands_of_each_build_are_carried_out_by_the_others(cluster: MixedCluster, released: Build) -> None:
    client, admin = cluster.access, cluster.admin_access
    cluster.hand_over(2)
    published: list[str] = []
    for leader, build in ((1, CURRENT), (3, released), (2, CURRENT), (1, released)):
        cluster.wait_until_all_agree()
        assert run(build, "leader", "transfer", str(leader), *admin)
        cluster.wait_until_all_agree()
        status = json.loads(run(build, "status", "-o", "json", *admin))
        assert (status["leader"], len(status["nodes"])) == (leader, 3)
        published.append(f"{build.name} commands")
        run(build, "publish", published[-1], *client)
        frames = run(build, "subscribe", "--no-follow", "--kind", "message", "-o", "json", *client)
        assert [json.loads(line)["text"] for line in frames.splitlines()] == published
        # The operator treats a member with an unreadable status as down.
        asked = asyncio.run(ask_as_operator(cluster))
        assert {(node, facts.leader) for node, facts in asked.items()} == {
            (1, leader),
            (2, leader),
            (3, leader),
        }


def test_replicas_in_rust_of_both_builds_give_the_same_answers(
    cluster: MixedCluster, released: Build
) -> None:
    replicas = [
        # A reply enters the log once all replicas have sent the same bytes.
        ReplicaProcess(
            cluster,
            "native",
            number,
            *("--replicas", "2", "--agree", "2"),
            machine="sequencer.service.native:Echo",
            schemas=(ECHO_MESSAGE,),
            python=build.python,
        )
        for number, build in enumerate((released, CURRENT), 1)
    ]
    with replicas[0], replicas[1], cluster.client() as client:
        for replica in replicas:
            replica.wait_until_ready()
        payloads = [msgspec.msgpack.encode(EchoMessage(b"%d" % number)) for number in range(MESSAGES)]
        with client.open_session("asker") as session:
            session.publish_many(payloads, schema_id=ECHO_MESSAGE, schema_version=1)
        answers = []
        for frame in client.subscribe(kinds=[FrameKind.OUTPUT]):
            assert frame.schema_id == ECHO_ANSWER
            answers.append(frame.payload)
            if len(answers) == MESSAGES:
                break
        assert answers == payloads
        for address in cluster.addresses.values():
            with client.subscribe(schemas=[ECHO_ANSWER], at=address) as frames:
                assert [frame.payload for frame in itertools.islice(frames, MESSAGES)] == payloads
        compare_snapshots(cluster, CURRENT, "native", replicas)
        assert [replica.stop() for replica in replicas] == [ExitCode.OK] * 2


def test_calls_are_answered_under_a_leader_of_each_build(cluster: MixedCluster) -> None:
    replica = ReplicaProcess(cluster, "divider", 1, machine="support.machines.typed:Divider", schemas=(801,))
    doubler = ReplicaProcess(cluster, "doubler", 1, machine="support.machines.typed:Doubler", schemas=())
    with replica, doubler, cluster.client() as client, client.open_session("caller") as session:
        replica.wait_until_ready()
        doubler.wait_until_ready()
        # One session meets leaders of both builds, in both orders.
        for leader in (1, 3, 2):
            cluster.hand_over(leader)
            for number in range(20):
                answer = session.call(
                    "divider", Divide(number, 1), Quotient, early=number % 2 == 1, timeout_s=WAIT_S
                )
                assert answer == Quotient(number)
            rest = session.call(
                "divider",
                Divide(7, 2),
                Quotient | Rest,
                where=lambda one: isinstance(one, Rest),
                timeout_s=WAIT_S,
            )
            assert rest == Rest(1)
            chained = session.call(
                "doubler", Divide(leader, 1), Doubled, through=["divider"], timeout_s=WAIT_S
            )
            assert chained == Doubled(2 * leader)
            with pytest.raises(NoAnswerError, match="803"):
                session.call("divider", Divide(7, 2), Divide, timeout_s=WAIT_S)
