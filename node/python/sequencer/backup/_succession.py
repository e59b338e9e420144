"""Lets a copy take the place of the cluster that acts, before the copy is activated.

Invariant: a copy acts only as the recorded replacement of that cluster (see `_replacement`). So that cluster closes or
comes back fenced, and no second copy and no restore can take its place too. A copy has its origin already, so the
record is final, and the copy lacks the newer messages. Therefore a person must name the cluster.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress

from sequencer._native import CoreState
from sequencer._problems import Problem, Step
from sequencer.backup._family import require_stores
from sequencer.backup._fence import SILENCE_S
from sequencer.backup._origin import Origin
from sequencer.backup._replacement import (
    UNKNOWN_HOLDER,
    check_replacement,
    holder_of,
    note_successor,
    replace_cluster,
    successors,
)
from sequencer.backup._restore_steps import existing_origin, last_state
from sequencer.errors import ConfigError, CorruptionError
from sequencer.object_store import ObjectStore


class Succession:
    """The replacement that an activation implies. The constructor checks, and changes nothing.

    Args:
        stores: In the order of writes.
        cluster, origin: The copy. See `StoredActivation` for the other arguments, and for the errors.
    """

    def __init__(
        self,
        stores: Sequence[ObjectStore],
        cluster: str,
        origin: Origin,
        skipped: Collection[str],
        instead_of: str | None,
    ) -> None:
        self._stores, self._cluster = stores, cluster
        old, seen = _original(stores, origin), {cluster}
        while len(later := _successors(stores, old)) == 1 and not later & seen:
            seen.add(old := later.pop())
        self._old = old
        require_stores(last_state(stores, old).stores(), stores, skipped)
        # A damaged record fences the old cluster too, and `note_successor` shows the next activation this one.
        self._intact = [store for store in stores if holder_of(store, old) != UNKNOWN_HOLDER]
        for store in self._intact:
            check_replacement(store, old, by=cluster)
        if instead_of != old and later != {cluster}:
            raise _refusal(cluster, old)

    def record(self) -> None:
        """Record the replacement, and wait until the old cluster has had the time to close, or is due for a fence."""
        for store in self._stores:
            note_successor(store, self._old, by=self._cluster)
        since = [replace_cluster(store, self._old, by=self._cluster) for store in self._intact]
        clock = self._stores[0].environment.clock
        waited_s = max(0.0, clock.time() - max(since).timestamp()) if since else 0.0
        clock.sleep(max(0.0, SILENCE_S - waited_s))


def has_acted(origin: Origin, last: CoreState) -> bool:
    """Return whether a restored cluster has had active gateways, given the state at the end of its stored log."""
    is_activated = last.position > origin.start and not last.are_gateways_off
    return not origin.is_branch and (origin.mode == "replacement" or is_activated)


def _original(stores: Sequence[ObjectStore], origin: Origin) -> str:
    """Return the nearest ancestor that has acted: no branch, and no copy that was never activated."""
    while True:
        earlier = None
        with suppress(CorruptionError):
            earlier = existing_origin(stores, origin.cluster)
        if earlier is None or has_acted(earlier, last_state(stores, origin.cluster)):
            return origin.cluster
        origin = earlier


def _successors(stores: Sequence[ObjectStore], cluster: str) -> set[str]:
    return {by for store in stores for by in successors(store, cluster)}


def _refusal(cluster: str, old: str) -> ConfigError:
    text = (
        f"Cluster {cluster} is a copy, and cluster {old} may still act. The copy lacks what that cluster has "
        "acknowledged since the restored point."
    )
    steps = (
        Step(
            "To keep these messages, restore again: run {command} with the same stores.",
            "backup restore",
            ("--cluster", old, "--replace", "--into", "DIRECTORY"),
        ),
        Step(
            "To give them up, make sure that that cluster is down, and run {command} with the same stores. It can "
            "then not come back. One that still runs acts until it learns of this from a store.",
            "backup activate",
            ("--instead-of", old),
        ),
    )
    problem = Problem("original_may_act", text, {"cluster": cluster, "original": old}, steps)
    return problem.error(ConfigError, path="instead-of")
