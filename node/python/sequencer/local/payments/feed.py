"""A Kafka topic of the settled payments."""

from messages import Settled
from sequencer.connectors.kafka import KafkaSink
from sequencer.reader import Delivery, handles


class Feed(KafkaSink):
    """Each payment enters the topic exactly once, also those from before the reader's first start."""

    start = "beginning"

    @handles(Settled)
    def settled(self, event: Settled, delivery: Delivery) -> None:
        """The key keeps the payments of a payer in order."""
        self.produce("payments", event, key=event.payment.payer)
