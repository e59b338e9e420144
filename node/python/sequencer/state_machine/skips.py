"""Skips as kernels take them: one number for each, so that a skipped message is simply its position."""

from collections.abc import Iterable

from sequencer.state_machine.inputs import (
    CAUSE,
    KIND,
    PAYLOAD,
    SCHEMA_ID,
    SCHEMA_VERSION,
    SEQUENCE,
    SOURCE_ID,
    Input,
)
from sequencer.state_machine.query_failures import read_failure
from sequencer.types import FrameKind, Position


def skip_key(position: int, timer: int = 0) -> int:
    """Return the number of the skip of a timer's firing at a position; of the message there if `timer` is 0."""
    return timer << 64 | position


def skipped_position(key: int) -> Position:
    """Return the position of the input that a skip concerns."""
    return Position(key % 2**64)


def skipped_timer(key: int) -> int:
    """Return the number of the timer that a skip concerns; 0 for a message."""
    return key >> 64


def find_skip_keys(inputs: Iterable[Input], service: int, failed: set[int] | None = None) -> set[int]:
    """Return the skips of a service in a part of the log.

    A failure that the log contains before the skip of its query is final: such a skip has no effect.

    Args:
        inputs: Part of the log, in order.
        failed: Positions of queries that were answered with a failure in earlier parts; this call adds those of this
            part.
    """
    failed = set() if failed is None else failed
    found: set[int] = set()
    for item in inputs:
        if item[SOURCE_ID] != service:
            continue
        if item[KIND] == FrameKind.SKIP and item[CAUSE] not in failed:
            found.add(skip_key(item[CAUSE], item[SEQUENCE]))
        elif item[KIND] == FrameKind.OUTPUT and read_failure(
            item[SCHEMA_ID], item[SCHEMA_VERSION], item[PAYLOAD]
        ):
            failed.add(item[CAUSE])
    return found
