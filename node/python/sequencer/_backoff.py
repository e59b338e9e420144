"""Pauses between attempts."""


class Backoff:
    """Pauses that double, up to a limit.

    Attributes:
        next_s: The pause that `take` returns next.
    """

    def __init__(self, first_s: float, longest_s: float) -> None:
        self._first_s, self._longest_s = first_s, longest_s
        self.next_s = first_s

    def take(self) -> float:
        """Return the next pause, and double the one after it."""
        pause_s, self.next_s = self.next_s, min(2 * self.next_s, self._longest_s)
        return pause_s

    def reset(self, attempts: int = 0) -> None:
        """Continue as after so many calls of `take`."""
        self.next_s = min(self._first_s * 2.0 ** min(attempts, 64), self._longest_s)
