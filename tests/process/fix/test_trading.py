"""QuickFIX/J trades through faults of our gateways and of the cluster, and an audit compares its files with the log.

All processes, sockets and files are real; `support.fix.trading_day` has the faults. Checked: no order runs twice, no
order or report is lost, nothing is repeated without PossDupFlag, neither side rejects a message, and a resend of the
whole day has the original content. A restore loses acknowledged orders: each is rejected, and none runs again. A
switchover loses none, and needs no release.
"""

import os
from dataclasses import replace
from random import Random

import pytest
from support.fix.audit import audit
from support.fix.trading_day import TradingDay
from support.fix.wire import Message
from support.processes.cluster import show

FAULTS = (
    TradingDay.kill_gateway,
    TradingDay.kill_gateway_before_the_reports,
    TradingDay.pause_gateway,
    TradingDay.kill_leader,
    TradingDay.hand_over,
    TradingDay.disconnect,
    TradingDay.trade_with_an_absent_counterparty,
    TradingDay.lose_disk,
)


def play(directory, faults, **options):
    with TradingDay(directory, **options) as day:
        day.begin()
        for fault in faults:
            print(fault.__name__)  # noqa: T201  # pytest shows it after a failure
            fault(day)
        evidence = day.evidence()
    for it in evidence:
        show(
            it.stored[0][8],
            orders=len(it.orders),
            reports=len(it.reports),
            logons=sum(message.type == "A" for message in it.received),
            reports_first_seen_in_a_resend=sum(message.is_possible_duplicate for message in it.delivered),
            orders_lost_in_restores=len(it.lost_orders),
        )
    return evidence


@pytest.fixture(scope="module")
def evidence(tmp_path_factory):
    # The gateway without a disk comes after the upgrade, so that it rebuilds reports of both mappings.
    faults = (
        *FAULTS[:-1],
        TradingDay.upgrade,
        TradingDay.lose_disk,
        TradingDay.restore,
        TradingDay.switch_over,
    )
    return play(tmp_path_factory.mktemp("day"), faults, burst=50, restored_nodes=1)


def test_a_day_with_each_fault_passes_the_audit(evidence):
    assert [audit(it)[:10] for it in evidence] == [[], [], []]
    assert all(any(message.get(97) for message in it.delivered) for it in evidence)
    assert sum(len(it.orders) for it in evidence) > 3000
    assert any(
        message.is_possible_duplicate and message.type == "8" for it in evidence for message in it.delivered
    )
    assert all(
        it.lost_orders and {None, "XDSK"} == {message.get(30) for message in it.resent} for it in evidence
    )


@pytest.mark.soak
@pytest.mark.parametrize("way", [{}, {"has_tls": True, "relays": True}], ids=["plain", "tls_and_relays"])
def test_a_long_day_with_random_faults_passes_the_audit(tmp_path, way):
    seed = int(os.environ.get("FIX_SEED") or int.from_bytes(os.urandom(3)))
    print(f"FIX_SEED={seed} repeats these faults")  # noqa: T201
    random = Random(seed)  # noqa: S311
    faults = random.choices(FAULTS, k=int(os.environ.get("FIX_FAULTS", "30")))
    for fault in (TradingDay.upgrade, TradingDay.restore, TradingDay.restore):
        faults.insert(random.randrange(len(faults)), fault)
    assert [audit(it)[:10] for it in play(tmp_path, faults, burst=300, seed=seed, **way)] == [[], [], []]


def changed(message, old, new):
    assert old in message.raw
    return Message(message.raw.replace(old, new))


DAMAGES = {
    "has run twice": lambda it: replace(it, orders=[*it.orders, it.orders[7]]),
    "order ACME-0 is lost": lambda it: replace(it, orders=it.orders[1:]),
    "orders in the log differ": lambda it: replace(it, orders=it.orders[::-1]),
    "has run again after the restore": lambda it: replace(it, lost_orders={*it.lost_orders, "ACME-0"}),
    "was rejected 0 times": lambda it: replace(
        it, delivered=[one for one in it.delivered if one.type != "j"]
    ),
    "is lost": lambda it: replace(it, delivered=it.delivered[1:]),
    "was delivered twice": lambda it: replace(
        it, delivered=[changed(one, b"97=Y", b"97=N") if one.get(97) else one for one in it.delivered]
    ),
    "delivered reports differ": lambda it: replace(it, reports=it.reports[1:]),
    "without PossDupFlag": lambda it: replace(
        it, received=[*it.received, changed(it.resent[0], b"43=Y", b"43=N")]
    ),
    "has two contents": lambda it: replace(
        it, received=[*it.received, changed(it.resent[0], b"\x0144=", b"\x0144=1")]
    ),
    "QuickFIX/J has complained": lambda it: replace(
        it, stored=[*it.stored, changed(it.stored[0], b"35=A", b"35=3")]
    ),
    "whole day differs": lambda it: replace(it, resent=it.resent[:-1]),
    "nothing to compare": lambda it: replace(it, resent=[]),
}


@pytest.mark.parametrize("finding", DAMAGES)
def test_the_audit_finds_damage_in_the_evidence_of_that_day(evidence, finding):
    assert any(finding in found for found in audit(DAMAGES[finding](evidence[0])))
