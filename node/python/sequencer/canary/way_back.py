"""Tries a rollback on the current state of the active version, and names what it would break or lose.

1. The previous version must continue the state, with its pending timers.
2. Then the active version continues that state again. An attribute that has changed on this round trip is lost. So an
   attribute with its initial value, or one that a migration derives from others, is no loss.
3. The previous version must read the schema versions that the log admits. Otherwise the cluster would acknowledge
   messages that the service skips.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from sequencer._wordings import SKIPS_MESSAGES
from sequencer.state_machine import HandoverError, Kernel, MisuseError, StateMachine, schema_of
from sequencer.state_machine.versions import LogVersion


class Findings(NamedTuple):
    """See `WayBack`."""

    obstacles: list[str]
    lost: list[str]


def try_state(kernel: Kernel, previous: Sequence[type[StateMachine]], version: int) -> Findings:
    """Return to a previous version on a copy of a kernel, which must not be used again."""
    attributes = kernel.attributes()
    try:
        timers = kernel.pending_timers()
        if unknown := _without_method(set(timers.values()), previous):
            why = (
                f"version {version} has no method for the pending timers {unknown}; wait until they have run"
            )
            return Findings([why], [])
        # A switch by records converts strictly, and names fields too. One by a frame follows below.
        dropped = kernel.continue_here(LogVersion(version, kernel.version).number, epoch=None).lost
        kernel.switch(LogVersion(version, kernel.version))
        kept_timers = kernel.pending_timers()
    except (HandoverError, MisuseError) as error:
        return Findings([str(error)], [])
    found = kernel.attributes()
    try:
        kernel.switch(LogVersion.of(kernel.version))
        found = kernel.attributes()
    except HandoverError:
        # Then only attributes that the previous version has in the same form are known to be kept.
        pass
    lost = {name for name, data in attributes.items() if found.get(name) != data}
    lost |= {f"pending timers {name}" for number, name in timers.items() if number not in kept_timers}
    return Findings([], sorted(lost.union(dropped)))


def _without_method(timers: set[str], machines: Sequence[type[StateMachine]]) -> str:
    """Return the timers, of those named `Machine.timer`, that belong to these state machines and have no method."""
    names = tuple(f"{cls._spec.name}." for cls in machines)
    known = {f"{cls._spec.name}.{timer}" for cls in machines for timer in cls._spec.timers}
    return ", ".join(sorted(timer for timer in timers - known if timer.startswith(names)))


def try_messages(
    active: Sequence[type[StateMachine]],
    previous: Sequence[type[StateMachine]],
    version: int,
    admitted: Mapping[int, int],
) -> Findings:
    """Compare the messages that two versions handle.

    Args:
        version: Number of the previous version.
        admitted: Newest schema version that the log admits, by schema id.
    """
    found, known = Findings([], []), _handled(previous)
    for schema_id, (name, handled) in _handled(active).items():
        newest = min(handled, admitted.get(schema_id, 0))
        if newest and schema_id not in known:
            found.lost.append(f"future messages of type {name}")
        elif newest and known[schema_id][1] < newest:
            found.obstacles.append(
                f"the cluster admits {name} in schema version {newest}, but version {version} reads it only up to "
                f"{known[schema_id][1]}, {SKIPS_MESSAGES}"
            )
    return found


def _handled(machines: Sequence[type[StateMachine]]) -> dict[int, tuple[str, int]]:
    """Return class name and schema version of the handled messages, by schema id. Queries get an error instead."""
    classes = [message for machine in machines for message in machine._spec.handlers]
    schemas = [(schema_of(message, message.__qualname__), message.__qualname__) for message in classes]
    return {schema.schema_id: (name, schema.version) for schema, name in schemas}
