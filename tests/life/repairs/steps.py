"""Draws the steps of a history. Any selection of them can be played."""

import random
from typing import NamedTuple

from support.machines.broker import FAILING, HALTING, REBATED, STRANGER, UNLUCKY

ACCOUNTS = ("ann", "bob", "cy", STRANGER)
_FAULTS = ("", "", "fails", "halts", "halts", "declines", "drifts")


class Setting(NamedTuple):
    """What stays the same during a history.

    Attributes:
        chains: Whether even small tables cross in front of the pause, if there is a store.
    """

    seed: int
    first_fee: int
    has_store: bool
    chains: bool


class Step(NamedTuple):
    """A method of `History`, and its arguments."""

    name: str
    arguments: tuple = ()

    def __str__(self):
        return " ".join(map(str, (self.name, *self.arguments)))


def plan(seed):
    """Return the setting and the steps of a seed."""
    draw = random.Random(seed)  # noqa: S311  # must be repeatable
    setting = Setting(seed, draw.choice((100, 100, 300)), draw.random() < 0.6, draw.random() < 0.5)
    steps = _life(draw)
    if seed % 7 == 3:
        # Chance alone seldom skips a timer.
        steps += [Step("trade", (STRANGER, 5000)), Step("release", (400, "halts")), Step("bill")]
        steps += [Step("wait", (2,)), Step("snapshot"), Step("repair", (None, ""))]
    for _ in range(draw.randint(1, 2)):
        steps += [Step("release", (draw.choice((100, 40, 400, 400)), draw.choice(_FAULTS))), *_life(draw)]
        for _ in range(draw.choice((0, 1, 1, 1, 2))):
            way = draw.choice((Step("roll_back"), Step("release", (100, "")), Step("release", (70, ""))))
            steps += [way, *_life(draw)]
        for _ in range(draw.choice((1, 1, 2))):
            meanwhile = draw.choice(("", "", "", "trades", "overdraws", "rebate", "kills", "restarts_node"))
            steps += [Step("repair", (draw.choice((None, None, None, 0, 1, 2, 3)), meanwhile)), *_life(draw)]
    return setting, steps


def _life(draw):
    """Return some steps without a switch."""

    def trade():
        cents = draw.choice((2000, 5000, 5000, REBATED, REBATED, FAILING, HALTING, UNLUCKY, -100))
        return Step("trade", (draw.choice(ACCOUNTS), cents))

    weights = {
        trade: 24,
        lambda: Step("withdraw", (draw.choice(ACCOUNTS), draw.choice((0, 1)))): 1,
        lambda: Step("repeat", (draw.randrange(1, 6),)): 4,
        lambda: Step("bill"): 4,
        lambda: Step("wait", (draw.choice((0.01, 0.11, 2)),)): 3,
        lambda: Step("restart", (draw.choice(("one", "all")), draw.random() < 0.5)): 2,
        lambda: Step("snapshot"): 1,
        lambda: Step("trim"): 1.5,
        lambda: Step("restore"): 1,
    }
    return [make() for make in draw.choices(list(weights), list(weights.values()), k=draw.randint(2, 7))]
