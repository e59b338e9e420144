"""The condition `ZoneRedundant`: whether each commit has a voter, and each program a pod, outside of any one zone.

Invariant: the condition is not true from before a change of the voters may give a zone the majority, until that change
has ended. The record names a joining or leaving member before the log does, and both outcomes count.
"""

from collections.abc import Iterator

from sequencer_operator.api.cluster import Durability
from sequencer_operator.api.common import ConditionFacts
from sequencer_operator.plan.cluster.health import Health, roster
from sequencer_operator.plan.cluster.placement import is_zone_redundant, zone_of
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.steps import Step

_CONDITION = "ZoneRedundant"


def zone_claims(facts: ClusterFacts, identity: Identity, health: Health) -> Iterator[Claim]:
    """Judge the zones of the voters, if the resource asks for redundancy."""
    if is_zone_redundant(facts.spec):
        yield _judge(facts, identity, health)


def _judge(facts: ClusterFacts, identity: Identity, health: Health) -> Claim:
    zones = {one.id: zone_of(facts, one) for one in identity.members}
    newest = max(facts.nodes.values(), key=lambda node: node.commit, default=None)
    listed = roster(facts) or ({} if newest is None else newest.members)
    voters = {member for member, votes in listed.items() if votes}
    if not voters or not voters <= zones.keys():
        return Claim(
            _CONDITION, None, "VotersUnknown", "No member reports the recorded voters: see condition Ready."
        )
    # fault: joining-member-has-no-zone/1
    staying = voters - {one.id for one in identity.members if one.is_leaving}
    has_half = False
    for zone in sorted(set(zones.values()) - {""}):
        # fault: joining-member-has-no-zone/2
        inside = {member for member, its in zones.items() if its == zone}
        outside = staying - inside
        has_half |= len(inside) == len(outside)
        if len(inside) <= len(outside):
            continue
        risk = "a majority of the voters, so acknowledged messages may be lost with that zone"
        if staying != zones.keys() or len(zones) != facts.spec.replicas:
            text = f"Until the members have changed, zone {zone} may have {risk}. See condition Ready."
            return Claim(_CONDITION, False, "MembersChanging", text)
        if len(zones) == 1:
            return Claim(
                _CONDITION, False, "ZoneHasMajority", f"Zone {zone} has {risk}. Raise spec.replicas."
            )
        member = max(inside, key=lambda one: (one not in health.healthy, one))
        step = Step("To move a member to another zone", "replace", (str(member),))
        text = f"Zone {zone} has {risk}. {step.render(facts.place)}"
        return Claim(_CONDITION, False, "ZoneHasMajority", text, ConditionFacts(member=member))
    # fault: unknown-zone-counts-as-another
    if unknown := [member for member, zone in zones.items() if not zone]:
        text = (
            f"Member {unknown[0]} has no Kubernetes node with the label {facts.spec.placement.zone_key}. Label its "
            "node, or see condition Ready if it has none."
        )
        return Claim(_CONDITION, None, "ZonesUnknown", text)
    if has_half and facts.spec.log.durability is not Durability.FSYNC:
        text = (
            "One zone has half of the voters, and the disks of the others may lack acknowledged messages. Use five "
            "members in three zones, or a cluster with log.durability Fsync."
        )
        return Claim(_CONDITION, False, "NotDurable", text)
    zone_by_node = {one.name: one.labels.get(facts.spec.placement.zone_key) for one in facts.kube_nodes}
    for program, nodes in sorted(facts.programs.items()):
        if len({zone_by_node.get(node) for node in nodes} - {None}) < 2:
            text = (
                f"No zone has a majority of the voters, but {program} has no pods in two zones. Give it two or more "
                "replicas and room in another zone, and then delete one of its pods."
            )
            return Claim(_CONDITION, False, "ProgramInOneZone", text)
    effect = (
        "stops without a zone that has half of them" if has_half else "has a majority without any one zone"
    )
    return Claim(_CONDITION, True, "Spread", f"No zone has a majority of the voters. The cluster {effect}.")
