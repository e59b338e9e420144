"""Maps the schema of an input to the methods that handle it; built once, when state machines are started."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, cast

import msgspec
from msgspec.msgpack import Decoder

from sequencer._annotations import signature_of
from sequencer._native import FlatCodec
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._flat import flat_codec
from sequencer.state_machine._keys import Keys, keyed_messages, keys_of
from sequencer.state_machine._machine import StateMachine, check_methods
from sequencer.state_machine._running_context import RunningContext
from sequencer.state_machine.messages import Schema, check_fields, schema_of

type Decode = Callable[[bytes], msgspec.Struct]
type Method = Callable[[Any, RunningContext], Any]
type Call = tuple[RunningContext, Method]


class Route(NamedTuple):
    """Decoders and methods for the messages of one schema."""

    decode: Decode
    calls: Sequence[Call]
    """Handlers, in the declared order of the state machines."""
    version: int
    older: dict[int, Decode]
    """Functions that decode and upcast older versions, by version."""
    validators: Sequence[Call]
    flat: FlatCodec | None
    keys: Keys | None = None
    """Only if the handlers have `once`."""


class Routes(NamedTuple):
    """Routing tables of a service."""

    messages: dict[int, Route]
    queries: dict[int, Route]
    timers: dict[tuple[int, str], tuple[Call, Callable[[bytes], Any]]]
    """By index of the state machine and name of the timer: the method, and the decoder of its payload."""


def check_machines(classes: Sequence[type[StateMachine]]) -> list[dict[str, Any]]:
    """Check the state machines of a service before they run.

    Returns:
        For each state machine, the payload types of its timers, by name.

    Raises:
        MisuseError: The state machines cannot run, or not together.
    """
    if not classes:
        raise MisuseError("name at least one state machine", path="machines")
    names: dict[str, type] = {}
    schemas: dict[int, type] = {}
    for cls in classes:
        candidate: object = cls
        if not (isinstance(candidate, type) and issubclass(candidate, StateMachine)) or cls is StateMachine:
            raise MisuseError(
                "derive the class from StateMachine", path=getattr(cls, "__qualname__", repr(cls))
            )
        spec, path = cls._spec, cls.__qualname__
        if names.setdefault(spec.name, cls) is not cls or list(classes).count(cls) > 1:
            raise MisuseError(
                f"two state machines of the service have the name {spec.name!r}; rename one of them: "
                f'`class {cls.__name__}(StateMachine, name="...")`',
                path=path,
            )
        for struct in (*spec.handlers, *spec.validators, *spec.answers):
            check_fields(struct, path)
            schema_id = schema_of(struct, path).schema_id
            if schemas.setdefault(schema_id, struct) is not struct:
                raise MisuseError(
                    f"schema {schema_id} is {struct.__qualname__} here, but {schemas[schema_id].__qualname__} in "
                    "another state machine of the service; use the same class in both",
                    path=path,
                )
    keyed_messages(classes)
    return [check_methods(cast(type, cls)) for cls in classes]


def make_routes(
    machines: Sequence[StateMachine], contexts: Sequence[RunningContext], payloads: Sequence[dict[str, Any]]
) -> Routes:
    """Build the routing tables from the methods of running state machines."""
    handlers: dict[type[msgspec.Struct], list[Call]] = {}
    validators: dict[type[msgspec.Struct], list[Call]] = {}
    queries: dict[int, Route] = {}
    timers: dict[tuple[int, str], tuple[Call, Callable[[bytes], Any]]] = {}
    for index, (machine, context) in enumerate(zip(machines, contexts, strict=True)):
        spec = machine._spec
        for struct, name in spec.handlers.items():
            handlers.setdefault(struct, []).append((context, getattr(machine, name)))
        for struct, name in spec.validators.items():
            validators.setdefault(struct, []).append((context, getattr(machine, name)))
        for struct, name in spec.answers.items():
            schema = schema_of(struct, spec.name)
            if schema.schema_id in queries:
                raise MisuseError(
                    f"another state machine of the service already answers {struct.__qualname__}",
                    path=spec.name,
                )
            queries[schema.schema_id] = _route(struct, schema, [(context, getattr(machine, name))], ())
        for timer, name in spec.timers.items():
            try:
                decode = Decoder(payloads[index][timer]).decode
            except TypeError as error:
                raise MisuseError(
                    f"the type of its payload is not supported ({error}); give each class a timer of its own",
                    path=f"{spec.name}: timer {timer!r}",
                ) from error
            timers[index, timer] = ((context, _with_payload(getattr(machine, name))), decode)
    messages = {}
    for struct in dict.fromkeys((*handlers, *validators)):
        schema = schema_of(struct, struct.__qualname__)
        messages[schema.schema_id] = _route(
            struct, schema, tuple(handlers.get(struct, ())), tuple(validators.get(struct, ()))
        )
    for struct, once in keyed_messages([type(machine) for machine in machines]).items():
        schema_id = schema_of(struct, struct.__qualname__).schema_id
        messages[schema_id] = messages[schema_id]._replace(keys=keys_of(struct, once, contexts[0]))
    return Routes(messages, queries, timers)


def _with_payload(method: Callable[..., None]) -> Method:
    """Return a timer's method in the form that takes a payload."""
    if len(signature_of(method).parameters) > 1:
        return method
    return lambda _, context: method(context)


def _route(
    struct: type[msgspec.Struct], schema: Schema, calls: Sequence[Call], validators: Sequence[Call]
) -> Route:
    older = decoders_of(struct, schema)
    return Route(older.pop(schema.version), calls, schema.version, older, validators, flat_codec(struct))


def decoders_of(struct: type[msgspec.Struct], schema: Schema) -> dict[int, Decode]:
    """Return the functions that decode a message and convert it to its current version, by version."""
    older = {
        version: _upcasting(Decoder(old).decode, function)
        for version, (old, function) in schema.upcasters.items()
    }
    return {**older, schema.version: Decoder(struct).decode}


def _upcasting(decode: Decode, function: Callable[[Any], msgspec.Struct]) -> Decode:
    return lambda payload: function(decode(payload))
