"""Marks, which record in the log how far a source has read its topics. Nothing here does I/O.

A mark announces the commands directly behind it, in the same session and role epoch, and names the record of each. The
log may end behind any of these frames: after a crash, a refusal or a restore. So a mark counts only as far as its
commands have followed.

Invariant: the fold of any prefix of the log gives, for each partition, an offset with exactly the commands of the
earlier records in that prefix.
"""

from collections.abc import Mapping
from typing import Final

import msgspec

from sequencer._native import Frame, decode_record
from sequencer._records._reader_records import READER_DATA_BYTES_MAX
from sequencer.types import FrameKind

_MARK: Final = b"kafka-mark:1:"
SUMMARY: Final = b"source:kafka:1:"
"""Administration recognises a source by the first word."""


class Run(msgspec.Struct, array_like=True, gc=False):
    """Consecutive records of one partition.

    Attributes:
        topic: Index in `Mark.topics`.
        offsets: Those of the records that have a command.
        end: Offset to read next, once all these commands are in the log.
        epoch: No record in front of `end` has a later leader epoch of Kafka; -1 if that is unknown.
    """

    topic: int
    partition: int
    offsets: list[int]
    end: int
    epoch: int = -1


class Mark(msgspec.Struct, frozen=True, array_like=True):
    """The runs of a batch, in the order of its commands. `topics` has names and ids; a new id resets a topic."""

    topics: list[tuple[str, str]]
    runs: list[Run]

    def encode(self) -> bytes:
        """Return the payload of its message, which has no schema."""
        return _MARK + msgspec.msgpack.encode(self)


class TopicOffsets(msgspec.Struct, frozen=True, array_like=True):
    """The id of a topic, and the next offset of each partition. That of a later partition is 0.

    Attributes:
        epochs: By partition, the `epoch` of its last run, if that is known.
    """

    id: str
    next: list[int]
    epochs: dict[int, int] = {}


type Offsets = Mapping[str, TopicOffsets]


class Summary(msgspec.Struct, frozen=True):
    """The `data` of a source's cursor record, which spares a successor the marks in front of the cursor.

    Attributes:
        writer: Session and role epoch of the instance that was active at the cursor.
        offsets: They include all marks in front of the cursor, and nothing that is not committed.
        tickets: For recent obstacles, the position that `sequencer reader skip` takes.
        claims: Ids of the topics that the source is about to read for the first time.
        used: Fingerprints of the `first_offsets` with which it has entered topics, oldest first.
    """

    writer: tuple[int, int] = (0, 0)
    offsets: dict[str, TopicOffsets] = {}
    tickets: dict[str, int] = {}
    claims: list[str] = []
    used: list[int] = []

    def encode(self) -> bytes:
        """Return the data. The limit for the number of partitions counts only offsets, so epochs may find no room."""
        if len(data := SUMMARY + msgspec.msgpack.encode(self)) <= READER_DATA_BYTES_MAX:
            return data
        offsets = {name: TopicOffsets(topic.id, topic.next) for name, topic in self.offsets.items()}
        return SUMMARY + msgspec.msgpack.encode(msgspec.structs.replace(self, offsets=offsets))

    @classmethod
    def decode(cls, data: bytes) -> Summary | None:
        """Decode the data; None if it is not that of a Kafka source. A new source has empty data."""
        if not data:
            return cls()
        return msgspec.msgpack.decode(data[len(SUMMARY) :], type=cls) if data.startswith(SUMMARY) else None


def apply_mark(offsets: Offsets, mark: Mark, commands: int) -> dict[str, TopicOffsets]:
    """Return the offsets behind a mark and the first `commands` of its commands."""
    result = {
        name: TopicOffsets(topic.id, topic.next.copy(), topic.epochs.copy())
        for name, topic in offsets.items()
    }
    for name, topic_id in mark.topics:
        if name not in result or result[name].id != topic_id:
            result[name] = TopicOffsets(topic_id, [])
    for run in mark.runs:
        topic = result[mark.topics[run.topic][0]]
        topic.epochs.pop(run.partition, None)
        if run.epoch >= 0:
            topic.epochs[run.partition] = run.epoch
        partitions = topic.next
        partitions += [0] * (run.partition + 1 - len(partitions))
        if commands < len(run.offsets):
            partitions[run.partition] = run.offsets[commands]
            break
        partitions[run.partition] = run.end
        commands -= len(run.offsets)
    return result


class Fold:
    """Computes the offsets of the source with this role group, from its summary and the log behind its cursor.

    Any client may publish bytes that look like a mark. So only the session of the newest cursor record counts: the
    leader admits these only from the holder of the role, and each instance stores one before it publishes.
    """

    def __init__(self, summary: Summary, group: int) -> None:
        self._group, self._writer, self._offsets = group, summary.writer, summary.offsets
        self._mark: Mark | None = None
        self._commands = 0

    def add(self, frame: Frame) -> None:
        """Take the next frame of the log."""
        if frame.kind == FrameKind.MESSAGE and (frame.source_id, frame.epoch) == self._writer:
            if frame.schema_id:
                self._commands += 1
            elif (payload := frame.payload).startswith(_MARK):
                self._offsets = self.offsets()
                self._mark, self._commands = msgspec.msgpack.decode(payload[len(_MARK) :], type=Mark), 0
        elif frame.kind == FrameKind.CLUSTER_VERSION and frame.source_id == self._group:
            found = decode_record(frame.kind, frame.payload, epoch=frame.epoch, sequence=0)
            if found is not None and found[0] == "reader_cursor":
                self._writer = found[1]["session"], found[1]["role_epoch"]

    def offsets(self) -> dict[str, TopicOffsets]:
        """Return the offsets, if the log ends here."""
        return self._offsets if self._mark is None else apply_mark(self._offsets, self._mark, self._commands)
