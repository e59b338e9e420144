"""`sequencer dev` deletes snapshots of old code from a store that is also a backup. The store is a real directory."""

from types import SimpleNamespace

import pytest
from sequencer.backup import LogArchive, Retention, restore_cluster
from sequencer.backup._verification import verify_log
from sequencer.local._devloop._dev_snapshots import delete_stored_snapshots
from sequencer.object_store import ObjectStore
from sequencer.types import service_id
from support.logs.aged import DAY_S, AgedArchive
from support.logs.stored import NEW, OLD


@pytest.mark.parametrize(
    ("cuts", "floor", "is_deleted"), [(0, 0, True), (1, 0, False), (2, 0, False), (0, 64, False)]
)
def test_snapshots_go_only_while_the_log_can_replace_them(tmp_path, cuts, floor, is_deleted):
    aged = AgedArchive(tmp_path)
    aged.register("bank")
    for _ in range(4):
        aged.store_part(DAY_S)
        aged.store_state()
        aged.store_snapshot("bank")
        aged.store_snapshot("door", is_gateway=True)
    aged.store_snapshot("bank", version=2)
    for _ in range(cuts):
        Retention(aged.archive, window_s=2 * DAY_S).cut()
        aged.clock.sleep(DAY_S)
    store = ObjectStore(str(tmp_path / "store"))
    for name, (data, _) in aged.memory.objects.items():
        store.create(name, data)

    def snapshots():
        return sorted(one.name[21:] for one in (tmp_path / "store").glob("**/snapshots/*.json"))

    before = snapshots()
    leader = SimpleNamespace(
        cluster=OLD, positions=SimpleNamespace(start=0), retention=SimpleNamespace(floor=floor)
    )
    delete_stored_snapshots(tmp_path, leader, service_id("door"))
    delete_stored_snapshots(tmp_path, leader, service_id("bank"), versions=[1])
    assert snapshots() == (["v2.json"] if is_deleted else before)
    assert verify_log(LogArchive(store, cluster=OLD), (), lambda *_: None).error is None
    restore_cluster([store], cluster=NEW)
