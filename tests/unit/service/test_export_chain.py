"""When a chain of exports ends."""

import pytest
from sequencer._records._switch_records import Exported, ExportPlace
from sequencer.service._switching._export_chain import PERIOD_S, ExportChain


def rehearse(chain, time_s):
    """Export at a log time, and return whether that began a new chain."""
    at = 10 * time_s
    record = Exported(request=at, replica=0, epoch=1, position=at, k=0, place=ExportPlace.STORE)
    parent, _ = chain.begin(record, 0, time_s * 10**9, {})
    assert chain.on_exported(record, at + 1, time_s) == (parent is None)
    return parent is None


@pytest.mark.parametrize("first_s", range(PERIOD_S, 2 * PERIOD_S, 70))
def test_a_chain_lives_for_five_to_twenty_minutes(first_s):
    chain = ExportChain()
    starts = [time_s for time_s in range(first_s, first_s + 3600, 10) if rehearse(chain, time_s)]
    assert starts[0] == first_s
    assert 300 <= starts[1] - first_s <= 1200
    assert starts[1:] == list(range(starts[1], first_s + 3600, PERIOD_S))


@pytest.mark.parametrize("joins_s", range(PERIOD_S, 2 * PERIOD_S, 70))
def test_a_replica_that_joins_a_chain_soon_ends_it_with_the_other_one(joins_s):
    old, new = ExportChain(), ExportChain()
    ends = {time_s for time_s in range(10, 5 * PERIOD_S, 10) if rehearse(old, time_s)}
    joined = {time_s for time_s in range(joins_s, 5 * PERIOD_S, 10) if rehearse(new, time_s)}
    assert {3 * PERIOD_S, 4 * PERIOD_S} <= ends & joined
