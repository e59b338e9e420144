"""Replicas before 0.3.0 would begin at the registration, so the leader keeps them out of an announced service."""

from released.build import CURRENT
from released.mixed_cluster import MixedCluster
from sequencer.cli.exits import ExitCode
from sequencer.types import FrameKind
from support.processes.services import Asker, ReplicaProcess, change_service


def test_a_released_replica_neither_registers_nor_answers_an_announced_service(tmp_path, second):
    with MixedCluster(tmp_path, dict.fromkeys((1, 2, 3), CURRENT)) as cluster:
        cluster.finalize()
        assert change_service(cluster, "expect", "late").returncode == ExitCode.OK
        with ReplicaProcess(cluster, "late", 1, python=second.python) as old:
            assert old.wait() != ExitCode.OK
            assert "start_unsupported" in old.text()
            assert cluster.status(cluster.leader()).services == ()

            asker = Asker(cluster, "late")
            with ReplicaProcess(cluster, "late", 2) as new:
                asker.begin()
                new.kill()
                asker.ask(3)
                asker.until(lambda: asker.published == asker.asked, "the messages")
                old.again()
                assert old.wait() != ExitCode.OK
                assert cluster.status(cluster.leader()).services[0].k == 1
                new.again()
                asker.until_answered()
            assert not asker.of(FrameKind.DIVERGENCE_REPORT)
