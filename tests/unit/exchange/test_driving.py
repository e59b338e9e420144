"""The schedule by which the example exchange kills its processes."""

import itertools

import pytest
from exchange.fault_driver import FOLLOWER, LEADER, seeded_kills
from exchange.processes import SERVICES


@pytest.mark.parametrize("count", [0, 1, 8])
def test_a_seed_decides_what_is_killed_and_leaves_room_to_overcome_it(count: int) -> None:
    targets = {f"{service} {number}" for service in SERVICES for number in (0, 1)} | {LEADER, FOLLOWER}
    seen = set()
    for seed in range(50):
        kills = seeded_kills(seed, count)
        assert kills == seeded_kills(seed, count)
        parts = [part for part, _ in kills]
        assert all(0.1 <= part <= 0.9 for part in parts)
        assert all(after - before >= 0.4 / count for before, after in itertools.pairwise(parts))
        seen |= {target for _, target in kills}
    assert seen == (targets if count else set())
