"""Origin of a restored cluster: the cluster whose log it continues.

```text
clusters/CLUSTER/origin.json
```
The object is created once, before the restored cluster starts. So all founders begin with the same state, even if each
of them restores it by itself, and readers find the older log and the older snapshots in the folder of the ancestor.
Only the name of the ancestor can change: if that cluster loses the restored log, its branch takes its place.

A restore that takes over from an unfinished one creates the object in its place, with `superseded_by`. The conditional
write decides between the two, so the unfinished one can never begin afterwards.
"""

from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from typing import Final, Literal, NamedTuple

import msgspec

from sequencer._problems import Problem, Step
from sequencer.backup._manifests import decode_manifest, encode_manifest
from sequencer.errors import ConfigError, CorruptionError, UnsupportedError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_FORMAT: Final = 1
WITHDRAWN: Final = "-withdrawn"
"""Ends the name of the successor of a withdrawn restore. No cluster has such a name."""


class Origin(msgspec.Struct, frozen=True, kw_only=True):
    """What a restored cluster continues."""

    format: int = _FORMAT
    cluster: str
    """UUID of the ancestor."""
    position: int
    """End of the restored log: the ancestor's log up to here belongs to the restored cluster, too."""
    term: int
    """Term of the last restored frame."""
    time_ns: int
    """Time of the newest restored frame."""
    start: int
    """Position at which the restored cluster continues. No log has positions in between."""
    state: str
    """Name of the core's snapshot at `start`."""
    restored_at: datetime
    mode: Literal["copy", "replacement", "drill"] | None = None
    """None if a release before 0.3.0 has restored the cluster. The fields below then have their defaults."""
    ancestor_end: int | None = None
    """End of the ancestor's stored log at the restore. The log from `position` up to here was left out."""
    ancestor_time_ns: int | None = None
    """Time of the newest frame there; None if that log could not be read."""
    is_ancestor_closed: bool = False
    """Whether a replacement has found the frame that closes the ancestor."""
    skipped: tuple[str, ...] = ()
    """Stores that a person has told the restore to do without."""
    stores: tuple[str, ...] = ()
    """Stores that the restore has used; empty up to release 0.4.0."""

    @property
    def is_branch(self) -> bool:
        """Whether this is no cluster, but a tail of the log that the ancestor has lost, and has written again."""
        return self.position == self.start


class _Superseded(msgspec.Struct, frozen=True, kw_only=True):
    """Origin of a cluster that must never begin. Earlier releases refuse it, too, because it lacks their fields."""

    format: int = _FORMAT
    superseded_by: str


class Ancestor(NamedTuple):
    """Cluster in the line of a restored one."""

    cluster: str
    end: Position | None
    """Its log counts up to here; None for the restored cluster itself."""


def _name(cluster: str) -> str:
    return f"clusters/{cluster}/origin.json"


def read_origin(store: ObjectStore, cluster: str) -> Origin | None:
    """Return the origin of a cluster; None if it was not restored from this store.

    Raises:
        ConfigError: Another restore has superseded that of this cluster.
        CorruptionError, UnsupportedError: The object cannot be used.
        UnavailableError, NotAuthorizedError: The store does not return it.
    """
    data = store.read(_name(cluster))
    return None if data is None else _decode(data, store, cluster)


def with_fixed_origin(store: ObjectStore, cluster: str) -> ObjectStore:
    """Return a store that reads the origin of a cluster only once. An origin precedes the cluster's log."""
    return store.reading_once(_name(cluster))


def create_origin(store: ObjectStore, cluster: str, origin: Origin) -> Origin:
    """Store the origin of a cluster, unless it has one; return the one that counts.

    Raises:
        CorruptionError, UnsupportedError: The present object cannot be used.
        UnavailableError, NotAuthorizedError, ConfigError: The store does not take it.
    """
    # fault: damaged-origin-is-believed
    return _decode(store.create(_name(cluster), encode_manifest(origin)), store, cluster)


def redirect_origins(store: ObjectStore, branch: str, fork: Origin, *, lost_before_ns: int) -> None:
    """Let the clusters that were restored from a lost tail continue the branch that has this tail now.

    Args:
        fork: Origin of the branch.
        lost_before_ns: Time of the first frame that the ancestor has written in place of the tail.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError: The store does not answer, or does not take an object.
    """
    for cluster, origin in readable_origins(store):
        is_behind_fork = origin.cluster == fork.cluster and origin.position > fork.position
        if is_behind_fork and origin.time_ns < lost_before_ns:
            redirect_origin(store, cluster, origin, branch)


def redirect_origin(store: ObjectStore, cluster: str, origin: Origin, branch: str) -> None:
    """Name a branch as the ancestor of a cluster. It raises as `redirect_origins` does."""
    store.replace(_name(cluster), encode_manifest(msgspec.structs.replace(origin, cluster=branch)))


def readable_origins(store: ObjectStore, *but: str) -> Iterator[tuple[str, Origin]]:
    """Yield each cluster or branch of a store whose origin can be used, with that origin; except those in `but`.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not answer.
    """
    for cluster in (one for one in store.folders("clusters") if one not in but):
        origin = None
        with suppress(ConfigError, CorruptionError, UnsupportedError):
            origin = read_origin(store, cluster)
        if origin is not None:
            yield cluster, origin


def supersede(store: ObjectStore, cluster: str, *, by: str) -> str | None:
    """Keep a cluster whose restore is unfinished from ever beginning.

    Returns:
        The cluster that takes its place: `by`, or one that came earlier. None if its restore has finished.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError: The store does not take the object.
    """
    return _successor(store.create(_name(cluster), encode_manifest(_Superseded(superseded_by=by))))


def successor_of(store: ObjectStore, cluster: str, *, by: str) -> str | None:
    """Return what `supersede` would return, and change nothing.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError: The store does not return the object.
    """
    data = store.read(_name(cluster))
    return by if data is None else _successor(data)


def _successor(data: bytes) -> str | None:
    with suppress(CorruptionError, UnsupportedError):
        return decode_manifest(data, _Superseded, "", newest_format=_FORMAT).superseded_by
    return None


def line_of(store: ObjectStore, cluster: str) -> Iterator[Ancestor]:
    """Yield a cluster and its ancestors, newest first.

    Raises:
        CorruptionError, UnsupportedError, UnavailableError, NotAuthorizedError: As for `read_origin`.
    """
    end: Position | None = None
    while True:
        yield Ancestor(cluster, end)
        origin = read_origin(store, cluster)
        if origin is None:
            return
        # A cluster may have been restored to a point in the log of its ancestor's ancestor.
        # fault: later-snapshot-of-an-ancestor-is-loaded
        cluster, end = origin.cluster, Position(origin.position if end is None else min(end, origin.position))


def _decode(data: bytes, store: ObjectStore, cluster: str) -> Origin:
    if (successor := _successor(data)) is not None:
        why = (
            "was withdrawn when the old cluster was opened again. To replace that cluster after all,"
            if successor.endswith(WITHDRAWN)
            else f"did not finish, and cluster {successor} has taken its place. Use that one, or"
        )
        raise ConfigError(f"The restore of cluster {cluster} {why} restore under a new UUID.", path="cluster")
    what = f"{_name(cluster)} in {store.location}"
    try:
        return decode_manifest(data, Origin, what, newest_format=_FORMAT)
    except CorruptionError as error:
        text = str(error)
        step = Step(
            "Copy it from another store with {command}, or put an older version back.",
            "backup verify",
            ("--repair",),
        )
        raise Problem("backup_damaged", text, {"cluster": cluster}, (step,)).error(
            CorruptionError, position=Position(0)
        ) from error
