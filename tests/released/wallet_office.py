"""Runs the service of `wallets.py` with any build, and computes what its books must be."""

from decimal import Decimal
from typing import Final

import msgspec
from released.build import Build
from released.mixed_cluster import MixedCluster
from released.wallets import (
    ASK_BOOKS,
    DEPOSIT,
    FEE,
    HOLD,
    RELEASE,
    AskBooks,
    Books,
    Declined,
    Deposit,
    Deposited,
    Hold,
    Release,
)
from sequencer.state_machine import Request
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.services import ReplicaProcess

WALLETS: Final = "wallets"
CODES: Final = {1: "released.wallets:Wallets", 2: "released.wallets:FeeWallets"}
"""The class of each version."""


def start_wallets(
    cluster: MixedCluster, build: Build, version: int, number: int, *options: str
) -> ReplicaProcess:
    """Start a replica, without waiting for it."""
    return ReplicaProcess(
        *(cluster, WALLETS, number, "--version", str(version), *options),
        machine=CODES[version],
        schemas=(DEPOSIT, HOLD, RELEASE, ASK_BOOKS),
        python=build.python,
    )


class Office(msgspec.Struct):
    """What the callers have sent, and the books that follow from it.

    Attributes:
        version: The version that answers.
        answered: Each deposit with its answer; None if it was declined.
    """

    version: int = 1
    balances: dict[str, Decimal] = {}
    bookings: int = 0
    answered: list[tuple[Deposit, Deposited | None]] = []
    held: dict[str, Hold] = {}

    def deposit(self, cluster: MixedCluster) -> None:
        """Make some deposits, of which one is declined. Two callers use the same key."""
        key = f"key-{len(self.answered)}"
        for caller, amount in (("ann", "10.25"), ("bob", "3.10"), ("", "0")):
            deposit = Deposit(Request(key, caller=caller), caller, Decimal(amount))
            answer = _call(cluster, deposit)
            assert (answer and answer.balance) == (self._book(deposit) if deposit.amount else None)
            self.answered.append((deposit, answer))

    def hold(self, cluster: MixedCluster, key: str, seconds: int) -> None:
        """Send a deposit that waits."""
        self.held[key] = Hold(Request(key), "cy", Decimal("7.77"), seconds)
        _publish(cluster, self.held[key])

    def release(self, cluster: MixedCluster, key: str) -> None:
        """Have a held deposit booked, and check the answer to its key."""
        _publish(cluster, Release(key))
        self.wait_until_booked(cluster, key)

    def wait_until_booked(self, cluster: MixedCluster, key: str) -> None:
        """Wait for the booking of a held deposit, and check the answer to its key."""
        wait_for(lambda: key not in _read_books(cluster).held or None, f"the booking of {key}")
        hold = self.held.pop(key)
        assert _call(cluster, hold).balance == self._book(hold)

    def check(self, cluster: MixedCluster) -> None:
        """Repeat each deposit, which must get its first answer and book nothing; then compare the books."""
        assert [_call(cluster, deposit) for deposit, _ in self.answered] == [one for _, one in self.answered]
        assert _read_books(cluster) == Books(
            self.balances, self.bookings, sorted(self.held), sorted(self.balances)
        )

    def _book(self, deposit: Deposit | Hold) -> Decimal:
        self.bookings += 1
        amount = deposit.amount - (FEE if self.version == 2 else 0)
        self.balances[deposit.account] = self.balances.get(deposit.account, 0) + amount
        return self.balances[deposit.account]


def _call(cluster: MixedCluster, request: Deposit | Hold) -> Deposited | None:
    with cluster.client() as client, client.open_session("office") as session:
        answer = session.call(WALLETS, request, Deposited | Declined, timeout_s=WAIT_S)
    return None if answer == Declined("nothing") else answer


def _publish(cluster: MixedCluster, command: Hold | Release) -> None:
    with cluster.client() as client, client.open_session("office") as session:
        session.publish(command)


def _read_books(cluster: MixedCluster) -> Books:
    with cluster.client() as client:
        return client.query(WALLETS, AskBooks(), Books, latest=True, timeout_s=WAIT_S).value
