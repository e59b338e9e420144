"""Marks a store as whole, so that it counts for a fenced or closed cluster. `backup._fence` describes the mark.

Invariant: a store with reported log gets a missing mark only if the cluster was open after the loss was noticed.
A closed cluster marks no store.
"""

from contextlib import suppress
from typing import Final

from sequencer.backup._fence import SILENCE_S, is_marked, mark_store
from sequencer.environment import Environment
from sequencer.errors import SequencerError
from sequencer.hosting.fence import FenceAnswer
from sequencer.hosting.recurring import RecurringTask
from sequencer.object_store import ObjectStore

_EVERY_S: Final = 30.0
_RETRY_S: Final = 1.0


class StoreMark:
    """Keeps the mark of one store, in the background."""

    def __init__(self, store: ObjectStore, cluster: str, environment: Environment) -> None:
        self._store, self._cluster = store, cluster
        # The monotonic clock stops while a host is suspended.
        self._time = environment.clock.time
        self._task = RecurringTask("mark", self._work, environment)
        self._is_new: bool | None = None
        """Whether the store had reported no log when this archiver began, and has not had a mark since."""
        self._missed_s: float | None = None

    def turn(self, answer: FenceAnswer | None) -> None:
        """Look for the mark if that is due, given the leader's newest answer."""
        if answer is not None:
            self._task.turn(answer)

    def _work(self, answer: FenceAnswer) -> float:
        if self._is_new is None:
            self._is_new = not answer.facts.has_log_in(self._store)
        # The copy of the log reports a store that fails.
        with suppress(SequencerError):
            if not is_marked(self._store, self._cluster):
                if answer.facts.is_closed or not (self._is_new or self._has_run_since_the_loss(answer)):
                    return _RETRY_S
                mark_store(self._store, self._cluster)
            self._is_new, self._missed_s = False, None
            return _EVERY_S
        return _RETRY_S

    def _has_run_since_the_loss(self, answer: FenceAnswer) -> bool:
        now_s = self._time()
        if self._missed_s is None:
            self._missed_s = now_s
        return answer.facts.fence is None and answer.asked_s > max(self._missed_s, now_s - SILENCE_S)
