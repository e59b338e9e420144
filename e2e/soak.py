"""Load and audit of the long tests: 1,020 commands per second."""

from collections.abc import Callable

from e2e.exchange import Exchange, Trading

ACCOUNTS = (1, 2, 3)
RATE_PER_S = 340
"""Commands per second of each account; the gateway allows 500."""


def trade_and_audit(exchange: Exchange, disturb: Callable[[Trading], None]) -> None:
    """Trade while `disturb` runs, and compare what the clients have seen with the log and with the code."""
    trading, proof = exchange.trade(RATE_PER_S, disturb, accounts=ACCOUNTS)
    exchange.wait_until_whole()
    faults = proof.faults or exchange.audit()["faults"]
    assert not faults, f"{len(faults)} faults: {faults[:10]}"
    assert proof.commands >= trading.decided > 0, (proof, trading.decided)
