"""Snapshots of services in an object store.

```text
clusters/CLUSTER/services/ID/snapshots/POSITION-vVERSION.json          manifest
clusters/CLUSTER/services/ID/snapshots/POSITION-vVERSION/HASH.data     the snapshot, as a file of a replica
```
POSITION has 20 digits, and HASH is the start of the data's BLAKE2b hash. Invariants:

1. A snapshot exists once its manifest does. The manifest is written last, after the data was read back and its hash
   matched. So a process that is killed during an upload leaves no snapshot, but only data that nobody reads.
2. A manifest is created once and never changed. If two replicas store the same snapshot, the second one finds the
   manifest of the first. If the two differ in their digest, their states differ, and the second one reports it.
3. Readers verify size and hash, because stores do not detect every damage.
4. A restored cluster also uses the snapshots of its ancestor, up to the end of the restored log.
5. A gateway group has the same folder as a service of its name. The manifests tell them apart, and neither ever loads,
   counts or displaces a snapshot of the other.
"""

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from itertools import groupby, takewhile
from pathlib import Path
from typing import Annotated, Final, NamedTuple

import msgspec

from sequencer._records._anchors import Anchor
from sequencer._system._background import in_slices
from sequencer._system._platform import sync
from sequencer.backup._listing import Listed, newest_first, oldest_first
from sequencer.backup._manifests import decode_manifest, encode_manifest
from sequencer.backup._origin import line_of
from sequencer.errors import ConfigError, CorruptionError, StorageError, UnsupportedError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

NEWEST_KEPT: Final = 2
"""Newest snapshots that always stay: one of them may be damaged."""
KEPT_MIN: Final = NEWEST_KEPT + 1
_FORMAT: Final = 1
_HASH_BYTES: Final = 32
_READ_BYTES: Final = 1 << 20
_MANIFEST: Final = re.compile(r"(\d{20})-v(\d+)\.json")


class SnapshotFacts(NamedTuple):
    """Identity of a snapshot, before it is stored."""

    name: str
    """Name of the service."""
    version: int
    """Version of the service that computed the state."""
    position: Position
    digest: int
    """Digest of the state, as in the log."""
    replica: int


class StoredSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """Manifest of a snapshot in a store."""

    format: int = _FORMAT
    cluster: str
    service: int
    name: str
    version: int
    position: int
    digest: Annotated[str, msgspec.Meta(pattern="^0x[0-9a-f]+$")]
    """Digest of the state, in hexadecimal."""
    bytes: int
    hash: str
    """BLAKE2b hash of the data, in hexadecimal."""
    replica: int
    """Replica that stored the snapshot."""
    stored_at: datetime
    gateway_digest: str = ""
    """Digest of a gateway's state, in hexadecimal; empty if it has none, and for a service."""
    anchor: Anchor | None = None
    """Last frame that the state includes; None in the snapshots of releases before 0.3.0."""

    @property
    def is_gateway(self) -> bool:
        """Whether a gateway stored it. In all releases, `digest` and `replica` are then 0."""
        return _is_gateway(int(self.digest, 16), self.replica)


# fault: gateway-and-service-share-snapshots
def _is_gateway(digest: int, replica: int) -> bool:
    return digest == replica == 0


