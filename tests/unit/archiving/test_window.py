"""The whole archiver serves the window of its store. It runs on a stepped cluster, and the store is a directory."""

import dataclasses

from sequencer.archiving import ArchiverProcess, ArchiverSettings
from support.stepped.cluster import SteppedCluster


def test_the_status_and_the_metrics_have_the_window(tmp_path):
    cluster = SteppedCluster()
    program, connection = cluster.program(), dataclasses.replace(cluster.connection, stores=(str(tmp_path),))
    process = ArchiverProcess(connection, ArchiverSettings(delay_s=0.2), environment=program.environment)
    program.run(process.turn)
    at, monitor = cluster.requester.publish(b"message"), process.monitor
    cluster.run_until(lambda: any(one.end > at for one in monitor.status().stores[0].window or ()))
    (window,) = monitor.status().stores[0].window
    values = {one.name: one.value for family in monitor.collect() for one in family.samples}
    assert values["sequencer_backup_window_end_time_seconds"] == window.last.timestamp()
    assert (values["sequencer_backup_is_restorable"], values["sequencer_backup_window_gaps"]) == (1, 0)
    assert values["sequencer_backup_failing_jobs"] == 0
