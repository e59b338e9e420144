"""Tests the exchange from its manifest, with external clients, while one component after another is killed.

All components of `make demo` are real. The test checks that each command has one outcome, the one that its client has
received, and that a replay of the log through the code of the services gives the same outcomes. A FIX session survives
the deletion of its gateway, and a counterparty is added without a restart. Then everything is deleted, and the exchange
restored from object storage has the same books. On the restored exchange, a faulty version is caught and never answers,
and a good one is promoted and rolled back.
"""

import functools
import re
import time
from collections.abc import Callable
from pathlib import Path

from support.processes.cluster import show

from e2e.canaries import try_versions
from e2e.cluster import KubeNode
from e2e.exchange import SERVICES, Exchange, Trading
from e2e.exchange_fix import FixAccess
from e2e.exchange_loss import lose_and_restore
from e2e.hardening import check_pods
from e2e.object_store import ObjectStorage

RATE_PER_S = 25


def test_no_order_is_lost_or_done_twice_whoever_is_killed(
    exchange: Exchange,
    storage: ObjectStorage,
    kube_nodes: list[KubeNode],
    tmp_path: Path,
    say: Callable[[str], None],
) -> None:
    fix = FixAccess(exchange, tmp_path, kube_nodes[0].address)
    trading, proof = exchange.trade(RATE_PER_S, functools.partial(disturb, exchange))
    exchange.wait_until_whole()
    began_s = time.monotonic()
    fix.check()
    show("FIX through a node port", seconds=round(time.monotonic() - began_s))
    audit = exchange.audit()
    assert proof.faults == []
    assert audit["faults"] == []
    assert proof.commands >= trading.decided > 0
    lose_and_restore(exchange, storage, audit)
    exchange.trade_restored(RATE_PER_S, lambda trading: try_versions(exchange, trading))


def disturb(exchange: Exchange, trading: Trading) -> None:
    """Kill one replica of each service, the leader and the active gateway, one after another."""
    trading.wait_for_more()
    show("round trip through the gateway", **trading.round_trips_us())
    members = exchange.members()
    assert any(
        re.search("sequencer_subscribers_local [1-9]", members.admin(one).metrics())
        for one in members.addresses
    )
    check_pods(exchange.namespace)
    targets = [
        *(f"{service}-0" for service in SERVICES),
        members.pod(members.leader()),
        exchange.acting_gateway(),
    ]
    for pod in targets:
        trading.restart_clocks()
        exchange.kill(pod)
        trading.wait_for_more()
        show(f"{pod} was killed", longest_gap_ms=trading.longest_gap_ms)
