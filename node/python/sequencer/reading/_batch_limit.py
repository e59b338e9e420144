"""The number of messages in the next transaction of a sink."""

from typing import Final

_PATIENCE: Final = (4, 1024)
"""Least and greatest number of quick, full transactions after which the limit doubles."""


class BatchLimit:
    """Halves after a failure, and doubles after successes.

    Each doubling that fails makes the next one wait twice as long. So a fixed limit of the target costs few failures.

    Attributes:
        size: The limit; None until the first failure.
    """

    def __init__(self) -> None:
        self.size: int | None = None
        self._successes, self._patience, self._is_trial = 0, _PATIENCE[0], False

    def shrink(self, size: int) -> None:
        """Lower the limit after a failure."""
        if self._is_trial:
            self._patience = min(2 * self._patience, _PATIENCE[1])
        self.size, self._successes, self._is_trial = max(1, size), 0, False

    def note_success(self, count: int, took_s: float, timeout_s: float) -> None:
        """Note a transaction of `count` messages. It is quick if twice as many would have fitted the timeout."""
        if self.size is None or count < self.size:
            return
        if self._is_trial:
            self._patience, self._is_trial = _PATIENCE[0], False
        self._successes += 2 * took_s < timeout_s
        if self._successes >= self._patience:
            self.size, self._successes, self._is_trial = 2 * self.size, 0, True
