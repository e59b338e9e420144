"""Plays the seeds of histories of readers."""

import hashlib
import logging
import time
import traceback
from functools import partial
from unittest.mock import patch

from life import search
from life.edges.ground import Ground
from life.edges.sources import parsed_once
from life.readers.calls import CallsHistory
from life.readers.history import History, plan
from life.search import Outcome
from life.story import Story, Violation


def play(seed, kept=None, *, tells=False):
    """Play the history of a seed, or some of its steps."""
    setting, steps = plan(seed)
    kept = tuple(range(len(steps))) if kept is None else tuple(kept)
    return play_steps(setting, [steps[index] for index in kept], tells=tells)._replace(kept=kept)


def play_steps(setting, steps, *, tells=False):
    """Play any steps."""
    story, began_s, broken, text = Story(), time.process_time(), "", ""
    ground = Ground(setting, None, story, is_verbose=tells)
    history = (CallsHistory if setting.kind == "calls" else History)(ground)
    try:
        with parsed_once(), patch.multiple(logging.getLogger("sequencer"), handlers=[story], propagate=False):
            ground.play(history.play(steps))
    except Violation as violation:
        broken, text = violation.name, str(violation)
    except Exception as error:  # noqa: BLE001  # the other seeds go on
        broken, text = "no crash", "".join(traceback.format_exception(error, limit=-8))
    told = f"{setting}\n{story}" if broken or tells else ""
    # Payloads may name the build, which depends on the modules that the process has loaded.
    frames = [(one.at, one.kind, one.timestamp_ns) for one in history.cluster.frames]
    log = hashlib.sha256(repr(frames).encode()).hexdigest()
    return Outcome(setting.seed, (), broken, text, told, ground.counts, log, time.process_time() - began_s)


shrink = partial(search.shrink, tries=60, play=play)
