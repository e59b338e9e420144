"""A restore that waits: a founder at a secondary site proves all the time that it could replace the primary.

It follows the log in each store, and repeats the check of a restore for each store alone. It does not know which store
would survive, so each one must pass. The wait ends when a person's command has created the origin of its cluster.

Invariants:
1. It writes to no store, and sends no request to the primary.
2. A store has no obstacle only if `Restore.check` has passed for that store alone, the log since then was read, and
   that result is recent.
3. Nothing that it has read counts for the restore, which reads the stores again.
"""

import logging
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future
from datetime import UTC, datetime
from typing import Final

from msgspec.structs import replace

from sequencer._native import CoreState, decode_version
from sequencer._problems import Problem, Step, problem_of
from sequencer._records._secondary_status import ActiveService, StoreCheck
from sequencer._text._units import span_text
from sequencer.backup._cadence import Cadence, overdue
from sequencer.backup._checkpoint import Checkpoint
from sequencer.backup._origin import Origin, read_origin
from sequencer.backup._points import LogPoint, time_of
from sequencer.backup._replacement import check_replacement, replacement_of
from sequencer.backup._restorable import StoredCluster
from sequencer.backup._restore_steps import Restore
from sequencer.backup._store_names import store_name
from sequencer.environment import Environment
from sequencer.errors import RetryableError, SequencerError
from sequencer.object_store import ObjectStore

_LOG = logging.getLogger(__name__)
CHECK_EVERY_S: Final = 10.0
_RETRY_S: Final = 2.0
_ORIGIN_EVERY_S: Final = 0.5
"""Clients wait for this look during a switchover."""
_SILENT_S: Final = 180.0
"""An archiver stores the ticks of an idle cluster each minute."""


def active_services(state: CoreState) -> list[ActiveService]:
    """Return the services in a state of the core."""
    return [
        ActiveService(name=name, epoch=epoch, version=decode_version(version)[1], image=image)
        for name, epoch, version, image, _ in state.active_versions()
    ]


class _Repeated[T]:
    """Runs a task again and again in an executor of its own, so that a store that hangs blocks nothing else."""

    def __init__(self, work: Callable[[], T], environment: Environment) -> None:
        self._work, self._clock = work, environment.clock
        self._executor = environment.executor("secondary", 1)
        self._task: Future[T] | None = None
        self._ended_s: float | None = None

    def turn(self, pause_s: float) -> Future[T] | None:
        """Start the task if it is due; return it once, when it has ended."""
        now_s = self._clock.monotonic()
        if self._task is None and (self._ended_s is None or now_s >= self._ended_s + pause_s):
            self._task = self._executor.submit(self._work)
        if self._task is None or not self._task.done():
            return None
        task, self._task, self._ended_s = self._task, None, now_s
        return task


