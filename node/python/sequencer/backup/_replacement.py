"""Replacement of a cluster by one that was restored from its log, and its withdrawal.

```text
clusters/CLUSTER/replaced.json
clusters/CLUSTER/replaced/NUMBER.json
clusters/CLUSTER/reopened/POSITION
```
The restore creates `replaced.json` in the folder of the ancestor. The ancestor's archiver looks for it, and appends the
*closing frame*, after which the ancestor refuses all messages and grants its gateways no role. The restore waits until
that frame is stored. So it has every message that the ancestor has acknowledged.

Only an unfinished replacement can be withdrawn. That deletes `replaced.json`. If the store forbids that,
numbered records follow it, and the last one counts.

Invariants:

1. Of all clusters that replace one ancestor in a store, at most one gets an origin there. The object names the first
   that tried. If its restore is unfinished, the next one supersedes it (see `_origin`), and so does a withdrawal.
2. A closing frame proves nothing once the cluster was opened again, and the stored log may end between the two. So an
   activation first notes the end of the log in `reopened`, and only closing frames from there on count.
3. A damaged record admits no further replacement. A withdrawal ends it, unless an origin shows a finished one.
4. The record of a finished replacement stays for ever: that cluster may have acted.
"""

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

import msgspec

from sequencer._native import CoreState
from sequencer._problems import Problem, Step
from sequencer.backup._manifests import decode_manifest, encode_manifest
from sequencer.backup._origin import WITHDRAWN, readable_origins, successor_of, supersede
from sequencer.errors import ConfigError, CorruptionError, NotAuthorizedError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_FORMAT: Final = 1
UNKNOWN_HOLDER: Final = "with an unknown UUID"


class _Replacement(msgspec.Struct, frozen=True, kw_only=True):
    """Content of the object. Readers of a newer format need the same fields."""

    format: int = _FORMAT
    by: str | None
    """UUID of the cluster that replaces this one; None for a withdrawal."""
    at: datetime


def _name(cluster: str, number: int = 0) -> str:
    return f"clusters/{cluster}/replaced{f'/{number:06d}' if number else ''}.json"


def _last_number(store: ObjectStore, cluster: str) -> int:
    names = (
        one.name.rpartition("/")[2].removesuffix(".json")
        for one in store.scan(f"clusters/{cluster}/replaced")
    )
    return max((int(name) for name in names if name.isascii() and name.isdigit()), default=0)


def _record(store: ObjectStore, by: str | None) -> bytes:
    return encode_manifest(
        _Replacement(by=by, at=datetime.fromtimestamp(store.environment.clock.time(), UTC))
    )


def check_replacement(store: ObjectStore, cluster: str, *, by: str) -> None:
    """Raise what `replace_cluster` would raise because of an earlier replacement, and change nothing."""
    holder = replacement_of(store, cluster) or by
    _take_over(cluster, holder, by, lambda one: successor_of(store, one, by=by))


# fault: secondary-closes-its-primary/1
def replace_cluster(store: ObjectStore, cluster: str, *, by: str) -> datetime:
    """Record that another cluster replaces this one, and return since when a record exists. Idempotent.

    Raises:
        ConfigError: A third cluster has replaced it already.
        CorruptionError: The object is damaged.
        UnavailableError, NotAuthorizedError: The store does not take it.
    """
    number = _last_number(store, cluster)
    while (
        found := _decode(store.create(_name(cluster, number), _record(store, by)), store, cluster)
    ).by is None:
        number += 1
    _take_over(cluster, found.by, by, lambda one: supersede(store, one, by=by))
    return found.at


def _take_over(cluster: str, holder: str, by: str, next_of: Callable[[str], str | None]) -> None:
    """Follow the unfinished replacements from the first one up to `by`."""
    seen = set[str]()
    while holder != by:
        seen.add(holder)
        # fault: unfinished-replacement-blocks-the-next
        successor = next_of(holder)
        if successor is None or successor in seen:
            text = f"Cluster {holder} has already replaced cluster {cluster}."
            step = Step("Restore that one, also if it has never run.")
            raise Problem("not_replaceable", text, {"cluster": cluster}, (step,)).error(
                ConfigError, path="replace"
            )
        holder = successor


def replacement_of(store: ObjectStore, cluster: str) -> str | None:
    """Return the UUID of the cluster that replaces this one; None without one.

    Raises:
        CorruptionError: The object is damaged.
        UnavailableError, NotAuthorizedError: The store does not return it.
    """
    try:
        data, damage = store.read(_name(cluster)), None
    except CorruptionError as error:
        data, damage = b"", error
    if data is not None and (number := _last_number(store, cluster)):
        try:
            data, damage = store.read(_name(cluster, number)), None
        except CorruptionError as error:
            damage = error
    if damage is not None:
        raise _damaged(damage)
    return None if data is None else _decode(data, store, cluster).by


def holder_of(store: ObjectStore, cluster: str) -> str | None:
    """As `replacement_of`, but a damaged record counts as that of an unknown cluster."""
    try:
        return replacement_of(store, cluster)
    except CorruptionError:
        # fault: damaged-record-keeps-a-cluster-closed
        return UNKNOWN_HOLDER


