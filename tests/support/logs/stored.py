"""A log with a service in a directory store, as archivers, replicas and gateways leave it."""

from itertools import pairwise
from pathlib import Path

from sequencer._native import CoreState
from sequencer.backup import CoreStates, LogArchive, SnapshotFacts, SnapshotStore
from sequencer.object_store import ObjectStore
from sequencer.types import Position, Term, service_id
from support.logs.builder import LogBuilder

OLD, NEW = "5b69402d-9d4e-44c9-ab83-0aa5b559c043", "0e0f1c4b-7ff5-4b2c-a2a2-0a51ad1d2b4e"
PARTS = 6
DEAD = {"is_replacement": True, "assume_dead": True, "wait_s": 0}
"""Arguments of a restore that replaces a cluster that does not run."""


class StoredLog:
    """Six parts with one frame each after the first; their times are a second apart, and no whole microseconds.

    Args:
        later_from: From this part on, the frames are a nanosecond later: another history with the same positions.

    Attributes:
        at: Start of each part, and the end of the log.
        times_ns: Time of the frame before each of these positions.
    """

    def __init__(
        self, directory: Path, *, registered_in: int | None = 1, later_from: int | None = None
    ) -> None:
        self.directory, self.url = directory, str(directory)
        self.store = ObjectStore(self.url)
        self.archive = LogArchive(self.store, cluster=OLD)
        self.log = LogBuilder()
        self.at, self.times_ns = [Position(0)], [0]
        for part in range(PARTS):
            self.log.time_ns += 1_000_000_123 + (part == later_from)
            if part == registered_in:
                self.log.registration(service_id("bank"), "bank")
            else:
                self.log.message()
            self.at.append(self.log.end)
            self.times_ns.append(self.log.time_ns)
        for first, end in pairwise(self.at):
            self.archive.save(self.log.data[first:end], first, Term(min(first, 1)))

    def path(self, part: int) -> Path:
        """Return the file of a part."""
        (path,) = self.directory.glob(f"clusters/{OLD}/log/{self.at[part]:020d}-*")
        return path

    def state(self, part: int) -> CoreState:
        """Return the state of the core before a part."""
        state = CoreState()
        state.follow(self.log.data[: self.at[part]])
        return state

    def save_state(self, part: int) -> None:
        """Store the state of the core before a part."""
        CoreStates(self.store, cluster=OLD).save(self.state(part).encode(), self.at[part])

    def snapshots(self, *, cluster: str = OLD, is_gateway: bool = False) -> SnapshotStore:
        """Return the snapshots of the service `bank`, or of the gateway group of that name."""
        return SnapshotStore(self.store, cluster=cluster, service=service_id("bank"), is_gateway=is_gateway)

    def save_snapshot(self, part: int, *, is_gateway: bool = False) -> Path:
        """Store a snapshot before a part, and return the file of its manifest."""
        source = self.directory.with_name("snapshot")
        source.write_bytes(b"gateway" if is_gateway else b"service")
        facts = SnapshotFacts("bank", 1, self.at[part], digest=0 if is_gateway else 9, replica=0)
        self.snapshots(is_gateway=is_gateway).save(source, facts)
        (manifest,) = self.directory.rglob(f"{self.at[part]:020d}-v1.json")
        return manifest

    def files(self) -> set[Path]:
        """Return all files of the store."""
        return set(self.directory.rglob("*"))


def damage(path: Path) -> None:
    """Flip one bit of a file."""
    data = bytearray(path.read_bytes())
    data[0] ^= 1
    path.write_bytes(data)


def check_listings(store: ObjectStore) -> None:
    """Check that an empty store lists and deletes as every provider must."""
    names = ["a/1", "a/2.json", "a/3/x", "a/3/y", "a/4/deep/z", "a/5", "ab/1"]
    for name in reversed(names):
        store.create(name, b"data")
    for after in ("", "a/0", "a/1", "a/2", "a/3", "a/3/x", "a/4/deep/z", "a/5", "a/6"):
        assert [one.name for one in store.scan("a", after=after)] == [n for n in names[:-1] if n > after], (
            after
        )
    assert (store.folders("a"), store.folders("a/3"), store.folders("none")) == (["3", "4"], [], [])
    store.delete(["a/1", "a/missing", "a/5"])
    assert [one.name for one in store.scan("a")] == names[1:5]
