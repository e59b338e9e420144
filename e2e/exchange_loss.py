"""Deletes the exchange with all its data, restores it from object storage, and compares it with the lost one."""

import time
from typing import Any

from e2e.cluster import ClusterError
from e2e.exchange import Exchange
from e2e.narration import say, step
from e2e.object_store import ObjectStorage

BOOKS = ("commands", "orders", "rejected", "reports", "trades", "open_orders", "accounts")
"""Results of an audit that must be the same after a restore."""


def lose_and_restore(exchange: Exchange, storage: ObjectStorage, audit: dict[str, Any]) -> None:
    """Run the whole procedure.

    Args:
        audit: Audit of the exchange, after which nobody traded.

    Raises:
        ClusterError: The restored exchange differs from the lost one, or does not start.
    """
    step(
        "Testing the backup: a drill replays the stored log of each service",
        "the object store alone gives the same answers and the same state.",
    )
    digests = exchange.snapshots()
    exchange.drill()
    say("all outputs and states are the same")

    step(
        "Deleting the namespace and the data on all Kubernetes nodes, and restoring the exchange",
        "after the loss of every disk, one field of the manifest brings back the same books.",
    )
    began_s = time.monotonic()
    cluster = exchange.lose(storage)
    say(f"only the backup of cluster {cluster} is left")
    say("applying the manifest with spec.bootstrap.restore")
    seconds = exchange.apply(storage, restore=cluster)
    say(
        f"open for trading after {seconds:.0f} s, {time.monotonic() - began_s:.0f} s after the deletion began"
    )
    found = exchange.audit_stored(storage, cluster)
    before, after = ({key: one[key] for key in BOOKS} for one in (audit, found))
    if found["faults"] or before != after:
        raise ClusterError(f"The audit of the backup differs: {after} instead of {before}; {found['faults']}")
    say(
        f"The audit of the backup finds the same books: {after['trades']:,} trades, {after['open_orders']:,} open "
        "orders."
    )
    if (states := exchange.snapshots()) != digests:
        raise ClusterError(f"The restored services have the digests {states} instead of {digests}.")
    say("The restored services have the same digests.")
