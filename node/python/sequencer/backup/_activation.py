"""Checks and changes the stores before a copy gets active gateways, or a replaced cluster is opened again."""

from collections.abc import Collection, Sequence

from sequencer.backup._family import Family, in_write_order, is_among, require_stores
from sequencer.backup._replacement import (
    forget_replacement,
    holder_of,
    note_reopening,
    require_withdrawable,
)
from sequencer.backup._restore_steps import existing_origin, last_state
from sequencer.backup._succession import Succession, has_acted
from sequencer.errors import ConfigError
from sequencer.object_store import ObjectStore
from sequencer.types import Position


class StoredActivation:
    """The part of an activation that concerns the stores. The constructor checks, and changes nothing.

    Args:
        cluster: UUID of the cluster to activate.
        end: Its commit position.
        skipped: URLs of the stores that a person has given up.
        instead_of: UUID of the cluster that a copy replaces, on a person's word that it is down.

    Attributes:
        is_replaced: Whether a store has the record of a replacement.

    Raises:
        ConfigError: A store is missing or does not know the cluster; or the cluster is a drill, or a copy whose
            positions another cluster has too, or whose original is not named; or its replacement has finished. The
            methods may raise this, too.
        UnavailableError, NotAuthorizedError: A store does not answer. All methods may raise these.
    """

    def __init__(
        self,
        stores: Sequence[ObjectStore],
        cluster: str,
        end: Position,
        skipped: Collection[str] = (),
        *,
        instead_of: str | None = None,
    ) -> None:
        self._stores, self._cluster, self._end = in_write_order(stores), cluster, end
        self._family: Family | None = None
        self._succession: Succession | None = None
        self.is_replaced = any([holder_of(store, cluster) for store in stores])  # noqa: C419  # all must answer
        if not stores:
            return
        for store in self._stores:
            require_withdrawable(store, cluster, withdraws=False)
        origin = existing_origin(stores, cluster)
        left_out = () if origin is None else origin.skipped
        for store in stores:
            if not is_among(store, left_out) and not any(store.scan(f"clusters/{cluster}")):
                raise ConfigError(
                    f"There is nothing of cluster {cluster} in {store.location}. Name its stores with --store. "
                    "If this is one of them, check that its disk is mounted; if it is lost, name it with --skip-store.",
                    path="store",
                )
        last = last_state(stores, cluster)
        require_stores(last.stores(), stores, skipped)
        if origin is None and last.are_gateways_off and last.restores() and not skipped:
            raise ConfigError(
                f"Cluster {cluster} is a copy, whose original does not read these stores. Add those that it was "
                "restored from with --store; if they are lost, name them with --skip-store.",
                path="store",
            )
        if origin is None or origin.mode == "replacement" or (origin.mode is None and self.is_replaced):
            return
        if origin.mode == "drill":
            raise ConfigError(
                f"Cluster {cluster} is a drill, which can never be activated. Restore the backup without --drill.",
                path="cluster",
            )
        if self.is_replaced and not last.are_gateways_off:
            return
        require_stores(left_out, stores, skipped)
        self._start, self._family = (
            origin.start,
            Family(stores, cluster, [one["ancestor"] for one in last.restores()]),
        )
        if (rival := self._family.rival(cluster, origin.start, end)) is not None:
            raise self._shared(rival)
        if not has_acted(origin, last):
            self._succession = Succession(self._stores, cluster, origin, skipped, instead_of)

    def prepare(self) -> None:
        """Change the stores."""
        if self._family is not None and not self._family.confirm(self._cluster, self._start):
            raise self._shared("a restore that has just begun")
        if self._succession is not None:
            self._succession.record()
        if self.is_replaced:
            self.prepare_opening(self._end)

    def prepare_opening(self, end: Position) -> None:
        """Void the closing frames before a position, and withdraw the replacement, if there is one.

        Invariant: a cluster is opened only after this, with a position behind its closing frame. A replacement writes
        its record before it reads the notes, and this method does the reverse. So one of the two sees the other.
        """
        self.note_reopening(end)
        if not any(holder_of(store, self._cluster) for store in self._stores):
            return
        # A restore creates its origin in the first store first. So if it has finished meanwhile, no record is ended.
        for store in self._stores:
            require_withdrawable(store, self._cluster, withdraws=True)
        for store in self._stores:
            forget_replacement(store, self._cluster)

    def note_reopening(self, end: Position) -> None:
        """Record that the closing frames before a position no longer count."""
        for store in self._stores:
            note_reopening(store, self._cluster, end)

    def _shared(self, rival: str) -> ConfigError:
        return ConfigError(
            f"Cluster {self._cluster} shares its positions with {rival}, so ids would get two meanings. Restore again "
            "with all stores, and activate the new cluster.",
            path="cluster",
        )
