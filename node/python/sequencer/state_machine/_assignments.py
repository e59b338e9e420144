"""Finds out which attributes of a state machine a method reads, and which it assigns, also with the same value."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Literal

from sequencer.state_machine._machine import StateMachine

Access = Literal["__getattribute__", "__setattr__", "__delattr__"]


@contextmanager
def noting(machine: StateMachine, access: Access, note: Callable[[str], object]) -> Iterator[None]:
    """Call `note` with the name of an attribute before each access of one kind to this state machine."""
    cls: Any = type(machine)
    original, own = getattr(cls, access), vars(cls).get(access)

    def noted(target: StateMachine, name: str, *value: object) -> object:
        if target is machine:
            note(name)
        return original(target, name, *value)

    # A subclass would be simpler, but the method could notice it, and subclasses may register themselves.
    setattr(cls, access, noted)
    try:
        yield
    finally:
        if own is None:
            delattr(cls, access)
        else:
            setattr(cls, access, own)


def assigned_by(method: Callable[[StateMachine], None], machine: StateMachine) -> set[str]:
    """Call a method with a state machine, and return the names of the attributes that it has assigned there."""
    names: set[str] = set()
    with noting(machine, "__setattr__", names.add):
        method(machine)
    return names
