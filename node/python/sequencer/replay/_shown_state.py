"""The state of a service as JSON, for people and for `jq`. Unlike a snapshot, it cannot be read back."""

import dataclasses
from collections import deque
from collections.abc import Mapping
from typing import Any

import msgspec

from sequencer.state_machine import ExpiringMap, ExpiringTable, Kernel, Requests, StateMachine
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine.json_values import json_value


def shown_state(kernel: Kernel) -> dict[str, object]:
    """Return the attributes of each state machine, by the name of its class."""
    running = kernel._machines
    return {
        type(machine).__name__: _shown(dict(sorted(_attributes(machine, codec).items())), kernel, ())
        for machine, codec in zip(kernel.machines, running.codecs, strict=True)
    }


def _attributes(machine: StateMachine, codec: StateCodec) -> dict[str, Any]:
    """Return the state, with the attributes that still have the default of their class."""
    declared = () if codec.has_hooks else codec.types
    return {name: getattr(machine, name) for name in declared if hasattr(machine, name)} | codec.values(
        machine
    )


def _shown(value: Any, kernel: Kernel, outer: tuple[int, ...]) -> object:  # noqa: ANN401  # any state
    """Return a value with the names of all fields, and without expired rows. `outer` has the ids of its containers."""
    if type(value) in (int, str):
        return value
    if id(value) in outer:
        return "..."
    outer = (*outer, id(value))
    if isinstance(value, Requests):
        return {
            "unanswered": [
                {"caller": one.caller, "key": one.key, "since": json_value(since)}
                for one, since in value.unanswered()
            ]
        }
    if isinstance(value, ExpiringTable | ExpiringMap):
        pairs: Any = value.items(kernel)
    elif isinstance(value, Mapping):
        pairs = value.items()
    elif isinstance(value, msgspec.Struct):
        pairs = msgspec.structs.asdict(value).items()
    elif dataclasses.is_dataclass(value):
        pairs = ((one.name, getattr(value, one.name)) for one in dataclasses.fields(value))
    elif isinstance(value, set | frozenset):
        return sorted((_shown(one, kernel, outer) for one in value), key=str)
    elif isinstance(value, list | tuple | deque):
        return [_shown(one, kernel, outer) for one in value]
    else:
        return json_value(value)
    rows = [(_shown(key, kernel, outer), _shown(one, kernel, outer)) for key, one in pairs]
    named = {_key(key): one for key, one in rows}
    # Keys such as 1 and "1" have the same text.
    return named if len(named) == len(rows) else rows


def _key(shown: object) -> str:
    return shown if isinstance(shown, str) else msgspec.json.encode(shown).decode()
