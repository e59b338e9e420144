"""State machines with one attribute, for tests of tables."""

import msgspec
from sequencer.state_machine import Kernel, StateMachine, message


class Account(msgspec.Struct, frozen=True):
    """A row."""

    cents: int
    owner: str = ""


@message(schema=911)
class Done(msgspec.Struct, frozen=True):
    """A message that is also a row."""

    key: str


@message(schema=912)
class Refused(msgspec.Struct, frozen=True):
    """Has the same encoding as `Done`."""

    key: str


def books(annotation, first=None, **members):
    """Return a state machine whose attribute `x` has a type; `first` returns what `__init__` assigns to it."""

    def init(self):
        self.x = first()

    members |= {"__annotations__": {"x": annotation}} | ({"__init__": init} if first else {})
    return type("Books", (StateMachine,), members)


def kernel_with(cls, value, version=1):
    """Return a kernel whose attribute `x` has a value."""
    kernel = Kernel([cls], service=1, version=version)
    kernel.machines[0].x = value
    return kernel


def table_of(annotation, value=None):
    """Return the table of a new state machine."""
    machine = books(annotation)()
    if value is not None:
        machine.x = value
    return machine.x
