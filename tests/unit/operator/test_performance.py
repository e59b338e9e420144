"""The conditions `KeepingUp` and `DisksAndClockOk`.

Input: statuses of nodes, encoded by the node's own types. Output: the statuses of the resources, and their plans.
"""

from dataclasses import replace
from datetime import timedelta

import msgspec
import pytest
from sequencer.node.status import NodeStatus
from sequencer_operator.node_answers import node_facts
from sequencer_operator.plan import judge_cluster, judge_service, plan_cluster, plan_service
from sequencer_operator.plan.conditions import is_problem, transitions
from sequencer_operator.plan.performance import REFRESH_S
from support.expected import expect
from support.operator.versions import LOG, OLD, facts_of, pods_of, service_set, set_of
from support.operator.world import settled
from support.verdicts import CLOCK, SLOWING, disk, figures, judged, slowing, well


def performance(tree):
    served = msgspec.json.encode(msgspec.convert(tree, NodeStatus))
    return node_facts(msgspec.json.decode(served)).performance


def service(tree, before=None, after_s=0.0, **changes):
    """Return the facts of the ready service `auctions`, some time after the round `before`."""
    built = service_set(facts_of(OLD))
    facts = facts_of(
        OLD, set=set_of(built), pods=pods_of(built), leader=1, log=replace(LOG, id=7, name="auctions")
    )
    if before is not None:
        facts = replace(facts, status=judge_service(before), now=before.now + timedelta(seconds=after_s))
    return replace(facts, performance=performance(tree), **changes)


def condition(status, name="KeepingUp"):
    return next(one for one in status.conditions if one.type == name)


REPLICA = SLOWING | {"kind": "slow_replica", "replica": 0, "handler": ""}
NO_SAMPLES = judged([], [figures(7, "auctions", "unknown", why_unknown="No replica sends samples.")])


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        (service(well()), ("True", "Ok", "ok")),
        (service(slowing()), ("False", "SlowingHandler", "slowing_handler(Auctions.bid)")),
        (service(slowing(), log=replace(LOG, id=9, name="quiet")), ("True", "Ok", "ok")),
        (
            service(judged([SLOWING, REPLICA, disk(1)])),
            ("False", "SlowingHandler", "slowing_handler(Auctions.bid),slow_replica(0)"),
        ),
        (service(slowing(kind="added_later")), ("False", "AddedLater", "added_later(Auctions.bid)")),
        (service(NO_SAMPLES), ("Unknown", "NoSamples", "unknown")),
        (service(judged()), ("Unknown", "NoSamples", "unknown")),
        (service(judged(performance=None)), ("Unknown", "NoVerdicts", "unknown")),
        (service(slowing(), leader=None, log=None), ("Unknown", "NoLeader", "unknown")),
    ],
)
def test_the_condition_and_the_column_of_a_service(facts, expected):
    status = judge_service(facts)
    found = condition(status)
    assert (found.status, found.reason, status.performance.summary) == expected
    assert is_problem(found) == (found.status == "False")


def test_the_message_has_the_sentence_and_advice_for_kubernetes():
    message = condition(judge_service(service(slowing()))).message
    assert message.startswith(SLOWING["text"])
    expect(message.removeprefix(SLOWING["text"]))


def test_new_figures_cause_a_write_once_a_minute_and_a_new_verdict_at_once():
    first, later = service(slowing()), slowing(text="Now 50 ms.")
    assert judge_service(service(later, first, REFRESH_S - 1)) == judge_service(first)
    assert condition(judge_service(service(later, first, REFRESH_S))).message.startswith("Now 50 ms.")
    for other in (slowing(text="Other.", handler="Auctions.close"), slowing(text="Other.", kind="lagging")):
        assert condition(judge_service(service(other, first, 1))).message.startswith("Other.")
    idle = service(well())
    assert judge_service(service(well(), idle, 10 * REFRESH_S)) == judge_service(idle)


def test_only_the_beginning_and_the_end_of_a_verdict_cause_events():
    facts, events = service(judged()), []
    for tree in (well(), judged(), well(), slowing(), slowing(text="Now 50 ms."), well()):
        facts = service(tree, facts, 2 * REFRESH_S)
        events += [
            one.status for one in transitions(facts.status.conditions, judge_service(facts).conditions)
        ]
    assert events == ["False", "True"]


def test_a_verdict_changes_neither_the_readiness_nor_the_plan_of_a_service():
    stuck = service(slowing(kind="stuck"))
    assert judge_service(stuck).phase == "Ready"
    assert plan_service(stuck) == plan_service(service(well()))


def test_the_condition_of_a_cluster():
    facts = settled().facts()
    leader = judge_cluster(facts).leader
    other = min(facts.nodes.keys() - {leader})

    def look(**trees):
        given = {leader: trees.get("leader", well()), other: trees.get("other", well())}
        nodes = {
            number: replace(node, performance=performance(given.get(number, well())))
            for number, node in facts.nodes.items()
            if given.get(number, True)
        }
        seen = replace(facts, nodes=nodes)
        status = judge_cluster(seen)
        if len(nodes) == len(facts.nodes):
            assert (status.phase, plan_cluster(seen)) == ("Ready", [])
        found = condition(status, "DisksAndClockOk")
        return found.status, found.reason, status.performance.summary

    assert look(leader=slowing()) == ("True", "Ok", "ok")
    assert look(other=judged([disk(other)])) == ("False", "DiskFilling", f"disk_filling({other})")
    assert look(leader=judged([CLOCK]), other=None) == ("False", "ClockOff", "clock_off")
    # A leader that was replaced may not have noticed it.
    assert look(other=judged([CLOCK])) == ("True", "Ok", "ok")
    assert look(other=None) == ("Unknown", "NoStatus", "unknown")
    assert look(other=judged(performance=None)) == ("Unknown", "NoVerdicts", "unknown")
