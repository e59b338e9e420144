"""Keeps the arguments, variables and mounts of the versions that the operator may have to start without a manifest.

The log names only the image of a version: its text is short, and every reader of the log sees it. So the status has
these fields for the version that answers, and for the one that a rollback returns to.
"""

import json

from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.service import StateMachineServiceSpec, VersionInputs
from sequencer_operator.plan.service.images import LoggedImage, read_image
from sequencer_operator.plan.service_facts import ServiceFacts


def inputs_of(spec: StateMachineServiceSpec) -> JsonObject:
    """Return the fields that the code of a version reads, as a manifest would have them."""
    fields = spec.model_dump(mode="json", by_alias=True, exclude_defaults=True)
    return {name: fields.get(name, []) for name in ("args", "env", "envFrom", "mounts")}


def judge_inputs(facts: ServiceFacts, active: ServiceFacts | None) -> list[VersionInputs] | None:
    """Return the records for the status.

    Args:
        active: Facts of the version that answers, if they are known.
    """
    if facts.log is None or active is None or active.set is None or active.is_fixed:
        return facts.status.inputs
    spec, last = active.spec, facts.log.last_switch
    logged = read_image(facts.log.image)
    if logged is not None and not logged.is_of(spec) and _records(facts, spec.version, logged):
        # The new image has not been accepted yet, so the previous one may have to return.
        return facts.status.inputs
    before = [
        one for one in facts.status.inputs or () if last and one.version == last.continues != spec.version
    ]
    return [
        *before,
        VersionInputs(version=spec.version, image=spec.image, fields=json.dumps(inputs_of(spec))),
    ]


def _records(facts: ServiceFacts, version: int, logged: LoggedImage) -> list[VersionInputs]:
    return [one for one in facts.status.inputs or () if (one.version, one.image) == (version, logged.image)]


def logged_spec(facts: ServiceFacts, version: int, logged: LoggedImage) -> StateMachineServiceSpec:
    """Return the spec of a version that the log names. Without a record, its inputs are those in the resource."""
    inputs: JsonObject = next((json.loads(one.fields) for one in _records(facts, version, logged)), {})
    fields = facts.spec.model_dump(mode="json", by_alias=True) | inputs
    return StateMachineServiceSpec.model_validate(fields).model_copy(
        update={"version": version, **logged.fields()}
    )
