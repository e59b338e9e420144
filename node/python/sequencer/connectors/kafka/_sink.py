"""Base class of readers that write to Kafka."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Final, Self

import msgspec

from sequencer.connectors.kafka._connector import KafkaConnector
from sequencer.connectors.kafka._record import Record
from sequencer.connectors.kafka._settings import (
    TOPIC_NAME,
    TOPIC_RULE,
    SinkSettings,
    check_config_type,
    require_library,
)
from sequencer.reader import Checkpoint, EffectRefused, Sink

if TYPE_CHECKING:
    from sequencer.connectors.kafka._transactions import Transactions

_encode: Final = msgspec.json.Encoder().encode


class KafkaSink(Sink[Record], KafkaConnector):
    """A reader whose handlers call `produce`. Each record enters its topic exactly once, in the order of the log.

    Consumers must use `isolation.level=read_committed`. A rebuild cannot remove records, so it writes them again.

    Attributes:
        records: The committed records of a sink from `in_memory`.
    """

    config_type: ClassVar[type[msgspec.Struct] | None] = SinkSettings
    config: SinkSettings
    records: list[Record]
    _transactions: Transactions | None = None
    _is_in_memory = False
    _checkpoint_in_memory: Checkpoint | None = None

    def __init__(self, config: Any = None) -> None:  # noqa: ANN401  # a subclass may have its own type
        check_config_type(type(self), SinkSettings)
        if not self._is_in_memory:
            require_library()
        super().__init__(config)

    @classmethod
    def in_memory(cls, config: Any = None) -> Self:  # noqa: ANN401  # as above
        """Return a sink for `MemoryLog.read`, which appends to `records` and needs neither Kafka nor its library."""
        sink = cls.__new__(cls)
        sink._is_in_memory, sink.records = True, []
        cls.__init__(sink, config)
        return sink

    def produce(
        self,
        topic: str,
        value: object,
        *,
        key: str | bytes | None = None,
        headers: Mapping[str, str | bytes | None] | None = None,
    ) -> None:
        """Add a record to the transaction, with the delivery's headers `sequencer-key` and `sequencer-position`.

        Args:
            value: Bytes, a text, or None for a tombstone. Anything else, such as a Struct, is encoded as JSON.
            key: Selects the partition as Java's producer does. Kafka keeps the order only within a partition.

        Raises:
            TypeError: An argument has the wrong type.
        """
        delivery = self.delivery
        pairs: list[tuple[str, str | bytes | None]] = [
            ("sequencer-key", delivery.key),
            ("sequencer-position", str(delivery.position)),
        ]
        if headers:
            pairs += [(_text("header", name), _bytes("header", text)) for name, text in headers.items()]
        if isinstance(value, str):
            value = value.encode()
        elif isinstance(value, bytearray | memoryview):
            value = bytes(value)
        elif value is not None and not isinstance(value, bytes):
            value = _encode(value)
        self.effects.append(Record(_text("topic", topic), value, _bytes("key", key), pairs))

    async def prove_login(self) -> None:
        """Log in, and ask for the checkpoint topic, which need not exist yet. This fences no producer."""
        from sequencer.connectors.kafka._transactions import Transactions

        await Transactions(self.config, self.name, self.client_properties).prove_login()

    async def read_checkpoint(self) -> Checkpoint | None:
        """Fence every earlier producer of this sink, and then read the checkpoint."""
        if self._is_in_memory:
            return self._checkpoint_in_memory
        from sequencer.connectors.kafka._transactions import Transactions

        await self._disconnect()
        self._transactions = transactions = Transactions(self.config, self.name, self.client_properties)
        return await transactions.call(transactions.fence_and_read)

    async def commit(
        self, effects: Sequence[Record], expected: Checkpoint | None, new: Checkpoint, *, clear: bool = False
    ) -> None:
        """Write the records and the checkpoint in one transaction. `clear` has no effect."""
        for topic in {record.topic for record in effects}:
            if not TOPIC_NAME.fullmatch(topic):
                raise EffectRefused(f"A sink cannot write to topic {topic[:250]!r}: {TOPIC_RULE}")
        if self._is_in_memory:
            self.records += effects
            self._checkpoint_in_memory = new
            return
        transactions = self._transactions
        assert transactions is not None  # noqa: S101  # the host reads the checkpoint first
        await transactions.call(transactions.commit, effects, expected, new)

    async def close(self) -> None:
        """Abort an open transaction, and disconnect."""
        await self._disconnect()

    async def _disconnect(self) -> None:
        transactions, self._transactions = self._transactions, None
        if transactions is not None:
            await transactions.close()


def _text(what: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"The name of a {what} must be a str, not {type(value).__name__}.")
    return value


def _bytes(what: str, value: object) -> bytes | None:
    if isinstance(value, str):
        return value.encode()
    if value is None or isinstance(value, bytes):
        return value
    raise TypeError(
        f"A {what} must be str, bytes or None, not {type(value).__name__}. Convert it with `str`."
    )
