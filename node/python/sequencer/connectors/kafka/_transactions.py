"""Writes the records of a sink together with its checkpoint. Every method blocks.

An activation takes these steps:

1. Fence. `init_transactions` ends the open transaction of the previous producer, and refuses all its later ones.
2. Commit a probe to the checkpoint topic, and read that topic up to the probe. Neither the end of a partition nor its
   watermark will do: the open transaction of another sink hides the end, and a deposed leader reports an old one.
3. The newest checkpoint in front of the probe is the current one.

Invariant: while a producer can commit, no other has committed since its fence. So the checkpoint in its memory equals
the one in Kafka, and no transaction needs to read it.
"""

import contextlib
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final

import msgspec
from confluent_kafka import KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import ConfigResource, NewTopic, ResourceType

from sequencer._problems import Problem, Step
from sequencer.connectors.kafka._connection import SLICE_S, Connection, Topic, unfit_topic
from sequencer.connectors.kafka._record import Record
from sequencer.connectors.kafka._settings import TOPIC_NAME, TOPIC_RULE, SinkSettings
from sequencer.reader import Checkpoint, CheckpointMoved, EffectRefused, StopReading

_TAIL: Final = 256
"""Number of offsets in front of the probe that are read first. They have the checkpoint, unless the topic is shared."""
_CHECK_EVERY_S: Final = 1.0
"""Age from which the id of a topic is checked again before a transaction."""
_CHECKPOINT_TOPIC: Final = {
    "cleanup.policy": "compact",
    "unclean.leader.election.enable": "false",
    "segment.bytes": str(64 << 20),
}
_REFUSALS: Final = {
    KafkaError.MSG_SIZE_TOO_LARGE,
    KafkaError.RECORD_LIST_TOO_LARGE,
    KafkaError.INVALID_RECORD,
    KafkaError.INVALID_MSG,
    KafkaError.INVALID_TIMESTAMP,
    KafkaError.TOPIC_EXCEPTION,
}
_DEFAULTS: Final = {"partitioner": "murmur2_random", "message.max.bytes": 64 << 20}
"""The topic decides how large a record may be. A broker drops the connection at a request above 100 MiB."""
_FIXED: Final = {"enable.idempotence": True, "acks": "all", "delivery.report.only.error": False}


class _Stored(msgspec.Struct, frozen=True):
    """The value of a record in the checkpoint topic. Its key is the transactional id."""

    checkpoint: msgspec.Raw
    topics: dict[str, str]
    """The id of each topic that the sink has written to."""


