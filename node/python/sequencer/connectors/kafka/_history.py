"""Reads from the log what sources have done: the offsets of one source, and which sources have read a topic.

The permissions of a source cover the log, but not the ledger entries of other readers. Only the log also knows a source
that was deleted.
"""

import contextlib
from typing import NamedTuple

from sequencer._native import decode_record
from sequencer._records._reader_records import OrderKind, reader_group
from sequencer.connectors.kafka._marks import SUMMARY, Fold, Offsets, Summary, TopicOffsets
from sequencer.errors import SubscriptionEndedError
from sequencer.reader import StopReading
from sequencer.reading import Turn
from sequencer.types import FrameKind, Position


class OtherSource(NamedTuple):
    """A source with its newest cursor record. `deleted_at` is 0 while it exists.

    Attributes:
        topics: For each sought topic, whether the source has ever read or claimed this very one. Otherwise it has only
            read one of the same name.
    """

    name: str
    topics: dict[str, bool]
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

    A topic that no source has read may be a mirror. Then the sources of other topics with its name count.

    Returns:
        Those that exist, and then the deleted ones in the order of their deletion.
    """
    words = [word.encode() for name, topic in topics.items() for word in (name, topic.id)]
    existing: dict[str, OtherSource] = {}
    deleted: list[OtherSource] = []
    # The stores are left out, because their log has no bound.
    async with contextlib.aclosing(turn.client._read_kept(end, uses_stores=False)) as batches:
        async for batch in batches:
            # Most batches need no decoding.
            data = batch.bytes
            has_topic = SUMMARY in data and any(word in data for word in words)
            if not has_topic and not any(name.encode() in data for name in existing):
                continue
            for frame in batch.frames():
                if frame.kind != FrameKind.CLUSTER_VERSION:
                    continue
                match decode_record(frame.kind, frame.payload, epoch=frame.epoch, sequence=0):
                    case "reader_cursor", record:
                        name, summary = record["name"], Summary.decode(record["data"]) or Summary()
                        before = existing.pop(name).topics if name in existing else {}
                        if shared := _shared_topics(summary, topics, before):
                            existing[name] = OtherSource(name, shared, record["cursor"], summary)
                    case "reader_order", {"kind": OrderKind.DELETE, "name": name} if name in existing:
                        deleted.append(existing.pop(name)._replace(deleted_at=frame.at))
    existing.pop(turn.settings.name, None)
    found = [*existing.values(), *deleted]
    read = {topic for one in found for topic, is_same in one.topics.items() if is_same}
    for one in found:
        for topic in read & one.topics.keys():
            if not one.topics[topic]:
                del one.topics[topic]
    return [one for one in found if one.topics]


def _shared_topics(summary: Summary, topics: Offsets, before: dict[str, bool]) -> dict[str, bool]:
    """Return `OtherSource.topics` behind another cursor record."""
    ids = {*summary.claims, *(topic.id for topic in summary.offsets.values())}
    return {
        name: topic.id in ids or before.get(name, False)
        for name, topic in topics.items()
        if topic.id in ids or name in summary.offsets
    }
