"""A Kafka topic of the settled payments."""

from messages import Settled
from sequencer.connectors.kafka import KafkaSink
from sequencer.reader import Delivery, handles


class Feed(KafkaSink):
    """Each payment enters the topic exactly once, also those from before the reader's first start.

    The exception is a restore that has lost the settlement, or a rebuild: the topic then gets the payment again.
    Consumers drop such repeats by the header `payment-key`.
    """

    start = "beginning"

    @handles(Settled)
    def settled(self, event: Settled, delivery: Delivery) -> None:
        """The key keeps the payments of a payer in order."""
        payment = event.payment
        self.produce("payments", event, key=payment.payer, headers={"payment-key": payment.business_key})
