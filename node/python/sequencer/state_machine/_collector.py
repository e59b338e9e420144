"""Keeps Python's garbage collector from scanning a state that is being decoded or converted."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_MANY: Final = 100_000
"""Number of new objects whose scan would be a noticeable pause."""


@contextmanager
def collector_paused() -> Iterator[None]:
    """Collect nothing during the body. If that has made many objects, only a full collection scans them later."""
    if not gc.isenabled():
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        if gc.get_count()[0] >= _MANY:
            # This moves all objects to the oldest generation, without looking at them.
            gc.freeze()
            gc.unfreeze()
        gc.enable()
