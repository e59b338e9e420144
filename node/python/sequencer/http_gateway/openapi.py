"""Describes the routes of a gateway as an OpenAPI 3.1 document, from the classes of their messages."""

import inspect
import re
from collections.abc import Iterable, Sequence
from http import HTTPStatus
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import FieldInfo

from sequencer.http_gateway.refusals import CONTENT_TYPE, REPEATED, STATUSES
from sequencer.http_gateway.routes import Route
from sequencer.http_gateway.settings import STATUS_WITHOUT_ANSWER

KEY_PATTERN: Final = "[A-Za-z0-9_.:-]{1,128}"
_PLACE: Final = "#/components/schemas/{name}"
_PROBLEM: Final = "GatewayProblem"
_OF_ALL: Final = (
    "invalid_request",
    "unauthorized",
    "forbidden",
    "no_such_route",
    "rate_limited",
    "unavailable",
)
_OF_ANSWERS: Final = ("not_handled", "unexpected_answer", "body_too_large", "body_too_slow")
_CODES: Final = {
    "command": (
        *_OF_ALL,
        *_OF_ANSWERS,
        "key_reused",
        "too_many_keys",
        "in_progress",
        "unknown_result",
        "inactive",
    ),
    "query": (*_OF_ALL, *_OF_ANSWERS),
    "events": (*_OF_ALL, "cannot_resume", "too_many_streams"),
}
_DESCRIPTION: Final = (
    "After the status 429 or 503, or without any answer, repeat a command with the same Idempotency-Key. It takes "
    "effect at most once. Each integer may also be sent as text."
)
_TEXT: Final = {"type": "string"}


def document(name: str, routes: Sequence[Route], *, integers_as_text: bool) -> dict[str, Any]:
    """Return the document of a gateway."""
    schemas = _Schemas(routes)
    paths: dict[str, dict[str, Any]] = {}
    taken: list[str] = []
    for route in routes:
        word = route.path if route.inputs is None else route.inputs.message.__name__
        word = re.sub(r"\W+(\w?)", lambda found: found[1].upper(), word) or "events"
        taken.append(word := word[0].lower() + word[1:])
        operation = {"operationId": word + (str(taken.count(word)) if taken.count(word) > 1 else "")}
        paths.setdefault(route.path, {})[route.method.lower()] = operation | _operation(route, schemas)
    components = schemas.components
    if integers_as_text:
        paths, components = _as_text(paths), _as_text(components)
    problem = {
        "title": _TEXT,
        "status": {"type": "integer"},
        "code": _TEXT | {"enum": [*STATUSES]},
        "detail": _TEXT,
    }
    return {
        "openapi": "3.1.0",
        "info": {"title": name, "version": "1", "description": _DESCRIPTION},
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "schemas": components
            | {_PROBLEM: {"type": "object", "properties": problem, "required": [*problem]}},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer", "bearerFormat": "JWT"}},
        },
    }


class _Schemas:
    """The JSON Schemas of all answers and fields. `msgspec` names their classes apart only within one call."""

    def __init__(self, routes: Sequence[Route]) -> None:
        types: list[Any] = []
        for route in routes:
            fields = [] if route.inputs is None else [*route.inputs.in_path, *route.inputs.others]
            for answer in route.answers:
                if answer.__struct_config__.array_like:
                    fields += msgspec.structs.fields(answer)
                else:
                    types.append(answer)
            types += [one.type for one in fields]
        found, self.components = msgspec.json.schema_components(types, ref_template=_PLACE)
        self._found = list(zip(types, found, strict=True))

    def of(self, kind: object) -> dict[str, Any]:
        """Return the schema of a type."""
        return next(schema for one, schema in self._found if one == kind)

    def of_fields(self, fields: Iterable[FieldInfo]) -> dict[str, Any]:
        """Return the schema of an object with some fields."""
        fields = list(fields)
        return {
            "type": "object",
            "properties": {one.encode_name: self.of(one.type) for one in fields},
            "required": [one.encode_name for one in fields if one.required],
            "additionalProperties": False,
        }

    def of_answers(self, classes: Sequence[type[Struct]]) -> dict[str, Any]:
        """Return the schema of any of some messages."""
        found = [
            self.of_fields(msgspec.structs.fields(one)) if one.__struct_config__.array_like else self.of(one)
            for one in classes
        ]
        return found[0] if len(found) == 1 else {"anyOf": found}


def _operation(route: Route, schemas: _Schemas) -> dict[str, Any]:
    role = f" It needs the role {route.settings.role}." if route.settings.role else ""
    responses: dict[int, dict[str, Any]] = {}
    if (inputs := route.inputs) is None:
        names = [one.__name__ for one in route.answers]
        found: dict[str, Any] = {"summary": ", ".join(names), "x-events": names}
        found["description"] = (
            f"Server-Sent Events: `event` is the name of the message, and `data` its JSON.{role}"
        )
        position = _TEXT | {"pattern": "^[0-9]{1,18}$"}
        parameters = [_parameter("Last-Event-ID", "header", position), _parameter("after", "query", position)]
        responses[200] = {"description": "The stream.", "content": {"text/event-stream": {}}}
    else:
        found = {"summary": inputs.message.__name__, "description": (_text_of(inputs.message) + role).strip()}
        parameters = [
            _parameter(one.encode_name, "path", schemas.of(one.type), True) for one in inputs.in_path
        ]
        if route.has_key:
            parameters.append(
                _parameter("Idempotency-Key", "header", _TEXT | {"pattern": f"^{KEY_PATTERN}$"}, True)
            )
        if not inputs.has_body:
            parameters += [
                _parameter(one.encode_name, "query", schemas.of(one.type), one.required)
                for one in inputs.others
            ]
        elif inputs.others:
            body = {"application/json": {"schema": schemas.of_fields(inputs.others)}}
            found["requestBody"] = {"required": any(one.required for one in inputs.others), "content": body}
        for status in route.answers.values():
            classes = [one for one, its in route.answers.items() if its == status]
            responses[status] = {
                "description": " or ".join(one.__name__ for one in classes),
                "content": {"application/json": {"schema": schemas.of_answers(classes)}},
            }
        if not route.answers:
            responses[STATUS_WITHOUT_ANSWER] = {"description": "The command is in the log."}
    for status in {STATUSES[code] for code in _CODES[route.kind]}:
        text = HTTPStatus(status).phrase + ". Repeat the request." * (status in REPEATED)
        response = responses.setdefault(status, {"description": text, "content": {}})
        response["content"][CONTENT_TYPE] = {"schema": {"$ref": _PLACE.format(name=_PROBLEM)}}
    return found | {
        "parameters": parameters,
        "responses": {str(one): responses[one] for one in sorted(responses)},
    }


def _parameter(name: str, place: str, schema: dict[str, Any], is_required: bool = False) -> dict[str, Any]:
    return {"name": name, "in": place, "required": is_required, "schema": schema}


def _text_of(message: type[Struct]) -> str:
    return inspect.cleandoc(vars(message).get("__doc__") or "")


def _as_text(part: Any) -> Any:  # noqa: ANN401  # any part of a document
    """Replace each integer in schemas by its text."""
    if isinstance(part, list):
        return [_as_text(one) for one in part]
    if not isinstance(part, dict):
        return part
    found = {key: _as_text(one) for key, one in part.items()}
    if found.get("type") == "integer":
        kept = {key: found[key] for key in ("title", "description") if key in found}
        return kept | _TEXT | {"pattern": "^-?(0|[1-9][0-9]*)$"}
    if isinstance(values := found.get("enum"), list):
        found["enum"] = [str(one) if type(one) is int else one for one in values]
    return found
