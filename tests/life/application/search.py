"""Plays the seeds of histories of the application."""

import functools
import inspect
from unittest import mock

from life import search
from life.application.history import History
from life.application.steps import plan

_source_of = functools.cache(inspect.getsource)
"""Each program reads the source of its base classes when it starts, which would take a fifth of a history."""


def play_steps(setting, steps, *, tells=False):
    """Play any steps."""
    with mock.patch.object(inspect, "getsource", _source_of):
        return search.play_steps(setting, steps, tells=tells, make=History)


def play(seed, kept=None, *, tells=False):
    """Play the history of a seed, or some of its steps."""
    setting, steps = plan(seed)
    kept = tuple(range(len(steps))) if kept is None else tuple(kept)
    return play_steps(setting, [steps[index] for index in kept], tells=tells)._replace(kept=kept)


shrink = functools.partial(search.shrink, tries=60, play=play)
