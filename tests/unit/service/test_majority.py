"""The count of the replicas that agree with the log. Input: any answers of the leader. No cluster runs."""

from types import SimpleNamespace

from hypothesis import example, given
from hypothesis import strategies as st
from sequencer.service._majority import PATIENCE_S, Majority
from sequencer.state_machine import Diverged, Divergence

OWN, EPOCH = 1, 2
NUMBERS = st.sampled_from([1, 2, 3, 4, 5, 63])
OTHERS = st.lists(st.tuples(NUMBERS, st.sampled_from([1, EPOCH, EPOCH]), st.sets(NUMBERS)), max_size=6)


def count(replicas, reporters, reply, *, agrees=True):
    """Return a replica's `Majority` after one reply of the leader, and the reports."""
    leader = SimpleNamespace(send=lambda on_reply, *_, **__: on_reply(reply, 0.0))
    majority = Majority(leader, SimpleNamespace(replica=OWN, replicas=replicas, service=9))
    reported = {one: Divergence(EPOCH, 1, 80, one, Diverged.OUTPUT, 3, 4) for one in reporters}
    majority.outvotes = set(reported.values()) if agrees else set()
    majority.ask(reported, 800, 0.0)
    return majority, reported


@given(st.integers(0, 5), st.sets(NUMBERS, min_size=1, max_size=3), st.booleans(), OTHERS)
@example(3, {2}, True, [(3, EPOCH, {2})])
@example(3, {2}, True, [(OWN, EPOCH, {2})])
@example(2, {2}, True, [(63, EPOCH, {2})])
@example(4, {2}, True, [(3, EPOCH, {2}), (3, EPOCH, {2})])
@example(5, {2, 3}, True, [(4, EPOCH, {2, 3}), (5, EPOCH, {2})])
def test_only_more_than_half_that_have_checked_each_report_outvote_them(replicas, reporters, agrees, others):
    reply = {"replicas": [{"replica": one, "epoch": at, "outvotes": list(seen)} for one, at, seen in others]}
    majority, reported = count(replicas, reporters, reply, agrees=agrees)
    agreeing = {one for one, at, seen in others if one != OWN and at == EPOCH and reporters <= seen}
    assert majority.has_outvoted(reported) == (len(agreeing) + agrees > replicas / 2 > len(reporters))


def test_a_leader_that_lacks_the_lookup_confirms_nothing():
    majority, reported = count(3, {2}, {"refusal": "unknown_topic"})
    assert not majority.has_outvoted(reported)
    assert (majority.is_awaited(reported, 0.0), majority.is_awaited(reported, PATIENCE_S)) == (True, False)
