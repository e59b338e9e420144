"""Finds the classes and the service of each route in the code of a project, and refuses a route that is not safe.

Invariants:
1. Each route says who may use it, and no caller can write a `Request`, or another's account as the owner.
2. A command has a key and a handler with `once`, unless its route says that repeats are harmless.
3. `may_halt` names each service that handles a command, and that an exception would halt there.
"""

import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, Literal

from msgspec import Struct, inspect
from msgspec.structs import replace

from sequencer._project import HttpEntry, Project, read_types
from sequencer.catalogue.callers import precedence
from sequencer.catalogue.declaring import edge_part, service_part
from sequencer.catalogue.forms import Served
from sequencer.catalogue.values import Entry, Part, Use
from sequencer.hosting.loading import load_class, load_module
from sequencer.http_gateway.fields import UnfitError, plain
from sequencer.http_gateway.json_forms import answer_form, request_form
from sequencer.http_gateway.settings import HttpSettings, RouteSettings
from sequencer.http_gateway.values import Inputs
from sequencer.reader import Reader
from sequencer.reader.calls import results_of
from sequencer.reader.dispatch import handlers_of
from sequencer.service.machine_loader import load_machines, python_machines
from sequencer.state_machine import schema_of
from sequencer.state_machine._keys import check_keepers, keyed_messages
from sequencer.state_machine.messages import is_message

DOCUMENT_PATH, PAGE_PATH = "/openapi.json", "/docs"
_NAME: Final = re.compile(r"([A-Z]+) ((?:/(?:[\w.~-]+|\{[A-Za-z_]\w*\}))+|/)", re.ASCII)
_METHODS: Final = {
    "command": ("POST", "PUT", "PATCH", "DELETE"),
    "query": ("GET", "POST"),
    "events": ("GET",),
}


@dataclass(frozen=True, kw_only=True, eq=False)
class Route:
    """One route with its classes.

    Attributes:
        name: Method and path, as in `POST /transfers`.
        inputs: Makes its message from a request; None for events.
        answers: The status of each answer; for events, 200 for each class.
    """

    name: str
    method: str
    path: str
    kind: Literal["command", "query", "events"]
    settings: RouteSettings
    answers: Mapping[type[Struct], int]
    inputs: Inputs | None = None
    service: str = ""
    integers_as_text: bool = False

    @property
    def shape(self) -> str:
        """Method and path without the names of the parameters."""
        return re.sub(r"\{\w+\}", "{}", self.name)

    @property
    def has_key(self) -> bool:
        """Whether a request needs an `Idempotency-Key`."""
        return self.kind == "command" and not self.settings.repeats


def load_routes(project: Project, entry: HttpEntry, settings: HttpSettings) -> list[Route]:
    """Import the project in the current directory, and return the routes of one of its gateways.

    Raises:
        ConfigError: The code cannot be imported, or a route is invalid.
    """
    code, routes, shapes = _Code(project), [], dict[str, str]()
    for name, table in settings.routes.items():
        try:
            routes.append(route := _route(name, table, settings, code))
            if shapes.setdefault(route.shape, name) != name:
                raise UnfitError("another route has the same method and path. Remove one of them")
            if settings.docs and route.path in (DOCUMENT_PATH, PAGE_PATH):
                raise UnfitError("the gateway needs this path. Choose another one, or set docs = false")
            if route.kind == "command" and route.inputs is not None:
                _check_consent(code.halting(route.inputs.message), settings.may_halt)
        except UnfitError as error:
            raise entry.error(f'the route "{name}" is refused: {error}.') from error
    return sorted(routes, key=lambda one: precedence(one.path.split("/")))


def gateway_part(name: str, routes: Sequence[Route]) -> Part:
    """Return the declaration of a gateway, for the contract of releases."""
    reads = [one for route in routes for one in route.answers]
    part = edge_part("gateway", name, None, reads, [one.inputs.message for one in routes if one.inputs])
    return replace(part, entries=tuple(_with_json(one, routes) for one in part.entries))


