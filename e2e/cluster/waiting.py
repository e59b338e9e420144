"""Waits for a condition, with a timeout."""

import time
from collections.abc import Callable

from .errors import TimeoutExceededError

POLL_S = 0.2
POLL_S_MAX = 1.0
"""Longest pause. Most checks start kubectl, which at the fastest pace takes a quarter of a core from the pods."""


def until(what: str, holds: Callable[[], bool], *, limit_s: float, look: str) -> None:
    """Call `holds` repeatedly until it returns True.

    Args:
        what: Description of the condition, as the beginning of the error message.
        holds: Checks the condition; called every 0.2 s at first, and less often during a long wait.
        limit_s: Timeout, in seconds.
        look: Sentence for the error message that names further sources of information.

    Raises:
        TimeoutExceededError: The condition was not met within `limit_s`.
    """
    began_s = time.monotonic()
    while not holds():
        waited_s = time.monotonic() - began_s
        if waited_s > limit_s:
            raise TimeoutExceededError(what, limit_s, look)
        time.sleep(min(max(POLL_S, waited_s / 5), POLL_S_MAX))
