"""The judgements of `sequencer doctor`, for states that are costly to cause with real nodes.

Input: observations of a healthy cluster of three nodes, with one change each. Nothing connects.
"""

from datetime import UTC, datetime, timedelta
from uuid import UUID

import msgspec
import pytest
from sequencer import _problems
from sequencer._system._certificate_dates import Validity, read_validities
from sequencer.monitoring import Check, Verdict
from sequencer.monitoring.doctor import judge
from sequencer.monitoring.doctor._observations import AdminProbe, LogProbe, Observations, Problem, StoreProbe
from sequencer.node.status import NodeStatus
from sequencer_operator.certificates import issue, new_authority

NOW = datetime(2030, 1, 1, tzinfo=UTC)
CLUSTER = UUID(int=7)
COMMIT = 1 << 30
ALL = (1, 2, 3)


def merged(tree, changes):
    return tree | {
        name: merged(tree[name], value) if isinstance(value, dict) and name in tree else value
        for name, value in changes.items()
    }


def members(**changes):
    """Return the members as the leader sees them, with changes to member 3."""
    same = {"role": "voter", "data": CLUSTER, "is_connected": True, "is_alive": True, "matched": COMMIT}
    return [
        same | {"id": one, "address": f"n{one}:1", "supported_version": 2} | (changes if one == 3 else {})
        for one in ALL
    ]


def status(node, changes):
    tree = {
        **{"cluster": CLUSTER, "node": node, "data": CLUSTER, "term": 4, "leader": 1, "idle": "wait"},
        **{"role": "leader" if node == 1 else "follower", "is_voter": True, "is_caught_up": True},
        **{"durability": "fsync", "cluster_version": 2, "supported_version": 2, "members": members()},
        "positions": {"start": 1000, "snapshot": 0, "commit": COMMIT, "durable": COMMIT, "end": COMMIT},
        "disk": {"free_bytes": 1 << 40, "syncs": {"count": 100, "total_s": 0.2, "longest_s": 0.01}},
        "process": {
            "release": "0.3.0",
            "time_s": NOW.timestamp(),
            "reserve_bytes": 0,
            "retain_bytes": 1 << 28,
        },
    }
    return msgspec.convert(merged(tree, changes), NodeStatus)


def observed(changes=None, *, on=ALL, offsets=(0, 0, 0), uncertainty_s=0.001, store=None, **fields):
    statuses = [status(node, changes or {} if node in on else {}) for node in ALL]
    admins = tuple(
        AdminProbe(
            address=f"n{one.node}:2",
            status=one,
            offset_s=offset if one.process else None,
            uncertainty_s=uncertainty_s,
        )
        for one, offset in zip(statuses, offsets, strict=True)
    )
    stored = StoreProbe(**{"location": "s3://b", "runs": ((0, COMMIT),)} | (store or {}))
    healthy = Observations(
        now=NOW,
        release="0.3.0",
        supported_version=2,
        cluster=str(CLUSTER),
        admins=admins,
        logs=tuple(LogProbe(address=f"n{node}:1", node=node) for node in ALL),
        stores=(stored,),
    )
    return msgspec.structs.replace(healthy, **fields)


def secured(*chain, **tls):
    periods = [
        Validity(of=of, begin=NOW - timedelta(age), end=NOW + timedelta(left)) for of, age, left in chain
    ]
    return {
        "tls": {"digest": "", "plain_members": 0, "plain_programs": {}, **tls},
        "process": {"certificates": msgspec.to_builtins(periods)},
    }


def holding(kind):
    return {"retention": {"holder": {"kind": kind, "name": "ledger", "position": 1000, "held_bytes": COMMIT}}}


