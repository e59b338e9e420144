"""Reads from the log what sources have done: the offsets of one source, and which sources have read a topic.

The permissions of a source cover the log, but not the ledger entries of other readers. Only the log also knows a source
that was deleted.
"""

import contextlib
from typing import NamedTuple

from sequencer._native import decode_record
from sequencer._records._reader_records import OrderKind, reader_group
from sequencer.connectors.kafka._marks import Fold, Offsets, Summary, TopicOffsets
from sequencer.errors import SubscriptionEndedError
from sequencer.reader import StopReading
from sequencer.reading import Turn
from sequencer.types import FrameKind, Position


class OtherSource(NamedTuple):
    """A source that has read or claimed `topic`, with its newest cursor record. `deleted_at` is 0 while it exists."""

    name: str
    topic: str
    cursor: int
    summary: Summary
    deleted_at: int = 0


async def read_offsets(
    turn: Turn, name: str, summary: Summary, cursor: int, end: int
) -> dict[str, TopicOffsets]:
    """Return the offsets of the source `name` at the committed frame `end`, from an earlier cursor record.

    Raises:
        StopReading: The log behind the cursor cannot be read.
    """
    fold, begin = Fold(summary, reader_group(name)), cursor
    for restore in turn.facts.restores:
        if restore.position <= begin <= restore.start:
            begin = restore.start
    try:
        # A hidden mark would make the source publish its commands again.
        reading = turn.client._follow(Position(begin))
        async with contextlib.aclosing(reading) as batches:
            async for batch in batches:
                for frame in batch.frames():
                    if frame.at < end:
                        fold.add(frame)
                if batch.end > end:
                    break
    except SubscriptionEndedError as error:
        raise StopReading(
            f"The offsets of {name} are in the log from position {cursor} on, which this source cannot read "
            f"({error.reason}). Give it the stores of the cluster with --store."
        ) from error
    return fold.offsets()


async def find_sources(turn: Turn, topics: Offsets, end: int) -> list[OtherSource]:
    """Search the nodes' log up to a committed frame for the other sources of these topics.

    Returns:
        Those that exist, and then the deleted ones in the order of their deletion.
    """
    names = {topic.id: name for name, topic in topics.items()}
    existing: dict[str, OtherSource] = {}
    deleted: list[OtherSource] = []
    # The stores are left out, because their log has no bound.
    async with contextlib.aclosing(turn.client._read_kept(end, uses_stores=False)) as batches:
        async for batch in batches:
            # Most batches need no decoding.
            if not any(word.encode() in batch.bytes for word in (*names, *existing)):
                continue
            for frame in batch.frames():
                if frame.kind != FrameKind.CLUSTER_VERSION:
                    continue
                match decode_record(frame.kind, frame.payload, epoch=frame.epoch, sequence=0):
                    case "reader_cursor", record:
                        name, summary = record["name"], Summary.decode(record["data"]) or Summary()
                        existing.pop(name, None)
                        ids = (*summary.claims, *(topic.id for topic in summary.offsets.values()))
                        if topic := next((names[one] for one in ids if one in names), None):
                            existing[name] = OtherSource(name, topic, record["cursor"], summary)
                    case "reader_order", {"kind": OrderKind.DELETE, "name": name} if name in existing:
                        deleted.append(existing.pop(name)._replace(deleted_at=frame.at))
    existing.pop(turn.settings.name, None)
    return [*existing.values(), *deleted]
