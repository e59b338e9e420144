"""What the StatefulSet of one version records about its replicas, and the arguments that follow from it.

The annotations of a StatefulSet record what it was created from, so that later changes of the resource, which concern
the next version, restart no replica. They never decide which version answers, or which one a rollback returns to.
"""

import json
from typing import Final

from pydantic import ValidationError

from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.service import ExpectedDifference, OutsideGate, StateMachineServiceSpec
from sequencer_operator.plan.containers import own_container
from sequencer_operator.plan.names import CODE_ANNOTATION, PREVIOUS_ANNOTATION
from sequencer_operator.plan.service_facts import Lane, ServiceFacts

_SHARED: Final = {
    *("cluster_ref", "kind", "agree", "state", "config", "network", "pod", "start", "starts_with"),
    *("replicas", "resources", "restart", "canary", "paused", "deletion_policy"),
}
"""Fields of the spec that apply to all versions. The others belong to the version that the resource names."""
_CODE_BYTES_MAX: Final = 64 << 10
"""All annotations of an object may have 256 KiB together."""


def code_fields(spec: StateMachineServiceSpec) -> JsonObject:
    """Return the fields of a spec that belong to its version."""
    return spec.model_dump(mode="json", by_alias=True, exclude=_SHARED)


def with_code(spec: StateMachineServiceSpec, code: JsonObject) -> StateMachineServiceSpec:
    """Return a spec with the fields of another version."""
    # A field that the record lacks did not exist when it was written, so that version has its default.
    shared = spec.model_dump(mode="json", by_alias=True, include=_SHARED)
    return StateMachineServiceSpec.model_validate(shared | code)


def write_code(spec: StateMachineServiceSpec) -> str:
    """Encode the fields that belong to the version, for the annotation; empty if they are too long."""
    text = json.dumps(code_fields(spec), sort_keys=True)
    return text if len(text) <= _CODE_BYTES_MAX else ""


def read_code(found: JsonObject, spec: StateMachineServiceSpec) -> JsonObject | None:
    """Read the fields of its version from a StatefulSet; None if it has no valid record."""
    try:
        code = json.loads((found["metadata"].get("annotations") or {}).get(CODE_ANNOTATION, ""))
        return code_fields(with_code(spec, code))
    except ValueError, TypeError, ValidationError:
        return None


def expected_arguments(expected: list[ExpectedDifference]) -> tuple[str, ...]:
    """Return the declared differences as `sequencer service` expects them."""
    return tuple(f"{one.message}{'.' if one.field else ''}{one.field}={one.reason}" for one in expected)


def gate_arguments(gates: list[OutsideGate]) -> tuple[str, ...]:
    """Return the other systems that must allow a promotion as `sequencer service` expects them."""
    return tuple(f"{one.name}={one.url} {one.query}".rstrip() for one in gates)


def write_lane(lane: Lane) -> str:
    """Encode what cannot be derived from the resource later, for the annotation."""
    # The text is part of the template's hash. So it keeps its first form, and later keys appear only if they are set.
    record = {"previous": [], "expected": list(lane.expected)}
    later = {"gates": list(lane.gates), "start": lane.start, "inProcess": lane.is_in_process}
    return json.dumps(record | {key: value for key, value in later.items() if value}, sort_keys=True)


def read_lane(found: JsonObject, service: str) -> Lane:
    """Read the lane of an existing StatefulSet."""
    metadata, spec = found["metadata"], found.get("spec", {})
    record = json.loads((metadata.get("annotations") or {}).get(PREVIOUS_ANNOTATION, "{}"))
    return Lane(
        name="" if metadata["name"] == service else metadata["name"],
        first_replica=int((spec.get("ordinals") or {}).get("start", 0)),
        start=record.get("start", ""),
        is_in_process=record.get("inProcess", False),
        expected=tuple(record.get("expected", ())),
        gates=tuple(record.get("gates", ())),
    )


def version_of(found: JsonObject) -> tuple[int, str, tuple[str, ...]] | None:
    """Return version, image and entrypoints of the replicas of a StatefulSet; None for a gateway."""
    container = own_container(found.get("spec", {}).get("template", {}))
    command = [str(one) for one in container.get("command") or ()]
    if command[1:3] != ["service", "run"] or "--version" not in command:
        return None
    entrypoints = tuple(command[3 : command.index("--name")])
    return int(command[command.index("--version") + 1]), str(container["image"]), entrypoints


def version_arguments(facts: ServiceFacts) -> list[str]:
    """Return the arguments for a canary: to wait for the state, expected differences, and gates."""
    line = ["--standby"] if facts.lane.start else []
    for text in facts.lane.expected:
        line += ["--expect", text]
    for text in facts.lane.gates:
        line += ["--gate", text]
    return line
