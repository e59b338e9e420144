"""Chooses the steps of a round, and divides the messages among them.

A step runs in short slices, which alternate with those of all other steps. So each number in flight meets small and
large states, and a fast and a slow host. Otherwise such changes would pass for contention.
"""

import math
import random
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from sequencer.capacity._figures import Measured
from sequencer.capacity._law import POINTS_MIN
from sequencer.capacity._values import WINDOW_MIN
from sequencer.errors import ConfigError

_ROUND_TRIPS_MIN: Final = 3
"""In the first round trip of a slice, the messages meet an idle service. The later ones must outweigh it."""
_SLICE_S: Final = 0.05
_MESSAGES_MAX: Final = 200_000
"""For one step. It bounds the memory, and the time for generating messages."""
_HEADROOM: Final = 2
_TRIAL_PART: Final = 0.1
"""Duration of a step of the trial, as a part of a measured one."""


class Stretch(NamedTuple):
    """A step or a slice. It sends for `seconds`, but between `least` and `most` messages."""

    in_flight: int
    seconds: float
    least: int
    most: int


class Plan(NamedTuple):
    """The steps of a round."""

    warmup: Stretch
    steps: list[Stretch]

    @property
    def messages(self) -> int:
        """Largest number of messages of the round."""
        return self.warmup.most + sum(one.most for one in self.steps)

    def slices(self, turn: float) -> list[Stretch]:
        """Return the slices of all steps, each step's spread evenly. `turn`, from 0 to 1, rotates their order."""
        placed = []
        shuffled = random.Random(0).sample(self.steps, len(self.steps))  # noqa: S311  # not a secret
        for index, step in enumerate(shuffled):
            count = max(1, min(round(step.seconds / _SLICE_S), step.most // (_HEADROOM * step.least)))
            piece = step._replace(seconds=step.seconds / count, most=step.most // count)
            phase = (index / len(shuffled) + turn) % 1
            placed += [((one + phase) / count, piece) for one in range(count)]
        return [piece for _, piece in sorted(placed)]


def try_out(
    measure: Callable[[Stretch], Measured], counts: Sequence[int], seconds: float, messages: int
) -> dict[int, float]:
    """Measure rough rates, up to the number in flight from which more would only wait. `messages` limits their sum."""
    rates: dict[int, float] = {}
    for n in counts:
        most = n + (messages - sum(counts)) // len(counts)
        measured = measure(Stretch(n, seconds * _TRIAL_PART, n, most))
        # A pause of the host must not end the range.
        rates[n] = max([measured.messages / measured.seconds, *rates.values()])
        if n >= WINDOW_MIN and n / rates[n] > seconds * _TRIAL_PART and rates[n] < 2 * rates[n // 8]:
            break
    return rates


def plan_steps(rates: Mapping[int, float], seconds: float, available: float = math.inf) -> Plan:
    """Plan one step for each rough rate. If the messages do not suffice, the steps get shorter, and then fewer.

    Args:
        rates: Messages per second, by rising number of messages in flight; at least five.

    Raises:
        ConfigError: The messages do not suffice for five steps.
    """

    def stretch(in_flight: int, seconds: float) -> Stretch:
        least, most = _ROUND_TRIPS_MIN * in_flight, int(rates[in_flight] * seconds * _HEADROOM)
        return Stretch(in_flight, seconds, least, max(least, min(most, _MESSAGES_MAX)))

    wanted = [stretch(list(rates)[2], seconds / 4), *(stretch(one, seconds) for one in rates)]
    while (least := sum(one.least for one in wanted)) > available:
        if len(wanted) <= 1 + POINTS_MIN:
            raise ConfigError(
                f"A sweep needs at least {least} messages, but there are only {available}. Supply more, or send them "
                "again with --repeat if the service treats a repeated message like a new one.",
                path="messages",
            )
        wanted.pop()
    part = min(1, (available - least) / max(1, sum(one.most for one in wanted) - least))
    warmup, *steps = (one._replace(most=one.least + int((one.most - one.least) * part)) for one in wanted)
    return Plan(warmup, steps)
