"""Reads the committed records of a source's topics, and maps them to commands. Calls to Kafka block.

After an unclean election, Kafka gives lost offsets to other records, which have a later leader epoch. A consumer
notices that only if it has fetched from the partition before. So each one begins a little in front of its offset, and
compares the epochs there with the one in the source's marks.
"""

import operator
import time
from collections import deque
from collections.abc import Collection, Sequence
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec
from confluent_kafka import IsolationLevel, KafkaError, KafkaException, Message, TopicPartition
from confluent_kafka.admin import OffsetSpec

from sequencer.connectors.kafka import _obstacles
from sequencer.connectors.kafka._backlog import End, Partition
from sequencer.connectors.kafka._connection import SLICE_S, Connection, Topic, unfit_topic, wrong_setting
from sequencer.connectors.kafka._mapping import Mapper
from sequencer.connectors.kafka._marks import Mark, Offsets, TopicOffsets
from sequencer.reader import Retry, StopReading

if TYPE_CHECKING:
    from sequencer.connectors.kafka._source import KafkaSource

_SUMMARY_BYTES_MAX: Final = 15_000
"""Room for the offsets in a cursor record. A partition takes up to 9 bytes, and a topic about 40 and its name."""
_LINGER_S: Final = 0.01
"""Longest wait for more records behind the first one of a batch."""
_LOOK_BACK: Final = 16
"""Offsets that a consumer reads again. The last ones may be markers of transactions, or aborted records."""
_CHECK_EVERY_S: Final = 1.0
"""Interval at which a source asks for the ends of its partitions. An idle one also looks for new partitions."""


class Batch(NamedTuple):
    """Commands with their mark.

    Attributes:
        oldest_ns: Timestamp of the first record; 0 without one.
        is_behind: Whether more than another batch waits in Kafka.
        failure: What to raise behind these commands.
        ends: Those of all partitions, if Kafka has just answered.
    """

    mark: Mark
    commands: list[msgspec.Struct]
    oldest_ns: int = 0
    is_behind: bool = False
    failure: Exception | None = None
    ends: dict[Partition, End | None] | None = None


class TopicsChanged(Exception):
    """The topics are not those that were assigned, or an offset is gone. The source must look at them again."""


