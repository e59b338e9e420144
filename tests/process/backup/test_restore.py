"""A whole cluster that is lost and restored from object storage, with real nodes, replicas and a real S3 server.

Input: messages to a service. All processes are killed, and their directories are deleted. Every wait is for a
condition, with a time limit.
"""

import shutil
from pathlib import Path

import msgspec
import pytest
from sequencer.client.blocking import Client
from sequencer.errors import SubscriptionEndedError
from sequencer.object_store import new_key
from sequencer.types import FrameKind
from support.processes.archiver import CopyProcess, wait_until_copied
from support.processes.cluster import SMALL, Cluster
from support.processes.s3_server import S3Server
from support.processes.services import Asker, ReplicaProcess, change_service_here

pytestmark = pytest.mark.essential


def test_a_lost_cluster_continues_from_the_store(
    tmp_path: Path, s3: S3Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    limits = msgspec.structs.replace(SMALL, snapshot_every_bytes=128 * 1024)
    store = ("--store", s3.url)
    with Cluster(tmp_path / "old", nodes=1, limits=limits) as old:
        asker = Asker(old, "kept")
        with ReplicaProcess(old, "kept", 1, *store):
            asker.begin()
            copy = CopyProcess(old, s3)
            asker.ask(1000)
            asker.until_answered()
            assert change_service_here(old, "snapshot", "kept", *store).returncode == 0
            asker.ask(1000)
            asker.until_answered()
            wait_until_copied(old, s3, asker.answers[-1][1].end)
        copy.kill()
    assert all(path.read_bytes().startswith(b"SQSEALED") for path in s3.objects("*.*"))
    shutil.rmtree(tmp_path / "old")

    options = ("--init", "--restore", "latest", "--restore-cluster", old.name, *store)
    with Cluster(tmp_path / "new", limits=limits, options=options) as new:
        again = Asker(new, "kept", asker)
        with ReplicaProcess(new, "kept", 1, *store) as replica:
            replica.wait_until_ready()
            assert "fetching" in replica.text()
            copy = CopyProcess(new, s3)
            again.ask(1000)
            again.until_answered()
            assert again.answers[2001][1].at > asker.answers[-1][1].at + 2**40
            wait_until_copied(new, s3, again.answers[-1][1].end)
            # The nodes restore only once.
            new.kill(1, 2, 3)
            s3.stop()
            new.start(1, 2, 3)
            again.ask(10)
            again.until_answered()
            s3.start()
        copy.kill()
        # Subscriptions read both logs, one after the other. A reader that knows more than the backup is told so.
        with Client(list(new.addresses.values()), cluster=new.name, stores=[s3.url]) as client:
            with client.subscribe(live=False, kinds=[FrameKind.OUTPUT]) as frames:
                answers = [(frame.at, frame.source_sequence) for frame in frames]
            assert answers == [(frame.at, frame.source_sequence) for _, frame in again.answers]
            lost = answers[2000][0] + 2**20
            with client.subscribe(lost) as frames, pytest.raises(SubscriptionEndedError) as ended:
                next(frames)
            assert ended.value.reason == "restored"
        # A replica without any snapshot reads both logs, one after the other.
        with ReplicaProcess(new, "kept", 2, *store, "--version", "2") as replica:
            replica.wait_until_ready()
