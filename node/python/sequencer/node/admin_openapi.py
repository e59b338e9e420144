"""Renders the OpenAPI document of the admin endpoint from its routes."""

import re
from functools import cache
from http import HTTPStatus
from importlib.metadata import version
from inspect import cleandoc
from typing import Any, get_type_hints

import msgspec

from sequencer.node.admin_bodies import Lease
from sequencer.node.admin_routes import ROUTES
from sequencer.node.admin_surface import Route, Surface, is_query

_REFERENCE = "#/components/schemas/{name}"


@cache
def describe_admin() -> bytes:
    """Render the document as indented JSON. The result is deterministic."""
    types = {route.answers for route in ROUTES} | {
        body for route in ROUTES for _, body in route.refusals.values()
    }
    types |= {hint for route in ROUTES for name, hint in _parameters(route) if name == "data"}
    _, schemas = msgspec.json.schema_components(
        sorted((one for one in types if one is not None), key=lambda one: one.__name__),
        ref_template=_REFERENCE,
    )
    paths: dict[str, dict[str, object]] = {}
    for route in ROUTES:
        paths.setdefault(route.path, {})[route.method.lower()] = _operation(route)
    document = {
        "openapi": "3.1.0",
        "info": {
            "title": "Sequencer node",
            "version": version("sequencer-node"),
            "description": "Status of one node, and changes to its cluster. Positions are byte offsets in the log.",
        },
        "servers": [{"url": "/"}],
        "paths": paths,
        "components": {
            "schemas": {name: _completed(schema) for name, schema in sorted(schemas.items())},
            "securitySchemes": {
                "token": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "The content of `admin_token_file`; not needed if none is configured.",
                }
            },
        },
        "security": [{"token": []}],
    }
    return msgspec.json.format(msgspec.json.encode(document), indent=1) + b"\n"


def _parameters(route: Route) -> list[tuple[str, Any]]:
    hints = get_type_hints(route.handler, include_extras=True)
    return [(name, hint) for name, hint in hints.items() if name != "return" and hint is not Surface]


def _operation(route: Route) -> dict[str, object]:
    found: dict[str, object] = {"summary": route.summary, "operationId": route.handler.__name__}
    parameters = [one for name, hint in _parameters(route) for one in _described(name, hint)]
    if parameters:
        found["parameters"] = parameters
    for name, hint in _parameters(route):
        if name == "data":
            found["requestBody"] = {"content": _content("application/json", hint), "required": True}
    responses = {
        str(HTTPStatus.OK.value): {
            "description": "Success.",
            "content": _content(route.media_type, route.answers),
        }
    }
    for status, (description, body) in route.refusals.items():
        media_type = "application/json" if body is not None else route.media_type
        responses[str(status)] = {"description": description, "content": _content(media_type, body)}
    found["responses"] = responses
    if route.is_open:
        found["security"] = [{}]
    return found


def _described(name: str, hint: Any) -> list[dict[str, object]]:  # noqa: ANN401  # any annotation
    """Describe the parameter of a handler that comes from the path or the query."""
    if name == "data":
        return []
    if name == "lease":
        return [
            {
                "name": field.encode_name,
                "in": "query",
                "required": False,
                "description": "Part of the lease. Send all three parts, or none.",
                "schema": msgspec.json.schema(field.type),
            }
            for field in msgspec.structs.fields(Lease)
        ]
    if is_query(hint):
        described = dict(re.findall(r"^ {4}(\w+): (.+)$", cleandoc(hint.__doc__), re.MULTILINE))
        return [
            {
                "name": field.encode_name,
                "in": "query",
                "required": field.required,
                "description": described[field.name],
                "schema": msgspec.json.schema(field.type)
                | ({} if field.required else {"default": field.default}),
            }
            for field in msgspec.structs.fields(hint)
        ]
    schema = msgspec.json.schema(hint)
    description = schema.pop("description")
    return [{"name": name, "in": "path", "required": True, "description": description, "schema": schema}]


def _content(media_type: str, body: type | None) -> dict[str, object]:
    schema = {"type": "string"} if body is None else {"$ref": _REFERENCE.format(name=body.__name__)}
    return {media_type: {"schema": schema}}


def _completed(schema: dict[str, Any]) -> dict[str, Any]:
    """Complete a schema of `msgspec`: the type of enums, the fields of free objects, and docstrings without indents."""
    if "description" in schema:
        schema["description"] = cleandoc(schema["description"])
    if "enum" in schema:
        schema.setdefault("type", "string")
    if schema.get("type") == "object" and "properties" not in schema:
        schema.setdefault("additionalProperties", {})
    for field in schema.get("properties", {}).values():
        _completed(field)
    return schema
