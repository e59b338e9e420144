"""Subtracting the pauses of a host from a wait."""

import pytest

from bench.host_profile import Span, without


@pytest.mark.parametrize(
    ("pauses", "left_s"),
    [([], 10), ([(1, 2), (25, 30)], 10), ([(13, 16), (12, 15)], 6), ([(5, 12), (19, 30)], 7), ([(0, 30)], 0)],
)
def test_each_paused_moment_is_subtracted_once(pauses: list[Span], left_s: float) -> None:
    assert without((10, 20), pauses) == left_s