def _with_json(entry: Entry, routes: Sequence[Route]) -> Entry:
    def is_own(message: type[Struct]) -> bool:
        return schema_of(message, "")[:2] == (entry.schema, entry.version)

    found: list[Served] = []
    for route in sorted(routes, key=lambda one: one.shape):
        if route.inputs is not None and is_own(route.inputs.message):
            found += (Served((route.shape,), request_form(it), it.number) for it in route.inputs.versions)
        for answer in filter(is_own, route.answers):
            place = f"{route.shape} {answer.__name__ if route.kind == 'events' else route.answers[answer]}"
            found.append(Served((place,), answer_form(answer, integers_as_text=route.integers_as_text)))
    # The catalogue has little room, so routes share their equal forms.
    shared: dict[tuple[int, str], Served] = {}
    for one in found:
        known = shared.get(key := (one.version, one.form.to_text()))
        shared[key] = one if known is None else replace(one, routes=known.routes + one.routes)
    return replace(entry, form=replace(entry.form, served=tuple(shared.values())))


def commands_of(routes: Sequence[Route]) -> list[type[Struct]]:
    """Return the classes that the gateway sends as commands."""
    return [one.inputs.message for one in routes if one.inputs and one.kind == "command"]


def _check_consent(halting: Sequence[str], consent: Sequence[str]) -> None:
    if missing := [one for one in halting if one not in consent]:
        names = ", ".join(f'"{one}"' for one in sorted({*halting, *consent}))
        raise UnfitError(
            f"outsiders choose its values, and an exception would halt {' and '.join(missing)}. With `atomic=True`, "
            "a service refuses such a command and goes on. Otherwise test the command with "
            f"`MemoryLog.publish_extremes`, and add may_halt = [{names}] to this table"
        )


def _route(name: str, table: RouteSettings, settings: HttpSettings, code: _Code) -> Route:
    if (found := _NAME.fullmatch(name)) is None:
        raise UnfitError('name it by a method and a path, as in "GET /accounts/{account}"')
    method, path = found.groups()
    parameters = re.findall(r"\{(\w+)\}", path)
    if [bool(table.command), bool(table.query), bool(table.events)].count(True) != 1:
        raise UnfitError("give it exactly one of command, query and events")
    kind: Literal["command", "query", "events"] = (
        "command" if table.command else "query" if table.query else "events"
    )
    if method not in _METHODS[kind]:
        raise UnfitError(f"a route with {kind} takes {' or '.join(_METHODS[kind])}")
    if not (table.owner or table.role or table.everybody) or (
        table.everybody and (table.owner or table.role)
    ):
        raise UnfitError(
            'say who may use it: either owner = "FIELD" for the field that is the caller, role = "NAME", or both; or '
            "everybody = true"
        )
    if table.repeats and kind != "command":
        raise UnfitError("only a command takes repeats. Remove it")
    answers = {code.message(one): status for one, status in table.answers.items()}
    route = partial(
        Route,
        name=name,
        method=method,
        path=path,
        kind=kind,
        settings=table,
        integers_as_text=settings.integers == "text",
    )
    if kind == "events":
        if answers or parameters or table.service:
            raise UnfitError("events take no answers, no service, and no parameter in the path")
        answers = dict.fromkeys(map(code.message, table.events), 200)
        for event in answers if table.owner else ():
            _check_owner(event, table.owner)
        return route(answers=answers)
    inputs = Inputs(
        named := code.message(table.command or table.query),
        parameters,
        table.owner,
        has_body=method != "GET",
        chooses_owner=bool(settings.tokens and settings.tokens.accounts),
        newest=code.newest(named),
    )
    service = code.service_of(inputs, table)
    if bool(answers) == bool(table.repeats):
        raise UnfitError(
            "a command without a key gets the status 202 and no answer, which could be that of another caller. Remove "
            "answers"
            if answers
            else "give each answer its status, as in answers = { Booked = 201, Refused = 402 }"
        )
    if wrong := [one for one in answers.values() if one in (204, 205, 429) or 300 <= one < 400]:
        raise UnfitError(f"the status {wrong[0]} cannot carry an answer. Choose another one")
    return route(answers=answers, inputs=inputs, service=service)


