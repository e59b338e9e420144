"""What another thread can learn about running state machines, without running any of their code."""

from collections import deque
from collections.abc import Iterator
from typing import Any, Final

from sequencer.state_machine._kernel import Kernel
from sequencer.state_machine._keys import Keys
from sequencer.state_machine._timers import ANCHOR
from sequencer.state_machine.expiring import ExpiringMap
from sequencer.state_machine.messages import schema_of
from sequencer.state_machine.requests import Requests
from sequencer.state_machine.tables import BaseTable

_COLLECTIONS: Final = (dict, list, set, deque, bytearray)


def handler_names(kernel: Kernel) -> dict[tuple[bool, int], str]:
    """Return names such as `Auctions.bid`, by (False, schema) and by (True, kind of a timer).

    A name has all methods that get the input. It also has the input's class if a method gets several.
    """
    running = kernel._machines
    methods: dict[tuple[bool, int], list[str]] = {}
    inputs = {}
    for index, cls in enumerate(running.classes):
        spec = cls._spec
        for message, method in (*(spec.validators | spec.handlers).items(), *spec.answers.items()):
            key = False, schema_of(message, spec.name).schema_id
            methods.setdefault(key, []).append(f"{cls.__name__}.{method}")
            inputs[key] = message.__name__
        for timer, method in spec.timers.items():
            key = True, running.timer_kind(index, timer)
            methods[key], inputs[key] = [f"{cls.__name__}.{method}"], timer
    names = {key: " + ".join(found) for key, found in methods.items()}
    every = list(names.values())
    return {key: name if every.count(name) == 1 else f"{name}({inputs[key]})" for key, name in names.items()}


def handler_key(key: tuple[bool, int]) -> tuple[bool, int]:
    """Return the key in `handler_names` for one in the figures of a kernel's engine."""
    return key[0], key[1] & ~ANCHOR


def newest_failure(kernel: object) -> int:
    """Return the position of the newest of the `failed_messages`; 0 for none."""
    return kernel._runner.failed_at if isinstance(kernel, Kernel) else 0


def failed_messages(kernel: object) -> dict[str, int]:
    """Return the number of messages that a kernel has undone and refused because of an exception, by method."""
    return dict(kernel._runner.failures) if isinstance(kernel, Kernel) else {}


def oldest_request_ns(kernel: object) -> int | None:
    """Return the time of the oldest request without an answer; None if there is none."""
    for _, value in _attributes(kernel) if isinstance(kernel, Kernel) else ():
        if type(value) is Requests and _is_table(value):
            return next((int(since_ns) for (since_ns, _, _), _, _ in value._scan((1,))), None)
    return None


def table_bytes(kernel: Kernel) -> int:
    """Return the size of the rows in all tables."""
    own: int = sum(value._rows().size for _, value in _attributes(kernel) if _is_table(value))
    return own + kernel._machines.timers.rows_bytes


def request_bytes(kernel: Kernel) -> int:
    """Return the part of `table_bytes` that belongs to the keys of requests. In memory, they take less."""
    return sum(it._rows().size for _, it in _attributes(kernel) if type(it) is Requests and _is_table(it))


def running_keys(kernel: Kernel) -> list[Keys]:
    """Return the keys of each message that has `once`."""
    return [one.keys for one in kernel._machines.routes.messages.values() if one.keys is not None]


def collection_sizes(kernel: Kernel) -> dict[str, int]:
    """Return the number of entries in each attribute that is a collection, as `Machine.attribute`."""
    sizes = {}
    for name, value in _attributes(kernel):
        if (base := next((one for one in _COLLECTIONS if issubclass(type(value), one)), None)) is not None:
            sizes[name] = base.__len__(value)
        elif type(value) is ExpiringMap:
            sizes[name] = value.stored
        elif _is_table(value):
            sizes[name] = len(value._rows())
    return sizes


def _attributes(kernel: Kernel) -> Iterator[tuple[str, Any]]:
    """Yield the attributes of all state machines, named as `Machine.attribute`."""
    for machine in kernel.machines:
        # A handler may add an attribute at any time, but not during the copy.
        for name, value in object.__getattribute__(machine, "__dict__").copy().items():
            yield f"{type(machine).__name__}.{name}", value


def _is_table(value: Any) -> bool:  # noqa: ANN401  # any state
    # `isinstance` could run a property `__class__` of the application.
    return issubclass(type(value), BaseTable) and value._type is not None
