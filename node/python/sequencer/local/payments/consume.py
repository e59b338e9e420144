"""Prints the first records of the Kafka topic: python consume.py COUNT."""

import os
import sys

from confluent_kafka import Consumer, KafkaException

consumer = Consumer(
    {
        "bootstrap.servers": os.environ["KAFKA_BROKERS"],
        "group.id": "consume",
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        # Without this, a consumer also sees the records of aborted transactions.
        "isolation.level": "read_committed",
    }
)
consumer.subscribe(["payments"])
for record in consumer.consume(int(sys.argv[1]), timeout=60):
    if record.error():
        raise KafkaException(record.error())
    print((record.key() or b"").decode(), (record.value() or b"").decode())
consumer.close()