class SnapshotStore:
    """Snapshots of one service in one store. All methods block.

    Args:
        cluster: UUID of the cluster.
        service: Id of the service or gateway group.
        is_gateway: Whether these are the snapshots of a gateway group or those of a service; None for both.
    """

    def __init__(
        self, store: ObjectStore, *, cluster: str, service: int, is_gateway: bool | None = False
    ) -> None:
        self.store = store
        self.cluster = cluster
        self.service = service
        self._is_gateway = is_gateway
        self._folder = f"clusters/{cluster}/services/{service}/snapshots"

    def save(
        self,
        path: Path,
        facts: SnapshotFacts,
        *,
        gateway_digest: int | None = None,
        anchor: Anchor | None = None,
    ) -> StoredSnapshot:
        """Store a snapshot file, read it back, and create its manifest.

        Args:
            gateway_digest: Digest of a gateway's state, whose `facts` have 0 as digest and replica.
            anchor: Last frame that the state includes.

        Returns:
            The manifest in the store; another replica may have created it.

        Raises:
            StorageError: The file cannot be read, or the store returned other bytes than it received, or a service
                and a gateway group of one name have a snapshot of the same position and version, or another history
                of the log has one.
            UnavailableError, NotAuthorizedError, ConfigError: The store does not take the snapshot.
        """
        stored = self._read(facts.position, facts.version) or self._create(
            path, facts, gateway_digest, anchor
        )
        if stored.is_gateway != _is_gateway(facts.digest, facts.replica):
            raise StorageError(
                f"The service and the gateway group {facts.name} both have a snapshot at {facts.position}, and "
                f"{self.store.location} can keep only the first. The next snapshot is stored again."
            )
        if anchor is not None and stored.anchor not in {None, anchor}:
            raise StorageError(
                f"{self.store.location} has a snapshot of {facts.name} at {facts.position} from another history of the "
                "log. The next snapshot is stored again."
            )
        return stored

    def _create(
        self, path: Path, facts: SnapshotFacts, gateway_digest: int | None, anchor: Anchor | None
    ) -> StoredSnapshot:
        found = _hash(_parts(path))
        name = self._data_name(facts.position, facts.version, found.hash)
        self.store.upload(name, path)
        if _hash(self.store.download(name, found.bytes)) != found:
            raise StorageError(
                f"The snapshot was not stored: {self.store.location} returned other data for {name} than it had "
                "received."
            )
        manifest = StoredSnapshot(
            cluster=self.cluster,
            service=self.service,
            name=facts.name,
            version=facts.version,
            position=facts.position,
            digest=f"{facts.digest:#018x}",
            bytes=found.bytes,
            hash=found.hash,
            replica=facts.replica,
            gateway_digest="" if gateway_digest is None else f"{gateway_digest:#018x}",
            anchor=anchor,
            stored_at=datetime.fromtimestamp(self.store.environment.clock.time(), UTC),
        )
        key = self._key(facts.position, facts.version)
        return self._decode(self.store.create(f"{key}.json", encode_manifest(manifest)), facts.position)

    def put_back(self, snapshot: StoredSnapshot, path: Path) -> None:
        """Store the verified copy of a snapshot from another store, in the place of a damaged or missing one.

        Raises:
            CorruptionError, StorageError: The store returned other bytes than it received.
            UnavailableError, NotAuthorizedError, ConfigError: The store does not take the snapshot.
        """
        self.store.upload(self._data_name(snapshot.position, snapshot.version, snapshot.hash), path)
        self.verify(snapshot)
        self.store.replace(
            f"{self._key(snapshot.position, snapshot.version)}.json", encode_manifest(snapshot)
        )

    def find(self, position: Position, version: int) -> StoredSnapshot | None:
        """Return the manifest of one snapshot; None if it is not stored.

        Raises:
            CorruptionError, UnsupportedError: The manifest cannot be used.
            UnavailableError, NotAuthorizedError: The store does not return it.
        """
        # fault: damaged-manifest-cannot-be-deleted/1
        found = self._read(position, version)
        return found if found is not None and self._is_gateway in {None, found.is_gateway} else None

    def _read(self, position: Position, version: int) -> StoredSnapshot | None:
        data = self.store.read(f"{self._key(position, version)}.json")
        return None if data is None else self._decode(data, position)

    def has(self, position: Position) -> bool:
        """Return whether a snapshot of a position is stored, of any version.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not list them.
        """
        newest = next((one for one in self.newest(at_most=position) if isinstance(one, StoredSnapshot)), None)
        return newest is not None and newest.position == position

    def newest(
        self, *, at_most: Position | None = None
    ) -> Iterator[StoredSnapshot | CorruptionError | UnsupportedError]:
        """Yield the manifests of the snapshots, newest first, or the reason why one cannot be used.

        Args:
            at_most: Newest allowed position.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not return them.
        """
        for position, version in _places(newest_first(self.store, self._folder, at_most)):
            try:
                manifest = self.find(position, version)
            except (CorruptionError, UnsupportedError) as error:
                yield error
                continue
            if manifest is not None:
                yield manifest

    def usable(
        self, *, at_most: Position | None = None
    ) -> Iterator[StoredSnapshot | CorruptionError | UnsupportedError]:
        """Yield what `newest` yields, and then the snapshots of the clusters whose log this one continues.

        Raises:
            CorruptionError, UnsupportedError: The origin of a restored cluster cannot be read.
            UnavailableError, NotAuthorizedError: The store does not return them.
        """
        for cluster, end in line_of(self.store, self.cluster):
            limits = [limit for limit in (at_most, end) if limit is not None]
            owner = SnapshotStore(
                self.store, cluster=cluster, service=self.service, is_gateway=self._is_gateway
            )
            yield from owner.newest(at_most=min(limits, default=None))

    def places(self, at_least: int = 0) -> Iterator[tuple[Position, int]]:
        """Yield position and version of the manifests from a position on, oldest first, without reading them.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not list them.
        """
        return _places(oldest_first(self.store, self._folder, at_least))

    def _versions_at(self, position: Position) -> list[int]:
        return [version for _, version in takewhile(lambda one: one[0] == position, self.places(position))]

    def fetch(self, snapshot: StoredSnapshot, into: Path) -> None:
        """Download the data of a snapshot to a new file, and verify it.

        Raises:
            CorruptionError: The data is damaged; the file was deleted.
            StorageError: The data is missing or truncated, or the file cannot be written.
            UnavailableError, NotAuthorizedError: The store does not return it.
        """
        try:
            with into.open("wb") as file:
                found = _hash(_written(self._data(snapshot), file.write))
                file.flush()
                sync(file.fileno())
            self._check(snapshot, found)
        except OSError as error:
            into.unlink(missing_ok=True)
            raise StorageError(f"{into} cannot be written: {error.strerror}.") from error
        except BaseException:
            into.unlink(missing_ok=True)
            raise

    def has_data(self, snapshot: StoredSnapshot) -> bool:
        """Return whether the store lists the data of a snapshot.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not list it.
        """
        name = self._name_of(snapshot)
        return any(one.name == name and one.bytes for one in self.store.list(name.rpartition("/")[0]))

    def verify(self, snapshot: StoredSnapshot) -> None:
        """Read the data of a snapshot, and compare its size and hash.

        Raises:
            CorruptionError, StorageError, UnavailableError, NotAuthorizedError: As for `fetch`.
        """
        self._check(snapshot, _hash(self._data(snapshot)))

    def thin(
        self,
        keep: int,
        *,
        at_least: int = 0,
        replaces: Callable[[StoredSnapshot, StoredSnapshot], bool] = lambda _earlier, _later: True,
    ) -> list[Position]:
        """Delete snapshots of each version until `keep` are left, and return their positions.

        The newest ones stay. Of the older ones, the one with the closest neighbours goes first, so that a restore to an
        earlier time finds a snapshot nearby. The oldest one stays, so any later state can still be computed.

        Args:
            at_least: Older snapshots neither count nor go, because retention deletes them.
            replaces: Returns whether readers can start from a snapshot instead of a later one; if not, that one stays.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not delete them.
        """
        places = sorted(self.places(at_least))
        if max(Counter(version for _, version in places).values(), default=0) <= max(keep, KEPT_MIN):
            return []
        series: dict[tuple[int, bool], dict[Position, StoredSnapshot]] = {}
        for position, version in places:
            # A manifest that cannot be used stays, and must not displace one that can.
            with suppress(CorruptionError, UnsupportedError, ConfigError):
                if (found := self.find(position, version)) is not None:
                    series.setdefault((version, found.is_gateway), {})[position] = found
        deleted = []
        for snapshots in series.values():
            gone = set(superfluous(list(snapshots), keep))
            earlier = None
            for position, snapshot in snapshots.items():
                if earlier is not None and position in gone and replaces(earlier, snapshot):
                    self.delete(snapshot)
                    deleted.append(position)
                else:
                    earlier = snapshot
        return sorted(deleted)

    def is_stored_at(self, position: Position) -> bool:
        """Return whether a manifest of this position exists, whether it can be used or not.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not list them.
        """
        return bool(self._versions_at(position))

    def is_damaged_at(self, position: Position) -> bool:
        """Read the snapshots of a position, and return whether one is damaged. A missing key is no damage.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not return them.
        """
        try:
            with suppress(ConfigError, UnsupportedError):
                for version in self._versions_at(position):
                    if (manifest := self._read(position, version)) is not None:
                        self.verify(manifest)
        except CorruptionError, StorageError:
            return True
        return False

    def delete_at(self, position: Position) -> bool:
        """Delete the snapshots of a position without reading their manifests; return whether there was one.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not delete them.
        """
        versions = self._versions_at(position)
        for version in versions:
            # fault: damaged-manifest-cannot-be-deleted/2
            self._delete(position, version)
        return bool(versions)

    def delete(self, snapshot: StoredSnapshot) -> None:
        """Delete a snapshot: first its manifest, then its data.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not delete it.
        """
        self._delete(Position(snapshot.position), snapshot.version)

    def _delete(self, position: Position, version: int) -> None:
        key = self._key(position, version)
        self.store.delete([f"{key}.json"])
        self.store.delete([one.name for one in self.store.list(key)])

    def _data(self, snapshot: StoredSnapshot) -> Iterator[bytes]:
        return self.store.download(self._name_of(snapshot), snapshot.bytes)

    def _name_of(self, snapshot: StoredSnapshot) -> str:
        owner = SnapshotStore(self.store, cluster=snapshot.cluster, service=snapshot.service)
        return owner._data_name(snapshot.position, snapshot.version, snapshot.hash)

    def _data_name(self, position: int, version: int, digest: str) -> str:
        return f"{self._key(position, version)}/{digest[:32]}.data"

    def _key(self, position: int, version: int) -> str:
        return f"{self._folder}/{position:020d}-v{version}"

    def _check(self, snapshot: StoredSnapshot, found: _Hash) -> None:
        if found != _Hash(snapshot.bytes, snapshot.hash):
            raise CorruptionError(
                f"The snapshot at {snapshot.position} of {snapshot.name} in {self.store.location} is damaged: its "
                "hash does not match.",
                position=Position(snapshot.position),
            )

    def _decode(self, data: bytes, position: Position) -> StoredSnapshot:
        what = (
            f"The manifest of the snapshot at {position} of service {self.service} in {self.store.location}"
        )
        found = decode_manifest(data, StoredSnapshot, what, newest_format=_FORMAT, position=position)
        if (found.cluster, found.service, found.position) != (self.cluster, self.service, position):
            raise CorruptionError(f"{what} belongs to another service or position.", position=position)
        return found


