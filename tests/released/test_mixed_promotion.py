"""A new version takes over from a halted one, with replicas of a release and of the current build on both sides.

A client publishes payments. A correct and a faulty replica run the first version, so that both halt; two replicas run
the second version. Processes, loopback sockets and files are real. At the end every payment has one reply, and both
builds replay the outputs of the second version.
"""

import contextlib
from pathlib import Path

from released.build import CURRENT, FIRST, Build
from released.mixed_cluster import SERVICE, MixedCluster, start_replica, with_each_release
from released.payers import PayerProcess
from released.scene import audit, service_command
from sequencer.cli.exits import ExitCode


@with_each_release(FIRST)
def test_a_halted_version_is_followed_by_replicas_of_both_builds(tmp_path: Path, released: Build) -> None:
    with (
        MixedCluster(tmp_path, {1: CURRENT, 2: released, 3: CURRENT}) as cluster,
        contextlib.ExitStack() as stack,
    ):
        # A leader of the first release does not allow another version to end an epoch.
        cluster.hand_over(1)
        halting = [
            stack.enter_context(start_replica(cluster, build, number, "--replicas", "2", machine=machine))
            for number, (build, machine) in enumerate(((released, "Bank"), (CURRENT, "WrongBank")), 1)
        ]
        payer = stack.enter_context(PayerProcess(cluster, "payer-1", released))
        for replica in halting:
            assert replica.wait() == ExitCode.FAILED, replica.text()[-2000:]
        following = [
            stack.enter_context(start_replica(cluster, build, number, "--replicas", "2", "--version", "2"))
            for number, build in enumerate((released, CURRENT), 3)
        ]
        service_command(cluster, CURRENT, "promote", SERVICE, "--version", "2")
        payer.wait_for_more()
        # The replay needs a digest of the new epoch. So few payments cause none.
        service_command(cluster, CURRENT, "snapshot", SERVICE)
        payer.stop_paying()
        end = cluster.wait_until_all_agree()
        payer.wait_until_read(end)
        payer.end()
        for replica in following:
            assert replica.stop() == ExitCode.OK, replica.text()[-2000:]
        audit(cluster, end, [payer], (released, CURRENT), version=2, may_differ=True)
