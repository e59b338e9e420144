"""Finds lost log that a store has kept, because the nodes had trimmed its place before a comparison."""

import logging
import math
from collections.abc import Sequence
from typing import Final

from sequencer._backoff import Backoff
from sequencer.archiving._archiver import Archiver
from sequencer.backup._branches import find_lost_run
from sequencer.environment import Environment
from sequencer.errors import SequencerError
from sequencer.hosting.recurring import RecurringTask
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_PAUSE_S_MIN: Final = 2.0
_PAUSE_S_MAX: Final = 3600.0


class MissedMove:
    """Compares the gaps of one store with the other stores, whenever the nodes have confirmed a copy anew."""

    def __init__(self, archiver: Archiver, others: Sequence[Archiver], environment: Environment) -> None:
        self._archiver, self._others = archiver, others
        self._task = RecurringTask("missed move", self._work, environment)
        self._pause = Backoff(_PAUSE_S_MIN, _PAUSE_S_MAX)
        self._compared: object = None

    def turn(self) -> None:
        """Start a comparison if one is due."""
        confirmed = {one: copied.first for one in self._others if (copied := one.copied) is not None}
        if (copied := self._archiver.copied) is None or not confirmed:
            return
        # The log of a store that has just begun has no gap.
        if copied.first > 0 and self._compared != (copied.first, confirmed):
            self._compared = copied.first, confirmed
            self._task.wake()
        if self._compared is not None:
            self._task.turn(copied.first, confirmed)

    def _work(self, copied: Position, confirmed: dict[Archiver, Position]) -> float:
        archiver, pause_s = self._archiver, math.inf
        for other, own in confirmed.items():
            try:
                if (lost := find_lost_run(archiver.archive, copied, other.archive, own)) is not None:
                    archiver.lost_run = lost
                    return self._pause.take()
            except SequencerError as error:
                facts = {"store": archiver.store, "why": str(error)}
                _LOG.warning("two stores could not be compared", extra={"facts": facts})
                pause_s = self._pause.take()
        return pause_s