def _places(listed: Iterable[Listed]) -> Iterator[tuple[Position, int]]:
    """Yield position and version of the manifests in a listing. Of one position, the highest version is first."""
    for position, same in groupby(listed, key=lambda one: one.position):
        names = (_MANIFEST.fullmatch(one.name) for one in same)
        for version in sorted((int(name[2]) for name in names if name is not None), reverse=True):
            yield position, version


def superfluous(positions: list[Position], keep: int) -> list[Position]:
    """Return the positions of snapshots that may go, if `keep` of them shall stay.

    Args:
        positions: All positions, ascending.
    """
    left, gone = list(positions), []
    while len(left) > max(keep, KEPT_MIN):
        inner = range(1, len(left) - NEWEST_KEPT)
        index = min(inner, key=lambda one: left[one + 1] - left[one - 1])
        gone.append(left.pop(index))
    return gone


def snapshot_stores(store: ObjectStore, *, cluster: str | None = None) -> list[SnapshotStore]:
    """Return the snapshots in a store, for each name of a service or gateway group, of one cluster or of all.

    Some of them may be empty.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not list them.
    """
    return [
        SnapshotStore(store, cluster=uuid, service=service, is_gateway=None)
        for uuid in (store.folders("clusters") if cluster is None else [cluster])
        for service in sorted(map(int, filter(str.isdecimal, store.folders(f"clusters/{uuid}/services"))))
    ]


class _Hash(NamedTuple):
    bytes: int
    hash: str


def take_copy(snapshot: StoredSnapshot, copy: Path, into: Path) -> bool:
    """Move a file if it has the data of a snapshot, and delete it otherwise; return whether it was moved."""
    with suppress(OSError, StorageError):
        if copy.stat().st_size == snapshot.bytes and _hash(_parts(copy)).hash == snapshot.hash:
            copy.replace(into)
            return True
        copy.unlink()
    return False


def _hash(parts: Iterable[bytes]) -> _Hash:
    """Return size and hash of data that arrives in parts."""
    found, size = hashlib.blake2b(digest_size=_HASH_BYTES), 0
    for part in in_slices(parts):
        found.update(part)
        size += len(part)
    return _Hash(size, found.hexdigest())


def _parts(path: Path) -> Iterator[bytes]:
    try:
        with path.open("rb") as file:
            while part := file.read(_READ_BYTES):
                yield part
    except OSError as error:
        raise StorageError(f"{path} cannot be read: {error.strerror}.") from error


def _written(parts: Iterable[bytes], write: Callable[[bytes], int]) -> Iterator[bytes]:
    """Yield parts after they were written."""
    for part in parts:
        write(part)
        yield part
