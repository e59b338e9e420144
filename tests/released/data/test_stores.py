"""The current build verifies, drills and restores the stores that the releases have written.

Input: a plain and an encrypted store, each with a promoted version, a gateway, and a cluster that was restored once
already (see `write_data`). Processes, loopback sockets and files are real. The restored bank must have the balance that
the payments and fees give, and the gateway must continue from its stored snapshot.
"""

import re
from pathlib import Path

import pytest
from released.books import Books, balance_of
from released.build import CURRENT
from released.old_data import releases_with, unpack
from released.stores import KEY_VARIABLE, Store
from released.tellers import GROUP
from sequencer.backup import Merger, _merging, log_archives
from sequencer.object_store import ObjectStore
from support.fakes.search_pod import run_search
from support.operator.world import World, spec

pytestmark = [
    pytest.mark.parametrize("release", releases_with("stores")),
    pytest.mark.parametrize("name", ["plain", "encrypted"]),
]


def test_a_store_of_the_release_is_restored_with_the_right_books(
    tmp_path: Path, release: str, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    facts = unpack(release, "stores", name, tmp_path)
    monkeypatch.setenv(KEY_VARIABLE, facts["key"])
    store, books = Store(tmp_path / "store"), Books(**facts["books"])
    assert store.is_encrypted() == (name == "encrypted")
    store.verify(CURRENT, facts["clusters"])
    with (
        store.restored(CURRENT, facts["clusters"][-1], tmp_path / "restored", books) as cluster,
        store.copying(cluster, CURRENT),
    ):
        books.pay(cluster, fee=facts["fee"])
        assert balance_of(cluster, GROUP).payments == facts["teller_payments"]
        # A snapshot that names another build is compared with the state that this build computes.
        assert re.search("snapshot was taken up|state is compared", store.run_teller(cluster, CURRENT))


def test_a_store_is_whole_after_its_parts_were_merged(
    tmp_path: Path, release: str, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    facts = unpack(release, "stores", name, tmp_path)
    monkeypatch.setenv(KEY_VARIABLE, facts["key"])
    monkeypatch.setattr(_merging, "PART_BYTES_MAX", 15_000)
    monkeypatch.setattr(_merging, "GRACE_S", -60)
    store, counts = Store(tmp_path / "store"), []
    for archive in log_archives(ObjectStore(store.option[1])):
        merger, before = Merger(archive), archive.own_parts()
        while merger.merge(archive.end()) or merger.sweep():
            pass
        counts.append(len(archive.own_parts()) / len(before))
    assert min(counts) < 0.5
    store.verify(CURRENT, facts["clusters"])


def test_the_operator_finds_a_backup_without_a_key(tmp_path: Path, release: str, name: str) -> None:
    clusters = unpack(release, "stores", name, tmp_path)["clusters"]
    world = World(spec(backup={"stores": ["s3://books"]}))
    world.do(*world.plan())
    stores = [tmp_path / "store"]
    world.search["status"] = run_search(world.search, CURRENT.python, stores, tmp_path, world.now)
    assert world.plan() == []
    ready = world.status.conditions[0]
    assert ready.reason == "BackupFound"
    assert all(one in ready.message for one in clusters)
