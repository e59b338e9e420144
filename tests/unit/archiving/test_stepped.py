"""The whole archiver on a stepped cluster, in one thread. The stores are directories."""

import dataclasses
import threading

from sequencer.archiving import ArchiverProcess, ArchiverSettings
from support.environment import outage
from support.stepped.cluster import SteppedCluster


def start(cluster, *stores):
    program = cluster.program()
    connection = dataclasses.replace(cluster.connection, stores=tuple(map(str, stores)))
    process = ArchiverProcess(connection, ArchiverSettings(report_bytes=1), environment=program.environment)
    program.run(process.turn)
    return process


def test_a_store_that_is_down_delays_no_other_and_holds_the_log_until_it_has_caught_up(tmp_path, monkeypatch):
    monkeypatch.delattr(threading.Thread, "start")
    cluster = SteppedCluster()
    process = start(cluster, tmp_path / "one", tmp_path / "two")
    one, two = process.archivers
    cluster.run_until(lambda: one.is_restorable and two.is_restorable)
    with outage(tmp_path / "one"):
        at = cluster.requester.publish(b"during the outage")
        cluster.run_until(lambda: one.trouble and two.position > at)
        cluster.jump(3600)
        cluster.run(3)
        assert cluster.status().retention.archived <= one.position <= at
        assert not process.monitor.is_ready().is_good and not one.is_restorable
    cluster.run_until(lambda: cluster.status().retention.archived > at and one.is_restorable)
    cluster.run_until(lambda: process.monitor.is_ready().is_good)


def test_a_copy_that_begins_in_a_trimmed_log_gets_the_state_of_the_core_from_the_node(tmp_path):
    cluster = SteppedCluster()
    start_of_log = cluster.trim()
    (archiver,) = start(cluster, tmp_path).archivers
    cluster.run_until(lambda: archiver.is_restorable)
    assert archiver.position > start_of_log
