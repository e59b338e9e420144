"""The releases read what this build adds to snapshots, manifests and origins, as their replicas do."""

import subprocess
from datetime import UTC, datetime
from uuid import uuid4

from released.build import CURRENT, RELEASES, SECOND
from released.mixed_cluster import with_each_release
from sequencer._records._anchors import Anchor
from sequencer.backup import Origin, SnapshotFacts, SnapshotStore
from sequencer.backup._origin import create_origin
from sequencer.backup._replacement import replace_cluster
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead, read_snapshot
from sequencer.object_store import ObjectStore

_FETCH = """
import sys
from pathlib import Path
from sequencer.backup import SnapshotStore, replacement_of
from sequencer.object_store import ObjectStore
try:
    from sequencer._bodies import OwnerKind
    from sequencer.hosting.snapshots import change_cluster, read_snapshot
except ModuleNotFoundError:  # 0.2.0
    from sequencer.service.bodies import OwnerKind
    from sequencer.service.snapshots import change_cluster, read_snapshot

url, old, new, path = *sys.argv[1:4], Path(sys.argv[4])
assert replacement_of(ObjectStore(url), old) == new
place = SnapshotStore(ObjectStore(url), cluster=new, service=7)
place.fetch(next(place.usable()), path)
change_cluster(path, new)
[OwnerKind(kind) for _, kind, _ in read_snapshot(path).head.schemas.values()]
"""
_KEEP = """
import sys
from pathlib import Path
import msgspec
from sequencer.state_machine import Context, Kernel, StateMachine, handles, message

@message(schema=901, version=3)
class Order(msgspec.Struct, frozen=True):
    cents: int

class Book(StateMachine):
    orders: list[Order]

    def __init__(self):
        self.orders = []

    @handles(Order)
    def take(self, order: Order, ctx: Context) -> None:
        self.orders.append(order)

path, options = Path(sys.argv[1]), {"service": 7, "version": 1}
kernel = Kernel.restore(path.read_bytes(), [Book], **options) if path.exists() else Kernel([Book], **options)
kernel.machine(Book).orders.append(Order(5))
path.write_bytes(kernel.snapshot())
print(sum(order.cents for order in kernel.machine(Book).orders))
"""


@with_each_release(*RELEASES)
def test_a_state_with_messages_passes_between_a_release_and_this_build(tmp_path, released):
    def add_order(build):
        command = [build.python, "-I", "-c", _KEEP, tmp_path / "snapshot"]
        return int(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)

    assert [add_order(build) for build in (CURRENT, released, CURRENT)] == [5, 10, 15]


@with_each_release(*RELEASES, since=SECOND)
def test_the_release_takes_a_snapshot_with_an_anchor_into_a_restored_cluster(tmp_path, released):
    old, new, url = str(uuid4()), str(uuid4()), f"file://{tmp_path}/store"
    anchor, store = Anchor(4032, 4096, 1_750_000_000 * 10**9), ObjectStore(url)
    head = SnapshotHead(cluster=old, service=7, name="bank", version=1, position=4096).anchored(anchor)
    with SnapshotDirectory(tmp_path / "state") as directory:
        directory.save(head, b"state")
        facts = SnapshotFacts("bank", 1, 4096, digest=5, replica=1)
        SnapshotStore(store, cluster=old, service=7).save(directory.path_of(4096), facts, anchor=anchor)
    replace_cluster(store, old, by=new)
    fields = {"position": 4096, "term": 1, "time_ns": 1, "start": 1 << 42, "state": ""}
    create_origin(store, new, Origin(cluster=old, restored_at=datetime.now(UTC), **fields))
    subprocess.run([released.python, "-I", "-c", _FETCH, url, old, new, tmp_path / "fetched"], check=True)
    fetched = read_snapshot(tmp_path / "fetched")
    assert (fetched.head.cluster, fetched.head.anchor, fetched.kernel) == (new, anchor, b"state")
