"""Checks again and again that a cluster could be restored from what an archiver has stored."""

import logging
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

from sequencer import _native
from sequencer.backup import CoreStates, LogArchive, StoredCluster
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import SequencerError
from sequencer.hosting.recurring import RecurringTask

_LOG = logging.getLogger(__name__)
_UNCHECKED: Final = "The store has not been checked yet."
_NO_STATE: Final = (
    "The stored log has a gap, and no state of the core lies after it. The archiver stores one as soon as a node has "
    "saved its next snapshot."
)
_PAUSE_S: Final = {True: 5.0, False: 2.0}
_PAUSE_FACTOR: Final = {True: 100, False: 10}
"""A check lists the whole stored log, so the pause behind it grows with its duration. By result of the check."""


class RestoreCheck:
    """Result of the last check of one store.

    Args:
        state: Returns the state of the core at the end of the stored log; None if it is unknown.

    Attributes:
        checked_at: Time at which the last check began; None before the first one.
    """

    def __init__(
        self,
        archive: LogArchive,
        state: Callable[[], _native.CoreState | None],
        environment: Environment = SYSTEM,
    ) -> None:
        self._archive = archive
        self._state = state
        self._result: tuple[_native.CoreState | None, str] = (None, _UNCHECKED)
        self._clock = environment.clock
        self._checks = RecurringTask("check", self._check_and_choose_pause, environment)
        self.checked_at: datetime | None = None

    @property
    def obstacle(self) -> str:
        """Why no cluster can be restored from the end of the stored log; empty if one can.

        A result counts only for the state object that was checked. The archiver takes another one behind each gap.
        """
        (checked, obstacle), state = self._result, self._state()
        if state is None:
            return _NO_STATE
        return obstacle if checked is state else _UNCHECKED

    def wake(self) -> None:
        """End the pause."""
        self._checks.wake()

    def turn(self) -> None:
        """Start a check on the executor if one is due."""
        self._checks.turn()

    def _check_and_choose_pause(self) -> float:
        began_s = self._clock.monotonic()
        self.check()
        is_good = not self.obstacle
        return max(_PAUSE_S[is_good], _PAUSE_FACTOR[is_good] * (self._clock.monotonic() - began_s))

    def check(self) -> None:
        """Check once. A check that cannot run has failed."""
        if (state := self._state()) is None:
            return
        began_at = datetime.fromtimestamp(self._clock.time(), UTC)
        try:
            # The archiver goes on changing its state.
            obstacle = self._judge(_native.CoreState(state.encode()))
        except SequencerError as error:
            obstacle = str(error)
        except Exception as error:  # noqa: BLE001  # the last result must not outlive this check
            _LOG.exception("the check of a store failed")
            obstacle = f"The check of the store failed: {error!r}."
        before, self._result, self.checked_at = self._result[1], (state, obstacle), began_at
        facts = {"store": str(self._archive.store.location), "position": state.position}
        if obstacle != before and not obstacle:
            _LOG.info("clusters can be restored from here on", extra={"facts": facts})
        elif obstacle != before and state.position > 0:
            _LOG.warning("no cluster can be restored", extra={"facts": {**facts, "why": obstacle}})

    def _judge(self, state: _native.CoreState) -> str:
        store, cluster = self._archive.store, self._archive.cluster
        stored = StoredCluster([store], cluster)
        if not stored.has_core(state.position):
            # Something was deleted from the store. With this state, the core needs none of it.
            CoreStates(store, cluster=cluster).save(state.encode(), state.position)
        return stored.obstacle(state)
