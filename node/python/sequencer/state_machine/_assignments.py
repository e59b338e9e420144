"""Finds out which attributes of a state machine a method assigns, also if it assigns the value that they have."""

from collections.abc import Callable
from typing import Any

from sequencer.state_machine._machine import StateMachine


def assigned_by(method: Callable[[StateMachine], None], machine: StateMachine) -> set[str]:
    """Call a method with a state machine, and return the names of the attributes that it has assigned there."""
    cls: Any = type(machine)
    names: set[str] = set()
    assign, is_own = cls.__setattr__, "__setattr__" in vars(cls)

    def note(target: StateMachine, name: str, value: object) -> None:
        if target is machine:
            names.add(name)
        assign(target, name, value)

    # A subclass would be simpler, but the method could notice it, and subclasses may register themselves.
    cls.__setattr__ = note
    try:
        method(machine)
    finally:
        if is_own:
            cls.__setattr__ = assign
        else:
            del cls.__setattr__
    return names
