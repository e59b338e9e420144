"""Payments into one account of the bank, with the balance that they must give."""

from dataclasses import dataclass

from released.bank import Balance, HowMuch, Pay
from released.mixed_cluster import SERVICE, MixedCluster
from sequencer.errors import RejectedError
from support.processes.dev_cluster import WAIT_S, wait_for

ACCOUNT = "ann"


@dataclass
class Books:
    """The right balance of `ACCOUNT`, computed from the payments alone."""

    cents: int = 0
    payments: int = 0

    def publish(self, cluster: MixedCluster, amounts: list[int], *, fee: int) -> None:
        """Publish payments, each of which costs `fee` cents."""
        payments = [Pay(ACCOUNT, number, cents) for number, cents in enumerate(amounts, self.payments + 1)]
        with cluster.client() as client, client.open_session(f"{ACCOUNT}-{self.payments}") as session:

            def publish_first() -> int | None:
                try:
                    return session.publish(payments[0])
                except RejectedError as error:
                    if error.kind != "unknown_schema":
                        raise
                    return None

            wait_for(publish_first, "the registration of the bank's schemas")
            session.publish_many(payments[1:])
        self.cents += sum(amounts) - fee * len(amounts)
        self.payments += len(amounts)

    def pay(self, cluster: MixedCluster, *, fee: int = 0) -> None:
        """Publish some payments, enough for one to set a timer, and check the balance."""
        self.publish(cluster, list(range(100, 125)), fee=fee)
        self.check(cluster)

    def check(self, cluster: MixedCluster) -> None:
        """Check that the bank has the right balance."""
        assert balance_of(cluster, ACCOUNT) == Balance(self.cents, self.payments)


def balance_of(cluster: MixedCluster, account: str) -> Balance:
    """Query the newest balance of an account."""
    with cluster.client() as client:
        return client.query(SERVICE, HowMuch(account), Balance, latest=True, timeout_s=WAIT_S).value
