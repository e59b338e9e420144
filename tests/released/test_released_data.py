"""The current build continues on data of a release, and the release continues on the result.

Input: logs, hard state and snapshots of the core, of replicas and of a gateway, written once by the release; then
payments and queries as in `test_mixed_cluster`. Processes, loopback sockets and files are real. At the end the whole
log is audited, old part and new, and both builds replay it.
"""

import contextlib
from hashlib import blake2b
from pathlib import Path

from released.build import CURRENT, FIRST, LATEST, Build
from released.mixed_cluster import (
    CLUSTER_VERSIONS,
    SERVICE,
    MixedCluster,
    run,
    run_command,
    with_each_release,
)
from released.old_data import cluster_of, unpack
from released.payers import PayerRecord
from released.scene import Scene, audit
from released.tellers import Tellers
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.types import Position
from support.processes.dev_cluster import wait_for

PAYLOAD = bytes(4000)


@with_each_release(FIRST, LATEST)
def test_a_cluster_of_the_release_goes_on_in_this_build_and_back(tmp_path: Path, released: Build) -> None:
    facts = unpack(released.name, "cluster", "whole", tmp_path)
    with cluster_of(tmp_path, dict.fromkeys((1, 2, 3), CURRENT)) as cluster:
        assert cluster.wait_until_all_agree() >= facts["end"]
        assert cluster.admin(1).status().cluster_version == CLUSTER_VERSIONS[released.name]
        tellers = Tellers(cluster)
        payers = [PayerRecord(tmp_path, f"payer-{number}") for number in (1, 2)]
        end = 0
        # The state directory of each replica switches from one build to the other, too.
        for times, (build, other) in enumerate(((CURRENT, released), (released, CURRENT)), 1):
            for node in (1, 2, 3):
                if cluster.builds[node] is not build:
                    cluster.replace(node, build)
            with contextlib.ExitStack() as stack:
                scene = Scene(cluster, stack, (build, other), first_payer=len(payers) + 1)
                teller = stack.enter_context(tellers.start(build, "1"))
                tellers.wait_until_active(teller)
                assert teller.text().count("a snapshot was taken up") == times
                for replica in scene.replicas:
                    assert replica.text().count("snapshot loaded") == times
                scene.wait_for_more()
                assert teller.stop() == ExitCode.OK
                end = scene.stop()
                payers += scene.payers
        log = audit(cluster, end, payers, (released, CURRENT))
    assert blake2b(log[: facts["end"]]).hexdigest() == facts["log"]


@with_each_release(FIRST)
def test_a_member_far_behind_is_given_a_snapshot_by_the_other_build(tmp_path: Path, released: Build) -> None:
    facts = unpack(released.name, "cluster", "trimmed", tmp_path)
    with cluster_of(tmp_path, {1: released, 2: CURRENT, 3: CURRENT}, start=False) as cluster:
        cluster.start(1, 2)
        behind = facts["end"]
        for leader, late in ((1, CURRENT), (2, released)):
            cluster.hand_over(leader)
            # In the data of later releases, the service is deleted already.
            if released.name == FIRST:
                delete_service(cluster, cluster.builds[leader])
            begin = trim_past(cluster, behind)
            cluster.builds[3] = late
            cluster.start(3)
            end = cluster.wait_until_all_agree()
            assert cluster.admin(3).status().positions.start > behind
            assert len({read_log(cluster, node, begin, end) for node in (1, 2, 3)}) == 1
            behind = end
            assert cluster.terminate(3) == 0


def delete_service(cluster: MixedCluster, leader: Build) -> None:
    """Delete the service, so that the leader releases its retention hold.

    A leader of the first release retains only a part of the log for a service, and cannot delete services.
    """
    deletion = run_command(CURRENT, ["service", "delete", SERVICE, *cluster.access])
    if leader.name == FIRST:
        assert deletion.returncode == ExitCode.REFUSED, deletion.stderr
        assert "Upgrade the nodes first" in deletion.stderr
    else:
        assert deletion.returncode == ExitCode.OK, deletion.stderr


def trim_past(cluster: MixedCluster, position: int) -> int:
    """Publish, and trim the logs of the two running members beyond a position.

    Returns:
        Position of a frame that no member trims. Each member trims in its own time, and at its own segments.
    """
    with (
        cluster.client() as client,
        client.open_session("filler") as session,
    ):

        def look() -> int | None:
            floor = session.publish_many([PAYLOAD] * 40)[-8]
            run(CURRENT, "trim", str(floor), *cluster.admin_access)
            starts = [status.positions.start if (status := cluster.status(node)) else 0 for node in (1, 2)]
            return floor if min(starts) > position else None

        return wait_for(look, f"logs that begin behind {position}")


def read_log(cluster: MixedCluster, node: int, begin: int, end: int) -> bytes:
    """Read a range of the log from one member."""
    log = b""
    address = cluster.addresses[node]
    with (
        Client([address], cluster=cluster.name) as client,
        client.subscribe_batches(Position(begin), at=address) as batches,
    ):
        for batch in batches:
            log += batch.bytes
            if len(log) >= end - begin:
                break
    return log[: end - begin]
