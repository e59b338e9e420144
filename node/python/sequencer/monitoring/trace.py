"""Creates a trace: reads the causes of a frame backwards, one by one, and then its effects forwards."""

from collections.abc import Iterator, Mapping
from itertools import chain
from types import MappingProxyType
from typing import Protocol

from sequencer._native import Frame
from sequencer._problems import Problem
from sequencer._records._bodies import registered_names
from sequencer.errors import FailedError
from sequencer.monitoring.tree import Ended, Hop, Trace, Tracer, cause_of, to_hop
from sequencer.state_machine.message_types import MessageTypes
from sequencer.types import Position

CAUSES_MAX = 32
"""Limit for the chain of causes, because each cause needs a separate read."""


class FrameSource(Protocol):
    """A log that can be read from any position on, such as `sequencer.replay.ClusterLog`."""

    def frames_from(self, position: Position) -> Iterator[list[Frame]]:
        """Return the frames in order from a position to the end of the log.

        Raises:
            FailedError: No frame begins at this position, or it was trimmed.
        """


def make_trace(
    source: FrameSource,
    position: Position,
    types: MessageTypes | None = None,
    names: Mapping[int, str] = MappingProxyType({}),
    *,
    within_ns: int = 10**10,
    effects_max: int = 1000,
) -> Trace:
    """Find the causes and effects of one frame, as `sequencer trace` does.

    Args:
        source: The log, such as `sequencer.replay.ClusterLog(connection)`.
        position: Position of the frame.
        types: Message classes for decoding.
        names: Known names of services by id; see `service_names`. Names from registrations in the log are added.
        within_ns: Log time after the frame in which effects are searched.
        effects_max: Limit for the number of effects.

    Raises:
        FailedError: No frame begins at this position.
    """
    types = types or MessageTypes()
    pieces = source.frames_from(position)
    first = next(pieces, None)
    if not first:
        text = f"No frame begins at {position}: the log ends there."
        raise Problem("no_frame", text, {"position": position}).error(FailedError)
    root = first[0]
    causes, note = _causes(source, root, types)
    tracer = Tracer(root, types, within_ns=within_ns, effects_max=effects_max)
    known = dict(names)
    for frames in chain([first[1:]], pieces):
        known = registered_names(frames) | known
        if not tracer.take(frames):
            break
    tracer.root.after_cause_ns = None if not causes else root.timestamp_ns - causes[-1].timestamp_ns
    _name(causes, known)
    _name([tracer.root], known)
    return Trace(
        position=position,
        causes=causes,
        causes_note=note,
        root=tracer.root,
        effects=tracer.effects,
        ended=tracer.ended or Ended.END_OF_LOG,
        effects_read_to=tracer.read_to,
    )


def _causes(source: FrameSource, root: Frame, types: MessageTypes) -> tuple[list[Hop], str | None]:
    """Return the chain of causes, the earliest one first, and a note if it may be incomplete."""
    frames: list[Frame] = []
    note = None
    at = cause_of(root)
    while at is not None:
        if len(frames) == CAUSES_MAX:
            note = (
                f"the chain has more than {CAUSES_MAX} causes; trace {frames[-1].at} to see the earlier ones"
            )
            break
        try:
            found = next(iter(source.frames_from(at)), None)
        except FailedError as error:
            note = str(error).rstrip(".")
            break
        if not found:
            note = f"no frame begins at {at}"
            break
        frames.append(found[0])
        at = cause_of(found[0])
    hops = []
    before_ns = None
    for frame in reversed(frames):
        hops.append(to_hop(frame, types, root.timestamp_ns, before_ns))
        before_ns = frame.timestamp_ns
    return hops, note


def _name(hops: list[Hop], names: dict[int, str]) -> None:
    """Add the names of services to all hops and their effects.

    The loop avoids recursion, because the tree may be deep.
    """
    waiting = list(hops)
    while waiting:
        hop = waiting.pop()
        if hop.is_from_service:
            hop.source_name = names.get(hop.source)
        waiting += hop.effects