# fault: returning-store-misses-the-replacement
def finished_replacement(store: ObjectStore, cluster: str) -> str | None:
    """As `replacement_of`, but return only a cluster whose restore has finished."""
    return _finished(store, replacement_of(store, cluster))


def _finished(store: ObjectStore, holder: str | None, *, withdraws: bool = False) -> str | None:
    """Follow the unfinished restores from one on, and return the cluster that has finished in their place."""
    seen = set[str]()
    while holder is not None and holder not in seen:
        seen.add(holder)
        if withdraws and not holder.endswith(WITHDRAWN):
            successor = supersede(store, holder, by=holder + WITHDRAWN)
        else:
            successor = successor_of(store, holder, by=holder)
        if successor is None:
            return holder
        holder = successor
    return None


# fault: replacement-does-not-wait
def is_closed_for_good(stores: Sequence[ObjectStore], cluster: str, state: CoreState) -> bool:
    """Return whether the state at the end of the stored log proves that the cluster takes no more messages.

    Raises:
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    if state.closed_at is None:
        return False
    folder = f"clusters/{cluster}/reopened"
    return not any(any(store.scan(folder, after=f"{folder}/{state.closed_at:020d}")) for store in stores)


def note_reopening(store: ObjectStore, cluster: str, end: Position) -> None:
    """Record that the closing frames before the end of the log no longer count.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError: The store does not take it.
    """
    store.create(f"clusters/{cluster}/reopened/{end:020d}", b"reopened")


# fault: finished-replacement-is-withdrawn
def require_withdrawable(store: ObjectStore, cluster: str, *, withdraws: bool) -> None:
    """Check that no replacement has finished. With `withdraws`, also keep an unfinished one from ever beginning.

    Raises:
        ConfigError: A replacement has finished.
        UnavailableError, NotAuthorizedError, ConfigError: The store does not answer, or cannot be written.
    """
    if (by := next(successors(store, cluster, withdraws=withdraws), None)) is not None:
        raise replacement_finished(cluster, by)


def replacement_finished(cluster: str, by: str) -> ConfigError:
    """Return the error for an attempt to open a cluster whose replacement has finished."""
    text = f"Cluster {by} has replaced cluster {cluster}, and may have acted since. So this one stays closed."
    steps = (
        Step("Use that cluster."),
        Step(
            "To return to this site, replace that cluster in turn: run {command} with the same stores.",
            "backup restore",
            ("--cluster", by, "--replace", "--into", "DIRECTORY"),
        ),
    )
    problem = Problem("replacement_finished", text, {"cluster": cluster, "replacement": by}, steps)
    return problem.error(ConfigError, path="cluster")


def successors(store: ObjectStore, cluster: str, *, withdraws: bool = False) -> Iterator[str]:
    """Yield the finished replacement of a cluster; if the record is damaged, each one that it may name.

    See `require_withdrawable` for `withdraws`, and for the errors of the store.
    """
    holder = holder_of(store, cluster)
    for first in _candidates(store, cluster) if holder == UNKNOWN_HOLDER else [holder]:
        if (by := _finished(store, first, withdraws=withdraws)) is not None:
            yield by


def note_successor(store: ObjectStore, cluster: str, *, by: str) -> None:
    """Note in the folder of a new cluster which one it is about to replace. That outlasts damage to the record."""
    store.create(f"clusters/{by}/restoring", cluster.encode())


def _candidates(store: ObjectStore, cluster: str) -> list[str]:
    """Return the clusters that a damaged record may name."""
    origins = readable_origins(store, cluster)
    found = {name for name, one in origins if one.cluster == cluster and one.mode == "replacement"}
    for name in store.folders("clusters"):
        with suppress(CorruptionError):
            if store.read(f"clusters/{name}/restoring") == cluster.encode():
                found.add(name)
    return sorted(found)


# fault: reopened-cluster-closes-again
def forget_replacement(store: ObjectStore, cluster: str) -> None:
    """End the record, so that the cluster can be opened again.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError: The store neither deletes it, nor takes another one.
    """
    if not (number := _last_number(store, cluster)):
        with suppress(NotAuthorizedError, ConfigError):
            store.delete([_name(cluster)])
            return
    if holder_of(store, cluster) is not None:
        store.create(_name(cluster, number + 1), _record(store, None))


def _decode(data: bytes, store: ObjectStore, cluster: str) -> _Replacement:
    try:
        return decode_manifest(
            data, _Replacement, f"{_name(cluster)} in {store.location}", newest_format=sys.maxsize
        )
    except CorruptionError as error:
        raise _damaged(error) from error


def _damaged(error: CorruptionError) -> CorruptionError:
    text = f"{error} So it is unknown which cluster replaces this one, and no other one can."
    step = Step(
        "Run {command} on this cluster: it names a replacement that has finished, or else ends the record.",
        "backup activate",
    )
    return Problem("backup_damaged", text, {}, (step,)).error(CorruptionError, position=Position(0))
