"""Plays seeds on all cores, and shrinks the histories that fail."""

import contextlib
import gc
import hashlib
import multiprocessing
import os
import tempfile
import time
import traceback
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from life.by_hand import ByHand
from life.history import History
from life.stepped_ground import SteppedGround
from life.steps import plan
from life.story import Story, Violation
from sequencer.service._invariant_watch import InvariantWatch

_MEMORY = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None  # noqa: S108  # only the parent of a private directory
"""Snapshots are synced, which takes no time there."""
HISTORIES_PER_PROCESS = 50
"""Replicas exempt all existing objects from garbage collection, so each history leaves tens of MiB behind."""
_ROUND = 10
"""Histories for each process between two looks at the budget."""


class Outcome(NamedTuple):
    """Result of one history.

    Attributes:
        kept: Indexes of the steps that were played.
        broken: Name of the property that it has broken; empty if there is none.
        story: Empty unless it has failed, or was asked for.
        log: Digest of its log.
    """

    seed: int
    kept: tuple
    broken: str
    text: str
    story: str
    counts: Counter
    log: str
    cpu_s: float


def play(seed, kept=None, *, tells=False):
    """Play the history of a seed, or some of its steps."""
    setting, steps = plan(seed)
    kept = tuple(range(len(steps))) if kept is None else tuple(kept)
    return play_steps(setting, [steps[index] for index in kept], tells=tells)._replace(kept=kept)


def play_steps(setting, steps, *, tells=False, make=None):
    """Play any steps; `make` takes the ground, and returns another history than that of the bank."""
    story, began_s, broken, text = Story(), time.process_time(), "", ""
    with (
        tempfile.TemporaryDirectory(prefix="life-", dir=_MEMORY) as directory,
        SteppedGround(setting, Path(directory), story) as ground,
    ):
        history = make(ground) if make else History(ground, _site(setting))
        try:
            with _unwatched_leaks(history):
                history.play(steps)
        except Violation as violation:
            broken, text = violation.name, str(violation)
            if violation.__cause__ is not None:
                text += "\n" + "".join(traceback.format_exception(violation.__cause__, limit=-8))
        except Exception as error:  # noqa: BLE001  # the other seeds go on
            broken, text = "no crash", "".join(traceback.format_exception(error, limit=-8))
        with contextlib.suppress(Exception, Violation):
            history.read()
        log = hashlib.sha256(ground.cluster.log.data).hexdigest()
    told = f"{setting}\n{story}" if broken or tells else ""
    return Outcome(setting.seed, (), broken, text, told, history.counts, log, time.process_time() - began_s)


def _unwatched_leaks(history):
    """Stop the checks of active replicas once a release creates money: the oracle knows no halt at a violation."""
    check = InvariantWatch._check

    def check_sound(watch, *arguments):
        if not (isinstance(history, History) and any(one.rules.leak for one in history.releases)):
            check(watch, *arguments)

    return mock.patch.object(InvariantWatch, "_check", check_sound)


def play_for(seconds, first, play, each, jobs):
    """Play the seeds from `first` on, until each of `jobs` processes has used about `seconds` of CPU time.

    The budget is CPU time, so that a busy host plays as many seeds as an idle one.
    """
    outcomes = []
    while sum(one.cpu_s for one in outcomes) < seconds * jobs:
        seed = first + len(outcomes)
        outcomes += each(play, range(seed, seed + _ROUND * jobs))
    return outcomes


def _site(setting):
    if not setting.is_kubernetes:
        return ByHand
    # The import takes a second.
    from life.on_kubernetes import OnKubernetes

    return OnKubernetes


def shrink(outcome, tries=150, play=play):
    """Leave out steps for as long as the same property breaks (delta debugging: Zeller and Hildebrandt, 2002)."""
    size = len(outcome.kept) // 2
    while size and tries:
        for end in range(len(outcome.kept), 0, -size):
            kept = outcome.kept[: max(0, end - size)] + outcome.kept[end:]
            if tries and kept != outcome.kept:
                tries -= 1
                if (shorter := play(outcome.seed, kept)).broken == outcome.broken:
                    outcome = shorter
        size //= 2
    return outcome


@contextlib.contextmanager
def workers(count):
    """Yield a `map` that keeps the order, and uses this many processes. It raises if one of them is killed."""
    if count == 1:
        _prepare()
        yield map
        return
    pool, left = None, 0

    def each(work, items):
        nonlocal pool, left
        items = list(items)
        while items:
            if not left:
                stack.close()
                pool = ProcessPoolExecutor(count, multiprocessing.get_context("fork"), _prepare)
                stack.callback(pool.shutdown, cancel_futures=True)
                left = count * HISTORIES_PER_PROCESS
            taken, items = items[:left], items[left:]
            left -= len(taken)
            yield from pool.map(work, taken)

    with contextlib.ExitStack() as stack:
        yield each


def _prepare():
    # The collector would otherwise scan all imported modules many times in each history.
    gc.freeze()
    gc.set_threshold(20_000)
