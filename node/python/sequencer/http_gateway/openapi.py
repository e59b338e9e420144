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
_OF_ALL: Final = ("invalid_request", "unauthorized", "forbidden", "no_such_route")
_OF_ANSWERS: Final = (
    "rate_limited",
    "unavailable",
    "not_handled",
    "unexpected_answer",
    "body_too_large",
    "body_too_slow",
)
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
    "events": (*_OF_ALL, "cannot_resume"),
}
_DESCRIPTION: Final = (
    "A command takes effect at most once for each Idempotency-Key. Only an answer of the service is definite for a "
    "key: a listed status with application/json, or the problems not_handled and key_reused. After no answer, 408, "
    "429 or any other 5xx, such as a proxy's 502, repeat the request unchanged, with the same key. Any other 4xx says "
    "only that this attempt has not run: correct the request, and keep its key. An integer beyond 2^53 comes as text, "
    "and each integer may be sent as text."
)
_REPEAT: Final = "Repeat the request; a command with the same Idempotency-Key."
_POSITION: Final = {
    "Sequencer-Position": {"description": "Its position in the log.", "schema": {"type": "string"}},
}
_FIRST_ANSWER: Final = {
    "answer_status": {"type": "integer", "description": "With key_reused, the status of that key's answer."},
    "answer": {"type": "object", "description": "With key_reused, that key's answer, if it has one."},
}
_FORMATS: Final = {"integer": "int64", "number": "double"}
"""Without them, generated clients take 32 bits."""
_TEXT: Final = {"type": "string"}
_OPEN: Final = {"additionalProperties": True}
"""Without it, a generated Java client fails at an answer with a new field."""


def document(name: str, routes: Sequence[Route], *, integers_as_text: bool) -> dict[str, Any]:
    """Return the document of a gateway."""
    schemas = _Schemas(routes)
    paths: dict[str, dict[str, Any]] = {}
    taken: list[str] = []
    for route in routes:
        word = route.path if route.inputs is None else route.inputs.fields.message.__name__
        word = re.sub(r"\W+(\w?)", lambda found: found[1].upper(), word) or "events"
        taken.append(word := word[0].lower() + word[1:])
        operation = {"operationId": word + (str(taken.count(word)) if taken.count(word) > 1 else "")}
        paths.setdefault(route.path, {})[route.method.lower()] = operation | _operation(route, schemas)
    paths, components = (_with_numbers(one, integers_as_text) for one in (paths, schemas.components))
    problem = {
        "title": _TEXT,
        "status": {"type": "integer"},
        "code": _TEXT | {"description": f"One of {', '.join(STATUSES)}."},
        "detail": _TEXT,
    }
    return {
        "openapi": "3.1.0",
        "info": {"title": name, "version": "1", "description": _DESCRIPTION},
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "schemas": components
            | {
                _PROBLEM: {"type": "object", "properties": problem | _FIRST_ANSWER, "required": [*problem]}
                | _OPEN
            },
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer", "bearerFormat": "JWT"}},
        },
    }


class _Schemas:
    """The JSON Schemas of all answers and fields. `msgspec` names their classes apart only within one call."""

    def __init__(self, routes: Sequence[Route]) -> None:
        types: list[Any] = []
        for route in routes:
            fields = (
                [] if route.inputs is None else [*route.inputs.fields.in_path, *route.inputs.fields.others]
            )
            for answer in route.answers:
                if answer.__struct_config__.array_like:
                    fields += msgspec.structs.fields(answer)
                else:
                    types.append(answer)
            types += [one.type for one in fields]
        found, self.components = msgspec.json.schema_components(types, ref_template=_PLACE)
        self._found = list(zip(types, found, strict=True))
        answers = [self.of_answers([one]) for route in routes for one in route.answers]
        for schema in answers:
            for name in re.findall(r'"#/components/schemas/([^"]+)"', msgspec.json.encode(schema).decode()):
                if (
                    "properties" in (inner := self.components[name])
                    and inner.get("additionalProperties") is not True
                ):
                    answers.append(inner)
                    inner |= _OPEN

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
            self.of_fields(msgspec.structs.fields(one)) | _OPEN
            if one.__struct_config__.array_like
            else self.of(one)
            for one in classes
        ]
        return found[0] if len(found) == 1 else {"anyOf": found}


