"""Volumes grow to the size in the resource. Input: facts from `operator_world`; only the planner is real."""

from dataclasses import replace

import pytest
from sequencer_operator.plan import plan_cluster
from support.operator.actions import words
from support.operator.world import settled, spec


@pytest.mark.parametrize(
    ("size", "grown"), [("512Mi", []), ("1Gi", []), ("1.5Gi", [1]), ("2G", [1, 2]), ("1T", [1, 2, 3])]
)
def test_only_smaller_volumes_of_members_grow_and_nothing_restarts(size: str, grown: list[int]) -> None:
    world = settled(storage={"type": "Claim", "size": "1Gi"})
    world.spec = spec(storage={"type": "Claim", "size": size})
    sizes = {1: "1Gi", 2: "1536Mi", 3: "2e9", 9: "1Mi"}
    facts = replace(world.facts(), claims={f"data-main-{member}-0": one for member, one in sizes.items()})
    assert list(map(words, plan_cluster(facts))) == [
        f"patch data-main-{member}-0: Changed" for member in grown
    ]
