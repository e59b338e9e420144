"""Connectors to and from Kafka, exactly once in both directions. They need confluent-kafka, the extra `kafka`.

A `KafkaSink` turns messages of the log into records, and a `KafkaSource` turns records into commands.
docs/guides/kafka.md shows both, and docs/internals/kafka.md has the invariants.
"""

from sequencer.connectors.kafka._record import Record
from sequencer.connectors.kafka._settings import KafkaSettings, SinkSettings, SourceSettings
from sequencer.connectors.kafka._sink import KafkaSink
from sequencer.connectors.kafka._source import KafkaSource

__all__ = ["KafkaSettings", "KafkaSink", "KafkaSource", "Record", "SinkSettings", "SourceSettings"]
