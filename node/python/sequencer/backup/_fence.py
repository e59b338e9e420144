"""Reads the stores of a fenced cluster, and encodes the report that lifts its fence.

```text
clusters/CLUSTER/upkeep/mark/whole
```
A store that was emptied, or whose disk is not mounted, has lost the record of a replacement too. The archiver fills it
with log again, but gives it this *mark* only while the cluster is open. A store with log answers only with it.

Invariant: there is a report only if each store with a hold names no replacement, or a person has given that store up.
One exception needs no person: a store that the cluster's own restore has skipped, until it has log of this cluster.
While no store has a hold, the stores of the restore count. Each must contain the cluster's origin record.
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

from msgspec import Struct

from sequencer._native import encode_record
from sequencer._problems import Problem, Step
from sequencer._records._switch_records import fitting_text
from sequencer.backup._family import is_among
from sequencer.backup._origin import read_origin
from sequencer.backup._replacement import holder_of, replacement_of
from sequencer.backup._store_names import store_name
from sequencer.errors import ConfigError, CorruptionError, SequencerError
from sequencer.object_store import ObjectStore

SILENCE_S: Final = 10.0
"""A cluster that has had no leader for this long puts up a fence."""


class _Fence(Struct, frozen=True):
    position: int


class _Hold(Struct, frozen=True):
    store: str
    first: int
    end: int

    @property
    def has_log(self) -> bool:
        return self.first < self.end


class FenceFacts(Struct, frozen=True):
    """The leader's answer to the lookup `fence`."""

    fence: _Fence | None
    stores: tuple[_Hold, ...]
    now_ns: int
    is_closed: bool = False
    is_copy: bool = False
    """Whether the cluster is a copy that was not activated, or a drill."""
    to_trim: tuple[int, int] | None = None
    """Start and end of the log that an archiver should verify in its stores, and then trim."""

    @property
    def is_open(self) -> bool:
        """Whether the cluster is neither fenced nor closed."""
        return self.fence is None and not self.is_closed

    def has_log_in(self, store: ObjectStore) -> bool:
        """Return whether the archiver has reported log in a store."""
        return is_among(store, (one.store for one in self.stores if one.has_log))


def is_marked(store: ObjectStore, cluster: str) -> bool:
    """Return whether a store has the mark. It raises the errors of `ObjectStore`."""
    return any(store.scan(f"clusters/{cluster}/upkeep/mark"))


def mark_store(store: ObjectStore, cluster: str) -> None:
    """Give a store the mark. It raises the errors of `ObjectStore`."""
    store.create(f"clusters/{cluster}/upkeep/mark/whole", b"")


def fence_report(
    facts: FenceFacts, stores: Sequence[ObjectStore], cluster: str, skipped: Collection[str] = ()
) -> bytes:
    """Read the stores, and return the body of the `cluster_version` command that lifts the fence.

    Args:
        skipped: URLs of the stores that a person has given up.

    Raises:
        ConfigError: A store is not given, has been emptied, or names a replacement.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    ask = _ask_stores_with_holds if facts.stores else _ask_stores_of_restore
    names = fitting_text(" ".join(ask(facts, stores, cluster, skipped)))
    position = 0 if facts.fence is None else facts.fence.position
    return encode_record("fence_lifted", fence=position, asked_ns=facts.now_ns, skipped=names)[2]


def fence_if_replaced(facts: FenceFacts, stores: Sequence[ObjectStore], cluster: str) -> bytes | None:
    """Return the body that fences an open cluster, if one of its stores names a replacement. This blocks."""
    for store in stores:
        with suppress(SequencerError):
            # A restored cluster has no holds until its archiver has run.
            is_own = not facts.stores or is_among(store, (one.store for one in facts.stores))
            if is_own and replacement_of(store, cluster):
                return encode_record("fenced")[2]
    return None


def _ask_stores_with_holds(
    facts: FenceFacts, stores: Sequence[ObjectStore], cluster: str, skipped: Collection[str]
) -> list[str]:
    """Return the names of the stores that a person has given up, if all others name no replacement."""
    given_up = [one.store for one in facts.stores if any(is_among(url, [one.store]) for url in skipped)]
    excused, failures = set[str](), list[tuple[_Hold, SequencerError]]()

    def counts(hold: _Hold) -> bool:
        # fault: skipped-store-keeps-a-site-fenced
        return hold.has_log or not is_among(hold.store, excused)

    # The stores with log come first: their origin may spare the wait for a store that is lost.
    for hold in sorted(facts.stores, key=lambda one: not one.has_log):
        if hold.store in given_up or not counts(hold):
            continue
        try:
            store = _require_unreplaced(hold.store, stores, cluster, is_marked if hold.has_log else None)
            if not all(one.has_log for one in facts.stores):
                with suppress(CorruptionError):
                    excused.update(origin.skipped if (origin := read_origin(store, cluster)) else ())
        except SequencerError as error:
            failures.append((hold, error))
    for hold, failure in failures:
        # fault: silent-store-lifts-the-fence
        if counts(hold):
            raise failure
    return given_up


def _ask_stores_of_restore(
    _facts: FenceFacts, stores: Sequence[ObjectStore], cluster: str, skipped: Collection[str]
) -> list[str]:
    """As `_ask_stores_with_holds`, for a restored cluster whose archiver has not run."""
    origin, failure = None, None
    for store in stores:
        try:
            origin = origin or read_origin(store, cluster)
        except SequencerError as error:
            # The restore may have skipped this store.
            failure = error
    if origin is None and not skipped:
        raise failure or _unanswered(cluster, None, "none of the given stores has its origin")
    for name in origin.stores if origin and origin.stores else map(store_name, stores):
        if not any(is_among(url, [name]) for url in skipped):
            _require_unreplaced(name, stores, cluster, _has_origin if origin else None)
    return list(map(store_name, skipped))


def _has_origin(store: ObjectStore, cluster: str) -> bool:
    return read_origin(store, cluster) is not None


def _require_unreplaced(
    name: str,
    stores: Sequence[ObjectStore],
    cluster: str,
    is_whole: Callable[[ObjectStore, str], bool] | None,
) -> ObjectStore:
    store = next((one for one in stores if is_among(one, [name])), None)
    # fault: fence-ignores-the-replacement
    by = None if store is None else holder_of(store, cluster)
    if by is not None:
        text = f"{name} says that cluster {by} replaces cluster {cluster}."
        step = Step("Use that cluster.")
        raise Problem("cluster_replaced", text, {"cluster": cluster}, (step,)).error(
            ConfigError, path="store"
        )
    if store is None:
        raise _unanswered(cluster, name, "this program does not have it")
    if is_whole is not None and not is_whole(store, cluster):
        raise _unanswered(cluster, name, "it has lost what it had of the cluster")
    return store


def _unanswered(cluster: str, name: str | None, why: str) -> ConfigError:
    text = f"Cluster {cluster} is fenced until {name or 'each store of its restore'} has answered, but {why}."
    steps = (
        Step("Give that store to the archiver, and check that its disk is mounted."),
        Step(
            "If it is lost, and no other site has taken over, run {command} with the other stores.",
            "backup activate",
            ("--skip-store", name or "URL"),
        ),
    )
    return Problem("site_fenced", text, {"store": name}, steps).error(ConfigError, path="store")
