"""Series of a healthy system, for the tests of alerts: a cluster, its backup, a service, gateways and the operator."""

from itertools import product
from pathlib import Path
from typing import Any

import yaml
from sequencer_operator.api.common import Condition
from sequencer_operator.plan.conditions import is_problem

ALERTS = Path(__file__).parents[2] / "charts" / "sequencer" / "files" / "monitoring" / "alerts.yaml"
STEP_S = 30
"""Time between two samples."""
STEPS = 200
MEMBERS = ("1", "2", "3")
REPLICAS = ("0", "1")
CONDITIONS = {
    ("SequencerCluster", "main"): {
        "Ready": ("MembersWell", 1),
        "Available": ("Serving", 1),
        "QuorumLost": ("MajorityWell", 0),
        "Progressing": ("Idle", 0),
        "PlacementSatisfied": ("Placed", 1),
        "Paused": ("NotAsked", 0),
        "ChangesApplied": ("Accepted", 1),
        "DisksAndClockOk": ("Ok", 1),
        "Archiving": ("UpToDate", 1),
        "BackupReady": ("Restorable", 1),
    },
    ("StateMachineService", "risk"): {
        "Ready": ("ReplicasReady", 1),
        "Available": ("Answering", 1),
        "Progressing": ("Idle", 0),
        "ClusterFound": ("Found", 1),
        "Paused": ("NotAsked", 0),
        "ChangesApplied": ("Accepted", 1),
        "KeepingUp": ("Ok", 1),
        "BackupVerified": ("Same", 1),
        "Canary": ("Promoted", 1),
    },
    ("StateMachineService", "web"): {
        "Ready": ("ReplicasReady", 1),
        "Available": ("Answering", 1),
        "Progressing": ("Idle", 0),
    },
}
"""Healthy conditions of each resource: reason, and 1 for true."""


def rules() -> dict[str, dict[str, Any]]:
    """Return all alert rules by name."""
    groups = yaml.safe_load(ALERTS.read_text(encoding="utf-8"))["groups"]
    return {rule["alert"]: rule for group in groups for rule in group["rules"]}


def series(metric: str, **labels: str) -> str:
    """Return the name of a series in the namespace `trading`."""
    named = {"namespace": "trading", **labels}
    matchers = ",".join(f'{name}="{value}"' for name, value in sorted(named.items()))
    return f"{metric}{{{matchers}}}"


def member(metric: str, number: str = "1", **labels: str) -> str:
    """Return the name of a series of one member."""
    return series(f"sequencer_{metric}", sequencer_cluster="main", pod=f"main-{number}-0", **labels)


def replica(metric: str, number: str = "0", **labels: str) -> str:
    """Return the name of a series of one replica of the service `risk`."""
    return series(
        f"sequencer_service_{metric}",
        sequencer_cluster="main",
        service="risk",
        version="1",
        replica=number,
        **labels,
    )


def gateway(metric: str, number: str = "0", **labels: str) -> str:
    """Return the name of a series of one gateway."""
    return series(f"sequencer_gateway_{metric}", sequencer_cluster="main", group="web", name=number, **labels)


def fix(metric: str, number: str = "0", session: str = "acme") -> str:
    """Return the name of a series of one FIX gateway, about a session unless its name is empty."""
    labels = {"session": session} if session else {}
    return series(f"sequencer_fix_{metric}", sequencer_cluster="main", group="fix", name=number, **labels)


def http(metric: str, **labels: str) -> str:
    """Return the name of a series of the HTTP gateway `api`."""
    return series(f"sequencer_http_{metric}", gateway="api", **labels)


UNKNOWN_RESULTS = series(
    "sequencer_reader_instance_unknown_results_total", sequencer_cluster="main", reader="cards"
)


def resource(metric: str, kind: str = "SequencerCluster", name: str = "main", **labels: str) -> str:
    """Return the name of a series about one resource."""
    return series(f"sequencer_operator_{metric}", kind=kind, name=name, **labels)


def condition(
    word: str, reason: str, values: int | str, kind: str = "SequencerCluster", name: str = "main"
) -> dict[str, str]:
    """Return both series of a condition, as the operator exports them.

    Args:
        values: 1 if the condition is true, 0 if it is false; or a text with one of them for each step.
    """
    samples = [int(one) for one in (values if isinstance(values, str) else str(values) * (STEPS + 1))]
    bad = [
        int(is_problem(Condition.model_construct(type=word, reason="", status="True" if one else "False")))
        for one in samples
    ]
    return {
        resource("condition", kind, name, type=word, reason=reason): _joined(samples),
        resource("problem", kind, name, type=word, reason=reason): _joined(bad),
    }


