"""Rules for the log after publishers have received acknowledgements and refusals, and their check.

A payload is a function of its publisher and its number, so a reader can identify the message and verify every byte. The
log must match the replies to each publisher:

1. acknowledged: the message is in the log exactly once, at the acknowledged position;
2. refused: the message is not in the log;
3. no reply: the message is in the log at most once;
4. the messages of one publisher are in the order of their numbers, in one session, with sequences 1, 2, 3, ... and
   epochs that never decrease;
5. the log has no other messages, unless others publish too, and timestamps never decrease.
"""

import hashlib
import struct
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from sequencer._native import Frame, decode_frames
from sequencer.types import FrameKind, Position, Term

_HEAD = struct.Struct("<8sIIQ")
_MAGIC = b"PROCTEST"
_FILL_BYTES_MIN = 16
_FILL_BYTES_SPREAD = 240
UNTOLD_POSITION: Final = 0
"""Acknowledged position if the leader no longer knows the real one. A term starts here, so no message can."""
_SHOWN_MAX = 5


@dataclass
class Told:
    """Replies that one publisher has received for its messages, which are numbered from 1.

    Attributes:
        publisher: Number of the publisher.
        published: Number of its last message.
        positions: Positions of the acknowledged messages, by message number.
        refused: Reasons for the refused messages, by message number.
    """

    publisher: int
    published: int = 0
    positions: dict[int, int] = field(default_factory=dict)
    refused: dict[int, str] = field(default_factory=dict)


def make_payload(publisher: int, number: int) -> bytes:
    """Return the payload of a message, 40 to 279 bytes long."""
    head = hashlib.blake2b(_HEAD.pack(_MAGIC, publisher, 0, number), digest_size=4).digest()
    size = _FILL_BYTES_MIN + int.from_bytes(head, "little") % _FILL_BYTES_SPREAD
    start = _HEAD.pack(_MAGIC, publisher, size, number)
    return start + hashlib.shake_128(start).digest(size)


def read_payload(payload: bytes) -> tuple[int, int] | None:
    """Return the publisher and the message number; None if the payload is not exactly as `make_payload` builds it."""
    if len(payload) < _HEAD.size:
        return None
    magic, publisher, _, number = _HEAD.unpack_from(payload)
    is_whole = magic == _MAGIC and payload == make_payload(publisher, number)
    return (publisher, number) if is_whole else None


def breaches(frames: Iterable[Frame], told: Iterable[Told], *, with_others: bool = False) -> Iterator[str]:
    """Yield one sentence for each violation of the rules.

    Args:
        frames: The whole committed log.
        told: Records of all publishers.
        with_others: Whether others have published as well.
    """
    records = {one.publisher: one for one in told}
    places: dict[int, dict[int, int]] = {publisher: {} for publisher in records}
    newest: dict[int, Frame] = {}
    clock_ns = 0
    for frame in frames:
        if frame.timestamp_ns < clock_ns:
            yield f"the clock goes back at {frame.at}: {frame.timestamp_ns} after {clock_ns}"
        clock_ns = max(clock_ns, frame.timestamp_ns)
        if frame.kind != FrameKind.MESSAGE or (with_others and not frame.payload.startswith(_MAGIC)):
            continue
        found = read_payload(frame.payload)
        if found is None or found[0] not in records:
            yield f"at {frame.at} stands what nobody published: {frame.payload[:40].hex()}"
            continue
        publisher, number = found
        yield from _breaches_of_frame(frame, number, places[publisher], newest.get(publisher))
        places[publisher].setdefault(number, frame.at)
        newest[publisher] = frame
    for publisher, record in records.items():
        yield from _breaches_of_promise(record, places[publisher])


def _breaches_of_frame(
    frame: Frame, number: int, places: Mapping[int, int], before: Frame | None
) -> Iterator[str]:
    """Compare a message with earlier messages of the same publisher."""
    if number in places:
        yield f"message {number} stands at {places[number]} and again at {frame.at}"
    elif places and number < next(reversed(places)):
        yield f"message {number} stands at {frame.at}, behind message {next(reversed(places))}"
    expected = before.source_sequence + 1 if before else 1
    if frame.source_sequence != expected:
        yield f"the sequence at {frame.at} is {frame.source_sequence} and not {expected}"
    if before and frame.source_id != before.source_id:
        yield f"the session at {frame.at} is {frame.source_id}, before it was {before.source_id}"
    if before and frame.epoch < before.epoch:
        yield f"the epoch at {frame.at} is {frame.epoch}, before it was {before.epoch}"


def _breaches_of_promise(record: Told, places: Mapping[int, int]) -> Iterator[str]:
    """Compare the log with the replies to one publisher."""
    whose = f"of publisher {record.publisher}"
    for number, position in record.positions.items():
        place = places.get(number)
        if place is None:
            yield f"message {number} {whose} was acknowledged at {position}, and is lost"
        elif position not in (UNTOLD_POSITION, place):
            yield f"message {number} {whose} was acknowledged at {position}, but stands at {place}"
    for number, why in record.refused.items():
        if number in places:
            yield f"message {number} {whose} was refused ({why}), but stands at {places[number]}"
    for number in places:
        if not 1 <= number <= record.published:
            yield f"message {number} {whose} was never published, but stands at {places[number]}"


def check_log(log: bytes, told: Iterable[Told], *, with_others: bool = False) -> list[Frame]:
    """Check a whole committed log with `breaches`.

    Returns:
        The frames of the log.

    Raises:
        AssertionError: The log violates a rule; the text says how.
    """
    frames = decode_frames(log, at=Position(0), previous_term=Term(0))
    found = list(breaches(frames, told, with_others=with_others))
    more = f"\nand {len(found) - _SHOWN_MAX} more" if len(found) > _SHOWN_MAX else ""
    assert not found, "\n".join(found[:_SHOWN_MAX]) + more
    return frames


def check_same(logs: Mapping[str, bytes]) -> None:
    """Check that logs are equal up to the end of the shorter one; the keys name their readers.

    Raises:
        AssertionError: Two logs differ; the text says which, and where.
    """
    longest = max(logs, key=lambda name: len(logs[name]))
    for name, log in logs.items():
        if logs[longest].startswith(log):
            continue
        pairs = zip(log, logs[longest], strict=False)
        at = next(at for at, (one, other) in enumerate(pairs) if one != other)
        raise AssertionError(f"{name} and {longest} read different bytes at {at}")
