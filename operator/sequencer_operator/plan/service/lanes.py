"""What the StatefulSet of one version records about its replicas, and the arguments and containers that follow from it.

The annotations of a StatefulSet record what it was created from, so that later changes of the resource, which concern
the next version, restart no replica. They never decide which version answers, or which one a rollback returns to.

Before cluster version 3, and with images of earlier releases, the state cannot cross a switch as data. The new replicas
then need the code of the previous versions too, and an init container of each previous image copies it into the pod.
"""

import json
from typing import Final

from pydantic import ValidationError

from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.service import ExpectedDifference, OutsideGate, StateMachineServiceSpec
from sequencer_operator.plan.containers import own_container
from sequencer_operator.plan.names import CODE_ANNOTATION, PREVIOUS_ANNOTATION
from sequencer_operator.plan.pod_parts import amounts, locked_down
from sequencer_operator.plan.service_facts import Lane, PreviousVersion, ServiceFacts

CODE_PATH: Final = "/previous"
_SHARED: Final = {
    *("cluster_ref", "kind", "agree", "state", "config", "network", "pod", "start", "starts_with"),
    *("replicas", "resources", "restart", "canary", "paused", "deletion_policy"),
}
"""Fields of the spec that apply to all versions. The others belong to the version that the resource names."""
_CODE_BYTES_MAX: Final = 64 << 10
"""All annotations of an object may have 256 KiB together."""

COPY: Final = """
import importlib.util, os, pathlib, shutil, sys
sys.path.insert(0, os.getcwd())
target, *names = sys.argv[1:]
for top in dict.fromkeys(name.partition(":")[0].partition(".")[0] for name in names):
    spec = importlib.util.find_spec(top)
    if spec is None:
        sys.exit(f"the image has no module {top}")
    places = list(spec.submodule_search_locations or ())
    base = pathlib.Path(places[0] if places else spec.origin).parent
    own = base / top if places else pathlib.Path(spec.origin)
    if "site-packages" in base.parts or "dist-packages" in base.parts:
        found = [own]
    elif base == base.parent:
        found = [own, *base.glob("*.py"), *(path.parent for path in base.glob("*/__init__.py"))]
    else:
        found = [path for path in base.iterdir() if not path.name.startswith(".") and os.access(path, os.R_OK)]
    for path in dict.fromkeys(found):
        copy = pathlib.Path(target) / path.name
        if path.is_file():
            shutil.copyfile(path, copy)
        elif path.is_dir() and not (path / "pyvenv.cfg").exists():
            shutil.copytree(path, copy, dirs_exist_ok=True, ignore_dangling_symlinks=True)
"""
"""Copies the directory of each entrypoint, without hidden files and virtual environments.

Of installed packages it copies only that of the entrypoint, and of the root directory only modules and packages.
"""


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
    previous = [
        {"version": one.version, "image": one.image, "entrypoints": list(one.entrypoints)}
        for one in lane.previous
    ]
    # The text is part of the template's hash, so keys of later releases appear only if they are set.
    later: JsonObject = {"gates": list(lane.gates), "start": lane.start, "released": lane.released}
    later |= {"inProcess": lane.is_in_process}
    record = {"previous": previous, "expected": list(lane.expected)}
    return json.dumps(record | {key: value for key, value in later.items() if value}, sort_keys=True)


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
        start=record.get("start", ""),
        is_in_process=record.get("inProcess", False),
        released=record.get("released", ""),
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


def copied_versions(facts: ServiceFacts) -> tuple[PreviousVersion, ...]:
    """Return the versions whose code is copied into new pods, oldest first."""
    return facts.lane.previous if facts.copied is None else (facts.copied,)


def previous_arguments(facts: ServiceFacts) -> list[str]:
    """Return the arguments with the code of previous versions."""
    line = []
    for one in copied_versions(facts):
        line += ["--previous", f"{one.version}={CODE_PATH}/{one.version} {' '.join(one.entrypoints)}"]
    return line


def version_arguments(facts: ServiceFacts) -> list[str]:
    """Return the arguments for a canary: how it gets its state, expected differences, and gates."""
    line = [f"--{facts.lane.start}"] if facts.lane.start else []
    line += previous_arguments(facts)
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
            "command": ["python3", "-c", COPY, f"{CODE_PATH}/{one.version}", *one.entrypoints],
            "resources": amounts(resources.cpu, resources.memory),
            "securityContext": locked_down(),
            "volumeMounts": [
                {"name": "previous", "mountPath": f"{CODE_PATH}/{one.version}", "subPath": str(one.version)}
            ],
        }
        for one in copied_versions(facts)
    ]
