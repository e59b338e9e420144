"""`kubectl sequencer pause` and `resume`, what all commands share, and the commands that the plugin refuses.

Input: resources in an in-memory API server, see `plugin_stage`. No node runs.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.types import service_id
from support.expected import expect
from support.operator.plugin_stage import WAIT_S, PluginStage, condition, member, plugin_stage
from support.processes.dev_cluster import wait_for


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[PluginStage]:
    """Serve a healthy cluster with three members and two services."""
    with plugin_stage(tmp_path, runs_here=True) as stage:
        stage.add_cluster()
        stage.add_members()
        stage.add_service("risk", {})
        stage.add_service("websocket", {"kind": "Gateway"})
        yield stage


def paused(stage: PluginStage) -> set[str]:
    """Return the names of all paused resources."""
    found = [*stage.kube.all("sequencerclusters"), *stage.kube.all("statemachineservices")]
    return {one["metadata"]["name"] for one in found if one["spec"].get("paused")}


def confirmed(stage: PluginStage, *words: str, pausing: set[str]) -> list[str]:
    """Run a command, confirm its request like the operator, and return its output."""
    with stage.started(*words) as process:
        wait_for(lambda: paused(stage) == pausing or None, "the request")
        stage.confirm()
        out, error = process.communicate(timeout=WAIT_S)
    assert (process.returncode, error) == (0, "")
    return out.splitlines()


def test_a_cluster_is_paused_and_resumed(stage: PluginStage) -> None:
    assert "`kubectl sequencer resume main`" in confirmed(stage, "pause", pausing={"main"})[0]
    expect(stage.lines("status")[0], numbers=True)
    lines = confirmed(stage, "pause", "main", "--services", pausing={"main", "risk", "websocket"})
    assert "`kubectl sequencer resume main --services`" in lines[0]
    lines = confirmed(stage, "resume", pausing={"risk", "websocket"})
    expect(lines[0])
    assert all(word in lines[0] for word in ("risk", "websocket", "--services"))
    (line,) = confirmed(stage, "resume", "--services", pausing=set())
    expect(line)
    assert "main, risk, websocket" in line


def test_a_pause_that_the_operator_does_not_confirm_is_no_success(stage: PluginStage) -> None:
    expect(stage.refusal("pause", "--wait", "0.1"), numbers=True)
    assert paused(stage) == {"main"}
    with stage.started("resume") as process:
        wait_for(lambda: not paused(stage) or None, "the request")
        stage.set("sequencerclusters", "main", spec={"paused": True})
        stage.confirm()
        _, error = process.communicate(timeout=WAIT_S)
    assert process.returncode == 1
    expect(error)


def test_a_transfer_that_cannot_work_is_not_tried(stage: PluginStage) -> None:
    expect(stage.refusal("leader", "transfer", "7"), numbers=True)
    members = [member(1), member(2), member(3, healthy=False, reason="it has not caught up")]
    stage.set("sequencerclusters", "main", status={"members": members})
    expect(stage.refusal("leader", "transfer", "3"), numbers=True)
    for number in (1, 2, 3):
        stage.kube.remove("pods", f"main-{number}-0")
    stage.add_secret("main-credentials", {"services": "s" * 32, "admin-token": "t" * 32})
    expect(stage.refusal("leader", "transfer"), numbers=True)
    stage.set("sequencerclusters", "main", status={"members": [member(1)]})
    expect(stage.refusal("leader", "transfer"), numbers=True)
    assert not any(call[0] == "exec" for call in stage.calls())


def test_it_works_inside_a_pod_and_with_another_context(stage: PluginStage) -> None:
    stage.environment["KUBERNETES_SERVICE_HOST"] = "127.0.0.1"
    (line,) = stage.lines("pause", "--context", "prod", "--wait", "0")
    expect(line)
    assert "`kubectl sequencer resume main --context prod`" in line
    assert {tuple(call[:2]) for call in stage.calls()} == {("--context", "prod")}


def test_a_missing_permission_is_named(stage: PluginStage) -> None:
    stage.add_secret("main-credentials", {"services": "s" * 32, "admin-token": "t" * 32})
    for verb, resource in (("get", "secrets"), ("create", "pods/exec")):
        (stage.folder / "forbidden").write_text(f"{verb} {resource}", encoding="ascii")
        expect(said := stage.refusal("trim", "0", code=5))
        assert all(word in said for word in ("ada", f"`{verb}`", f"`{resource}`", "trading"))


def test_commands_that_would_work_against_the_operator_name_the_right_one(stage):
    stage.set("sequencerclusters", "main", spec={"backup": {"stores": ["s3://books"]}})
    stage.set("sequencerclusters", "main", status={"operation": {"type": "Upgrade", "member": 3}})
    stage.add_service(
        "books",
        {"version": 2, "args": ["--service=7"]},
        active={"version": 1},
        conditions=[condition("Canary", "True", "Comparing")],
    )
    refused = {
        "member remove 3": "`kubectl sequencer replace main MEMBER --namespace trading`",
        "trim 0 --take-lease": "--take-lease",
        "leader transfer 3": "member 3",
        "finalize": "`kubectl sequencer status main ",
        "backup release-hold": "spec.backup",
        "gateway code:Desk --group websocket --name a": "`kubectl scale sms/websocket ",
        "service run code:Risk --name risk": "`kubectl scale sms/risk ",
        "service promote risk": "`kubectl sequencer approve risk ",
        f"service rollback other --service-id {service_id('risk')}": "`kubectl sequencer rollback risk ",
        "service abort risk": "`kubectl sequencer abort risk ",
        "service force-promote books --version 3": "`kubectl edit sms books ",
        "service rewind books": "`kubectl sequencer rollback books ",
        "repair books --version 3": "`kubectl edit sms books ",
        "service delete other --service-id 7": "`kubectl delete sms books ",
    }
    for command, advice in refused.items():
        expect(said := stage.refusal(*command.split(), "-n", "trading"), numbers=True)
        assert advice in said, command
    assert {call[2] for call in stage.calls()} == {"get"}


def test_the_help_lists_the_commands(stage: PluginStage) -> None:
    stage.runs_here = False
    lines = stage.lines("--help")
    assert any("kubectl sequencer [OPTIONS] COMMAND" in line for line in lines)
    assert all(any(f" {name} " in line for line in lines) for name in ("upgrade", "publish", "service"))
