"""Members of the releases and of the current build form one cluster, and serve clients and services of each build.

A client of each build publishes payments, queries balances and reads the log; a replica of each build runs the same
version of the service. Meanwhile each member leads once, and members are upgraded, downgraded or left at the old build,
one after another. Processes, loopback sockets and files are real. At the end the log is audited by the rules of
`log_audit`, and each build replays it.
"""

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from released.build import CURRENT, FIRST, LATEST, Build
from released.mixed_cluster import MixedCluster, run, run_command, with_each_release
from released.scene import Scene, audit
from sequencer.cli.exits import ExitCode
from sequencer.node.status import NodeStatus
from support.processes.dev_cluster import wait_for


@contextlib.contextmanager
def scene(directory: Path, members: Sequence[Build], programs: Sequence[Build]) -> Iterator[Scene]:
    """Run three members, and a client and a replica of each build in `programs`."""
    with MixedCluster(directory, dict(enumerate(members, 1))) as cluster, contextlib.ExitStack() as stack:
        yield Scene(cluster, stack, programs)


def let_each_member_lead(directory: Path, members: Sequence[Build]) -> None:
    """Hand the leadership to each member, kill the leader, and audit the log."""
    with scene(directory, members, list(dict.fromkeys(members))) as found:
        found.wait_for_more()
        first = found.cluster.leader()
        for node in (*({1, 2, 3} - {first}), first):
            found.cluster.hand_over(node)
            found.wait_for_more()
        # After the loss of a leader, a member of any build may take over.
        found.cluster.kill(first)
        found.wait_for_more()
        found.cluster.start(first)
        found.cluster.wait_until_caught_up(first)
        found.compare_metrics()
        audit(found.cluster, found.stop(), found.payers, found.builds)


def test_each_member_leads_in_a_cluster_of_three_builds(tmp_path: Path, builds: Sequence[Build]) -> None:
    let_each_member_lead(tmp_path, builds)


@with_each_release()
@pytest.mark.parametrize("newer", [1, 2], ids=["one current member", "two current members"])
def test_each_member_leads_whichever_build_has_the_majority(
    tmp_path: Path, released: Build, newer: int
) -> None:
    let_each_member_lead(tmp_path, [released] * (3 - newer) + [CURRENT] * newer)


@with_each_release(LATEST)
def test_members_are_upgraded_and_downgraded_one_after_another(tmp_path: Path, released: Build) -> None:
    with scene(tmp_path, [released] * 3, (released, CURRENT)) as found:
        cluster = found.cluster
        found.wait_for_more()
        if released.name == LATEST:
            run(released, "finalize", *cluster.admin_access)
        # A member is down while the others are upgraded; it restarts with its old build, and leads.
        cluster.kill(3)
        for node in (1, 2):
            cluster.replace(node, CURRENT)
        found.wait_for_more()
        cluster.start(3)
        cluster.hand_over(3)
        found.wait_for_more()
        # Finish the upgrade, then roll it back.
        for node, build in ((3, CURRENT), (1, released), (2, released), (3, released)):
            cluster.replace(node, build)
            cluster.wait_until_caught_up(node)
            found.wait_for_more()
        audit(cluster, found.stop(), found.payers, found.builds)


@pytest.mark.parametrize("released", [FIRST], indirect=True)
def test_after_the_finalization_old_programs_go_on_but_no_old_member_starts(
    tmp_path: Path, released: Build, second: Build, latest: Build
) -> None:
    with scene(tmp_path, [released] * 3, (released, CURRENT)) as found:
        cluster = found.cluster
        finalize = ["finalize", *cluster.admin_access]
        found.wait_for_more()
        for node, build in ((1, CURRENT), (2, second)):
            cluster.replace(node, build)
            cluster.wait_until_caught_up(node)
        cluster.hand_over(1)
        # The member of the first release ignores a checkpoint.
        cluster.admin(1).send("POST", "/v1/checkpoint", {})
        found.wait_for_more()
        assert "supports cluster version 1, but not 2" in run_command(CURRENT, finalize).stderr
        cluster.replace(3, CURRENT)
        cluster.wait_until_caught_up(3)
        # The member of 0.2.0 allows version 2, and no more.
        assert "Cluster version 2 is finalized" in run(CURRENT, *finalize)
        assert "supports cluster version 2, but not 3" in run_command(CURRENT, finalize).stderr

        def finalized() -> list[NodeStatus] | None:
            statuses = [cluster.admin(node).status() for node in cluster.configs]
            return statuses if all(one.cluster_version == 2 for one in statuses) else None

        assert len({one.checkpoint for one in wait_for(finalized, "the finalization on all members")}) == 1
        cluster.replace(3, released)
        assert cluster.wait_for_end(3) != ExitCode.OK
        assert "hardstate has format version 2" in cluster.log_text(3)
        cluster.builds[3] = CURRENT
        cluster.start(3)
        cluster.hand_over(3)
        found.wait_for_more()

        for newer, version, older in ((latest, 4, second), (CURRENT, 5, latest)):
            cluster.replace(2, newer)
            cluster.wait_until_caught_up(2)
            assert f"Cluster version {version} is finalized" in run(CURRENT, *finalize)
            cluster.wait_until_all_agree()
            cluster.replace(2, older)
            assert cluster.wait_for_end(2) != ExitCode.OK
            assert f"hardstate has format version {version}" in cluster.log_text(2)
            cluster.builds[2] = newer
            cluster.start(2)
            cluster.wait_until_caught_up(2)
            found.wait_for_more()
        audit(cluster, found.stop(), found.payers, found.builds)
