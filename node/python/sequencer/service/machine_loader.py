"""Imports the state machines that a command line names."""

from collections.abc import Mapping, Sequence

from sequencer._problems import Problem
from sequencer.errors import ConfigError
from sequencer.hosting.loading import load_object
from sequencer.service._native_kernel import NativeMachine, is_native
from sequencer.state_machine import StateMachine, schema_of
from sequencer.state_machine.sent_messages import sent_schemas

type Machines = Sequence[type[StateMachine] | NativeMachine]
"""Classes in Python, in the order in which they handle each input; or a single one in Rust."""

type Previous = Mapping[int, Sequence[type[StateMachine]]]
"""State machines of previous versions, by version."""


def load_machines(names: Sequence[str]) -> Machines:
    """Import state machines, in the order in which they handle each input.

    Args:
        names: Names of the form `module:Class`. Modules are also searched in the current directory; see `load_module`.

    Raises:
        ConfigError: A module cannot be imported, the class is missing or not a state machine, or a state machine in
            Rust is not alone.
    """
    machines = [_load(name) for name in names]
    native_of(machines)
    return machines


def load_python_machines(names: Sequence[str]) -> list[type[StateMachine]]:
    """Import state machines as `load_machines` does, for commands that support only Python.

    Raises:
        ConfigError: One of them is in Rust, or as for `load_machines`.
    """
    machines = load_machines(names)
    if native_of(machines) is not None:
        raise ConfigError(
            f"{names[0]} is in Rust, but this command supports only state machines in Python.",
            path="machines",
        )
    return python_machines(machines)


def native_of(machines: Machines) -> NativeMachine | None:
    """Return the state machine in Rust, if there is one.

    Raises:
        ConfigError: There are others beside it.
    """
    found = [machine for machine in machines if is_native(machine)]
    if found and len(machines) > 1:
        raise ConfigError(
            "A state machine in Rust must be the only one in its service. Combine them into one state machine.",
            path="machines",
        )
    return found[0] if found else None


def python_machines(machines: Machines) -> list[type[StateMachine]]:
    """Return the state machines in Python; this is all of them or none."""
    return [
        machine for machine in machines if isinstance(machine, type) and issubclass(machine, StateMachine)
    ]


def default_name(machines: Machines) -> str:
    """Return the default name of a service: that of its first state machine, in lower case."""
    first: object = machines[0]
    if isinstance(first, type) and issubclass(first, StateMachine):
        return first._spec.name.lower()
    return getattr(first, "__name__", "service").lower()


def handled_schemas(machines: Machines) -> dict[int, int]:
    """Return the schemas that the state machines handle or answer: the newest known version by id."""
    found: dict[int, int] = {}
    for machine in machines:
        if not (isinstance(machine, type) and issubclass(machine, StateMachine)):
            handled, answered = machine.handled()
            found.update(handled + answered)
            continue
        spec = machine._spec
        for message in (*spec.handlers, *spec.answers):
            schema = schema_of(message, machine.__qualname__)
            found[schema.schema_id] = schema.version
    return found


def handled_messages(machines: Machines) -> dict[int, tuple[str, int]]:
    """Return name and newest version of the handled messages, without queries, by id. Those in Rust have no names."""
    if (native := native_of(machines)) is not None:
        return {schema_id: ("", version) for schema_id, version in native.handled()[0]}
    found = {}
    for machine in python_machines(machines):
        for message in machine._spec.handlers:
            schema = schema_of(message, machine.__qualname__)
            found[schema.schema_id] = message.__name__, schema.version
    return found


def input_names(machines: Machines) -> dict[int, str]:
    """Return the class names of the handled messages and queries, by id. Those in Rust have none."""
    specs = (machine._spec for machine in python_machines(machines))
    inputs = (message for spec in specs for message in (*spec.handlers, *spec.answers))
    return {schema_of(message, "machines").schema_id: message.__name__ for message in inputs}


def client_schemas_of(machines: Machines) -> list[int]:
    """Return the handled schemas, except those that the state machines visibly emit themselves."""
    return sorted(handled_schemas(machines).keys() - sent_schemas(python_machines(machines)).keys())


def _load(name: str) -> type[StateMachine] | NativeMachine:
    _, found = load_object(name, path="machines")
    if is_native(found):
        return found
    if not (isinstance(found, type) and issubclass(found, StateMachine)):
        text = f"{name} is not a state machine. Derive the class from StateMachine."
        raise Problem("wrong_kind", text, {"entrypoint": name}).error(ConfigError, path="machines")
    return found
