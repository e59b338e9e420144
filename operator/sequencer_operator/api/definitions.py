"""Converts the models into CustomResourceDefinitions.

1. pydantic describes a model as JSON schema, with references, titles, and `anyOf` for optional fields.
2. A structural schema allows none of these. So references are resolved, titles are removed, and optional fields are not
   listed as required.
3. A default object contains all its fields, since the API server applies defaults before it checks rules, and rules may
   read each field.
4. Items of lists have no defaults. `kubectl apply` and GitOps tools compare lists as a whole, so they would report a
   default from the API server as a difference for ever. The operator applies the defaults of the models when it reads a
   resource.
"""

from typing import Any, NamedTuple

from sequencer_operator.api.cluster import SequencerCluster
from sequencer_operator.api.common import INT_OR_STRING, JsonObject, Model
from sequencer_operator.api.service import StateMachineService

GROUP = "sequencer.dev"
"""API group of the project. Groups that end in k8s.io need the approval of Kubernetes."""
VERSION = "v1alpha1"


class Kind(NamedTuple):
    """Names of one resource, and the columns that `kubectl get` prints."""

    model: type[Model]
    kind: str
    plural: str
    singular: str
    short: str
    columns: tuple[tuple[str, str, str], ...]
    scales: bool


_REASON = ("Reason", "string", '.status.conditions[?(@.type=="Ready")].reason')
KINDS = (
    Kind(
        SequencerCluster,
        "SequencerCluster",
        "sequencerclusters",
        "sequencercluster",
        "seq",
        (
            _REASON,
            ("Ready", "string", ".status.ready"),
            ("Leader", "integer", ".status.leader"),
            ("Term", "integer", ".status.term"),
            ("Image", "string", ".status.image"),
            ("Snapshot", "date", ".status.backup.snapshotAt"),
        ),
        scales=True,
    ),
    Kind(
        StateMachineService,
        "StateMachineService",
        "statemachineservices",
        "statemachineservice",
        "sms",
        (
            ("Kind", "string", ".spec.kind"),
            ("Cluster", "string", ".spec.clusterRef"),
            _REASON,
            ("Ready", "string", ".status.ready"),
            ("Version", "integer", ".status.active.version"),
            ("Requested", "integer", ".spec.version"),
            ("Verdict", "string", ".status.performance.summary"),
        ),
        scales=True,
    ),
)


def custom_resource_definitions() -> list[JsonObject]:
    """Build both definitions."""
    return [_definition(kind) for kind in KINDS]


def _definition(kind: Kind) -> JsonObject:
    age = {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}
    subresources: JsonObject = {"status": {}}
    if kind.scales:
        subresources["scale"] = {
            "specReplicasPath": ".spec.replicas",
            "statusReplicasPath": ".status.replicas",
            "labelSelectorPath": ".status.selector",
        }
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{kind.plural}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "names": {
                "kind": kind.kind,
                "listKind": f"{kind.kind}List",
                "plural": kind.plural,
                "singular": kind.singular,
                "shortNames": [kind.short],
                "categories": ["sequencer"],
            },
            "scope": "Namespaced",
            "versions": [
                {
                    "name": VERSION,
                    "served": True,
                    "storage": True,
                    "schema": {"openAPIV3Schema": structural_schema(kind.model)},
                    "subresources": subresources,
                    "additionalPrinterColumns": [
                        *({"name": n, "type": t, "jsonPath": p} for n, t, p in kind.columns),
                        age,
                    ],
                }
            ],
        },
    }


def structural_schema(model: type[Model]) -> JsonObject:
    """Build the structural schema of a whole resource."""
    source = model.model_json_schema(by_alias=True, mode="validation")
    schema = _structural(source, source.get("$defs", {}))
    properties = {
        "apiVersion": {"type": "string", "description": "Version of this resource."},
        "kind": {"type": "string", "description": "Kind of this resource."},
        "metadata": {"type": "object"},
        **schema["properties"],
    }
    _without_defaults(properties["status"])
    # The status has no other default. Without this one, kstatus calls a resource done that no operator has seen.
    properties["status"]["default"] = {"observedGeneration": -1}
    return {**schema, "properties": properties}


def _structural(schema: JsonObject, defs: JsonObject) -> JsonObject:
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        # Keys beside the reference belong to the field, and override those of its type; rules are combined.
        return _structural(
            _merged(defs[name], {key: value for key, value in schema.items() if key != "$ref"}), defs
        )
    options = [option for option in schema.get("anyOf", []) if option.get("type") != "null"]
    if options:
        assert len(options) == 1, "an optional field has exactly one type"  # noqa: S101  # a bug of ours
        beside = {key: value for key, value in schema.items() if key not in {"anyOf", "default"}}
        return _structural(_merged(options[0], beside), defs)
    found: JsonObject = {}
    for key, value in schema.items():
        if key in {"title", "$defs", "propertyNames"} or (key == "default" and value is None):
            continue
        if key == "properties":
            found[key] = {name: _structural(inner, defs) for name, inner in value.items()}
        elif key in {"items", "additionalProperties"} and isinstance(value, dict):
            found[key] = _structural(value, defs)
            _without_defaults(found[key])
        elif key == "description":
            found[key] = " ".join(value.split())
        elif key == "const":
            found["enum"] = [value]
        elif key == "default":
            found[key] = _without_nothing(value)
        else:
            found[key] = value
    if INT_OR_STRING in found:
        # This key replaces the type.
        del found["type"]
    return found


def _without_nothing(value: Any) -> Any:  # noqa: ANN401  # any part of a default
    if isinstance(value, dict):
        return {name: _without_nothing(inner) for name, inner in value.items() if inner is not None}
    return value


def _merged(of_type: JsonObject, of_field: JsonObject) -> JsonObject:
    key = "x-kubernetes-validations"
    merged = {**of_type, **of_field}
    if key in of_type and key in of_field:
        merged[key] = [*of_type[key], *of_field[key]]
    return merged


def _without_defaults(schema: Any) -> None:  # noqa: ANN401  # any part of a schema
    if isinstance(schema, dict):
        if "type" in schema and not isinstance(schema["type"], dict):
            schema.pop("default", None)
        for inner in schema.values():
            _without_defaults(inner)
    elif isinstance(schema, list):
        for inner in schema:
            _without_defaults(inner)
