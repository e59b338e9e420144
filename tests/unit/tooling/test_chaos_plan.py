"""The faults of the chaos suite depend only on the seed, and each run includes the mandatory ones.

Input: seeds; no process runs.
"""

from pathlib import Path

import pytest
from chaos.plan import (
    ALWAYS,
    CALM_S,
    EVERYBODY,
    NODES,
    Fault,
    Kind,
    make_plan,
    may_interrupt,
    seed_of_commit,
)

SEEDS = range(200)
SECONDS = 120.0


def test_a_seed_gives_the_same_faults_again_and_another_one_gives_others() -> None:
    assert make_plan(7, SECONDS) == make_plan(7, SECONDS)
    assert make_plan(7, SECONDS) != make_plan(8, SECONDS)


@pytest.mark.parametrize("seed", SEEDS)
def test_each_run_has_what_every_run_must_have_and_ends_in_time(seed: int) -> None:
    rounds = make_plan(seed, SECONDS)
    assert set(ALWAYS) <= set(rounds)
    assert len(rounds) > len(ALWAYS)
    assert sum(max(fault.end_s for fault in faults) + CALM_S for faults in rounds) <= SECONDS
    for faults in rounds:
        assert len({(fault.kind, fault.target) for fault in faults}) == len(faults)
        assert all(fault.target in NODES for fault in faults if fault.kind is Kind.FULL_DISK)


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        ([(Kind.KILL, "leader"), (Kind.PAUSE, "risk 0"), (Kind.OUTAGE, "gateway east")], False),
        ([(Kind.KILL, "leader"), (Kind.OUTAGE, "leader")], False),
        ([(Kind.KILL, "leader"), (Kind.OUTAGE, "follower 2")], True),
        ([(Kind.PAUSE, "matching 1"), (Kind.OUTAGE, "matching 0")], True),
        ([(Kind.PAUSE, "gateway west"), (Kind.KILL, "gateway east")], True),
        ([(Kind.OUTAGE, EVERYBODY)], True),
        ([(Kind.FULL_DISK, "follower 1")], True),
    ],
)
def test_only_what_leaves_too_few_may_interrupt(faults: list[tuple[Kind, str]], expected: bool) -> None:
    assert may_interrupt(tuple(Fault(kind, target, 0.0, 1.0) for kind, target in faults)) == expected


def test_a_directory_without_a_repository_has_a_seed_too(tmp_path: Path) -> None:
    assert seed_of_commit(tmp_path) == 1
