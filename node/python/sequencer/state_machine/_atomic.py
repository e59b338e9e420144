"""Checks that a message can be undone in a service that says so; `kernel/atomic.rs` of the native module undoes it.

It copies the attributes of the state machines, but not their values. So each value must be immutable, or a table.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final

from sequencer.state_machine._codec._declared_state import slots_of
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._row_codec import is_frozen, mutable_part
from sequencer.state_machine.instances import field_names

HALTING: Final = (MemoryError, RecursionError, OSError, SystemError, ImportError)
"""Exceptions that may come from the host, and so need not happen on every replica. They are never refused."""


def check_atomic(codecs: Sequence[StateCodec]) -> None:
    """Check the state machines of one service.

    Raises:
        MisuseError: They disagree, or one is atomic and has state that cannot be undone.
    """
    first = next((one.cls for one in codecs if one.cls._spec.on_error), codecs[0].cls)
    stated = first._spec.on_error
    for codec in codecs:
        spec, path = codec.cls._spec, codec.cls.__qualname__
        if spec.is_atomic != first._spec.is_atomic or spec.on_error not in (None, stated):
            raise MisuseError(
                f"a message is undone in all state machines of a service or in none, so give it the same `atomic` and "
                f"`on_error` as {first.__qualname__}",
                path=path,
            )
        if not spec.is_atomic:
            continue
        if codec.has_hooks or slots_of(codec.cls):
            text = "an atomic state machine has only declared attributes; remove `snapshot`, `restore` and `__slots__`"
            raise MisuseError(text, path=path)
        for name in sorted(codec.types.keys() - codec.tables.keys()):
            if why := mutable_part(codec.shape(name)):
                text = f"an atomic state machine has only tables and immutable attributes, but this one contains {why}"
                raise MisuseError(text, path=codec.path(name))


def check_values(machine: StateMachine, codec: StateCodec) -> None:
    """Check that the attributes of an atomic state machine are as immutable as their types say.

    Raises:
        MisuseError: One is not.
    """
    for name in sorted(codec.types.keys() | vars(machine).keys()) if machine._spec.is_atomic else ():
        waiting = [getattr(machine, name, None)]
        while waiting:
            fields = field_names(type(one := waiting.pop()))
            if isinstance(one, list | dict | set | bytearray | deque) or (
                fields and not is_frozen(type(one))
            ):
                text = f"it holds a {type(one).__name__}, whose changes cannot be undone"
                raise MisuseError(f"{text}; assign a value of the declared type", path=codec.path(name))
            waiting.extend(one if isinstance(one, tuple) else (getattr(one, it) for it in fields or ()))
