"""A sink and a source for tests, with their messages."""

import msgspec
from sequencer.connectors.kafka import KafkaSink, KafkaSource, SinkSettings
from sequencer.reader import Delivery, handles
from sequencer.state_machine import message
from support.readers.messages import Numbered


@message(schema=3701)
class Sent(msgspec.Struct, frozen=True):
    """Asks `Forwarder` for a record with so many bytes behind the number."""

    number: int
    padding: int = 0


@message(schema=3702)
class Received(msgspec.Struct, frozen=True):
    """The command of `Receiver`."""

    number: int


class ForwarderSettings(SinkSettings, frozen=True, kw_only=True):
    """Names the topic of the records."""

    topic: str


class Forwarder(KafkaSink):
    """Writes a record for each `Sent`."""

    config_type = ForwarderSettings

    @handles(Sent)
    def forward(self, sent: Sent, _: Delivery) -> None:
        """Write the number as text."""
        self.produce(self.config.topic, str(sent.number) + " " * sent.padding)


class NumberFeed(KafkaSink):
    """Writes the number of each `Numbered`, with keys that spread over the partitions."""

    config_type = ForwarderSettings
    start = "beginning"

    @handles(Numbered)
    def forward(self, numbered: Numbered, _: Delivery) -> None:
        """Write the number as text."""
        self.produce(self.config.topic, str(numbered.number), key=str(numbered.cents % 16))


class Receiver(KafkaSource):
    """Publishes a `Received` for each record whose value is a number, and leaves out tombstones."""

    def command(self, record):
        """Raise `ValueError` for any other value."""
        return None if record.value() is None else Received(int(record.value()))
