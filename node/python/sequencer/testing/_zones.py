"""Runs the replicas of a test in different time zones, as hosts may have them.

Code that depends on the local time then gives different results and is detected, for example
`datetime.fromtimestamp(x)`. While a replica runs, the other threads of the process see its time zone too.
"""

import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_ZONES: Final = ("AHEAD-14", "BEHIND+11:30")
"""Time zones in POSIX notation: 14 h east and 11.5 h west, so that date, hour and minute always differ."""


@contextmanager
def time_zone_of(replica: int) -> Iterator[None]:
    """Set the time zone of the process to that of a replica, if the platform supports it."""
    if not hasattr(time, "tzset"):
        yield
        return
    before = os.environ.get("TZ")
    os.environ["TZ"] = _ZONES[replica % len(_ZONES)]
    time.tzset()
    try:
        yield
    finally:
        if before is None:
            del os.environ["TZ"]
        else:
            os.environ["TZ"] = before
        time.tzset()


@contextmanager
def running_as(replica: int) -> Iterator[None]:
    """Use the time zone of a replica. Only the first replica stops at `breakpoint()`, so it stops once per message."""
    hook = sys.breakpointhook
    if replica:
        sys.breakpointhook = lambda *_, **__: None
    try:
        with time_zone_of(replica):
            yield
    finally:
        sys.breakpointhook = hook