SILENT_LOGS = tuple(LogProbe(address=f"n{node}:1", problem=Problem.SILENT, error="refused") for node in ALL)
BEHIND = {"runs": ((0, 5000),)}
CASES = {
    "healthy": (observed(), []),
    "gateway": (observed({"gateways": [{"name": "api", "silent_ns": 10**9}]}), []),
    "silent gateway": (observed({"gateways": [{"name": "api", "silent_ns": 6 * 10**9}]}), ["gateway_down"]),
    "gateway before its first report": (observed({"gateways": [{"name": "api"}]}), ["gateway_unheard"]),
    "gateway in a copy": (
        observed({"gateways": [{"name": "api"}], "retention": {"are_gateways_off": True}}),
        [],
    ),
    "firewall before the log": (observed(logs=SILENT_LOGS), ["log_unreachable"]),
    "cut off": (observed({"members": members(is_alive=False)}), ["member_cut_off"]),
    "learner": (observed({"members": members(role="learner")}), []),
    "learner cut off": (observed({"members": members(role="learner", is_alive=False)}), ["learner_away"]),
    "lagging member": (observed({"members": members(matched=0)}), ["member_lags"]),
    "member on a slow link": (observed({"is_behind": True}, on=[2]), ["member_lags"]),
    "claim": (observed({"claim": {"term": 3, "position": 8}}, on=[2]), ["claim"]),
    "election": (
        observed({"role": "candidate", "leader": None, "is_caught_up": False}),
        ["no_leader", "no_leader_status"],
    ),
    "some connections": (observed({"connections": 79, "process": {"connections_max": 100}}), []),
    "many connections": (
        observed({"connections": 80, "process": {"connections_max": 100}}, on=[2]),
        ["limit_near"],
    ),
    "many gateway groups": (
        observed({"gateways": [{"name": f"g{one}", "silent_ns": 1} for one in range(205)]}),
        ["limit_near"],
    ),
    "replaced": (observed({"retention": {"is_replaced": True}}), ["replaced"]),
    "released nodes": (observed({"process": None, "disk": {"syncs": None}}), ["old_release"]),
    "one released node": (observed({"process": None}, on=[3]), ["old_release", "mixed_releases"]),
    "next release": (observed({"process": {"release": "0.4.1"}}), []),
    "distant release": (observed({"process": {"release": "0.5.0"}}), ["command_release"]),
    "newer cluster version": (observed(supported_version=1), ["command_release"]),
    "outdated member": (observed({"supported_version": 1}, on=[3]), ["member_too_old"]),
    "one wrong clock": (observed(offsets=(5, 0, 0)), ["node_clock"]),
    "wrong clock here": (observed(offsets=(5, 5, 5)), ["host_clock"]),
    "offset within the round trip": (observed(offsets=(1.2, 0, 0), uncertainty_s=0.3), ["clocks_unclear"]),
    "round trip of a tunnel": (observed(offsets=(0.1, -0.1, 0), uncertainty_s=0.1), []),
    "log time behind": (observed({"clock": {"held_back_ns": 10**11}}, on=[1]), ["log_clock"]),
    "all disks full": (observed({"disk": {"is_full": True, "is_low": True}}), ["disk_full"]),
    "filling": (observed({"disk": {"is_filling": True}} | holding("archive")), ["disk_filling"]),
    "held": (observed(holding("service")), ["trim_held"]),
    "slow disk": (observed({"disk": {"syncs": {"total_s": 20}}}, on=[2]), ["slow_syncs"]),
    "stuck sync": (
        observed({"disk": {"syncs": {"count": 0, "total_s": 0, "longest_s": 70}}}, on=[2]),
        ["slow_syncs"],
    ),
    "slow disk that nobody waits for": (
        observed({"durability": "memory", "disk": {"syncs": {"total_s": 20}}}),
        [],
    ),
    "failed sync": (observed({"role": "halted"}, on=[3]), ["storage_failed"]),
    "valid": (observed(secured(("identity", 0.5, 0.5), ("ca", 3000, 100))), []),
    "old CA": (observed(secured(("identity", 0.5, 0.5), ("ca", 3000, 10))), ["certificate_expires"]),
    "expired": (observed(secured(("identity", 2, -1))), ["certificate_expired"]),
    "no dates": (observed(secured()), ["certificate_unreadable"]),
    "members refuse each other": (
        observed(secured(("identity", 1, 9), refusals={"3": "unknown CA"})),
        ["member_tls_fails"],
    ),
    "store a moment behind": (observed(store=BEHIND | {"waiting_since_s": NOW.timestamp() - 2}), []),
    "store behind": (observed(store=BEHIND | {"waiting_since_s": NOW.timestamp() - 150}), ["store_lags"]),
    "lag that cannot be read": (observed(store=BEHIND), ["store_lag_unknown"]),
    "store before the trim": (observed(store={"runs": ((0, 500),)}), ["store_left_behind"]),
    "store of no archiver": (
        observed({"retention": {"archived": 9000}}, store=BEHIND),
        ["store_not_written"],
    ),
    "damage": (observed(store={"damaged": ("log-0-80",)}), ["store_damaged"]),
    "crashed check": (observed(store={"has_check_crashed": True}), ["store_check_crashed"]),
    "stuck hold": (
        observed(
            {
                "positions": {"commit": 1 << 30, "durable": 1 << 30, "end": 1 << 30},
                "retention": {"stores": [{"store": "s3://b", "first": 0, "end": 64}]},
            },
            store={"name": "s3://b", "runs": ((0, 1 << 30),)},
        ),
        ["store_hold_stuck"],
    ),
    "gap": (observed(store={"runs": ((0, 80), (160, COMMIT))}), ["store_gap"]),
    "no snapshot behind the gap": (
        observed(store={"runs": ((160, COMMIT),), "is_restorable": False}),
        ["store_not_restorable"],
    ),
    "archive elsewhere": (observed({"retention": {"archived": 9000}}, stores=()), ["no_store_named"]),
}