class Records(Connection):
    """The consumer of a source, until its topics change or something fails.

    Attributes:
        given: The fingerprint of the `first_offsets` of each new topic that has some.
    """

    def __init__(self, source: KafkaSource) -> None:
        settings = source.config
        permissions = f"Read on the topics {', '.join(settings.topics)}"
        super().__init__(settings, f"sequencer.{source.name}", permissions, source.client_properties)
        self.given: dict[str, int] = {}
        self._names, self._begin = sorted(set(settings.topics)), settings.begin
        self._batch_size = source.batch_size
        self._first_offsets = source.first_offsets
        self._topics: dict[str, Topic] = {}
        self._epochs: dict[tuple[str, int], int] = {}
        """Latest leader epoch among the fetched records of each partition."""
        self._resuming: dict[tuple[str, int], int] = {}
        """Next offset of each partition in which the consumer still reads old records."""
        self._check_due = self._ends_due = 0.0
        self._asked: dict[Partition, list[Future[Any]]] = {}
        """Unanswered requests for the stable end and the high end of each partition."""

    def _look_up_topics(self) -> None:
        self._topics = self._describe(self._names)
        for name in self._names:
            if name not in self._topics:
                raise unfit_topic(name, f"Kafka has no topic {name}.", "Create it, or correct `topics`.")

    def assign(self, offsets: Offsets, used: Collection[int]) -> Offsets:
        """Begin to read at these offsets. If topics are new, only return their first offsets.

        Raises:
            Obstacle: A topic was created again, or lacks an offset.
        """
        self._look_up_topics()
        topics = self._topics
        counts = {name: len(known.next) for name, known in offsets.items()}
        counts |= {name: topic.partitions for name, topic in topics.items()}
        if sum(40 + len(name) + 9 * count for name, count in counts.items()) > _SUMMARY_BYTES_MAX:
            raise StopReading(
                f"The offsets of {sum(counts.values())} partitions in {len(counts)} topics do not fit into one cursor "
                "record. Give the topics that this source has not read yet to another source."
            )
        beginnings, places, self.given = {}, [], {}
        for name, topic in topics.items():
            earliest = self._offsets(name, OffsetSpec.earliest())
            latest = self._offsets(name, OffsetSpec.latest(), IsolationLevel.READ_UNCOMMITTED)
            if (known := offsets.get(name)) is None:
                beginnings[name] = TopicOffsets(topic.id, self._beginning(name, earliest, latest))
                continue
            if known.id != topic.id:
                raise _obstacles.recreated(
                    name, topic.id, earliest, latest, known=known, given=self._given_offsets(name), used=used
                )
            self._epochs |= {(name, partition): epoch for partition, epoch in known.epochs.items()}
            for partition, offset in enumerate([*known.next, *[0] * topic.partitions][: topic.partitions]):
                begin = offset
                if partition in known.epochs:
                    self._resuming[name, partition] = offset
                    begin = max(earliest[partition], offset - _LOOK_BACK)
                    if offset > latest[partition]:
                        latest[partition] = self._first_replaced(name, partition, latest[partition])
                places.append(TopicPartition(name, partition, begin))
            if obstacle := _obstacles.missing_offsets(name, known, earliest, latest):
                raise obstacle
        if not beginnings:
            self._open_consumer({}).assign(places)
        return beginnings

    def _given_offsets(self, name: str) -> list[int] | None:
        given = self._ask(self._first_offsets, name)
        if given is not None and not isinstance(given, Sequence):
            raise wrong_setting(f"The first offsets of topic {name} are no list.", "`first_offsets`")
        return None if given is None else [operator.index(offset) for offset in given]

    def _beginning(self, name: str, earliest: list[int], latest: list[int]) -> list[int]:
        if (given := self._given_offsets(name)) is None:
            return earliest if self._begin == "earliest" else self._offsets(name, OffsetSpec.latest())
        if why := _obstacles.why_unfit(given, earliest, latest):
            raise wrong_setting(f"The first offsets of topic {name} do not fit: {why}.", "`first_offsets`")
        self.given[name] = _obstacles.fingerprint(name, given)
        return given

    def partitions(self) -> set[tuple[str, int]]:
        """Return the topic and number of each assigned partition."""
        return {(name, number) for name, topic in self._topics.items() for number in range(topic.partitions)}

    def fetch(self, mapper: Mapper, skipped: Collection[str]) -> Batch:
        """Return the next batch, which is empty after a short time without records.

        Raises:
            TopicsChanged: See there.
            Obstacle: Kafka has given offsets that the source has read to other records.
        """
        consumer = self._consumer
        assert consumer is not None  # noqa: S101  # `assign` comes first
        first = consumer.poll(SLICE_S)
        records = [] if first is None else [first]
        if records and self._batch_size > 1:
            records += consumer.consume(self._batch_size - 1, _LINGER_S)
        # A record does not carry the id of its topic. Only a check behind the fetch proves which topic it came from.
        if records or time.monotonic() > self._check_due:
            if self._describe(self._names) != self._topics:
                raise TopicsChanged
            self._check_due = time.monotonic() + _CHECK_EVERY_S
        mark = Mark([(name, self._topics[name].id) for name in self._names], [])
        commands: list[msgspec.Struct] = []
        sound, broken = self._until_error(records)
        sound = deque(filter(self._is_new, sound))
        oldest_ms = next((record.timestamp()[1] for record in sound if record.error() is None), 0)
        fill, failure = mapper.filler(sound, mark, commands, skipped), None
        while sound and failure is None:
            failure = self._ask(fill)
        failure = failure or broken
        for run in mark.runs:
            run.epoch = self._epochs.get((self._names[run.topic], run.partition), -1)
        ends = {(self._names[run.topic], run.partition): run.end for run in mark.runs}
        waiting = sum(
            consumer.get_watermark_offsets(TopicPartition(*place), cached=True)[1] - end
            for place, end in ends.items()
        )
        return Batch(
            mark, commands, max(oldest_ms, 0) * 1_000_000, waiting > self._batch_size, failure, self._ends()
        )

    def _is_new(self, record: Message) -> bool:
        """Note the epoch of a new record, or check that of an old one. The end of a partition has none."""
        name, partition = place = record.topic() or "", record.partition() or 0
        epoch = record.leader_epoch() if record.error() is None else None
        if place in self._resuming:
            if (offset := record.offset() or 0) < (wanted := self._resuming[place]):
                if epoch is not None and epoch > self._epochs[place]:
                    ends = [*[0] * partition, self._first_replaced(name, partition, offset)]
                    known = TopicOffsets(self._topics[name].id, [*[0] * partition, wanted])
                    raise _obstacles.missing_offsets(name, known, ends, ends) or TopicsChanged
                return False
            del self._resuming[place]
        if epoch is not None:
            self._epochs[place] = epoch
        return True

    def _first_replaced(self, name: str, partition: int, high: int) -> int:
        """Return the offset behind the last record in front of `high` that the source has read. Ends the consumer."""
        consumer, low = self._open_consumer({}), self._offsets(name, OffsetSpec.earliest())[partition]
        while low < high:
            middle = (low + high) // 2
            consumer.assign([TopicPartition(name, partition, middle)])
            found = deque[Message]()
            while not found:
                self._check_time("deliver a record")
                found, failure = self._until_error(consumer.consume(1, SLICE_S))
                if failure is not None:
                    raise failure
            self._extend()
            if found[0].error() is None and (found[0].leader_epoch() or 0) <= self._epochs[name, partition]:
                low = middle + 1
            else:
                high = middle
        return high

    def _ends(self) -> dict[Partition, End | None] | None:
        """Return the ends once Kafka has answered. It never waits, so a lost broker delays no other partition."""
        if not self._asked and time.monotonic() > self._ends_due:
            self._ends_due = time.monotonic() + _CHECK_EVERY_S
            places = {TopicPartition(*place): OffsetSpec.latest() for place in self.partitions()}
            for level in (IsolationLevel.READ_COMMITTED, IsolationLevel.READ_UNCOMMITTED):
                futures = self._admin.list_offsets(
                    places, isolation_level=level, request_timeout=self._request_s
                )
                for place, future in futures.items():
                    partition = Partition(place.topic, self._topics[place.topic].id, place.partition)
                    self._asked.setdefault(partition, []).append(future)
        if not self._asked or not all(one.done() for both in self._asked.values() for one in both):
            return None
        asked, self._asked = self._asked, {}
        ends = {
            partition: End(*(-1 if one.exception() else one.result().offset for one in both))
            for partition, both in asked.items()
        }
        return {partition: end if min(end) >= 0 else None for partition, end in ends.items()}

    def _until_error(self, records: list[Message]) -> tuple[deque[Message], Exception | None]:
        """Return the records and the ends of partitions in front of the first error, and that error."""
        sound = deque[Message]()
        for record in records:
            if (error := record.error()) is None or error.code() == KafkaError._PARTITION_EOF:
                sound.append(record)
            elif error.code() != KafkaError.GROUP_AUTHORIZATION_FAILED:
                return sound, self._failure_of(error)
        return sound, None

    def _failure_of(self, error: KafkaError) -> Exception:
        if error.code() == KafkaError._AUTO_OFFSET_RESET:
            # The next attempt finds out which offsets are missing.
            return Retry(f"Kafka does not have the next offset of a partition: {error.str()}.")
        return self._translate(error)

    def _offsets(
        self, name: str, which: OffsetSpec, isolation: IsolationLevel = IsolationLevel.READ_COMMITTED
    ) -> list[int]:
        asked = {TopicPartition(name, partition): which for partition in range(self._topics[name].partitions)}
        futures = self._admin.list_offsets(asked, isolation_level=isolation, request_timeout=self._request_s)
        found = {place.partition: self._result(future, "answer").offset for place, future in futures.items()}
        if min(found.values()) < 0:
            raise KafkaException(KafkaError(KafkaError.OFFSET_NOT_AVAILABLE))
        return [found[partition] for partition in range(len(asked))]
