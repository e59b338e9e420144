"""The state of a service as JSON, for people and for `jq`. Unlike a snapshot, it cannot be read back."""

import dataclasses
from collections import deque
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from sequencer.state_machine import ExpiringMap, ExpiringTable, Kernel, Requests, StateMachine
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine.json_values import json_value


def shown_state(kernel: Kernel) -> dict[str, object]:
    """Return the attributes of each state machine as JSON values, by the name of its class."""
    return {name: _shown(attributes, kernel, ()) for name, attributes in state_of(kernel).items()}


def state_of(kernel: Kernel) -> dict[str, dict[str, Any]]:
    """Return the attributes of each state machine, by the name of its class."""
    return {
        type(machine).__name__: dict(sorted(_attributes(machine, codec).items()))
        for machine, codec in zip(kernel.machines, kernel._machines.codecs, strict=True)
    }


def _attributes(machine: StateMachine, codec: StateCodec) -> dict[str, Any]:
    """Return the state, with the attributes that still have the default of their class."""
    declared = () if codec.has_hooks else codec.types
    return {name: getattr(machine, name) for name in declared if hasattr(machine, name)} | codec.values(
        machine
    )


def parts_of(value: Any, kernel: Kernel) -> Iterable[tuple[Any, Any]] | None:  # noqa: ANN401  # any state
    """Return the fields, items or unexpired rows of a value, each with its key or index; None for a single value."""
    if type(value) in (int, str):
        return None
    if isinstance(value, Requests):
        waiting = [
            {"caller": one.caller, "key": one.key, "since": since} for one, since in value.unanswered()
        ]
        return [("unanswered", waiting)]
    if isinstance(value, ExpiringTable | ExpiringMap):
        return value.items(kernel)
    if isinstance(value, Mapping):
        return value.items()
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.asdict(value).items()
    if dataclasses.is_dataclass(value):
        return ((one.name, getattr(value, one.name)) for one in dataclasses.fields(value))
    if isinstance(value, set | frozenset):
        return enumerate(sorted(value, key=lambda one: str(_shown(one, kernel, ()))))
    return enumerate(value) if isinstance(value, list | tuple | deque) else None


def key_text(key: object) -> str:
    """Return the name of a part."""
    if type(key) is str:
        return key
    shown = json_value(key)
    return shown if isinstance(shown, str) else msgspec.json.encode(shown).decode()


def _shown(value: Any, kernel: Kernel, outer: tuple[int, ...]) -> object:  # noqa: ANN401  # any state
    """Return a value with the names of all fields. `outer` has the ids of its containers."""
    if type(value) in (int, str):
        return value
    if id(value) in outer:
        return "..."
    if (parts := parts_of(value, kernel)) is None:
        return json_value(value)
    outer = (*outer, id(value))
    if isinstance(value, list | tuple | deque | set | frozenset):
        return [_shown(one, kernel, outer) for _, one in parts]
    rows = [(_shown(key, kernel, outer), _shown(one, kernel, outer)) for key, one in parts]
    named = {key_text(key): one for key, one in rows}
    # Keys such as 1 and "1" have the same text.
    return named if len(named) == len(rows) else rows