def _operation(route: Route, schemas: _Schemas) -> dict[str, Any]:
    role = f" It needs the role {route.settings.role}." if route.settings.role else ""
    responses: dict[int, dict[str, Any]] = {}
    if route.inputs is None:
        names = [one.__name__ for one in route.answers]
        found: dict[str, Any] = {"summary": ", ".join(names), "x-events": names}
        found["description"] = (
            "Server-Sent Events: `event` is the name of the message, and `data` its JSON. The event `position` shows "
            f"that the stream is open, and only has an id. When a stream ends, resume it from the last id.{role}"
        )
        position = _TEXT | {"pattern": "^[0-9]{1,18}$"}
        parameters = [_parameter("Last-Event-ID", "header", position), _parameter("after", "query", position)]
        responses[200] = {"description": "The stream.", "content": {"text/event-stream": {}}}
    else:
        inputs = route.inputs.fields
        found = {"summary": inputs.message.__name__, "description": (_text_of(inputs.message) + role).strip()}
        parameters = [
            _parameter(one.encode_name, "path", schemas.of(one.type), True) for one in inputs.in_path
        ]
        if route.has_key:
            parameters.append(
                _parameter("Idempotency-Key", "header", _TEXT | {"pattern": f"^{KEY_PATTERN}$"}, True)
            )
        if not route.inputs.has_body:
            parameters += [
                _parameter(one.encode_name, "query", schemas.of(one.type), one.required)
                for one in inputs.others
            ]
        elif inputs.others:
            body = {"application/json": {"schema": schemas.of_fields(inputs.others)}}
            found["requestBody"] = {"required": route.inputs.takes_fields, "content": body}
        for status in route.answers.values():
            classes = [one for one, its in route.answers.items() if its == status]
            responses[status] = {
                "description": " or ".join(one.__name__ for one in classes),
                "headers": _POSITION,
                "content": {"application/json": {"schema": schemas.of_answers(classes)}},
            }
        if not route.answers:
            responses[STATUS_WITHOUT_ANSWER] = {
                "description": "The command is in the log.",
                "headers": _POSITION,
            }
    for status in {STATUSES[code] for code in _CODES[route.kind]}:
        text = f"{HTTPStatus(status).phrase}. {_meaning(status)}"
        response = responses.setdefault(status, {"description": text, "content": {}})
        response["content"][CONTENT_TYPE] = {"schema": {"$ref": _PLACE.format(name=_PROBLEM)}}
    return found | {
        "parameters": parameters,
        "responses": {str(one): responses[one] for one in sorted(responses)}
        | {"5XX": {"description": f"The result is unknown, also if a proxy has answered. {_REPEAT}"}},
    }


def _meaning(status: int) -> str:
    if status == STATUSES["not_handled"]:
        return f"With the code not_handled, the service has failed, and nothing has changed. Otherwise: {_REPEAT}"
    if status == STATUSES["key_reused"]:
        return "A request with this key has run, with another body or path."
    is_repeated = status in (*REPEATED, HTTPStatus.REQUEST_TIMEOUT)
    return _REPEAT if is_repeated else "This attempt has not run; an earlier one may have."


def _parameter(name: str, place: str, schema: dict[str, Any], is_required: bool = False) -> dict[str, Any]:
    return {"name": name, "in": place, "required": is_required, "schema": schema}


def _text_of(message: type[Struct]) -> str:
    return inspect.cleandoc(vars(message).get("__doc__") or "")


def _with_numbers(part: Any, as_text: bool) -> Any:  # noqa: ANN401  # any part of a document
    """Give each number in schemas its size, or replace each integer by its text."""
    if isinstance(part, list):
        return [_with_numbers(one, as_text) for one in part]
    if not isinstance(part, dict):
        return part
    found = {key: _with_numbers(one, as_text) for key, one in part.items()}
    if found.get("type") == "integer" and as_text:
        kept = {key: found[key] for key in ("title", "description") if key in found}
        return kept | _TEXT | {"pattern": "^-?(0|[1-9][0-9]*)$"}
    if isinstance(kind := found.get("type"), str) and kind in _FORMATS:
        found.setdefault("format", _FORMATS[kind])
    if isinstance(values := found.get("enum"), list) and as_text:
        found["enum"] = [str(one) if type(one) is int else one for one in values]
    return found
