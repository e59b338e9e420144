"""Metrics: one line per value, with the unit as suffix, and the remaining ones if a source does not answer.

Input: a handwritten status. The client library's parser reads the text back.
"""

import json
import re

from prometheus_client.parser import text_string_to_metric_families
from sequencer.node.metrics import NodeCollector, make_registry, render
from sequencer.node.status import NodeStatus, decode_status
from support.fakes.node import service_tree, share_tree, status_tree


def samples(status: NodeStatus | None, counters: dict[str, int]) -> dict[str, float]:
    """Render metrics, and parse them into values by name and labels."""
    registry = make_registry(NodeCollector(status=lambda: status, counters=lambda: counters))
    found = {}
    for family in text_string_to_metric_families(render(registry).decode()):
        for sample in family.samples:
            labels = ",".join(f"{name}={value}" for name, value in sorted(sample.labels.items()))
            found[f"{sample.name}{{{labels}}}" if labels else sample.name] = float(sample.value)
    return found


def status(**changes: object) -> NodeStatus:
    """Return a status with some fields changed."""
    return decode_status(json.dumps(status_tree(**changes)).encode())


def test_the_status_becomes_gauges() -> None:
    found = samples(status(), {})
    assert found["sequencer_up"] == 1
    assert found["sequencer_role{role=leader}"] == 1
    assert found["sequencer_role{role=follower}"] == 0
    assert found["sequencer_end_position_bytes"] == 8192
    assert found["sequencer_clock_ahead_seconds"] == 0.0015
    assert found["sequencer_member_matched_position_bytes{member=2,role=voter}"] == 4096
    assert "sequencer_member_matched_position_bytes{member=3,role=voter}" not in found
    assert found["sequencer_member_is_connected{member=3,role=voter}"] == 0
    assert any(name.startswith("sequencer_node_info{") and "durability=fsync" in name for name in found)


def test_each_replica_s_outputs_are_counted_by_what_became_of_them() -> None:
    services = [service_tree(share_tree(1, 20, 9), share_tree(2, 10, 20))]
    found = samples(status(services=services), {})
    counted = {
        (replica, result): found[
            f"sequencer_service_outputs_total{{replica={replica},result={result},service=echo}}"
        ]
        for replica in (1, 2)
        for result in ("admitted", "repeated", "voted", "refused")
    }
    assert [counted[1, "admitted"], counted[2, "admitted"]] == [20, 10]
    assert [counted[1, "repeated"], counted[2, "repeated"]] == [9, 20]
    assert counted[1, "refused"] == 1 and counted[2, "voted"] == 0
    assert found["sequencer_unattributed_outputs_total"] == 0


def test_counters_become_totals_unless_they_can_fall() -> None:
    found = samples(status(), {"received_bytes": 7, "answers_waiting": 2, "commit_position": 1})
    assert found["sequencer_received_bytes_total"] == 7
    assert found["sequencer_answers_waiting"] == 2
    assert not any(name.startswith("sequencer_commit_position_total") for name in found)


def test_a_silent_node_still_shows_its_counters() -> None:
    found = samples(None, {"received_bytes": 7})
    assert found["sequencer_up"] == 0
    assert found["sequencer_received_bytes_total"] == 7
    assert "sequencer_term" not in found


def test_every_name_is_ours_or_the_process_s() -> None:
    for name in samples(status(), {"turns": 1}):
        assert re.match(r"(sequencer|process)_[a-z_]+(\{|$)", name), name