class Transactions(Connection):
    """The producer of one activation of the sink `name`."""

    def __init__(self, settings: SinkSettings, name: str, own: Callable[[], Mapping[str, object]]) -> None:
        self._id = settings.transactional_id or f"sequencer.{name}"
        self._topic = settings.checkpoint_topic or f"{self._id}.checkpoint"
        permissions = (
            f"Write on the transactional id {self._id} and on the topics of the records, and Create, Read, Write and "
            f"DescribeConfigs on the topic {self._topic}"
        )
        super().__init__(settings, self._id, permissions, own)
        self._name, self._creates = name, settings.create_topics
        self._client: Producer | None = None
        self._is_open = False
        self._checkpoint: Checkpoint | None = None
        self._topic_ids: dict[str, str] = {}
        self._checked: dict[str, tuple[Topic, float]] = {}

    def fence_and_read(self) -> Checkpoint | None:
        """Take the steps in the module's description, and return the checkpoint."""
        self._prepare_checkpoint_topic()
        self._client = Producer(self._properties(_DEFAULTS, {**_FIXED, "transactional.id": self._id}))
        self._resume(self._producer.init_transactions, "fence the previous producer")
        self._learn(self._topic)
        probes: list[Message] = []
        self._begin()
        self._producer.produce(
            self._topic, b"", f"{self._id} probe", 0, lambda _, probe: probes.append(probe)
        )
        self._end()
        while not probes:
            self._check_time("report a delivery")
            self._producer.poll(SLICE_S)
        end = probes[0].offset()
        assert end is not None and end >= 0  # noqa: S101  # a committed record has an offset
        value = self._read(max(end - _TAIL, 0), end)
        if value is None and end > _TAIL:
            value = self._read(0, end)
        if value:
            try:
                stored = msgspec.json.decode(value, type=_Stored)
            except msgspec.MsgspecError, UnicodeError:
                raise unfit_topic(
                    self._topic,
                    f"The newest record with the key {self._id} in topic {self._topic} is no checkpoint.",
                    "Choose a `checkpoint_topic` that only sinks write to.",
                ) from None
            self._checkpoint, self._topic_ids = Checkpoint.from_text(bytes(stored.checkpoint)), stored.topics
        return self._checkpoint

    def commit(self, records: Sequence[Record], expected: Checkpoint | None, new: Checkpoint) -> None:
        """Write the records and the checkpoint in one transaction."""
        if expected != self._checkpoint:
            raise CheckpointMoved(f"Topic {self._topic} has another checkpoint than the expected one.")
        is_rebuilt = expected is not None and new.rewind != expected.rewind
        known = {} if is_rebuilt else self._topic_ids
        topic_ids = known | self._check_topics({record.topic for record in records}, known)
        self._begin()
        try:
            self._produce(records)
            stored = msgspec.json.encode(_Stored(msgspec.Raw(new.to_text()), topic_ids))
            self._producer.produce(self._topic, stored, self._id, 0)
            self._end()
        except KafkaException as failure:
            if failure.args[0].code() not in _REFUSALS:
                raise
            self._resume(self._producer.abort_transaction, "abort a transaction")
            self._is_open = False
            text = self._text_of(failure.args[0])
            if failure.args[0].code() == KafkaError.MSG_SIZE_TOO_LARGE:
                limit = self._properties(_DEFAULTS, {})["message.max.bytes"]
                text += (
                    f". Raise the topic's `max.message.bytes`, or `message.max.bytes` ({limit}) in `client`"
                )
            raise EffectRefused(f"Kafka refuses a record: {text}") from None
        self._checkpoint, self._topic_ids = new, topic_ids

    @property
    def _producer(self) -> Producer:
        assert self._client is not None  # noqa: S101  # `fence_and_read` comes first
        return self._client

    def _look_up_topics(self) -> None:
        self._describe([self._topic])

    def _release(self) -> None:
        if self._is_open:
            # An open transaction hides later records from all consumers, until the next fence or its timeout.
            with contextlib.suppress(KafkaException):
                self._producer.abort_transaction(2 * SLICE_S)
        self._client = None
        super()._release()

    def _begin(self) -> None:
        self._producer.begin_transaction()
        self._is_open = True

    def _end(self) -> None:
        self._resume(self._producer.commit_transaction, "commit a transaction")
        self._is_open = False

    def _produce(self, records: Sequence[Record]) -> None:
        produce = self._producer.produce
        for record in records:
            while True:
                try:
                    produce(record.topic, record.value, record.key, headers=record.headers)
                    break
                except BufferError:
                    self._check_time("take records")
                    self._producer.poll(0.01)

    def _resume(self, step: Callable[[float], object], what: str) -> None:
        """Call a step of a transaction until it ends. librdkafka continues one that has timed out."""
        while True:
            try:
                step(SLICE_S)
            except KafkaException as failure:
                if not failure.args[0].retriable():
                    raise
                self._producer.poll(0.01)
                self._check_time(what)
            else:
                self._extend()
                return

    def _learn(self, topic: str) -> None:
        """Let the producer look up a topic now. It would otherwise wait up to a second at the first record."""
        with contextlib.suppress(KafkaException):
            self._producer.list_topics(topic, SLICE_S)

    def _read(self, begin: int, end: int) -> bytes | None:
        """Return the newest committed value of this sink from one offset to another; empty for a tombstone."""
        consumer = self._open_consumer({"auto.offset.reset": "earliest"})
        consumer.assign([TopicPartition(self._topic, 0, begin)])
        key, value = self._id.encode(), None
        while True:
            self._check_time(f"deliver the end of topic {self._topic}, which an open transaction may hide,")
            if (record := consumer.poll(SLICE_S)) is None:
                continue
            if (error := record.error()) is None:
                self._extend()
                if record.key() == key:
                    value = record.value() or b""
                if (record.offset() or 0) >= end:
                    self._close_consumer()
                    return value
            elif error.code() not in (KafkaError._PARTITION_EOF, KafkaError.GROUP_AUTHORIZATION_FAILED):
                raise KafkaException(error)

    def _prepare_checkpoint_topic(self) -> None:
        if not TOPIC_NAME.fullmatch(self._topic):
            raise unfit_topic(
                self._topic,
                f"{self._topic!r} is no name of a topic.",
                f"Set `checkpoint_topic`: {TOPIC_RULE}.",
            )
        if not self._describe([self._topic]):
            brokers = self._result(
                self._admin.describe_cluster(request_timeout=self._request_s), "answer"
            ).nodes
            self._create(NewTopic(self._topic, 1, min(len(brokers), 3), config=_CHECKPOINT_TOPIC))
        resource = ConfigResource(ResourceType.TOPIC, self._topic)
        (future,) = self._admin.describe_configs([resource], request_timeout=self._request_s).values()
        found = {name: entry.value for name, entry in self._result(future, "answer").items()}
        for name in ("cleanup.policy", "unclean.leader.election.enable"):
            # Some providers do not show the second setting.
            if found.get(name, "false") != _CHECKPOINT_TOPIC[name]:
                raise unfit_topic(
                    self._topic,
                    f"Topic {self._topic} has {name}={found.get(name)}, so Kafka could drop the checkpoint.",
                    f"Set {name}={_CHECKPOINT_TOPIC[name]} for that topic.",
                )

    def _create(self, topic: NewTopic) -> Topic:
        (future,) = self._admin.create_topics([topic], request_timeout=self._request_s).values()
        try:
            self._result(future, "create a topic")
        except KafkaException as failure:
            error = failure.args[0]
            if error.code() == KafkaError._TIMED_OUT or error.retriable():
                raise
            if error.code() != KafkaError.TOPIC_ALREADY_EXISTS:
                raise unfit_topic(
                    topic.topic,
                    f"Kafka does not create topic {topic.topic}: {error.str().rstrip('. ')} ({error.name()}).",
                    f"Create it yourself, with {topic.config or 'any settings'}.",
                ) from None
        deadline = self._deadline
        while not (found := self._describe([topic.topic])):
            self._deadline = deadline
            self._check_time(f"list the new topic {topic.topic}")
            time.sleep(0.02)
        return found[topic.topic]

    def _check_topics(self, names: Collection[str], known: dict[str, str]) -> dict[str, str]:
        """Return the ids of topics, which must be the known ones."""
        now = time.monotonic()
        if due := [name for name in names if name not in self._checked or self._checked[name][1] < now]:
            if self._topic in due:
                raise EffectRefused(f"A sink cannot write to topic {self._topic!r}: it holds the checkpoint")
            found = self._describe(due)
            for name in due:
                if name not in found and (name in known or not self._creates):
                    advice = "" if name in known else ", or set `create_topics = true`"
                    raise unfit_topic(name, f"Kafka has no topic {name}.", f"Create it{advice}.")
                topic = found.get(name) or self._create(NewTopic(name))
                if name not in self._checked:
                    self._learn(name)
                self._checked[name] = topic, now + _CHECK_EVERY_S
        ids = {name: self._checked[name][0].id for name in names}
        if lost := sorted(name for name in names if known.get(name, ids[name]) != ids[name]):
            assert self._checkpoint is not None  # noqa: S101  # it has the known ids
            text = (
                f"Topic {lost[0]} was deleted and created again, or `brokers` names another Kafka cluster. So it may "
                "lack records that this sink has written."
            )
            purpose = (
                "Run {command} to write all records since its start again, to all its topics, or add "
                f"`--from {self._checkpoint.position}` to go on without them."
            )
            step = Step(purpose, "reader rebuild", (self._name,))
            raise Problem("topic_recreated", text, {"topic": lost[0]}, (step,)).error(StopReading)
        return ids
