"""Checks and changes the stores before a copy gets active gateways, or a replaced cluster is opened again."""

from collections.abc import Collection, Sequence

from sequencer._problems import Problem, Step
from sequencer.backup._family import Family, in_write_order, is_among, require_stores
from sequencer.backup._fence import FenceFacts, is_marked
from sequencer.backup._replacement import (
    finished_replacement,
    forget_replacement,
    holder_of,
    note_reopening,
    replacement_finished,
    require_withdrawable,
)
from sequencer.backup._restore_steps import existing_origin, last_state
from sequencer.backup._store_names import store_name
from sequencer.backup._succession import Succession, has_acted
from sequencer.environment import Environment
from sequencer.errors import ConfigError, SequencerError
from sequencer.object_store import ObjectStore
from sequencer.types import Position


class StoredActivation:
    """The part of an activation that concerns the stores. The constructor checks, and changes nothing.

    Args:
        cluster: UUID of the cluster to activate.
        end: Its commit position.
        skipped: URLs of the stores that a person has given up.
        instead_of: UUID of the cluster that a copy replaces, on a person's word that it is down.
        facts: What its leader says; None for a leader of release 0.4.0.

    Attributes:
        is_replaced: Whether a store has the record of a replacement.

    Raises:
        ConfigError: A store is missing or does not know the cluster; or the cluster is a drill, or a copy whose
            positions another cluster has too, or whose original is not named; or its replacement has finished; or
            no store can show that. The methods may raise this, too.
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
        facts: FenceFacts | None = None,
    ) -> None:
        self._stores, self._cluster, self._end = in_write_order(stores), cluster, end
        self._family: Family | None = None
        self._succession: Succession | None = None
        self.is_replaced = any([holder_of(store, cluster) for store in stores])  # noqa: C419  # all must answer
        if not stores:
            # A person's consent lifts a fence, but opens no cluster that another one may have replaced.
            if facts is None or facts.is_closed or facts.is_copy:
                raise _unchecked(cluster, "All stores are skipped")
            return
        for store in self._stores:
            require_withdrawable(store, cluster, withdraws=False)
        origin = existing_origin(stores, cluster)
        left_out = () if origin is None else origin.skipped
        for store in stores:
            if not is_among(store, left_out) and not any(store.scan(f"clusters/{cluster}")):
                raise ConfigError(
                    f"There is nothing of cluster {cluster} in {store.location}. Name its stores with --store. "
                    "If this is one of them, check that its disk is mounted; if it is lost or new, add --skip-store.",
                    path="store",
                )
        last = last_state(stores, cluster)
        require_stores(last.stores(), stores, skipped)
        if facts is not None and facts.is_closed:
            self._require_whole(facts)
        if origin is None and (facts.is_copy if facts else last.are_gateways_off and last.restores()):
            raise _unchecked(cluster, "None of the given stores has the origin of this copy")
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

    def _require_whole(self, facts: FenceFacts) -> None:
        """Check that the stores of a closed cluster would still have the record of its replacement."""
        cluster = self._cluster
        doubtful = [one for one in self._stores if not (holder_of(one, cluster) or is_marked(one, cluster))]
        if len(doubtful) == len(self._stores):
            raise _unchecked(cluster, "Each of the given stores was emptied, or is new")
        if emptied := next((store_name(one) for one in doubtful if facts.has_log_in(one)), None):
            raise _unchecked(cluster, f"{emptied} was emptied, or is new", emptied)

    def _shared(self, rival: str) -> ConfigError:
        return ConfigError(
            f"Cluster {self._cluster} shares its positions with {rival}, so ids would get two meanings. Restore again "
            "with all stores, and activate the new cluster.",
            path="cluster",
        )


def require_none_in_skipped(url: str, cluster: str, environment: Environment) -> None:
    """Ask a store that a person has given up. It may fail in any way, but an answer counts more than their word.

    Raises:
        ConfigError: The store names a finished replacement.
    """
    try:
        store = ObjectStore(url, must_exist=True, environment=environment)
        by = finished_replacement(store, cluster)
    except SequencerError:
        return
    if by is not None:
        raise replacement_finished(cluster, by)


def _unchecked(cluster: str, why: str, emptied: str | None = None) -> ConfigError:
    text = f"{why}, so it is unknown whether another cluster acts in the place of cluster {cluster}."
    if emptied is None:
        last = Step(
            "If all are lost, and no other cluster acts, let the archiver fill a store, and run {command} with it.",
            "backup restore",
            ("--cluster", cluster, "--replace", "--into", "DIRECTORY"),
        )
    else:
        purpose = "If that store is lost, and no other cluster acts, run {command} with the other stores."
        last = Step(purpose, "backup activate", ("--skip-store", emptied))
    steps = (
        Step("Name the stores of the cluster and of its restore, and check that their disks are mounted."),
        last,
    )
    return Problem("activation_unchecked", text, {"cluster": cluster}, steps).error(ConfigError, path="store")
