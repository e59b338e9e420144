"""Lets the volumes of the members grow to `spec.storage.size`, without a restart."""

import string
from decimal import Decimal

from sequencer_operator.plan.actions import Action, PatchObject, Reason
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.names import claim_name

_FACTORS = {
    "m": Decimal("0.001"),
    **{unit: Decimal(1000) ** power for power, unit in enumerate(("", "k", "M", "G", "T", "P", "E"))},
    **{f"{unit}i": Decimal(1024) ** power for power, unit in enumerate("KMGTPE", 1)},
}


def plan_volumes(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Raise the size of each claim that is too small. Claims of former members stay as they are."""
    size = facts.spec.storage.size
    if size is None:
        return []
    names = [claim_name(facts.owner.name, member.id) for member in identity.everyone]
    body = {"spec": {"resources": {"requests": {"storage": size}}}}
    return [
        PatchObject(kind="PersistentVolumeClaim", name=name, body=body, reason=Reason.CHANGED)
        for name in names
        if _bytes(facts.claims.get(name, size)) < _bytes(size)
    ]


def _bytes(quantity: str) -> Decimal:
    number = quantity.rstrip(string.ascii_letters)
    return Decimal(number) * _FACTORS[quantity[len(number) :]]
