"""The latest release reads the records, snapshots, manifests and origins that this build writes."""

import json
import subprocess
from datetime import UTC, datetime
from pathlib import Path
from uuid import uuid4

from released.build import CURRENT
from released.old_data import CLUSTER_VERSIONS
from sequencer._records._anchors import Anchor
from sequencer.backup import Origin, SnapshotFacts, SnapshotStore
from sequencer.backup._origin import create_origin
from sequencer.backup._replacement import replace_cluster
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead, read_snapshot
from sequencer.object_store import ObjectStore

VECTORS = json.loads((Path(__file__).parents[2] / "data/wire/records.json").read_bytes())
# Decodes each vector on its input with the native code of a release, and prints its name and its bytes, encoded again.
VECTORS_OF_THE_RELEASE = """
import json, sys
from sequencer import _native

vectors, found = json.load(sys.stdin), {}
for case in vectors["records"]:
    name, fields = _native.decode_record(case["kind"], bytes.fromhex(case["hex"]), epoch=0, sequence=case["sequence"])
    found[name] = _native.encode_record(name, **fields)
for case in vectors["requests"]:
    found[case["name"]] = _native.encode_request(case["name"], **case["decoded"])
print(json.dumps({name: (kind, sequence, body.hex()) for name, (kind, sequence, body) in found.items()}))
"""
_FETCH = """
import sys
from pathlib import Path
from sequencer.backup import SnapshotStore, replacement_of
from sequencer.object_store import ObjectStore
from sequencer._records._bodies import OwnerKind
from sequencer.hosting.snapshots import change_cluster, read_snapshot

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


def test_a_state_with_messages_passes_between_a_release_and_this_build(tmp_path, released):
    def add_order(build):
        command = [build.python, "-I", "-c", _KEEP, tmp_path / "snapshot"]
        return int(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)

    assert [add_order(build) for build in (CURRENT, released, CURRENT)] == [5, 10, 15]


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


def test_the_vectors_are_the_bytes_that_the_latest_release_reads_and_writes(released):
    known = {
        part: [case for case in VECTORS[part] if case["since"] <= CLUSTER_VERSIONS[released.name]]
        for part in ("records", "requests")
    }
    program = [str(released.python), "-I", "-c", VECTORS_OF_THE_RELEASE]
    done = subprocess.run(program, input=json.dumps(known), stdout=subprocess.PIPE, text=True, check=True)
    assert json.loads(done.stdout) == {
        case["name"]: [case["kind"], case["sequence"], case["hex"]]
        for part in known.values()
        for case in part
    }
