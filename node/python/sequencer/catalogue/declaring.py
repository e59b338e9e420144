"""Finds what the code of a service, reader or gateway reads and writes.

Handlers declare their inputs. Nothing declares outputs, so this module follows the names in the compiled code, through
the project's functions and classes. A running replica adds each output that this search has missed.
"""

import contextlib
import sys
import typing
from collections.abc import Callable, Collection, Iterable, Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from sequencer._annotations import method_hints
from sequencer.catalogue.forms import describe
from sequencer.catalogue.values import Entry, Part, PartKind, Use
from sequencer.state_machine import StateMachine, schema_of
from sequencer.state_machine._keys import declared_requests
from sequencer.state_machine.messages import is_message
from sequencer.state_machine.sent_messages import sent_schemas


def service_part(
    name: str, machines: Collection[type[StateMachine]], client_schemas: Collection[int] = ()
) -> Part:
    """Return the declaration of a service. `client_schemas` are those that it registers for clients."""
    uses: dict[type[Struct], Use] = {}
    for machine in machines:
        spec = machine._spec
        replies = [one for method in spec.answers.values() for one in _returned(getattr(machine, method))]
        for use, classes in (
            (Use.HANDLES, (*spec.handlers, *spec.validators)),
            (Use.ANSWERS, spec.answers),
            (Use.REPLIES, replies),
        ):
            for struct in classes:
                is_from_clients = use != Use.REPLIES and schema_of(struct, name).schema_id in client_schemas
                uses[struct] = uses.get(struct, Use(0)) | use | (Use.FROM_CLIENTS if is_from_clients else 0)
    for _, _, answers in declared_requests(list(machines)):
        uses |= {one: uses.get(one, Use(0)) | Use.EMITS for one in filter(is_message, answers)}
    lifetimes = {
        schema_of(struct, name).schema_id: once.keep_ns
        for it in machines
        for struct, once in it._spec.once.items()
        if once.keep_ns
    }
    entries = (
        replace(one, form=replace(one.form, once_ns=lifetimes.get(one.schema, 0)))
        for one in _entries(uses, machines)
    )
    return Part("service", name, tuple(entries))


def edge_part(
    kind: PartKind,
    name: str,
    code: type | None,
    reads: Iterable[type[Struct]],
    sends: Iterable[type[Struct]] = (),
) -> Part:
    """Return the declaration of a reader or gateway, from its class, and the messages that it decodes and declares."""
    uses = dict.fromkeys(filter(is_message, reads), Use.HANDLES)
    for struct in sends:
        uses[struct] = uses.get(struct, Use(0)) | Use.EMITS
    return Part(kind, name, _entries(uses, [] if code is None else [code]))


def entries_of(struct: type[Struct], uses: Use) -> Iterator[Entry]:
    """Return the entry of a class, and for a reader those of the versions that it upcasts.

    A class that `msgspec` does not support has none. Whoever runs it reports that.
    """
    schema = schema_of(struct, struct.__qualname__)
    reading = uses & (Use.HANDLES | Use.ANSWERS)
    older = [(version, old, reading) for version, (old, _) in schema.upcasters.items() if reading]
    for version, one, use in [(schema.version, struct, uses), *older]:
        with contextlib.suppress(TypeError, NameError, ValueError):
            yield Entry(schema.schema_id, version, use, describe(one))


def _entries(uses: dict[type[Struct], Use], classes: Collection[type]) -> tuple[Entry, ...]:
    sent = sent_schemas(classes)
    mentioned = _mentioned(classes)
    newest = {
        schema_of(one, "").schema_id: one
        for one in sorted(mentioned, key=lambda it: schema_of(it, "").version)
    }
    known = {schema_of(one, "").schema_id: one for one in uses}
    for schema, struct in (newest | known).items():
        if schema in sent:
            uses[struct] = uses.get(struct, Use(0)) | Use.EMITS
        uses.setdefault(struct, Use.MENTIONS)
    entries = [entry for struct, use in uses.items() for entry in entries_of(struct, use)]
    return tuple(sorted(entries, key=lambda one: (one.schema, one.version)))


def _returned(method: Callable[..., object]) -> list[type[Struct]]:
    """Return the message classes in the return annotation of a method."""
    try:
        returned = method_hints(method).get("return")
    except NameError, TypeError:
        return []
    return [one for one in typing.get_args(returned) or (returned,) if is_message(one)]


def _mentioned(classes: Collection[type]) -> list[type[Struct]]:
    """Return the message classes that these classes name, directly or through other code of the project."""
    packages = {one.__module__.partition(".")[0] for one in classes} - {"sequencer"}
    modules = {one.__module__ for one in classes}

    def is_own(module: str) -> bool:
        package = module.partition(".")[0]
        file = getattr(sys.modules.get(module), "__file__", None) or "site-packages"
        is_foreign = package == "sequencer" or package in sys.stdlib_module_names or "-packages" in file
        return module in modules or package in packages or not is_foreign

    waiting: list[Any] = list(classes)
    seen = set(map(id, waiting))
    for one in waiting:
        if isinstance(one, type | FunctionType) and is_own(str(one.__module__)):
            for found in _named_by(one):
                if isinstance(found, type | FunctionType) and id(found) not in seen:
                    seen.add(id(found))
                    waiting.append(found)
    return [one for one in waiting if is_message(one)]


def _named_by(owner: type | FunctionType) -> Iterator[object]:
    if isinstance(owner, type):
        yield from owner.__bases__
        # The configuration of a FIX gateway names the commands that it publishes.
        mappings = vars(owner).get("mappings")
        for mapping in mappings if isinstance(mappings, list | tuple) else ():
            yield from getattr(mapping, "commands", ())
        for member in vars(owner).values():
            function = member.__func__ if isinstance(member, staticmethod | classmethod) else member
            if isinstance(function, FunctionType):
                yield function
        return
    yield vars(owner).get("__wrapped__")
    for cell in owner.__closure__ or ():
        with contextlib.suppress(ValueError):
            yield cell.cell_contents
    names = _names_in(owner.__code__)
    scopes = [owner.__globals__]
    for scope in scopes:
        for value in (scope[name] for name in names if name in scope):
            if not isinstance(value, ModuleType):
                yield value
            elif all(vars(value) is not known for known in scopes):
                scopes.append(vars(value))


def _names_in(code: CodeType) -> list[str]:
    inner = [name for one in code.co_consts if isinstance(one, CodeType) for name in _names_in(one)]
    return [*code.co_names, *inner]
