"""Settings of Python's garbage collector for processes that apply a log.

Reference counting frees inputs and outputs, because they are not in cycles. With its default thresholds, the cyclic
collector still scans hundreds of thousands of them again and again, and sometimes the whole state of the state
machines. That takes a fifth of the time of a replay, and pauses a replica for longer the larger its state is. With
these settings the collector still finds cycles that a state machine creates, only later.
"""

import gc
from typing import Final

OBJECTS: Final = 50_000
"""Number of new objects that triggers a collection; Python's default is 700."""


def collect_rarely() -> None:
    """Collect rarely from now on, and exclude all existing objects."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(OBJECTS, 20, 100)
