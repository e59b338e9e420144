"""Which services get a NetworkPolicy, and what it admits."""

from dataclasses import replace

import pytest
from sequencer_operator.api.service import ServiceKind, ServiceNetwork
from sequencer_operator.plan import plan_service
from sequencer_operator.plan.facts import Identity
from sequencer_operator.plan.service.network_policy import is_guarded
from unit.operator.test_plan_service import MACHINE, carried_out, settled, told

NEW = Identity(cluster="c", members=(), has_policies=True)
GATEWAY = {**MACHINE, "kind": ServiceKind.GATEWAY, "network": ServiceNetwork(port=8080)}
OWN = {"matchLabels": {"sequencer.dev/service": "risk"}}


@pytest.mark.parametrize(("spec", "ports"), [(MACHINE, [9464]), (GATEWAY, [9464, 8080])])
def test_others_reach_only_the_declared_ports(spec, ports):
    (action,) = plan_service(replace(settled(spec), identity=NEW, is_guarded=False))
    assert action.manifest["spec"] == {
        "podSelector": OWN,
        "policyTypes": ["Ingress"],
        "ingress": [
            {"from": [{"podSelector": OWN}]},
            {"ports": [{"port": port, "protocol": "TCP"} for port in ports]},
        ],
    }


def test_a_cluster_of_the_last_release_gets_none():
    assert plan_service(replace(settled(GATEWAY), is_guarded=False)) == []


def test_it_opens_nothing_that_another_policy_has_closed():
    facts = replace(settled(GATEWAY), identity=NEW)
    assert (
        plan_service(replace(facts, is_guarded=None)) == plan_service(replace(facts, is_guarded=True)) == []
    )
    facts = carried_out(facts, plan_service(replace(facts, is_guarded=False)))
    assert plan_service(replace(facts, is_guarded=None)) == []
    outdated = tuple(replace(pod, template="old") for pod in facts.pods)
    assert "delete risk-declared-ports" in told(plan_service(replace(facts, is_guarded=True, pods=outdated)))


def rule(key, operator, *values):
    return {"matchExpressions": [{"key": key, "operator": operator, "values": list(values)}]}


@pytest.mark.parametrize(
    ("selector", "selects"),
    [
        ({}, True),
        ({"matchLabels": {"team": "pay"}}, True),
        ({"matchLabels": {"team": "pay", "tier": "web"}}, False),
        (rule("team", "In", "pay", "shop"), True),
        (rule("tier", "In", "web"), False),
        (rule("team", "NotIn", "pay"), False),
        (rule("tier", "NotIn", "web"), True),
        (rule("team", "Exists"), True),
        (rule("team", "DoesNotExist"), False),
        (rule("tier", "DoesNotExist"), True),
    ],
)
def test_a_policy_counts_if_it_limits_connections_to_a_pod(selector, selects):
    pods = [{"metadata": {"labels": {"team": "pay"}}}]

    def policy(name, *types):
        return [{"metadata": {"name": name}, "spec": {"podSelector": selector, "policyTypes": list(types)}}]

    assert is_guarded(pods, policy("theirs", "Ingress", "Egress"), "risk") is selects
    assert is_guarded(pods, policy("theirs", "Egress"), "risk") is False
    assert is_guarded(pods, policy("risk-declared-ports", "Ingress"), "risk") is False
    assert is_guarded([], policy("theirs", "Ingress"), "risk") is None
