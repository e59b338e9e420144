"""Waits for a condition by the clock of an environment."""

from collections.abc import Callable

from sequencer.environment import Clock


def wait_for[T](
    look: Callable[[], T | None], *, clock: Clock, timeout_s: float, every_s: float = 0.1
) -> T | None:
    """Call `look` until it returns something other than None or False, and return that; None after the timeout.

    `look` is called at least once, and once more at the deadline. Its exceptions end the wait.
    """
    deadline = clock.monotonic() + timeout_s
    while (found := look()) is None or found is False:
        left_s = deadline - clock.monotonic()
        if left_s <= 0:
            return None
        clock.sleep(min(every_s, left_s))
    return found
