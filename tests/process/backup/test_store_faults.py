"""Stores that are slow, lose answers, or judge by their own clock, and disks that are full during a download.

Input: a real S3 server, behind a proxy where the network is at fault. Every wait is for a condition, with a time limit.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from sequencer.backup import SnapshotFacts, SnapshotStore
from sequencer.client.blocking import Client
from sequencer.errors import StorageError
from sequencer.object_store import ObjectStore
from sequencer.types import Position
from support.expected import expect
from support.logs.stored import check_listings
from support.processes.archiver import CopyProcess, wait_until_copied
from support.processes.cluster import Cluster, small_disk
from support.processes.s3_server import S3Server
from support.processes.store_proxy import StoreProxy

CLOCK = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>
int clock_gettime(clockid_t id, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(id, now);
    if (id == CLOCK_REALTIME) now->tv_sec += 3600;
    return result;
}
"""
"""Shifts the clock of a process by an hour."""


def test_a_write_that_happened_counts_although_its_answer_was_lost(s3: S3Server) -> None:
    with StoreProxy(s3, lost=2) as proxy:
        store = ObjectStore(proxy.url)
        assert store.create("claim", b"one") == b"one"
        assert store.create("claim", b"two") == b"one"
        assert proxy.lost == 0
    assert ObjectStore(s3.url).read("claim") == b"one"


def test_a_bucket_lists_from_a_name_on_and_deletes_in_batches(s3: S3Server) -> None:
    check_listings(ObjectStore(s3.url.replace("?", "/folder?")))


def test_the_copy_follows_through_a_slow_network(tmp_path: Path, s3: S3Server) -> None:
    with (
        Cluster(tmp_path / "nodes", nodes=1) as cluster,
        StoreProxy(s3, delay_s=0.2, lost=1) as proxy,
    ):
        cluster.leader()
        copying = CopyProcess(cluster, s3, url=proxy.url)
        with (
            Client(list(cluster.addresses.values()), cluster=cluster.name) as client,
            client.open_session("test") as session,
        ):
            last = [session.publish(bytes([number]) * 10_000) for number in range(20)][-1]
        wait_until_copied(cluster, s3, last)
        assert copying.stop() == 0


def test_a_clock_that_is_an_hour_off_is_named(tmp_path: Path, s3: S3Server) -> None:
    source, library = tmp_path / "clock.c", tmp_path / "clock.so"
    source.write_text(CLOCK, encoding="utf-8")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    command = [sys.executable, "-m", "sequencer.cli", "backup", "list", "--store", s3.url]
    shifted = {**os.environ, "LD_PRELOAD": str(library)}
    done = subprocess.run(command, env=shifted, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    expect(done.stderr)


def test_a_full_disk_ends_a_download_and_leaves_nothing(tmp_path: Path, s3: S3Server) -> None:
    state, facts = tmp_path / "state", SnapshotFacts("books", 1, Position(4096), 7, replica=1)
    state.write_bytes(os.urandom(4 << 20))
    store = SnapshotStore(ObjectStore(s3.url), cluster="5b69402d-9d4e-44c9-ab83-0aa5b559c043", service=7)
    stored = store.save(state, facts)
    try:
        with small_disk(tmp_path / "disk", 2 << 20):
            into = tmp_path / "disk" / "again"
            with pytest.raises(StorageError, match="No space left on device"):
                store.fetch(stored, into)
            assert not into.exists()
    except PermissionError:
        if os.environ.get("CI") == "true":
            raise
        pytest.skip("mounting a small disk needs root")