class WatchedStore:
    """One store of a secondary site. `turn` never blocks.

    Args:
        cluster: UUID that the cluster gets.
        others: URLs of all stores that the site knows, including the skipped ones.

    Attributes:
        origin: Origin of the cluster, once this store has it.
        has_lacked_origin: Whether this store was seen without it.
        services: The services at the end of its log.
        has_begun: Whether the store asks the primary to close for this cluster.
    """

    def __init__(
        self,
        store: ObjectStore,
        *,
        cluster: str,
        primary: str,
        others: Sequence[str],
        ignored: Collection[str],
    ) -> None:
        self.name = store_name(store)
        self._store, self._clock = store, store.environment.clock
        self._restore = Restore(
            stores=[store],
            cluster=cluster,
            source=primary,
            point=LogPoint(),
            is_replacement=True,
            is_drill=False,
            ignored=ignored,
            skipped=tuple(others),
            on_progress=self._on_progress,
        )
        self._checks = _Repeated(self._check, store.environment)
        self._looks = _Repeated(lambda: read_origin(store, cluster), store.environment)
        self._cadence, self._read_bytes = Cadence(), 0
        self._state: CoreState | None = None
        self._has_ticks = False
        self._refusal = self._trouble = ""
        """Results of the last whole check, and of the last look for the origin."""
        self._found = StoreCheck(store=self.name, obstacle="The first check of this store has not ended yet.")
        self.origin: Origin | None = None
        self.has_lacked_origin = self.has_begun = False
        self.services: tuple[ActiveService, ...] = ()

    def turn(self) -> None:
        """Start the work that is due, and take the results of that which has ended."""
        if (look := self._looks.turn(_RETRY_S if self._trouble else _ORIGIN_EVERY_S)) is not None:
            try:
                self.origin, self._trouble = look.result(), ""
                self.has_lacked_origin |= self.origin is None
            except SequencerError as error:
                self._trouble = problem_of(error).render()
        if (check := self._checks.turn(_RETRY_S if self._found.obstacle else CHECK_EVERY_S)) is not None:
            before = self._found.obstacle
            try:
                self._found = check.result()
            except SequencerError as error:
                # fault: secondary-keeps-its-last-result
                self._found = replace(self._found, obstacle=problem_of(error).render())
            if (why := self._found.obstacle) and why != before:
                _LOG.warning("a store cannot be restored", extra={"facts": {"store": self.name, "why": why}})
            elif before and not why:
                _LOG.info("a store can be restored", extra={"facts": {"store": self.name}})

    def report(self) -> StoreCheck:
        """Return the result of the last check, as far as it still counts."""
        found, now_s = self._found, self._clock.time()
        if found.obstacle or found.checked_at is None or found.stored_until is None:
            return found
        why = self._trouble or overdue(now_s - found.checked_at.timestamp(), found.restore_s)
        silent_s = (found.checked_at - found.stored_until).total_seconds()
        if not why and self._has_ticks and silent_s > _SILENT_S:
            text = (
                f"This store has got no log for {span_text(silent_s)}, and a failover would lose that time."
            )
            step = Step("Check the archiver of the primary.")
            why = Problem("secondary_not_ready", text, {}, (step,)).render()
        return replace(found, obstacle=why)

    def _on_progress(self, _done: int, whole: int) -> None:
        self._read_bytes = max(self._read_bytes, whole)

    def _check(self) -> StoreCheck:
        """Read the new log, and check everything again if that is due. Only this task uses the state of the core."""
        store, restore = self._store, self._restore
        self.has_begun = replacement_of(store, restore.source) == restore.cluster
        # fault: secondary-closes-its-primary/2
        check_replacement(store, restore.source, by=restore.cluster)
        known, self._state = self._state, None
        state = StoredCluster([store], restore.source, is_ignored=lambda _name: True).state_at(
            LogPoint(), reads_all=False, known=known
        )
        stored = StoredCluster([store], restore.source, is_ignored=restore.ignored.__contains__)
        starts = [(one.name, one.is_gateway, one.replay_from) for one in stored.replays(state, {})]
        subject = starts, sorted(state.stores())
        if self._cadence.is_due(subject, state.position, self._clock.monotonic()):
            # fault: secondary-trusts-listings
            state = self._check_whole(subject, state)
        self._state = state
        self.services = tuple(one for one in active_services(state) if one.name not in restore.ignored)
        self._has_ticks = state.closed_at is None and any(one[4] for one in state.active_versions())
        # Until the next whole check is allowed, the listing shows what is missing.
        is_stranded = any(start is None for _, _, start in starts)
        return StoreCheck(
            store=self.name,
            obstacle=self._refusal or (stored.obstacle(state) if is_stranded else ""),
            checked_at=datetime.fromtimestamp(self._clock.time(), UTC),
            position=state.position,
            stored_until=time_of(state.time_ns),
            restore_s=self._cadence.estimate_s(state.position),
        )

    def _check_whole(self, subject: object, state: CoreState) -> CoreState:
        began_s, self._read_bytes = self._clock.monotonic(), 0
        try:
            state = self._restore.check(Checkpoint(None, "", self._clock), frozenset()).state
            self._refusal = ""
        except RetryableError:
            raise
        except SequencerError as error:
            self._refusal, subject = problem_of(error).render(), None
        self._cadence.note(subject, state.position, self._read_bytes, began_s, self._clock.monotonic())
        return state