@pytest.mark.parametrize(("seen", "codes"), CASES.values(), ids=CASES)
def test_each_cause_gives_one_finding_with_advice(seen, codes):
    found = judge(seen)
    troubles = [one for one in found.findings if not one.verdict.holds]
    assert [one.code for one in troubles] == codes
    assert all(one.advice and one.steps for one in troubles)
    assert found.is_healthy == (not codes)


@pytest.mark.parametrize(("low", "helps"), [([1], True), ([2], False), ([1, 2], False)])
def test_a_transfer_is_advised_if_only_the_leader_lacks_disk_space(low, helps):
    found = judge(observed({"disk": {"is_low": True}}, on=low))
    (advice,) = [one.advice for one in found.findings if one.code == "disk_low"]
    assert ("`sequencer leader transfer " in advice) == helps
    assert any(step.command == "leader transfer" for one in found.findings for step in one.steps) == helps


def test_the_advice_for_a_gap_reaches_the_same_cluster():
    found = judge(msgspec.structs.replace(CASES["gap"][0], options=" --profile prod"))
    (gap,) = [one for one in found.findings if one.code == "store_gap"]
    assert "`sequencer backup verify --profile prod`" in gap.advice


def test_released_nodes_leave_checks_unknown():
    checks = judge(CASES["released nodes"][0]).checks
    assert [check for check, verdict in checks.items() if verdict is Verdict.UNKNOWN] == [
        Check.VERSIONS,
        Check.CLOCKS,
        Check.DISKS,
    ]


def test_a_silent_node_leaves_each_check_of_nodes_unknown():
    not_of_nodes = {Check.CONNECTION, Check.STORES, Check.SERVICES, Check.READERS}
    found = judge(observed(admins=observed().admins[:2]))
    (unchecked,) = [one for one in found.findings if one.code == "no_status"]
    assert set(unchecked.checks) == set(Check) - not_of_nodes


def test_no_check_holds_without_observations():
    nothing = Observations(now=NOW, release="0.3.0", supported_version=2, logs=SILENT_LOGS)
    found = judge(nothing)
    assert not any(verdict.holds for verdict in found.checks.values())
    assert [one.code for one in found.findings] == ["unreachable", "no_status"]


@pytest.mark.parametrize("year", [2030, 2060])
def test_the_dates_are_those_of_the_certificate_and_of_its_own_ca(year):
    now = NOW.replace(year=year)
    authority, retired = new_authority(now, 100), new_authority(now, 1)
    chain = issue(authority, ["desk.test"], now, 2).chain.encode()
    found = read_validities(chain, (retired.chain + authority.chain).encode())
    assert [(one.of, one.end - now) for one in found] == [("identity", timedelta(2)), ("ca", timedelta(100))]
    assert read_validities(chain[:200] + chain[-26:], b"") == read_validities(b"", b"") == ()


@pytest.mark.parametrize(
    ("works", "code"), [(False, "store_not_restorable"), (True, "store_cold_for_reader")]
)
def test_a_store_gets_the_steps_for_what_it_lacks(works, code):
    lack = _problems.Problem("cold_object", "It is cold.", {}, (_problems.Step("Retrieve it."),))
    found = judge(observed(store={"is_restorable": works, "lack": lack})).findings
    assert [(one.code, one.advice) for one in found if not one.verdict.holds] == [(code, "Retrieve it.")]
