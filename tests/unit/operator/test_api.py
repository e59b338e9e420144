"""The CRDs match the models, have structural schemas, and reject everything in the table of invalid resources.

Input: the models, the generated files and the table. Here every rule of the definitions must have a case in the table,
and every case must have its error message in the definitions. Suites with an API server check its actual answers.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from generate_operator import ROOT, definitions, generated
from sequencer_operator.api import SequencerCluster, StateMachineService

TABLE: list[dict[str, Any]] = yaml.safe_load(
    (ROOT / "tests" / "data" / "kubernetes" / "invalid_resources.yaml").read_text(encoding="utf-8")
)
# Messages for limits in the schema itself; their wording comes from Kubernetes.
SCHEMA_WORDS = re.compile(r"should (be|have|match)|Required value|supported values|must be of type")
# Keywords that structural schemas allow, and that the definitions use.
KEYWORDS = {
    "additionalProperties",
    "default",
    "description",
    "enum",
    "format",
    "items",
    "maxItems",
    "maxLength",
    "maxProperties",
    "minProperties",
    "maximum",
    "minItems",
    "minLength",
    "minimum",
    "multipleOf",
    "pattern",
    "properties",
    "required",
    "type",
    "x-kubernetes-int-or-string",
    "x-kubernetes-list-map-keys",
    "x-kubernetes-list-type",
    "x-kubernetes-validations",
}


@pytest.mark.parametrize("path", sorted(generated()), ids=lambda path: str(path.relative_to(ROOT)))
def test_what_is_generated_is_current(path: Path) -> None:
    assert path.read_text(encoding="utf-8") == generated()[path], "run `make gen`"


def schema_of(kind: str) -> dict[str, Any]:
    (found,) = [one for one in definitions().values() if one["spec"]["names"]["kind"] == kind]
    schema: dict[str, Any] = found["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return schema


def parts(schema: dict[str, Any], path: str = "") -> Iterator[tuple[str, dict[str, Any]]]:
    yield path, schema
    for name, inner in schema.get("properties", {}).items():
        yield from parts(inner, f"{path}.{name}")
    if "items" in schema:
        yield from parts(schema["items"], f"{path}[]")


@pytest.mark.parametrize("kind", ["SequencerCluster", "StateMachineService"])
def test_the_schema_is_structural_and_explained(kind: str) -> None:
    for path, schema in parts(schema_of(kind)):
        assert isinstance(schema.get("type"), str) is not schema.get("x-kubernetes-int-or-string", False), (
            path
        )
        assert schema.keys() <= KEYWORDS, path
        if path.startswith(".spec") and not path.endswith("[]"):
            assert schema.get("description", "").endswith("."), path
        # An optional field may be omitted, but rules must be able to read all defaults inside of objects.
        if (
            path.startswith(".spec")
            and schema.get("type") == "object"
            and "properties" in schema
            and "default" in schema
        ):
            assert schema["default"].keys() <= schema["properties"].keys(), path


@pytest.mark.parametrize("kind", ["SequencerCluster", "StateMachineService"])
def test_the_status_has_conditions_and_a_generation(kind: str) -> None:
    status = schema_of(kind)["properties"]["status"]["properties"]
    assert {"observedGeneration", "conditions", "phase"} <= status.keys()
    assert status["conditions"]["x-kubernetes-list-map-keys"] == ["type"]
    for path, schema in parts(schema_of(kind)["properties"]["status"]):
        assert schema.get("default") == (None if path else {"observedGeneration": -1}), path


@pytest.mark.parametrize("kind", ["SequencerCluster", "StateMachineService"])
def test_items_of_lists_have_no_defaults_that_a_second_apply_would_take_away(kind: str) -> None:
    for path, schema in parts(schema_of(kind)):
        assert "[]" not in path or "default" not in schema, path
    # The operator adds these defaults when it reads the resource.
    found = SequencerCluster.model_validate(
        {"spec": {"image": "node", "placement": {"tolerations": [{"key": "dedicated", "value": "log"}]}}}
    )
    assert found.spec.placement.tolerations[0].operator == "Equal"


def test_amounts_may_be_numbers_as_in_a_pod() -> None:
    found = SequencerCluster.model_validate(
        {"spec": {"image": "node", "resources": {"cpu": 2, "memory": 1 << 30}}}
    )
    assert (found.spec.resources.cpu, found.spec.resources.memory) == ("2", "1073741824")


def test_there_are_columns_and_short_names() -> None:
    for plural, short in (("sequencerclusters", "seq"), ("statemachineservices", "sms")):
        found = definitions()[plural]["spec"]
        assert found["names"]["shortNames"] == [short]
        columns = [one["name"] for one in found["versions"][0]["additionalPrinterColumns"]]
        assert {"Reason", "Ready", "Age"} <= set(columns)
        assert "scale" in found["versions"][0]["subresources"]


def sentences() -> set[str]:
    return {
        one["message"]
        for kind in ("SequencerCluster", "StateMachineService")
        for _, schema in parts(schema_of(kind))
        for one in schema.get("x-kubernetes-validations", [])
    }


def test_every_invalid_resource_has_its_sentence() -> None:
    assert len(TABLE) >= 20
    of_rules = sentences()
    for case in TABLE:
        known = any(case["says"] in sentence for sentence in of_rules)
        assert known or SCHEMA_WORDS.search(case["says"]), case["what"]


def test_every_rule_has_an_invalid_resource() -> None:
    untested = [
        f"{kind}{path}"
        for kind in ("SequencerCluster", "StateMachineService")
        for path, schema in parts(schema_of(kind))
        for one in schema.get("x-kubernetes-validations", [])
        if not any(case["says"] in one["message"] for case in TABLE)
    ]
    assert sorted(untested) == [
        # This rule, against `tls.mode: Disabled`, needs a status; see e2e/test_production.py.
        "SequencerCluster",
        # These rules equal another one in the table, except for the kind or field.
        "StateMachineService.spec.state",
        "StateMachineService.spec.state",
    ]


def unguarded(rule: str, schema: dict[str, Any]) -> Iterator[str]:
    """Yield the fields that a rule reads without `has`, although they may be absent."""
    for root, selection in re.findall(r"\b(self|oldSelf)((?:\.\w+\b(?!\())+)", rule):
        path, inner = root, schema
        for name in selection.split(".")[1:]:
            if path.endswith(".metadata"):
                break
            path, is_required = f"{path}.{name}", name in {*inner.get("required", ()), "metadata"}
            inner = inner["properties"][name]
            if not is_required and "default" not in inner and f"has({path})" not in rule:
                yield path


@pytest.mark.parametrize("kind", ["SequencerCluster", "StateMachineService"])
def test_no_rule_fails_for_an_absent_field(kind: str) -> None:
    # Such a rule refuses every write, also the operator's first status.
    found = {
        (path, field)
        for path, schema in parts(schema_of(kind))
        for one in schema.get("x-kubernetes-validations", [])
        for field in unguarded(one["rule"], schema)
    }
    assert not found


def test_the_smallest_resources_are_read() -> None:
    cluster = SequencerCluster.model_validate({"metadata": {}, "spec": {"image": "node"}})
    assert cluster.spec.replicas == 3
    service = StateMachineService.model_validate(
        {"spec": {"clusterRef": "main", "image": "machines", "entrypoints": ["a.b:C"]}}
    )
    assert service.spec.replicas == 2


def test_a_field_of_a_newer_definition_is_passed_over() -> None:
    cluster = SequencerCluster.model_validate({"spec": {"image": "node", "later": 1}})
    assert cluster.spec.image == "node"
