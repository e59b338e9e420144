"""Plays the seeds of histories of repairs."""

import hashlib
import logging
import tempfile
import time
import traceback
from functools import partial
from pathlib import Path
from unittest.mock import patch

from life import search
from life.repairs.history import History
from life.repairs.steps import plan
from life.search import _MEMORY, Outcome
from life.story import Story, Violation


def play(seed, kept=None, *, tells=False):
    """Play the history of a seed, or some of its steps."""
    setting, steps = plan(seed)
    kept = tuple(range(len(steps))) if kept is None else tuple(kept)
    return play_steps(setting, [steps[index] for index in kept], tells=tells)._replace(kept=kept)


def play_steps(setting, steps, *, tells=False):
    """Play any steps."""
    story, began_s, broken, text = Story(), time.process_time(), "", ""
    with (
        tempfile.TemporaryDirectory(prefix="life-", dir=_MEMORY) as directory,
        patch.multiple(logging.getLogger("sequencer"), handlers=[story], propagate=False),
    ):
        history = History(setting, Path(directory), story)
        try:
            history.play(steps)
        except Violation as violation:
            broken, text = violation.name, str(violation)
        except Exception as error:  # noqa: BLE001  # the other seeds go on
            broken, text = "no crash", "".join(traceback.format_exception(error, limit=-8))
        story.is_over = True
        history.site.kill()
    told = f"{setting}\n{story}" if broken or tells else ""
    log = hashlib.sha256(repr(history.books.bookings).encode()).hexdigest()
    return Outcome(setting.seed, (), broken, text, told, history.counts, log, time.process_time() - began_s)


shrink = partial(search.shrink, tries=60, play=play)
