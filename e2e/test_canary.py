"""Tests new versions of a service on the exchange, while external clients trade.

Everything is real. The test checks that a faulty version is caught and never answers, that a good one is promoted and
given back, and that each command has one outcome, the one that its client has received.
`make soak` runs this test; `test_exchange.py` takes the same steps in each run, without the audit.
"""

import pytest

from e2e.canaries import try_versions
from e2e.exchange import Exchange, Trading

pytestmark = pytest.mark.soak

RATE_PER_S = 25


def test_a_canary_proves_itself_while_clients_trade(exchange: Exchange) -> None:
    def disturb(trading: Trading) -> None:
        try_versions(exchange, trading)

    trading, proof = exchange.trade(RATE_PER_S, disturb)
    exchange.wait_until_whole()
    audit = exchange.audit()
    assert proof.faults == []
    assert audit["faults"] == []
    assert proof.commands >= trading.decided > 0
