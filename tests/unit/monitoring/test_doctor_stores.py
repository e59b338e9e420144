"""`sequencer doctor` looks at real stores, which archivers on a stepped cluster have written."""

import shutil
from dataclasses import replace

from sequencer.admin import Admin
from sequencer.archiving import ArchiverProcess, ArchiverSettings
from sequencer.backup import LogArchive, StoredCluster, summarize
from sequencer.monitoring.doctor import Check, diagnose
from sequencer.monitoring.doctor._probes import _probe_store
from sequencer.service import open_replica
from support.expected import expect
from support.machines.bank import SERVICE, Bank, Till
from support.stepped.backup import Backup
from support.stepped.cluster import SteppedCluster


def test_a_store_that_has_the_newest_log_but_no_snapshot_is_not_restorable_until_one_is_taken(tmp_path):
    cluster, store = SteppedCluster(), str(tmp_path / "store")
    connection = replace(cluster.connection, stores=(store,))
    bank = Bank(tmp_path, cluster, is_registered=False)

    def archive():
        program = cluster.program()
        process = ArchiverProcess(
            connection, ArchiverSettings(report_bytes=1), environment=program.environment
        )
        program.run(process.turn)
        return program, process.archivers[0]

    def is_restorable(archiver):
        end = cluster.requester.publish(b"")
        cluster.run_until(lambda: archiver.position > end)
        return _probe_store(connection, cluster.environment, store, None, 1).is_restorable

    replica = cluster.program()
    settings = bank.settings(1, stores=(store,), hold_bytes=1 << 30)
    with open_replica(settings, [Till], environment=replica.environment) as host:
        host.begin()
        replica.run(host.turn)
        program, archiver = archive()
        floor = cluster.end_segment()
        cluster.run_until(lambda: (cluster.status().retention.archived or 0) >= floor)
        cluster.trim(floor)
        assert is_restorable(archiver)

        program.kill()
        shutil.rmtree(store)
        _, archiver = archive()
        assert not is_restorable(archiver)
        Admin(connection, cluster.environment).service("till", service_id=SERVICE).snapshot(stores=[store])
        assert is_restorable(archiver)


def test_a_check_of_the_archiver_that_crashes_or_hangs_does_not_read_as_fine(tmp_path, monkeypatch):
    backup = Backup(tmp_path)
    cluster, (archiver,) = backup.cluster, backup.start("one")

    def has_crashed():
        probe = _probe_store(backup.connection("one"), cluster.environment, backup.url("one"), None, 1)
        assert probe.name == cluster.status().retention.stores[0].store
        assert summarize(archiver.archive).has_check_crashed == probe.has_check_crashed
        return probe.has_check_crashed

    backup.publish()
    cluster.run_until(lambda: archiver.is_restorable)
    assert not has_crashed()
    with monkeypatch.context() as patch:
        patch.setattr(StoredCluster, "has_core", lambda *_: 1 / 0)
        archiver.check.check()
        backup.program.kill()
    assert has_crashed()
    (archiver,) = backup.start("one")
    cluster.run_until(lambda: archiver.is_restorable)
    assert not has_crashed()

    def hang(*_):
        cluster.jump(600)
        meanwhile.extend(backup.process.monitor.status().stores)
        return True

    meanwhile = []
    monkeypatch.setattr(StoredCluster, "has_core", hang)
    archiver.check.check()
    assert not meanwhile[0].is_restorable
    expect(meanwhile[0].obstacle)


def test_a_probe_that_crashes_is_a_finding(tmp_path, monkeypatch):
    monkeypatch.setattr(LogArchive, "runs", lambda _: 1 / 0)
    cluster = SteppedCluster()
    connection = replace(cluster.connection, stores=(str(tmp_path),))
    found = diagnose(connection, checks=[Check.STORES], timeout_s=60, environment=cluster.environment)
    assert not found.is_healthy and "ZeroDivisionError" in found.findings[0].text