def changed(
    word: str, reason: str, holds: int, kind: str = "SequencerCluster", name: str = "main"
) -> dict[str, str | None]:
    """Return the series of a condition with another reason, without those of the healthy one."""
    old, _ = CONDITIONS[kind, name].get(word, ("", 0))
    gone = dict.fromkeys(condition(word, old, 0, kind, name)) if old else {}
    return {**gone, **condition(word, reason, holds, kind, name)}


def verdict(kind: str, level: int = 1, number: str = "1", **labels: str) -> dict[str, str | None]:
    """Return the series of a member's verdict, and those of the condition that reports it."""
    of_service = ("KeepingUp", "Slow", 0, "StateMachineService", "risk")
    reported = changed(*of_service) if "service" in labels else changed("DisksAndClockOk", "Slow", 0)
    return {member("verdict", number, kind=kind, **labels): always(level), **reported}


def always(value: int) -> str:
    """Return the samples of a constant series."""
    return f"{int(value)}+0x{STEPS}"


def _joined(samples: list[int]) -> str:
    return " ".join(map(str, samples))


def healthy() -> dict[str, str]:
    """Return the samples of all series by name."""
    found: dict[str, str] = {}
    for number in MEMBERS:
        found |= {
            member("up", number): always(1),
            member("admits", number): always(number == "1"),
            member("is_voter", number): always(1),
            member("is_caught_up", number): always(1),
            member("connections", number): always(79),
            member("connections_max", number): always(100),
            member("disk_is_filling", number): always(0),
            member("disk_is_low", number): always(0),
            member("disk_is_full", number): always(0),
            member("clock_held_back_seconds", number): always(0),
            member("clock_ahead_seconds", number): always(0),
            member("commit_position_bytes", number): always(10_000_000),
            member("log_start_position_bytes", number): always(0),
            member("log_held_bytes", number, kind="service", holder="risk"): always(1_000_000),
        }
    for number, other in product(MEMBERS, MEMBERS):
        found[member("member_is_connected", number, member=other, role="voter")] = always(1)
    for number in REPLICAS:
        found |= {
            replica("is_in_charge", number): always(1),
            replica("is_ready", number): always(1),
            replica("is_stopped", number): always(0),
            replica("has_diverged", number): always(0),
            replica("lag_bytes", number): always(100),
            replica("save_is_failing", number): always(0),
            replica("unanswered_request_seconds", number): always(3),
            replica("keys_used_ratio", number): f"0.79+0x{STEPS}",
            gateway("save_is_failing", number): always(0),
            replica("bad_inputs_total", number, reason="undecodable"): always(0),
            replica("violated_invariants", number): always(0),
            member("replica_behind_seconds", service="risk", replica=number): always(0),
            gateway("state", number, state="active"): always(number == "0"),
            gateway("lag_bytes", number): always(100),
            fix("config_is_ignored", number, ""): always(0),
            fix("save_is_failing", number, ""): always(0),
            fix("certificate_end_seconds", number, ""): always(30 * 86_400),
        }
    for session, is_open in (("acme", 1), ("closed", 0)):
        found |= {
            fix("is_logged_on", session=session): always(is_open),
            fix("is_expected", session=session): always(is_open),
            fix("is_held", session=session): always(not is_open),
            fix("unsent_messages", session=session): always(0),
            fix("unconfirmed_bytes", session=session): always(1 << 20),
        }
    found |= {
        member("disk_free_bytes"): always(7_200_000),
        member("store_held_bytes", store="s3://a"): always(1_000_000),
        member("secondary_loss_seconds", store="s3://a"): always(5),
        member("secondary_is_restorable", store="s3://a"): always(1),
        member("secondary_service_version", service="fees"): always(1),
        series("sequencer_secondary_replica_is_proved", service="fees", version="1"): always(1),
    }
    found |= {
        UNKNOWN_RESULTS: always(4),
        http("requests_total", status="201"): f"0+1000x{STEPS}",
        http("requests_total", status="503"): f"0+10x{STEPS}",
        http("keys_are_stale"): always(0),
    }
    found[member("reader_verdict_is_unknown", reader="report")] = always(0)
    found[series("sequencer_backup_waiting_seconds", sequencer_cluster="main", store="s3://a")] = always(1)
    upkeep = series(
        "sequencer_backup_upkeep_is_failing", sequencer_cluster="main", store="s3://a", task="retention"
    )
    found[upkeep] = always(0)
    found[series("sequencer_backup_window_gaps", sequencer_cluster="main", store="s3://a")] = always(1)
    found[series("sequencer_backup_damaged_objects", sequencer_cluster="main", store="s3://a")] = always(0)
    found[series("sequencer_operator_is_holder", pod="operator-a")] = always(1)
    for (kind, name), conditions in CONDITIONS.items():
        found[resource("unreconciled_seconds", kind, name)] = always(5)
        found[resource("unchanged_seconds", kind, name)] = always(100_000)
        for word, (reason, holds) in conditions.items():
            found |= condition(word, reason, holds, kind, name)
    return found
