"""Builds the NetworkPolicy of a service, which admits others only to the ports that its resource declares.

Policies only ever allow, and Kubernetes adds them up. Invariant: the operator has none for pods that another policy
guards, since it would open what that one has closed. So it waits for the first pod, whose labels decide that.
"""

from collections.abc import Sequence

from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.names import SERVICE_LABEL
from sequencer_operator.plan.service.command import METRICS_PORT
from sequencer_operator.plan.service_facts import ServiceFacts

KIND = "NetworkPolicy"


def policy_name(service: str) -> str:
    """Return the name of a service's policy. It is not that of the service, which users give to their own."""
    return f"{service}-declared-ports"


def policy_spec(facts: ServiceFacts) -> JsonObject | None:
    """Build the spec of the policy; None if the service gets none."""
    is_there = (KIND, policy_name(facts.owner.name)) in facts.objects
    may_create = facts.is_guarded is not None and facts.identity is not None and facts.identity.has_policies
    if facts.is_guarded or not (is_there or may_create):
        return None
    own = {"matchLabels": {SERVICE_LABEL: facts.owner.name}}
    ports = [METRICS_PORT, *(() if facts.spec.network is None else (facts.spec.network.port,))]
    return {
        "podSelector": own,
        "policyTypes": ["Ingress"],
        "ingress": [
            {"from": [{"podSelector": own}]},
            {"ports": [{"port": port, "protocol": "TCP"} for port in ports]},
        ],
    }


def is_guarded(pods: Sequence[JsonObject], policies: Sequence[JsonObject], service: str) -> bool | None:
    """Return whether a policy of somebody else limits the connections to one of the pods; None without pods."""
    selectors = [
        one["spec"].get("podSelector") or {}
        for one in policies
        if one["metadata"]["name"] != policy_name(service)
        and "Ingress" in (one["spec"].get("policyTypes") or ["Ingress"])
    ]
    labels = [pod["metadata"]["labels"] for pod in pods]
    return any(_selects(selector, one) for selector in selectors for one in labels) if pods else None


def _selects(selector: JsonObject, labels: dict[str, str]) -> bool:
    def holds(rule: JsonObject) -> bool:
        is_in = labels.get(rule["key"]) in rule["values"] if rule.get("values") else rule["key"] in labels
        return is_in == (rule["operator"] in ("In", "Exists"))

    has_labels = (selector.get("matchLabels") or {}).items() <= labels.items()
    return has_labels and all(map(holds, selector.get("matchExpressions") or ()))
