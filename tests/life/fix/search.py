"""Plays the seeds of histories of FIX sessions."""

import contextlib
import hashlib
import logging
import tempfile
import time
import traceback
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

from life import search
from life.edges.ground import Ground
from life.edges.sources import parsed_once
from life.fix.history import History
from life.fix.process import Port
from life.fix.steps import VARIANTS, plan
from life.search import _MEMORY, Outcome
from life.story import Story, Violation


def play(seed, kept=None, *, tells=False):
    """Play the history of a seed, or some of its steps."""
    setting, steps = plan(seed)
    kept = tuple(range(len(steps))) if kept is None else tuple(kept)
    return play_steps(setting, [steps[index] for index in kept], tells=tells)._replace(kept=kept)


def seeds_like(seed):
    """Return the seeds of all variants of a focused history."""
    first = seed + (-1 - seed) % VARIANTS
    return range(first, first - VARIANTS, -1)


def play_steps(setting, steps, *, tells=False):
    """Play any steps. If it tells the story, that also has each FIX message."""
    story, began_s, broken, text = Story(), time.process_time(), "", ""
    with tempfile.TemporaryDirectory(prefix="life-", dir=_MEMORY) as directory:
        ground = Ground(setting, Path(directory), story, is_verbose=tells)
        history = History(ground)
        try:
            with _adapted(ground):
                ground.play(history.play(steps))
        except Violation as violation:
            broken, text = violation.name, str(violation)
        except Exception as error:  # noqa: BLE001  # the other seeds go on
            broken, text = "no crash", "".join(traceback.format_exception(error, limit=-8))
    told = f"{setting}\n{story}" if broken or tells else ""
    log = hashlib.sha256(b"".join(one.payload for one in history.cluster.frames)).hexdigest()
    return Outcome(setting.seed, (), broken, text, told, ground.counts, log, time.process_time() - began_s)


@contextlib.contextmanager
def _adapted(ground):
    """Give the product the clock, the dice, the ports and the limits of a history, and send its log to the story."""
    setting, logger = ground.setting, logging.getLogger("sequencer")
    level = logger.level
    logger.setLevel(logging.INFO)
    try:
        with (
            parsed_once(),
            patch.multiple(logger, handlers=[ground.story], propagate=False),
            patch("secrets.randbits", ground.dice.getrandbits),
            patch("sequencer.fix._answers.time", SimpleNamespace(monotonic=ground.time)),
            patch("sequencer.gateway._host.now_s", ground.time),
            patch("sequencer.gateway._member.code_of", lambda _: "11fe"),
            patch("sequencer.gateway._snapshots.code_of", lambda _: "11fe"),
            patch.multiple("sequencer.gateway._relay", Port=Port, ChosenConnections=Port.chosen),
            patch("sequencer.fix._day_files.PART_BYTES", setting.part_bytes),
            patch("sequencer.fix._repair.PART_BYTES", setting.part_bytes),
            patch("sequencer.fix._repair._MESSAGES_PER_STEP", 1 if setting.part_bytes == 1 else 64),
            # The limit of earlier releases would drop a report in most histories.
            patch("sequencer.fix._unsent.KEPT_BYTES", 64),
            patch("sequencer.fix._publisher.RECORDS_PER_SESSION_MAX", setting.records),
        ):
            yield
    finally:
        logger.setLevel(level)


shrink = partial(search.shrink, tries=60, play=play)
