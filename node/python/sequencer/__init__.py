"""A totally ordered, replicated log, with clients, services, gateways and tools for it.

This package exports the names that most applications need, as in `from sequencer import StateMachine, handles, message,
Client`, and what all subpackages share: the types of the log and the exceptions. `Client` is the one for asyncio; other
programs take it from `sequencer.client.blocking`. Readers have their own `handles` in `sequencer.reader`. Each
subpackage has one purpose: clients, state machines, gateways or replay, for example.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from sequencer.errors import CorruptionError, RejectedError, SequencerError, TooLargeError, UnsupportedError
from sequencer.types import FrameKind, NodeId, Position, Term

if TYPE_CHECKING:
    from sequencer.client import Client
    from sequencer.state_machine import (
        Context,
        ExpiringTable,
        Moment,
        Reject,
        Request,
        Requests,
        StateMachine,
        Table,
        answers,
        from_json,
        handles,
        invariant,
        message,
        migrates,
        on_start,
        on_timer,
        upcast,
        validates,
    )
    from sequencer.testing import MemoryLog

__all__ = [
    "Client",
    "Context",
    "CorruptionError",
    "ExpiringTable",
    "FrameKind",
    "MemoryLog",
    "Moment",
    "NodeId",
    "Position",
    "Reject",
    "RejectedError",
    "Request",
    "Requests",
    "SequencerError",
    "StateMachine",
    "Table",
    "Term",
    "TooLargeError",
    "UnsupportedError",
    "answers",
    "from_json",
    "handles",
    "invariant",
    "message",
    "migrates",
    "on_start",
    "on_timer",
    "upcast",
    "validates",
]

if not TYPE_CHECKING:
    # Every process imports this package, and a node needs none of these subpackages.
    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        package = {"Client": "client", "MemoryLog": "testing"}.get(name, "state_machine")
        found = globals()[name] = getattr(import_module(f"{__name__}.{package}"), name)
        return found

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
