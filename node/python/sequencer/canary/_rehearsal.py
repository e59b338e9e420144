"""Rehearses a switch in both directions, in the way in which the real one would convert the state."""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from sequencer.state_machine import HandoverError, Kernel, MisuseError, Record
from sequencer.state_machine.exports import (
    AttributeFacts,
    Export,
    Query,
    compare_way_back,
    read_export,
)
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position

Clock = Callable[[], float]


class TrialKernel(Protocol):
    """A kernel in Python or in Rust; `Kernel` documents the methods."""

    version: int
    position: Position

    def apply_frames(self, frames: bytes, at: int) -> object: ...
    def pass_over(self, upto: Position) -> None: ...
    def keep_outputs_of(self, epoch: int | None) -> None: ...
    def take_kept(self) -> list[Record]: ...
    def answer(self, schema_id: int, version: int, payload: bytes) -> Record: ...
    def attribute_facts(self) -> Mapping[str, AttributeFacts]: ...
    def violations(self) -> list[str]: ...
    def export(self, for_version: int) -> bytes: ...


ContinueFrom = Callable[[bytes], tuple[TrialKernel, int, list[str]]]
"""Converts an export, and returns the fields of `Continued`. The kernel is silent."""


class Rehearsed(NamedTuple):
    """Result of a rehearsal; `Round` and `Rehearsal` describe most fields.

    Attributes:
        export: The state of the active version.
        kernel: Continues that state with the new code, and sends nothing; None after a problem.
        lost_back: Attributes that a return would not restore.
    """

    export: Export
    kernel: TrialKernel | None = None
    convert_s: float = 0.0
    digest: int = 0
    problem: str = ""
    lost: Sequence[str] = ()
    lost_back: Sequence[str] = ()
    way_back: str = ""


def rehearse_transfer(data: bytes, continue_from: ContinueFrom, clock: Clock) -> Rehearsed:
    """Continue an export. A higher version then converts the result back, which must give the same state.

    Raises:
        SequencerError: The export cannot be read.
    """
    export, began_s = read_export(data), clock()
    try:
        kernel, digest, lost = continue_from(data)
    except HandoverError as error:
        return Rehearsed(export, problem=str(error))
    found = Rehearsed(export, kernel, clock() - began_s, digest, lost=lost)
    if kernel.version <= export.version:
        # Only the higher version has the code for both directions. Its export says what the way down has dropped.
        return found
    try:
        if isinstance(kernel, Kernel):
            returned = kernel._describe_export(export.version)
        else:
            returned = read_export(kernel.export(export.version))
        obstacles, lost_back = compare_way_back(export, returned)
    except (HandoverError, MisuseError) as error:
        return found._replace(way_back=str(error))
    return found._replace(way_back="; ".join(obstacles), lost_back=lost_back)


def rehearse_in_process(observer: Kernel, queries: Sequence[Query], clock: Clock) -> Rehearsed:
    """Continue the state of an observer, which must not be used again, and return from there to the old code.

    Raises:
        MisuseError: The state cannot be saved.
    """
    before, own = observer.acting.version, observer.version
    export = observer._draft_export(before, queries).export
    try:
        # A `promote` frame converts by rules of its own, and cannot become void.
        observer.copy().switch(LogVersion.of(own))
        began_s = clock()
        kernel, _, lost = observer.continue_here(LogVersion.of(own).number, epoch=None)
    except HandoverError as error:
        return Rehearsed(export, problem=str(error))
    convert_s = clock() - began_s
    found = Rehearsed(export, kernel, convert_s, kernel._continued_digest(), lost=lost)
    try:
        returned = kernel.continue_here(LogVersion(before, own).number, epoch=None).kernel.attribute_facts()
    except HandoverError as error:
        return found._replace(way_back=str(error))
    changed = [
        name
        for name, facts in export.attributes.items()
        if (returned[name].hash != facts.hash if name in returned else not facts.is_initial)
    ]
    return found._replace(lost_back=sorted(changed))