def _check_owner(event: type[Struct], owner: str) -> None:
    kind: inspect.Type | None = inspect.type_info(event)
    for part in owner.split("."):
        fields = kind.fields if isinstance(kind, inspect.StructType) else ()
        kind = next((plain(one.type) for one in fields if one.name == part), None)
    if not isinstance(kind, inspect.StrType):
        raise UnfitError(
            f"{event.__name__} has no field `{owner}` of the type str, which could name its owner"
        )


class _Code:
    """The services, readers and messages of a project."""

    def __init__(self, project: Project) -> None:
        self._machines = {
            one.name: python_machines(load_machines(one.entrypoints)) for one in project.services
        }
        check_keepers(self._machines)
        self._parts = [service_part(name, machines) for name, machines in self._machines.items()]
        for entry in project.readers:
            if issubclass(code := load_class(entry.entrypoint, path=entry.path)[1], Reader):
                self._parts.append(edge_part("reader", entry.name, code, handlers_of(code), results_of(code)))
        modules = [load_module(one, path="tool.sequencer.types") for one in read_types()]
        modules += [sys.modules[one.__module__] for machines in self._machines.values() for one in machines]
        self._messages = {one for module in modules for one in vars(module).values() if is_message(one)}

    def message(self, name: str) -> type[Struct]:
        """Return the class of a message, given as `Class` or `module:Class`."""
        found: list[type[Struct]] = [one for one in self._messages if one.__name__ == name]
        if ":" in name:
            found = list(filter(is_message, load_class(name, path="routes")[1:]))
        if len(found) != 1:
            raise UnfitError(
                f"the project has {len(found) or 'no'} messages named {name}. Write module:Class"
            )
        return found[0]

    def newest(self, message: type[Struct]) -> type[Struct]:
        """Return the class to which a service upcasts a message; or the message's own."""
        specs = [one._spec for own in self._machines.values() for one in own]
        read = [one for spec in specs for one in (*spec.handlers, *spec.answers) if is_message(one)]
        schema_id, version, _ = schema_of(message, "")
        newer = (
            one
            for one in read
            if (its := schema_of(one, "")).schema_id == schema_id
            and its.upcasters.get(version, [None])[0] is message
        )
        return message if message in read else next(newer, message)

    def service_of(self, inputs: Inputs, table: RouteSettings) -> str:
        """Return the service that answers a route."""
        message, name = inputs.message, inputs.message.__name__
        if table.query:
            found = [
                it for it, own in self._machines.items() if any(message in one._spec.answers for one in own)
            ]
            advice = f"mark a method with `@answers({name})`"
        elif table.repeats:
            found = [
                it for it, own in self._machines.items() if any(message in one._spec.handlers for one in own)
            ]
            if any(message in keyed_messages(self._machines[one]) for one in found):
                raise UnfitError(f"a handler of {name} has `once`, and needs a key. Remove repeats")
            # Nothing waits for a service.
            found, advice = found[:1], f"mark a method with `@handles({name})`"
        else:
            found = [it for it, own in self._machines.items() if message in keyed_messages(own)]
            advice = (
                f"callers repeat a request that has had no answer. Give {name} the field `request: Request`, and its "
                'handler `once`; or add repeats = "harmless"'
            )
        # A service in Rust declares nothing.
        if table.service in found or (
            self._machines.get(table.service) == [] and (table.query or table.repeats)
        ):
            return table.service
        if table.service or len(found) > 1:
            raise UnfitError(f"set service to one that answers {name}: {', '.join(found) or 'there is none'}")
        if not found:
            raise UnfitError(advice)
        return found[0]

    def halting(self, command: type[Struct]) -> list[str]:
        """Return the services that handle a command, and that an exception would halt there."""
        schema = schema_of(command, "").schema_id
        return sorted(
            part.name
            for part in self._parts
            if any(one.schema == schema for one in part.current(Use.HANDLES))
            and not all(one._spec.refuses() for one in self._machines.get(part.name, ()))
        )
