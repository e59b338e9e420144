"""Random numbers of state machines: their sequence must never change, because replays of recorded logs depend on it.

The expected numbers are the published test vector of SplitMix64 for seed 1234567.
"""

import pytest
from sequencer.state_machine import Random
from support.expected import expect_error


def test_the_stream_is_that_of_the_published_generator() -> None:
    random = Random(1234567)
    assert [random.bits() for _ in range(5)] == [
        6457827717110365317,
        3203168211198807973,
        9817491932198370423,
        4593380528125082431,
        16408922859458223821,
    ]


def test_how_numbers_are_used_is_fixed() -> None:
    random = Random.of(7, "Matching")
    found = (
        [random.below(10) for _ in range(8)],
        [random.between(-1, 1) for _ in range(5)],
        random.random(),
        random.choice("abcdef"),
    )
    items = list(range(6))
    random.shuffle(items)
    assert (found, items) == EXPECTED


def test_machines_and_services_have_streams_of_their_own() -> None:
    streams = [Random.of(1, "A"), Random.of(1, "B"), Random.of(2, "A")]
    assert len({stream.bits() for stream in streams}) == 3


def test_numbers_below_a_limit_reach_all_and_none_beyond() -> None:
    random = Random(1)
    assert {random.below(5) for _ in range(200)} == set(range(5))
    assert 0 <= random.below(2**64) < 2**64
    assert all(0.0 <= random.random() < 1.0 for _ in range(100))


@pytest.mark.parametrize("limit", [0, -1, 2**64 + 1])
def test_a_limit_has_bounds(limit: int) -> None:
    with expect_error(ValueError, numbers=True):
        Random(1).below(limit)


EXPECTED = (([3, 6, 5, 6, 0, 3, 8, 1], [0, 1, 1, -1, 0], 0.38060520000595177, "a"), [3, 4, 0, 2, 1, 5])
