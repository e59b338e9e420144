"""Runs the methods marked with `@invariant`, on copies of the attributes that they read.

Invariant: nothing that such a method does reaches the state. A method that cannot run counts as violated,
unless the host lacks memory.
"""

from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any

from sequencer._annotations import annotations_of, resolved, signature_of
from sequencer._native import forbid_writes
from sequencer._text._quotes import describe_exception
from sequencer.state_machine import _guard
from sequencer.state_machine._attributes import live_attributes
from sequencer.state_machine._draft import Draft
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._queries import Look
from sequencer.state_machine._running_machines import RunningMachines
from sequencer.types import Position


class _Copies:
    """Copies of the state machines, each made on first use. `stack` ends the watch over them."""

    def __init__(self, running: RunningMachines, stack: ExitStack) -> None:
        self._running = running
        self._stack = stack
        self.drafts: dict[type, Draft] = {}

    def view[M: StateMachine](self, machine: type[M]) -> M:
        if machine not in self._running.classes:
            raise MisuseError("this service does not run it", path=machine.__qualname__)
        if machine not in self.drafts:
            codec = self._running.codecs[self._running.classes.index(machine)]
            # `__init__` may fill tables.
            was_forbidden = forbid_writes(False)
            try:
                draft = Draft(codec, live_attributes(codec, self._running.machine(machine)), is_target=False)
            finally:
                forbid_writes(was_forbidden)
            self._stack.enter_context(draft.watched())
            self.drafts[machine] = draft
        found: Any = self.drafts[machine].machine
        return found  # type: ignore[no-any-return]  # the draft is made of this class


# fault: invariants-do-not-run
def find_violations(
    running: RunningMachines,
    position: Position,
    time_ns: int,
    wants: Callable[[str], bool],
    *,
    has_guard: bool,
) -> list[str]:
    """Return the violated invariants, each as `Machine.method: reason`."""
    found = []
    with ExitStack() as stack:
        stack.callback(forbid_writes, forbid_writes(True))
        copies = _Copies(running, stack)
        moment = Look(copies, position, time_ns)
        for cls in running.classes:
            for name in cls._spec.invariants:
                if not wants(f"{cls._spec.name}.{name}"):
                    continue
                if has_guard:
                    _guard.watch(lambda: None)
                try:
                    why = _judge(cls, name, copies, moment)
                except _guard.LeakError as error:
                    why = f"it used {error.name}, which differs between replicas"
                except MemoryError:
                    raise
                except Exception as error:  # noqa: BLE001  # whatever it was, the rule was not shown to hold
                    why = f"it raised {describe_exception(error).removesuffix(': ')}"
                finally:
                    _guard.unwatch()
                found.extend([f"{cls._spec.name}.{name}: {why}"] if why else [])
    return found


def _promises_bool(method: Callable[..., object]) -> bool:
    returned = annotations_of(method).get("return")
    with suppress(NameError):
        returned = resolved(method.__globals__.get(returned, returned) if type(returned) is str else returned)
    return returned in (bool, "bool")


def _judge(cls: type[StateMachine], name: str, copies: _Copies, moment: Look) -> str:
    """Run one method; return why its rule is violated, or an empty text."""
    method = getattr(cls, name)
    signature = signature_of(method)
    result = method(*(copies.view(cls), moment)[: len(signature.parameters)])
    assigned = sorted(one for draft in copies.drafts.values() for one in draft.assigned)
    if assigned:
        for draft in copies.drafts.values():
            draft.assigned.clear()
        return f"it assigned {assigned[0]}, but must only read the state"
    # A method that promises a bool, and forgets to return it, would otherwise never fail.
    if result is True or (result is None and not _promises_bool(method)):
        return ""
    return (
        "it returned False" if result is False else f"it returned {type(result).__name__} instead of a bool"
    )
