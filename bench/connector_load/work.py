"""The message of the benchmark, and a connector for each direction."""

import msgspec
from confluent_kafka import Message
from sequencer.connectors.kafka import KafkaSink, KafkaSource
from sequencer.connectors.sql import Projection, Table
from sequencer.reader import Delivery, handles
from sequencer.state_machine import message

SCHEMA = 960
BATCH = 1000
"""Messages in a transaction or behind a mark; the default of all connectors."""
PARTITIONS = 3
INSERT = "INSERT INTO payments VALUES ($1, $2, $3, $4)"


@message(schema=SCHEMA)
class Payment(msgspec.Struct, frozen=True):
    """About 90 bytes as JSON."""

    number: int
    account: str
    cents: int
    reference: str


decode_json = msgspec.json.Decoder(Payment).decode


def payment(number: int) -> Payment:
    """Return the message with this number."""
    return Payment(number, f"account-{number % 1000}", number * 7919 % 100_003, f"invoice {number:012}")


class Rows(Projection):
    """Inserts a row for each message."""

    tables = (
        Table("payments", {"number": int, "account": str, "cents": int, "reference": str}, key="number"),
    )

    @handles(Payment)
    def insert(self, paid: Payment, _: Delivery) -> None:
        """Queue the row."""
        self.execute(INSERT, paid.number, paid.account, paid.cents, paid.reference)


class Records(KafkaSink):
    """Writes a record for each message, to the topic with the reader's name."""

    start = "beginning"

    @handles(Payment)
    def send(self, paid: Payment, _: Delivery) -> None:
        """Queue the record."""
        self.produce(self.name, paid, key=paid.account)


class Commands(KafkaSource):
    """Publishes a message for each record."""

    def command(self, record: Message) -> Payment:
        """Decode the record."""
        return decode_json(record.value() or b"")
