"""The state of a service as JSON, for people and for `jq`. Unlike a snapshot, it cannot be read back."""

import dataclasses
from collections import deque
from collections.abc import Mapping
from typing import Any

import msgspec

from sequencer.state_machine import ExpiringMap, ExpiringTable, Kernel, Requests
from sequencer.state_machine.json_values import json_value


def shown_state(kernel: Kernel) -> dict[str, dict[str, object]]:
    """Return the attributes of each state machine, by the name of its class."""
    running = kernel._machines
    return {
        type(machine).__name__: {
            name: _shown(value, kernel, ()) for name, value in sorted(codec.values(machine).items())
        }
        for machine, codec in zip(kernel.machines, running.codecs, strict=True)
    }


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
    return {_key(_shown(key, kernel, outer)): _shown(one, kernel, outer) for key, one in pairs}


def _key(shown: object) -> str:
    return shown if isinstance(shown, str) else msgspec.json.encode(shown).decode()
