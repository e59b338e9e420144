"""Announced services. Replicas before 0.3.0 would begin at the registration, so the leader keeps them out."""

from released.build import CURRENT
from released.mixed_cluster import MixedCluster
from sequencer._records._bodies import OwnerKind, schema_body
from sequencer.admin import Admin, Connection
from sequencer.cli.exits import ExitCode
from sequencer.types import FrameKind
from support.processes.services import ASK, Asker, ReplicaProcess, change_service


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


def test_a_replica_of_the_latest_release_answers_from_the_announcement_on(tmp_path, latest):
    with MixedCluster(tmp_path, dict.fromkeys((1, 2, 3), CURRENT)) as cluster:
        cluster.finalize()
        admin = Admin(Connection(addresses=list(cluster.addresses.values()), cluster=cluster.name))
        body = schema_body(schema_id=ASK, version=1, owner_kind=OwnerKind.CLASS, owner=0)
        admin.log.send(FrameKind.SCHEMA_REGISTRATION, body)
        admin.expect(services=["late"])
        asker = Asker(cluster, "late")
        asker.ask(3)
        asker.until(lambda: asker.published == asker.asked, "the messages")
        with ReplicaProcess(cluster, "late", 1, python=latest.python):
            asker.until_answered()
