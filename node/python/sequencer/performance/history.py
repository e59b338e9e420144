"""Keeps the looks of a node for a day. Older ones are further apart, so that at most about 300 remain."""

import math
from collections.abc import Sequence
from typing import Final

from sequencer.performance.samples import Look

_SPACING_S: Final = ((60.0, 0.0), (900.0, 9.5), (3600.0, 59.0), (86_400.0, 890.0))
"""Up to each age, the least time between two looks."""


def with_look(looks: Sequence[Look], look: Look) -> tuple[Look, ...]:
    """Return the history with one more look, oldest first."""
    kept: list[Look] = []
    last_s, tiers = -math.inf, [*_SPACING_S, (math.inf, math.inf)]
    for one in looks:
        while len(tiers) > 1 and look.at_s - one.at_s <= tiers[-2][0]:
            tiers.pop()
        if (spacing_s := tiers[-1][1]) < math.inf and one.at_s - last_s >= spacing_s:
            kept.append(one)
            last_s = one.at_s
    return (*kept, look)
