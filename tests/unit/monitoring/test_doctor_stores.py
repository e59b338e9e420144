"""`sequencer doctor` looks at a real store that an archiver has begun after a trim."""

import shutil
from dataclasses import replace

from sequencer.admin import Admin
from sequencer.archiving import ArchiverProcess, ArchiverSettings
from sequencer.monitoring.doctor._probes import _probe_store
from sequencer.service import open_replica
from support.machines.bank import SERVICE, Bank, Till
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
