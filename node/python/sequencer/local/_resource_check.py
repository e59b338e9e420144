"""Finds the reason why Kubernetes would refuse a new resource.

The schemas come from the operator's models, so no rule is repeated here. Like the API server, the check applies
defaults, then checks types and bounds, and then rules. Rules for changes need the cluster, and are left out.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from sequencer._project import field_advice
from sequencer._resource_schemas import schemas
from sequencer.errors import ConfigError
from sequencer.local._cel import holds
from sequencer.local._yaml_text import Commented

_TYPES: Final[Mapping[str | None, tuple[tuple[type, ...], str]]] = {
    "object": ((dict,), "a table"),
    "array": ((list,), "a list"),
    "string": ((str,), "a text"),
    "integer": ((int,), "an integer"),
    "boolean": ((bool,), "true or false"),
    None: ((int, str), "a text or an integer"),
}
_BOUNDS: Final[Mapping[str, tuple[type, Callable[[Any, Any], object], str]]] = {
    "enum": (object, lambda value, choices: value in choices, "must be one of {}"),
    "minimum": (int, lambda value, bound: value >= bound, "must be at least {}"),
    "maximum": (int, lambda value, bound: value <= bound, "must be at most {}"),
    "multipleOf": (int, lambda value, step: value % step == 0, "must be a multiple of {}"),
    "minLength": (str, lambda value, bound: len(value) >= bound, "must have {} or more characters"),
    "maxLength": (str, lambda value, bound: len(value) <= bound, "must have at most {} characters"),
    "pattern": (str, lambda value, pattern: re.search(pattern, value), "must match {}"),
    "minItems": (list, lambda value, bound: len(value) >= bound, "must have {} or more items"),
    "maxItems": (list, lambda value, bound: len(value) <= bound, "must have at most {} items"),
    "minProperties": (dict, lambda value, bound: len(value) >= bound, "must have at least {} keys"),
    "maxProperties": (dict, lambda value, bound: len(value) <= bound, "must have at most {} keys"),
    "x-kubernetes-list-map-keys": (
        list,
        lambda value, keys: len({tuple(map(one.get, keys)) for one in value}) == len(value),
        "must not have two items with the same {}",
    ),
}
"""For each keyword of a schema: the values that it concerns, its test, and the demand in words."""


def check_resource(resource: Mapping[str, Any]) -> None:
    """Raise a `ConfigError` with a sentence about the first invalid field. Its path begins below `spec`."""
    schema = schemas()[resource["kind"]]
    spec = _checked(resource["spec"], schema["properties"]["spec"], "")
    _check_rules({**resource, "spec": spec}, schema, "")


def with_quantities(value: object, schema: Mapping[str, Any]) -> object:
    """Write each quantity such as 0.5 as text, because a custom resource takes no fraction."""
    if isinstance(value, dict):
        fields = schema.get("properties", {})
        return {key: with_quantities(one, fields.get(key, {})) for key, one in value.items()}
    return str(value) if isinstance(value, float) and schema and "type" not in schema else value


def _checked(value: object, schema: Mapping[str, Any], path: str) -> object:
    """Check a value, and return it with its defaults."""
    value = value.value if isinstance(value, Commented) else value
    if type(value) not in _TYPES[schema.get("type")][0]:
        raise ConfigError(f"{path} must be {_type_text(schema)}, not {value!r}.", path=path)
    if isinstance(value, dict):
        value = _checked_table(value, schema, path)
    elif isinstance(value, list):
        value = [_checked(one, schema["items"], f"{path}[{at}]") for at, one in enumerate(value)]
    for keyword, (kind, test, demand) in _BOUNDS.items():
        if keyword in schema and isinstance(value, kind) and not test(value, bound := schema[keyword]):
            raise ConfigError(
                f"{path} {demand.format(', '.join(bound) if isinstance(bound, list) else bound)}.", path=path
            )
    _check_rules(value, schema, path)
    return value


def _checked_table(table: dict[str, object], schema: Mapping[str, Any], path: str) -> dict[str, object]:
    fields, prefix = schema.get("properties", {}), path and f"{path}."
    found = {key: one["default"] for key, one in fields.items() if "default" in one} | table
    for key, value in found.items():
        if (inner := fields.get(key, schema.get("additionalProperties"))) is None:
            text = f"{path or 'this table'} takes no {key}.{field_advice(key, fields)}"
            raise ConfigError(text, path=prefix + key)
        found[key] = _checked(value, inner, prefix + key)
    for key in schema.get("required", ()):
        if key not in found:
            raise ConfigError(f"the field {prefix}{key} is missing.", path=prefix + key)
    return found


def _check_rules(value: object, schema: Mapping[str, Any], path: str) -> None:
    for one in schema.get("x-kubernetes-validations", ()):
        if not holds(one["rule"], value):
            place = "" if path in one["message"] else f"{path} is invalid: "
            raise ConfigError(f"{place}{one['message']}.", path=path)


def _type_text(schema: Mapping[str, Any]) -> str:
    if fields := schema.get("items", {}).get("properties"):
        return f"a list of tables with the fields {', '.join(fields)}"
    return _TYPES[schema.get("type")][1]
