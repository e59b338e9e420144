"""Each alert fires in the situation that it describes, no other alert fires then, and none during a rolling restart.

Input: the series of a healthy system with some changes. promtool, which belongs to Prometheus, evaluates the rules.
"""

import json
import re
import subprocess
from functools import cache
from pathlib import Path

import pytest
from support import alert_series
from support.alert_cases import RISK, WEB, Changes, clusters, edges, services
from support.alert_series import (
    ALERTS,
    MEMBERS,
    STEP_S,
    STEPS,
    always,
    changed,
    condition,
    fix,
    gateway,
    healthy,
    member,
    replica,
    resource,
    series,
)
from support.processes.prometheus_server import find_program

rules = cache(alert_series.rules)
CASES = [*clusters.CASES, *services.CASES, *edges.CASES]
ONLY_IN_TROUBLE = {
    *("sequencer_verdict", "sequencer_fix_is_in_doubt", "sequencer_fix_discarded_messages"),
    *("sequencer_fix_lacks_messages", "sequencer_fix_mapping_errors_total", "sequencer_reader_verdict"),
    "sequencer_service_failed_messages_total",
}
ALARMED_M = 30
"""Minute at which a lasting problem must have raised its alert, unless the rule waits for an hour."""


def check(folder: Path, changes: Changes, expected: dict[int, list[tuple[str, dict[str, str], str]]]) -> None:
    """Require that exactly the expected alerts fire at each of the given minutes."""
    samples = {name: values for name, values in {**healthy(), **changes}.items() if values is not None}
    tests = []
    for minute, firing in expected.items():
        for name, rule in rules().items():
            alerts = [
                {
                    "exp_labels": {**labels, **rule["labels"]},
                    "exp_annotations": {
                        "summary": summary,
                        "runbook_url": rule["annotations"]["runbook_url"],
                    },
                }
                for alert, labels, summary in firing
                if alert == name
            ]
            tests.append({"eval_time": f"{minute}m", "alertname": name, "exp_alerts": alerts})
    plan = {
        "rule_files": [str(ALERTS)],
        "evaluation_interval": f"{STEP_S}s",
        "tests": [
            {
                "interval": f"{STEP_S}s",
                "input_series": [{"series": name, "values": values} for name, values in samples.items()],
                "alert_rule_test": tests,
            }
        ],
    }
    path = folder / "test.yaml"
    # JSON is YAML, and much faster to write.
    path.write_text(json.dumps(plan), encoding="utf-8")
    command = [find_program("promtool"), "test", "rules", str(path)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("alert", "changes", "labels", "summary"), CASES, ids=[f"{one[0]}-{i}" for i, one in enumerate(CASES)]
)
def test_an_alert_fires_alone(
    tmp_path: Path, alert: str, changes: Changes, labels: dict[str, str], summary: str
) -> None:
    minute = ALARMED_M + (60 if rules()[alert].get("for") == "1h" else 0)
    check(tmp_path, changes, {minute: [(alert, labels, summary)]})


def test_every_alert_has_a_case_and_every_series_a_healthy_value() -> None:
    assert {alert for alert, *_ in CASES} == rules().keys()
    used = {name for rule in rules().values() for name in re.findall(r"\bsequencer_\w+", rule["expr"])}
    assert used - {"sequencer_cluster", *ONLY_IN_TROUBLE} == {name.partition("{")[0] for name in healthy()}


def test_a_learner_neither_raises_nor_hides_the_alert_for_an_unhealthy_member(tmp_path: Path) -> None:
    learner: Changes = {
        member("is_voter", "4"): always(0),
        member("is_caught_up", "4"): always(0),
        member("member_is_connected", "4", member="1", role="voter"): always(0),
    }
    connected = {member("member_is_connected", "4", member="1", role="voter"): always(1)}
    check(tmp_path, learner | connected, {ALARMED_M: []})
    alert, changes, labels, summary = next(one for one in CASES if one[0] == "SequencerMemberUnhealthy")
    check(tmp_path, learner | changes, {ALARMED_M: [(alert, labels, summary)]})


