"""What the log says about an input at which code fails: it is skipped, or the service has got past it, or neither."""

from collections.abc import Iterable

from sequencer._native import decode_inputs
from sequencer.hosting.service_frames import frames_of_service
from sequencer.replay._epochs import Epoch
from sequencer.replay._log_history import LogHistory, Survey
from sequencer.state_machine.inputs import AT, CAUSE, KIND
from sequencer.state_machine.skips import find_skip_keys, skip_key, skipped_position
from sequencer.types import FrameKind, Position


def find_skips(log: LogHistory, survey: Survey, service: int) -> dict[int, Position]:
    """Return the skips in the log, each with the position of its first skip frame.

    This reads the log again if it contains skip frames.
    """
    found: set[int] = set()
    failed: set[int] = set()
    frames = survey.of(FrameKind.SKIP)
    for at, previous_term, part in log.parts(survey) if frames else ():
        kinds = 1 << FrameKind.OUTPUT | 1 << FrameKind.SKIP
        inputs, _ = decode_inputs(
            part, at=at, previous_term=previous_term, kinds=kinds, schemas=frozenset(), service=service
        )
        found |= find_skip_keys(inputs, service, failed)
    keys = {skip_key(frame.cause, frame.source_sequence): frame.at for frame in reversed(frames)}
    return {key: at for key, at in keys.items() if key in found}


def skips_in_effect(skips: dict[int, Position], abandoned: Iterable[Epoch]) -> frozenset[int]:
    """Return the skips without those that follow the take-over of their epoch: of the two, the earlier frame wins."""
    late = {
        key
        for epoch in abandoned
        for key, at in skips.items()
        if epoch.contains(skipped_position(key))
        and epoch.abandoned_at is not None
        and epoch.abandoned_at < at
    }
    return frozenset(skips.keys() - late)


def find_continuation(
    log: LogHistory, survey: Survey, service: int, position: Position, before: Position | None
) -> Position | None:
    """Return the position of a frame which proves that the service has got past an input.

    Args:
        before: Only frames in front of this position count; None for all.
    """
    # fault: replay-cannot-pass-a-take-over
    end = survey.end if before is None else max(before, position)
    for frame in survey.frames:
        if (
            frame.kind in (FrameKind.PROGRESS, FrameKind.OUTPUT_END)
            and frame.cause > position
            and frame.at < end
        ):
            return frame.at
    for at, _, frames in log.between(survey, position, end):
        for item in frames_of_service(frames, at, service=service):
            if item[KIND] == FrameKind.OUTPUT and item[CAUSE] >= position:
                return Position(item[AT])
    return None
