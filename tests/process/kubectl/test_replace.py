"""`kubectl sequencer replace`: it asks, and refuses replacements that could lose messages.

Input: a cluster whose third member has lost its Kubernetes node. See `plugin_stage`.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.expected import expect
from support.operator.plugin_stage import PluginStage, condition, member, plugin_stage
from support.processes.dev_cluster import wait_for

LOST = member(3, healthy=False, role="Unknown", reason="its Kubernetes node kube-3 is not ready")


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[PluginStage]:
    """Serve the cluster."""
    with plugin_stage(tmp_path, runs_here=True) as stage:
        stage.add_cluster(phase="Degraded", ready="2/3", members=[member(1), member(2), LOST])
        yield stage


def requested(stage: PluginStage) -> str | None:
    """Return the member whose replacement the resource requests."""
    annotations: dict[str, str] = stage.kube.get("sequencerclusters", "main")["metadata"].get(
        "annotations", {}
    )
    return annotations.get("sequencer.dev/replace")


def test_it_says_what_will_happen_and_asks(stage: PluginStage) -> None:
    done = stage.run("replace", "3", stdin="n\n")
    assert (done.returncode, requested(stage)) == (1, None)
    expect(done.stdout, numbers=True)
    assert "kube-3 is not ready" in done.stdout
    expect(done.stderr)
    # Without an answer, as in a script, nothing happens either.
    assert stage.refusal("replace", "main", "3") == done.stderr.strip()
    assert requested(stage) is None
    assert stage.run("replace", "main", "3", "--wait", "0", stdin="y\n").returncode == 0
    assert requested(stage) == "3"


def test_it_ends_when_the_operator_has_begun(stage: PluginStage) -> None:
    with stage.started("replace", "main", "3", "--yes", "--namespace", "trading") as process:
        wait_for(lambda: requested(stage), "the request")
        stage.set("sequencerclusters", "main", status={"operation": {"type": "Replace", "member": 4}})
        said, _ = process.communicate()
    assert (process.returncode, requested(stage)) == (0, "3")
    expect(said, numbers=True)
    assert "`kubectl sequencer status main --watch --namespace trading`" in said


def test_a_request_that_the_operator_does_not_carry_out_fails_and_is_withdrawn(stage: PluginStage) -> None:
    expect(stage.refusal("replace", "3", "--yes", "--wait", "0.1"), numbers=True)
    assert requested(stage) is None
    blocked = condition("PlacementSatisfied", "False", "ReplacementBlocked", "Member 3 cannot be replaced.")
    stage.set("sequencerclusters", "main", status={"conditions": [blocked]})
    expect(said := stage.refusal("replace", "3", "--yes"))
    assert blocked["message"] in said
    assert requested(stage) is None


@pytest.mark.parametrize(
    ("number", "changes"),
    [
        pytest.param("2", {}, id="healthy"),
        pytest.param("4", {}, id="unknown"),
        pytest.param("3", {"spec": {"paused": True}}, id="paused"),
        pytest.param("3", {"status": {"operation": {"type": "Replace", "member": 2}}}, id="busy"),
        pytest.param(
            "3", {"status": {"members": [member(1), member(2, healthy=False), LOST]}}, id="minority"
        ),
        pytest.param("3", {"spec": {"replicas": 1}, "status": {"members": [LOST]}}, id="alone"),
    ],
)
def test_an_unsafe_replacement_is_refused(stage: PluginStage, number: str, changes: dict[str, Any]) -> None:
    stage.set("sequencerclusters", "main", **changes)
    expect(stage.refusal("replace", "main", number, "--yes"), numbers=True)
    assert requested(stage) is None


@pytest.mark.parametrize("words", [["main"], ["3", "main"], ["main", "-3"], ["main", "3", "4"], []])
def test_a_wrong_command_line_changes_nothing(stage: PluginStage, words: list[str]) -> None:
    assert stage.run("replace", *words, "--yes").returncode == 2
    assert requested(stage) is None


def test_the_replacement_of_another_member_is_no_success(stage: PluginStage) -> None:
    members = [member(1), member(2, leaving=True), {**LOST, "leaving": False}]
    with stage.started("replace", "3", "--yes") as process:
        wait_for(lambda: requested(stage), "the request")
        blocked = condition("PlacementSatisfied", "False", "ReplacementBlocked", "Member 3 must wait.")
        status = {"operation": {"type": "Replace", "member": 4}, "members": members, "conditions": [blocked]}
        stage.set("sequencerclusters", "main", status=status)
        process.communicate()
    assert (process.returncode, requested(stage)) == (1, None)
