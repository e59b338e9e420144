"""Replacement of a cluster by one that was restored from its log.

```text
clusters/CLUSTER/replaced.json
```
The restored cluster creates the object in the folder of its ancestor, before it decides where the log ends. The process
that copies the ancestor's log looks for it, and tells the ancestor, which then refuses all messages and grants its
gateways no role. So an ancestor that still runs, or comes back, does not act beside its replacement for long.

Invariant: of all clusters that replace one ancestor in a store, at most one gets an origin there. The object names the
first that tried. If its restore is unfinished, the next one supersedes it (see `_origin`), and so on.
"""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

import msgspec

from sequencer.backup._origin import successor_of, supersede
from sequencer.errors import ConfigError, CorruptionError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_FORMAT: Final = 1


class _Replacement(msgspec.Struct, frozen=True, kw_only=True):
    """Content of the object. Readers of a newer format need the same fields."""

    format: int = _FORMAT
    by: str
    """UUID of the cluster that replaces this one."""
    at: datetime


def _name(cluster: str) -> str:
    return f"clusters/{cluster}/replaced.json"


def check_replacement(store: ObjectStore, cluster: str, *, by: str) -> None:
    """Raise what `replace_cluster` would raise because of an earlier replacement, and change nothing."""
    holder = replacement_of(store, cluster) or by
    _take_over(cluster, holder, by, lambda one: successor_of(store, one, by=by))


def replace_cluster(store: ObjectStore, cluster: str, *, by: str) -> None:
    """Record that another cluster replaces this one. Repeating it changes nothing.

    Raises:
        ConfigError: A third cluster has replaced it already.
        CorruptionError: The object is damaged.
        UnavailableError, NotAuthorizedError: The store does not take it.
    """
    wanted = msgspec.json.encode(_Replacement(by=by, at=datetime.now(UTC)))
    holder = _decode(store.create(_name(cluster), wanted), store, cluster).by
    _take_over(cluster, holder, by, lambda one: supersede(store, one, by=by))


def _take_over(cluster: str, holder: str, by: str, next_of: Callable[[str], str | None]) -> None:
    """Follow the unfinished replacements from the first one up to `by`."""
    seen = set[str]()
    while holder != by:
        seen.add(holder)
        successor = next_of(holder)
        if successor is None or successor in seen:
            raise ConfigError(
                f"Cluster {holder} has already replaced cluster {cluster}. Restore that one. If it has never run, "
                "restore a copy instead, and turn on its gateways with `sequencer backup activate`.",
                path="replace",
            )
        holder = successor


def replacement_of(store: ObjectStore, cluster: str) -> str | None:
    """Return the UUID of the cluster that replaces this one; None without one.

    Raises:
        CorruptionError: The object is damaged.
        UnavailableError, NotAuthorizedError: The store does not return it.
    """
    data = store.read(_name(cluster))
    return None if data is None else _decode(data, store, cluster).by


def forget_replacement(store: ObjectStore, cluster: str) -> None:
    """Delete the record, so that the cluster can be opened again.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not delete it.
    """
    store.delete([_name(cluster)])


def _decode(data: bytes, store: ObjectStore, cluster: str) -> _Replacement:
    try:
        return msgspec.json.decode(data, type=_Replacement)
    except msgspec.DecodeError as error:
        what = f"{_name(cluster)} in {store.location}"
        raise CorruptionError(f"{what} is damaged: {error}.", position=Position(0)) from error
