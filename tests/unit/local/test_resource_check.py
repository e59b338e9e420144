"""The check of `sequencer manifests`, against the table of resources that a real API server refuses in `e2e`."""

import ast
import re

import pytest
import yaml
from generate_operator import ROOT
from sequencer._resource_schemas import schemas
from sequencer.errors import ConfigError
from sequencer.local import _cel
from sequencer.local._resource_check import _BOUNDS, _TYPES, check_resource
from support.operator.invalid_resources import cases

SCHEMA_WORDS = re.compile(r"should (be|have|match)|Required value|supported values|must be of type|Duplicate")
"""Kubernetes has its own wording for bounds."""


def parts(schema):
    yield schema
    inner = [*schema.get("properties", {}).values(), schema.get("items"), schema.get("additionalProperties")]
    for one in filter(None, inner):
        yield from parts(one)


@pytest.mark.parametrize("case", cases(), ids=lambda case: case.what)
def test_a_new_resource_is_refused_for_the_reason_of_the_api_server(case):
    if case.first is not None:
        check_resource(case.first)
        return
    with pytest.raises(ConfigError) as raised:
        check_resource(case.refused)
    assert case.says in str(raised.value) or SCHEMA_WORDS.search(case.says)


def test_the_resources_of_the_examples_pass():
    files = [*(ROOT / "examples").rglob("*.yaml"), *(ROOT / "manifests").rglob("*.yaml")]
    found = [one for file in files for one in yaml.safe_load_all(file.read_text())]
    ours = [one for one in found if isinstance(one, dict) and one.get("kind") in schemas()]
    assert {one["kind"] for one in ours} == schemas().keys()
    for one in ours:
        check_resource({"spec": {}} | one)


def test_the_check_knows_every_keyword_and_every_operation_of_the_definitions():
    known = {*_BOUNDS, "type", "default", "required", "properties", "additionalProperties", "items"}
    known |= {f"x-kubernetes-{word}" for word in ("validations", "int-or-string", "list-type")}
    syntax = (ast.expr, ast.boolop, ast.Invert, ast.Load)
    for part in (one for schema in schemas().values() for one in parts(schema)):
        assert part.keys() <= known and part.get("type") in _TYPES
        for rule in part.get("x-kubernetes-validations", ()):
            for node in ast.walk(_cel.parse(rule["rule"])):
                assert isinstance(node, syntax) or type(node) in _cel._OPERATIONS, rule
                match node:
                    case ast.Call(ast.Name(name) | ast.Attribute(attr=name)):
                        assert name in {*_cel._OPERATIONS, "has", "all"}, rule
                    case ast.Name(name):
                        assert name in {*_cel._OPERATIONS, "has", "self", "key"}, rule
