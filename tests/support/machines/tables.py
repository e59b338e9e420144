"""State machines with one attribute, for tests of tables."""

from datetime import UTC, datetime
from types import SimpleNamespace

import msgspec
from sequencer.state_machine import ExpiringMap, ExpiringTable, Kernel, StateMachine, message
from sequencer.state_machine.versions import LogVersion

SOMEDAY = datetime(2030, 1, 1, tzinfo=UTC)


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


def continued(kernel, cls, version):
    """Continue the export of a kernel with another version."""
    return Kernel.continue_from(kernel.export(version), [cls], epoch=2, service=1, version=version)


def by_export(old, value, new):
    """Switch from version 1 to 2 by a transfer; return the kernel and the losses."""
    kernel, _, lost = continued(kernel_with(old, value), new, 2)
    return kernel, lost


def observer_with(old, value, new):
    """Return a kernel of version 2 that runs version 1."""
    kernel = Kernel([new], service=1, version=2, previous={1: [old]})
    kernel.machines[0].x = value
    return kernel


def in_process(old, value, new):
    """Switch within the process."""
    kernel, _, lost = observer_with(old, value, new).continue_here(2, epoch=2)
    return kernel, lost


def by_frame(old, value, new):
    """Switch as a `promote` frame does."""
    kernel = observer_with(old, value, new)
    kernel.switch(LogVersion.of(2))
    return kernel, []


def content(found):
    """Return the rows of a table or its twin."""
    return dict(
        found.items(SimpleNamespace(time_ns=0)) if isinstance(found, ExpiringMap | ExpiringTable) else found
    )
