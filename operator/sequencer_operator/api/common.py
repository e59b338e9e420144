"""Fields that both resources share, and validation rules for the API server."""

import string
from decimal import Decimal
from enum import StrEnum
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field
from pydantic.alias_generators import to_camel

JsonObject = dict[str, Any]

QUANTITY = r"^[0-9]+(\.[0-9]+)?(m|k|M|G|T|Ki|Mi|Gi|Ti)?$"
"""Kubernetes quantities without exponents."""

INT_OR_STRING = "x-kubernetes-int-or-string"
Quantity = Annotated[
    str,
    Field(pattern=QUANTITY, max_length=20, json_schema_extra={INT_OR_STRING: True}),
    BeforeValidator(lambda found: str(found) if isinstance(found, int) else found),
]
"""A quantity as in a pod; `2` and `"2"` are equal."""

_FACTORS = {
    "m": Decimal("0.001"),
    **{unit: Decimal(1000) ** power for power, unit in enumerate(("", "k", "M", "G", "T", "P", "E"))},
    **{f"{unit}i": Decimal(1024) ** power for power, unit in enumerate("KMGTPE", 1)},
}

NAME = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"
"""Valid names of Kubernetes services."""

IS_KNOWN = "(has(self.status) && has(self.status.phase))"
"""Part of a rule: an operator has written the status. The default of the status has no phase."""


class Model(BaseModel):
    """Base of all resource fields: camel case in YAML, immutable in Python.

    Unknown fields are ignored, since a newer release may have defined them; the API server rejects misspelled ones.
    """

    model_config = ConfigDict(
        alias_generator=to_camel,
        populate_by_name=True,
        frozen=True,
        extra="ignore",
        use_attribute_docstrings=True,
    )


def amount_of(quantity: str) -> int:
    """Return the whole units of a quantity, such as the bytes of `1.5Gi`."""
    number = quantity.rstrip(string.ascii_letters)
    return int(Decimal(number) * _FACTORS[quantity[len(number) :]])


def rule(cel: str, message: str) -> dict[str, str]:
    """Build a validation rule. If the expression is false, the API server refuses the resource with `message`."""
    return {"rule": cel, "message": message}


def rules(*found: dict[str, str]) -> JsonObject:
    """Attach validation rules to a field, or to a model by `json_schema_extra`."""
    return {"x-kubernetes-validations": list(found)}


def immutable(why: str) -> JsonObject:
    """Build a rule for a field that cannot change after creation."""
    return rules(rule("self == oldSelf", why))


def name_rules() -> tuple[dict[str, str], ...]:
    """Build rules for resource names, from which the operator derives names of pods and Kubernetes services.

    Resources that an operator knows may be older than the second rule. They skip it, so that users can still change
    and delete them.
    """
    return (
        rule(
            "size(self.metadata.name) <= 40",
            "metadata.name must have at most 40 characters, since pod names are derived from it",
        ),
        rule(
            f"{IS_KNOWN} || self.metadata.name.matches('{NAME}')",
            "metadata.name must begin with a letter and contain only a-z, 0-9 and -, since Kubernetes services are "
            "named after it",
        ),
    )


class PullSecret(Model):
    """Secret with registry credentials, as in a pod."""

    name: Annotated[str, Field(min_length=1, max_length=253)]
    """Name of the Secret, in the namespace of this resource."""


class PullPolicy(StrEnum):
    """When the kubelet pulls the image."""

    IF_NOT_PRESENT = "IfNotPresent"
    ALWAYS = "Always"
    NEVER = "Never"


class DeletionPolicy(StrEnum):
    """What happens to the data when the resource is deleted."""

    RETAIN = "Retain"
    """Data, identity and credentials stay. Applying the same manifest again resumes the cluster."""
    DELETE = "Delete"
    """The operator deletes the data with the resource."""


class Toleration(Model):
    """Toleration of a node taint, as in a pod."""

    key: str | None = None
    """Taint key; with `operator: Exists`, an empty key matches every taint."""
    operator: Literal["Exists", "Equal"] = "Equal"
    """`Equal` compares the value; `Exists` matches any value."""
    value: str | None = None
    """Taint value."""
    effect: Literal["NoSchedule", "PreferNoSchedule", "NoExecute"] | None = None
    """Taint effect; empty matches every effect."""


class Resources(Model):
    """CPU and memory of each pod. Requests equal limits, so pods have QoS class Guaranteed."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "quantity(string(self.cpu)).compareTo(quantity('50m')) >= 0",
                "resources.cpu must be 50m or more",
            ),
            rule(
                "quantity(string(self.memory)).compareTo(quantity('128Mi')) >= 0",
                "resources.memory must be 128Mi or more",
            ),
        )
    )

    cpu: Quantity = "500m"
    """CPU cores. With the kubelet's `static` CPU policy, a whole number reserves exclusive cores."""
    memory: Quantity = "512Mi"
    """Memory, in bytes."""


SUMMARY_MAX = 256


class PerformanceStatus(Model):
    """Verdicts of the nodes on performance. A condition has their sentences."""

    summary: Annotated[str, Field(max_length=SUMMARY_MAX)]
    """`ok`, `unknown`, or each verdict with its handler, replica or member, such as `lagging(Auctions.bid)`."""
    observed_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    """Time of the figures in the condition's message. The operator renews them once a minute."""


class ConditionFacts(Model):
    """Values in the message of a condition."""

    member: int | None = None
    """Member to replace, with the reasons `NodeGone` and `ReplacementBlocked`."""
    version: int | None = None
    """Version that does not answer, with reasons such as `Stopped` and `Diverged`. With the reason `Secondary`, the
    version that has passed a drill."""
    start_seconds: int | None = None
    """With the reason `Secondary`: estimated time in which a replica loads its state, and catches up."""


class Condition(Model):
    """Condition, as in the Kubernetes API conventions."""

    type: Annotated[str, Field(max_length=64)]
    """Condition type, such as `Ready`."""
    status: Literal["True", "False", "Unknown"]
    """`True`, `False` or `Unknown`."""
    reason: Annotated[str, Field(max_length=128)]
    """Machine-readable reason, in one word."""
    message: Annotated[str, Field(max_length=2048)] = ""
    """Explanation, with the next step."""
    last_transition_time: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    """Time of the last change of `status`."""
    observed_generation: int = 0
    """Spec generation that this condition describes."""
    facts: ConditionFacts | None = None
    """Values in the message, for programs."""
