"""Replicas of several versions of a service: one StatefulSet per version, with the code of earlier versions.

A new version continues the state of the active one, so its replicas need the code of that version too. An init
container of the previous image copies it into the pod. The annotation of a StatefulSet records what it was created
from, so that later changes of the resource, which concern the next version, restart no replica.
"""

import json
from dataclasses import replace
from typing import Final

from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.service import ExpectedDifference, OutsideGate, StateMachineServiceSpec
from sequencer_operator.plan.facts import Lane, OtherVersion, PreviousVersion, ServiceFacts
from sequencer_operator.plan.names import PREVIOUS_ANNOTATION
from sequencer_operator.plan.pod_parts import amounts, locked_down

CODE_PATH: Final = "/previous"
REPLICAS_MAX: Final = 64
"""Largest number of replicas of a version; the numbers of the next version begin behind them."""

_COPY: Final = """
import importlib.util, os, pathlib, shutil, sys
sys.path.insert(0, os.getcwd())
target, *names = sys.argv[1:]
for top in dict.fromkeys(name.partition(":")[0].partition(".")[0] for name in names):
    spec = importlib.util.find_spec(top)
    if spec is None:
        sys.exit(f"the image has no module {top}")
    places = list(spec.submodule_search_locations or ())
    base = pathlib.Path(places[0] if places else spec.origin).parent
    if "site-packages" in base.parts or "dist-packages" in base.parts:
        found = [base / top] if places else [pathlib.Path(spec.origin)]
    else:
        found = [*base.glob("*.py"), *(path.parent for path in base.glob("*/__init__.py"))]
    for path in found:
        copy = shutil.copytree if path.is_dir() else shutil.copy
        more = {"dirs_exist_ok": True} if path.is_dir() else {}
        copy(path, pathlib.Path(target) / path.name, **more)
"""
"""Copies the modules of the entrypoints, with everything beside them unless they are installed packages."""


def active_version(facts: ServiceFacts) -> OtherVersion | None:
    """Return the version that answers if it is not the one in the resource."""
    if facts.log is None or facts.log.runner == facts.spec.version:
        return None
    return next((one for one in facts.others if one.version == facts.log.runner), None)


def serving(facts: ServiceFacts) -> ServiceFacts | None:
    """Return the facts of the version whose replicas answer; None if it is unknown, or has no StatefulSet."""
    if (active := active_version(facts)) is not None:
        return as_it_is(facts, active)
    is_own = facts.log is not None and facts.log.runner == facts.spec.version
    return facts if is_own and facts.set is not None else None


def as_it_is(facts: ServiceFacts, other: OtherVersion) -> ServiceFacts:
    """Return the facts of another version, which has as many replicas as its StatefulSet says."""
    spec = facts.spec.model_copy(update={"replicas": other.set.replicas, "version": other.version})
    return replace(
        facts, spec=spec, set=other.set, pods=other.pods, lane=other.lane, reports=other.reports, others=()
    )


def lacks_replicas(facts: ServiceFacts) -> bool:
    """Return whether the log names an active version that neither the resource nor a StatefulSet has."""
    return facts.log is not None and facts.log.runner != facts.spec.version and active_version(facts) is None


def next_lane(service: str, spec: StateMachineServiceSpec, active: OtherVersion) -> Lane:
    """Choose names and numbers for the replicas of a new version."""
    before = PreviousVersion(version=active.version, image=active.image, entrypoints=active.entrypoints)
    return Lane(
        name=f"{service}-v{spec.version}",
        first_replica=active.lane.first_replica + REPLICAS_MAX,
        previous=(*active.lane.previous, before),
        expected=expected_arguments(spec.canary.expected),
        gates=gate_arguments(spec.canary.gates),
    )


def expected_arguments(expected: list[ExpectedDifference]) -> tuple[str, ...]:
    """Return the declared differences as `sequencer service` expects them."""
    return tuple(f"{one.message}{'.' if one.field else ''}{one.field}={one.reason}" for one in expected)


def gate_arguments(gates: list[OutsideGate]) -> tuple[str, ...]:
    """Return the other systems that must allow a promotion as `sequencer service` expects them."""
    return tuple(f"{one.name}={one.url} {one.query}".rstrip() for one in gates)


def write_lane(lane: Lane) -> str:
    """Encode what cannot be derived from the resource later, for the annotation."""
    previous = [
        {"version": one.version, "image": one.image, "entrypoints": list(one.entrypoints)}
        for one in lane.previous
    ]
    record = {"previous": previous, "expected": list(lane.expected)}
    if lane.gates:
        record["gates"] = list(lane.gates)
    return json.dumps(record, sort_keys=True)


def read_lane(found: JsonObject, service: str) -> Lane:
    """Read the lane of an existing StatefulSet."""
    metadata, spec = found["metadata"], found.get("spec", {})
    record = json.loads((metadata.get("annotations") or {}).get(PREVIOUS_ANNOTATION, "{}"))
    return Lane(
        name="" if metadata["name"] == service else metadata["name"],
        first_replica=int((spec.get("ordinals") or {}).get("start", 0)),
        previous=tuple(
            PreviousVersion(version=one["version"], image=one["image"], entrypoints=tuple(one["entrypoints"]))
            for one in record.get("previous", ())
        ),
        expected=tuple(record.get("expected", ())),
        gates=tuple(record.get("gates", ())),
    )


def version_of(found: JsonObject) -> tuple[int, str, tuple[str, ...]] | None:
    """Return version, image and entrypoints of the replicas of a StatefulSet; None for a gateway."""
    containers = found.get("spec", {}).get("template", {}).get("spec", {}).get("containers") or []
    if not containers:
        return None
    command = [str(one) for one in containers[0].get("command") or ()]
    if command[1:3] != ["service", "run"] or "--version" not in command:
        return None
    entrypoints = tuple(command[3 : command.index("--name")])
    return int(command[command.index("--version") + 1]), str(containers[0]["image"]), entrypoints


def previous_arguments(facts: ServiceFacts) -> list[str]:
    """Return the arguments with the code of previous versions."""
    line = []
    for one in facts.lane.previous:
        line += ["--previous", f"{one.version}={CODE_PATH}/{one.version} {' '.join(one.entrypoints)}"]
    return line


def version_arguments(facts: ServiceFacts) -> list[str]:
    """Return the arguments for a canary: previous code, expected differences, and gates."""
    line = previous_arguments(facts)
    for text in facts.lane.expected:
        line += ["--expect", text]
    for text in facts.lane.gates:
        line += ["--gate", text]
    return line


def code_containers(facts: ServiceFacts) -> list[JsonObject]:
    """Build the init containers that copy the code of previous versions into the pod."""
    resources = facts.spec.resources
    return [
        {
            "name": f"version-{one.version}",
            "image": one.image,
            "imagePullPolicy": facts.spec.image_pull_policy.value,
            "command": ["python3", "-c", _COPY, f"{CODE_PATH}/{one.version}", *one.entrypoints],
            "resources": amounts(resources.cpu, resources.memory),
            "securityContext": locked_down(),
            "volumeMounts": [
                {"name": "previous", "mountPath": f"{CODE_PATH}/{one.version}", "subPath": str(one.version)}
            ],
        }
        for one in facts.lane.previous
    ]