def restarted(at: int, steps: int, before: int, meanwhile: str, after: int) -> str:
    """Return samples with another value, or `stale` for none, for some steps."""
    during = " ".join([meanwhile] * steps)
    return f"{before}+0x{at - 1} {during} {after}+0x{STEPS - at - steps}"


def test_a_rolling_restart_raises_no_alert(tmp_path: Path) -> None:
    # Each member, replica and gateway is away for two minutes, and the leader last. A new leader is elected within the
    # interval of one sample. The operator and the backup restart too.
    away, first = 4, 20
    changes: Changes = {}
    for index, number in enumerate(("2", "3", "1")):
        at = first + index * 6
        for name in healthy():
            if f'pod="main-{number}-0"' in name:
                value = int(healthy()[name].partition("+")[0])
                changes[name] = restarted(at, away, value, "stale", value)
        for other in MEMBERS:
            if other != number:
                name = member("member_is_connected", other, member=number, role="voter")
                # The other member restarts later or earlier, so its own gap is not repeated here.
                changes[name] = restarted(at, away, 1, "0", 1)
        changes[member("is_caught_up", number)] = restarted(at, away + 1, 1, "0", 1)
    took_over = first + 2 * 6
    changes[member("admits", "1")] = restarted(took_over, away, 1, "stale", 0)
    changes[member("admits", "2")] = f"0+0x{took_over} 1+0x{STEPS - took_over - 1}"
    busy = "".join(str(int(first <= step < first + 18)) for step in range(STEPS + 1))
    calm = "".join(str(1 - int(one)) for one in busy)
    for kind, name in (("SequencerCluster", "main"), RISK, WEB):
        ready = "MembersWell" if kind == "SequencerCluster" else "ReplicasReady"
        changes |= condition("Progressing", "Idle", busy, kind, name)
        changes |= condition("Ready", ready, calm, kind, name)
        changes[resource("unchanged_seconds", kind, name)] = (
            f"100000+0x{first - 1} " + "0 30 60 90 120 150 " * 3 + f"180+30x{STEPS - first - 18}"
        )
    for index, number in enumerate(("1", "0")):
        at = first + index * 6
        changes[replica("is_ready", number)] = restarted(at, away, 1, "0", 1)
        changes[replica("lag_bytes", number)] = restarted(at, away, 100, "50000000", 100)
        changes[gateway("lag_bytes", number)] = restarted(at, away, 100, "50000000", 100)
        changes[member("verdict", kind="slow_replica", service="risk", replica=number)] = (
            f"_x{at} 1 1 1 1 stale"
        )
    handed_over = first + 6
    changes[gateway("state", "0", state="active")] = f"1+0x{handed_over - 1} 0+0x{STEPS - handed_over}"
    changes[gateway("state", "1", state="active")] = f"0+0x{handed_over} 1+0x{STEPS - handed_over - 1}"
    for metric, before, after in (("is_expected", 1, 1), ("is_held", 0, 0), ("is_logged_on", 1, 0)):
        # The counterparty takes two minutes to find the next FIX gateway.
        changes[fix(metric, "0")] = f"{before}+0x{handed_over - 1} stale"
        changes[fix(metric, "1")] = f"_x{handed_over} {after}+0x{away} {before}+0x{STEPS}"
    archiving = "".join(str(int(not 30 <= step < 34)) for step in range(STEPS + 1))
    changes |= condition("Archiving", "UpToDate", archiving)
    holder = series("sequencer_operator_is_holder", pod="operator-a")
    changes[holder] = restarted(40, 4, 1, "stale", 1)
    check(tmp_path, changes, {minute: [] for minute in range(8, 60)})


@pytest.mark.parametrize("reason", ["Updating", "ChangeBlocked"])
def test_a_request_that_is_not_fulfilled_is_no_failure_of_a_pod(tmp_path: Path, reason: str) -> None:
    check(tmp_path, changed("Ready", reason, 0) | changed("Ready", reason, 0, *RISK), {40: []})


def test_the_alert_for_a_mapping_ends_although_its_counter_stays(tmp_path: Path) -> None:
    check(tmp_path, {fix("mapping_errors_total"): f"_x10 1+0x{STEPS}"}, {40: []})
