"""The current build continues on the typed records of each release, and on the files that belong to them.

Input: `records.tar.xz` (see `write_records`). Processes, loopback sockets and files are real, and all run the current
build. Each program must continue where the release has stopped, without a loss or a repeat.
"""

import contextlib
import json
import shutil
from pathlib import Path

import msgspec
import pytest
from released.bank import FEE
from released.books import Books
from released.build import CURRENT
from released.mixed_cluster import SERVICE, run, start_replica
from released.old_data import CLUSTER_VERSIONS, MEMBERS, cluster_of, releases_with, unpack
from released.scene import compare_snapshots, service_command
from released.shop import Total
from released.shop_floor import ACCOUNTANT, TILL, ShopFloor, log_out, order
from released.stores import Store
from sequencer.backup import log_archives
from sequencer.cli.exits import ExitCode
from sequencer.object_store import ObjectStore
from support.fix.wire import Message

pytestmark = pytest.mark.parametrize("release", releases_with("records"))


def test_a_cluster_of_version_3_continues_from_its_base_and_is_finalized(
    tmp_path: Path, release: str
) -> None:
    facts = unpack(release, "records", "switched", tmp_path)
    books = Books(**facts["books"])
    with cluster_of(tmp_path, MEMBERS) as cluster, contextlib.ExitStack() as stack:
        assert cluster.wait_until_all_agree() >= facts["end"]
        cluster.wait_for_version(5)
        history = service_command(cluster, CURRENT, "history", SERVICE, *cluster.admin_access)
        assert_contains(json.loads(history), facts["history"])
        # The second replica has no snapshot, and lacks the code of version 1. So only the base can give it the state.
        replicas = [
            stack.enter_context(start_replica(cluster, CURRENT, number, "--version", "3", machine="FeeBank"))
            for number in (21, 22)
        ]
        for replica in replicas:
            replica.wait_until_ready()
        assert "snapshot loaded" in replicas[0].text()
        books.check(cluster)
        cluster.finalize()
        books.pay(cluster, fee=FEE)
        compare_snapshots(cluster, CURRENT, SERVICE, replicas)


def test_services_readers_and_a_fix_session_continue(tmp_path: Path, release: str) -> None:
    facts = unpack(release, "records", "shop", tmp_path)
    totals = msgspec.convert(facts["totals"], dict[str, Total])
    store = Store(tmp_path / "store")
    with cluster_of(tmp_path, MEMBERS) as cluster, contextlib.ExitStack() as stack:
        assert cluster.wait_until_all_agree() >= facts["end"]
        assert cluster.admin(1).status().cluster_version == CLUSTER_VERSIONS[release]
        catalogue = run(CURRENT, "schema", "list", *cluster.access, *cluster.admin_access, "-o", "json")
        assert_contains(json.loads(catalogue), facts["catalogue"])

        shop = ShopFloor(cluster, stack, *store.option)
        replicas = [shop.start(TILL, CURRENT, 1), shop.start(ACCOUNTANT, CURRENT, 2, "--version", "2")]
        for replica in replicas:
            replica.wait_until_ready()
            assert "snapshot loaded" in replica.text()
        assert {service: shop.total(service) for service in totals} == totals

        # The files answer without a gateway.
        day = run(CURRENT, "fix", "log", "acme", "--state", tmp_path / "fix-a", "--msg-type", "8")
        assert all(f"|11={key}|" in day for key in ("order-1", "order-2", "order-3", "missed"))
        gateway = shop.start_gateway(CURRENT, "a")
        assert gateway.snapshots_loaded()
        peer, logon = shop.log_on(facts["next_in"])
        assert logon.number == facts["missed_number"] + 1
        peer.send(f"35=2|7=1|16={facts['missed_number']}")
        resent: list[Message] = []
        while not resent or resent[-1].number < facts["missed_number"]:
            resent.append(peer.receive())
        *reports, missed = (one for one in resent if one.type == "8")
        assert [one.content for one in reports] == [
            Message(raw.encode("latin-1")).content for raw in facts["reports"]
        ]
        assert missed[11] == "missed"
        order(peer, "new")
        log_out(peer)
        assert gateway.stop() == ExitCode.OK

        assert 0 < len(shop.receipts()) < len(totals[ACCOUNTANT].keys)
        with shop.reading(CURRENT):
            shop.wait_until_read(shop.wait_until_counted("new"))


def test_the_merged_store_is_restored_and_a_service_starts_from_its_stored_export(
    tmp_path: Path, release: str
) -> None:
    facts = unpack(release, "records", "shop", tmp_path / "lost")
    totals = msgspec.convert(facts["totals"], dict[str, Total])
    store = Store(tmp_path / "lost/store")
    (archive,) = log_archives(ObjectStore(store.option[1]))
    parts = archive.own_parts()
    assert sum(part.size() for part in parts) > archive.end(), "merged parts beside their sources"
    assert TILL in run(CURRENT, "backup", "verify", *store.option)
    drill = ("backup", "drill", "released.shop:Till", "--service", TILL, *store.option, "-o", "json")
    assert json.loads(run(CURRENT, *drill))["is_equal"]

    # The till must now compute its state from the merged log, with all skips, and the accountant from its export.
    snapshots = list((tmp_path / "lost/store").rglob("services/*/snapshots"))
    assert len(snapshots) == 3, "those of both services, and of the gateway"
    for folder in snapshots:
        shutil.rmtree(folder)
    store.restore(CURRENT, facts["cluster"], tmp_path / "new")
    with cluster_of(tmp_path / "new", MEMBERS) as cluster, contextlib.ExitStack() as stack:
        cluster.wait_until_all_agree()
        shop = ShopFloor(cluster, stack, *store.option)
        for replica in (shop.start(TILL, CURRENT, 1), shop.start(ACCOUNTANT, CURRENT, 2, "--version", "2")):
            replica.wait_until_ready()
        assert {service: shop.total(service) for service in totals} == totals
        shop.sell("new")
        assert shop.wait_until_counted("new").keys == [*totals[ACCOUNTANT].keys, "new"]


def assert_contains(current: object, released: object, path: str = "") -> None:
    """Check that the JSON output of a command still has all that the release has printed. Objects may gain fields."""
    if isinstance(released, dict) and isinstance(current, dict):
        for name, value in released.items():
            assert_contains(current[name], value, f"{path}.{name}")
    elif isinstance(released, list) and isinstance(current, list):
        for index, pair in enumerate(zip(current, released, strict=True)):
            assert_contains(*pair, f"{path}[{index}]")
    else:
        assert current == released, path
