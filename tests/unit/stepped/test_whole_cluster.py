"""A node, replicas of two versions, the archiver and `sequencer.admin`, all in one thread and on one seed.

Input: deposits, a snapshot, a restart of the node, a jump of a month, and the promotion of a canary. Checked: each
deposit is answered once by the right version, the store has the log, and the same seed gives the same bytes.
"""

import contextlib
import shutil
import socket
import threading
from dataclasses import replace
from itertools import accumulate

import pytest
from sequencer.admin import Admin
from sequencer.archiving._process import ArchiverProcess
from sequencer.backup import LogArchive
from sequencer.object_store import ObjectStore
from sequencer.service import open_replica
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Bank, Till
from support.promotions import brief
from support.stepped.cluster import SteppedCluster


def start_replica(bank, stack, number, version, previous):
    """Start a replica that uploads its snapshots."""
    program = bank.cluster.program()
    settings = bank.settings(
        number, version=version, stores=(str(bank.directory / "store"),), hold_bytes=1 << 30, tick_s=0.1
    )
    host = stack.enter_context(
        open_replica(settings, [Till], previous=previous, environment=program.environment)
    )
    host.begin()
    program.run(host.turn)
    return host


def start_archiver(cluster, store):
    program = cluster.program()
    process = ArchiverProcess(replace(cluster.connection, stores=[store]), environment=program.environment)
    program.run(process.turn)
    return process.archivers[0]


def play(directory, seed):
    """Play the story, check its results, and return the log."""
    cluster = SteppedCluster(seed, token=32 * "t")
    bank, admin = (
        Bank(directory, cluster, is_registered=False),
        Admin(cluster.connection, cluster.environment),
    )
    store = ObjectStore(str(directory / "store"), environment=cluster.environment)
    archive = LogArchive(store, cluster=cluster.connection.cluster)
    archiver, deposits = start_archiver(cluster, str(directory / "store")), []

    def deposit(*amounts):
        for cents in amounts:
            bank.deposit(cents)
            deposits.append(cents)
        cluster.run_until(lambda: bank.balances() == list(accumulate(deposits)))

    def services():
        return [(one.name, one.version, one.state, one.replicas) for one in admin.services()]

    with contextlib.ExitStack() as stack:
        for number in (1, 2):
            start_replica(bank, stack, number, 1, {})
        cluster.run_until(lambda: services() == [("till", 1, "up", [1, 2])])
        deposit(1, 2, 3)
        snapshot = admin.service("till", service_id=SERVICE).snapshot(stores=[str(directory / "store")])
        assert (snapshot.epoch, snapshot.outputs, len(snapshot.stores)) == (1, 3, 1)
        cluster.start_node()
        deposit(4)
        cluster.jump(30 * 86_400)
        canaries = [start_replica(bank, stack, number, 2, {1: [Till]}) for number in (3, 4)]
        cluster.run_until(lambda: all(host.canary.report and host.canary.report.rounds for host in canaries))
        deposit(5, 6)
        canary = admin.service("till", service_id=SERVICE).canary()
        cluster.run_until(lambda: not canary.status(brief()).unmet)
        switch = canary.promote(brief())
        assert (switch.version, switch.epoch, switch.is_answering) == (2, 2, True)
        deposit(7)
        assert services() == [("till", 2, "up", [3, 4])]
        assert [frame.epoch for frame in cluster.log.frames(kind=FrameKind.OUTPUT)] == [1] * 6 + [2]
        end = cluster.log.end
        cluster.run_until(lambda: archiver.position >= end and archiver.is_restorable)
    assert (
        b"".join(piece.frames for piece in archive.read(0, archive.parts()))[:end] == cluster.log.data[:end]
    )
    shutil.rmtree(directory)
    return cluster.log.data


def test_the_same_seed_gives_the_same_log(tmp_path, monkeypatch):
    threads, start = set(), threading.Thread.start
    monkeypatch.setattr(threading.Thread, "start", lambda thread: (threads.add(thread.name), start(thread)))
    monkeypatch.setattr(
        socket.socket, "connect", lambda _, address: pytest.fail(f"a socket connects to {address}")
    )
    # The log names the store, so all runs use one directory.
    first, again, other = (play(tmp_path / "run", seed) for seed in (1, 1, 2))
    assert first == again != other
    assert not threads
