"""A signed webhook for each settled payment."""

from messages import Settled
from sequencer.connectors.webhook import Webhook
from sequencer.reader import Delivery, handles


class Hooks(Webhook):
    """Each webhook arrives at least once, and its repeats have the same `webhook-id`."""

    @handles(Settled)
    def settled(self, event: Settled, delivery: Delivery) -> None:
        """A timer causes this event, so a restore can repeat it with another `delivery.key`. Pass the business key."""
        self.post("payment.settled", event, delivery, key=event.payment.business_key)
