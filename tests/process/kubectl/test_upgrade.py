"""`kubectl sequencer upgrade`: it sets the image, and follows the operation to its end.

Input: the status that an operator would write, one step after each line of the plugin. See `plugin_stage`.
"""

import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.expected import expect
from support.operator.plugin_stage import WAIT_S, PluginStage, condition, member, plugin_stage

STEP = {
    "type": "Upgrade",
    "member": 3,
    "image": "node:2",
    "previousImage": "node:1",
    "updated": 0,
    "state": "",
    "message": "",
}
PAST = {"type": "Upgrade", "image": "node:2", "previousImage": "node:1", "beganAt": "2026-05-31T14:30:00Z"}


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[PluginStage]:
    """Serve a healthy cluster with three members."""
    with plugin_stage(tmp_path, runs_here=True) as stage:
        stage.add_cluster()
        yield stage


def report(stage: PluginStage, phase: str, **status: Any) -> None:  # fields of the status
    """Write the status like the operator, for the newest generation."""
    generation = stage.kube.get("sequencerclusters", "main")["metadata"]["generation"]
    changes = {"observedGeneration": generation, "phase": phase, "operation": None, **status}
    stage.set("sequencerclusters", "main", status=changes)


def read(process: subprocess.Popen[str]) -> str:
    """Return the next line of the plugin."""
    assert process.stdout is not None
    return process.stdout.readline().rstrip()


def end(process: subprocess.Popen[str]) -> tuple[int, str, str]:
    """Wait until the plugin ends, and return its exit code and the rest of its output."""
    out, err = process.communicate(timeout=WAIT_S)
    return process.returncode, out.strip(), err.strip()


def expect_lines(process: subprocess.Popen[str], count: int = 1) -> None:
    """Compare the next lines of the plugin with the recorded ones."""
    expect("\n".join(read(process) for _ in range(count)), numbers=True)


def expect_success(process: subprocess.Popen[str]) -> None:
    """Require that the plugin succeeds, and compare the rest of its output."""
    code, out, error = end(process)
    assert (code, error) == (0, "")
    expect(out, numbers=True)


def expect_failure(process: subprocess.Popen[str]) -> str:
    """Require that the plugin fails, compare its error, and return that."""
    code, _, error = end(process)
    assert code == 1
    expect(error, numbers=True)
    return error


def test_it_follows_an_upgrade_to_its_end(stage: PluginStage) -> None:
    with stage.started("upgrade", "main", "--image", "node:2") as process:
        expect_lines(process, 2)
        report(stage, "Restarting", operation={**STEP, "state": "Pulling"})
        expect_lines(process)
        report(stage, "Restarting", operation={**STEP, "member": 2, "updated": 1, "message": "it stops"})
        expect_lines(process)
        report(stage, "Ready", history=[{**PAST, "result": "Succeeded"}])
        expect_success(process)
    assert stage.kube.get("sequencerclusters", "main")["spec"]["image"] == "node:2"


@pytest.mark.parametrize(
    "history",
    [
        [{**PAST, "result": "Returned", "message": "member 3 did not start"}],
        [
            {
                "type": "Return",
                "image": "node:1",
                "previousImage": "node:2",
                "result": "Succeeded",
                "beganAt": "b",
            },
            {**PAST, "result": "Returned", "message": "member 3 did not start"},
        ],
    ],
    ids=["returned", "with-return"],
)
def test_it_fails_if_the_cluster_went_back(stage: PluginStage, history: list[dict[str, str]]) -> None:
    # The result of an earlier attempt does not count.
    old = {**PAST, "beganAt": "2026-05-30T08:00:00Z", "result": "Succeeded"}
    stage.set("sequencerclusters", "main", status={"history": [old]})
    with stage.started("upgrade", "--image", "node:2") as process:
        expect_lines(process, 2)
        report(stage, "Ready", history=[*history, old])
        assert "3 did not start" in expect_failure(process)


def test_a_success_names_a_member_that_has_failed_since(stage: PluginStage) -> None:
    members = [member(1), {**member(2), "healthy": False, "reason": "it crashes"}, member(3)]
    report(stage, "Degraded", history=[{**PAST, "result": "Succeeded"}], members=members)
    done = stage.run("upgrade")
    assert (done.returncode, "member 2: it crashes" in done.stdout) == (0, True)


def test_the_same_command_again_waits_for_an_image_that_is_not_recorded_yet(stage: PluginStage) -> None:
    stage.set("sequencerclusters", "main", spec={"image": "node:2"})
    report(stage, "Degraded", image="node:1", members=[member(1, healthy=False, reason="it crashes")])
    with stage.started("upgrade", "--image", "node:2") as process:
        expect_lines(process)
        report(stage, "Ready", history=[{**PAST, "result": "Returned"}])
        assert end(process)[0] == 1


def test_after_a_return_only_the_failed_image_is_a_failure(stage: PluginStage) -> None:
    back = {"type": "Return", "image": "node:1", "previousImage": "node:2", "result": "Succeeded"}
    history = [back, {**PAST, "result": "Returned"}]
    report(stage, "Ready", history=history)
    assert stage.run("upgrade", "--image", "node:1").returncode == 0
    stage.set("sequencerclusters", "main", spec={"image": "node:2"})
    report(stage, "Ready", history=history, rejected={"image": "node:2", "running": "node:1"})
    done = stage.run("upgrade", "--image", "node:2")
    assert (done.returncode, "spec.restart" in done.stderr) == (1, True)


def test_an_image_that_cannot_run_ends_the_wait_but_not_that_for_the_next_one(stage: PluginStage) -> None:
    failed = condition("UpgradeBlocked", "True", "ImageFailed", "It cannot run.")
    for image in ("node:2", "node:3"):
        with stage.started("upgrade", "--image", image) as process:
            read(process)
            assert read(process), "it follows the upgrade"
            report(stage, "Restarting", operation={**STEP, "state": "Pulling"}, conditions=[failed])
            code, _, error = end(process)
        assert (code, error.startswith(failed["message"]), "--image IMAGE" in error) == (1, True, True)


@pytest.mark.parametrize("diverged", [None, "node:0"])
def test_it_waits_for_a_member_that_may_recover(stage: PluginStage, diverged: str | None) -> None:
    paused = condition("UpgradeBlocked", "True", "ImageFailed", "It has paused.")
    former = diverged and {"image": diverged, "running": "node:1"}
    with stage.started("upgrade", "--image", "node:2") as process:
        expect_lines(process, 2)
        slow = {**STEP, "state": "CatchingUp"}
        report(stage, "Restarting", operation=slow, conditions=[paused], diverged=former)
        expect_lines(process)
        report(stage, "Ready", conditions=[], history=[{**PAST, "result": "Succeeded"}])
        expect_success(process)


def test_an_image_that_has_diverged_ends_the_wait(stage: PluginStage) -> None:
    paused = condition("UpgradeBlocked", "True", "ImageFailed", "It has paused.")
    diverged = {"image": "node:2", "running": "node:1"}
    with stage.started("upgrade", "--image", "node:2") as process:
        expect_lines(process, 2)
        comparing = {**STEP, "state": "Comparing"}
        report(stage, "Restarting", operation=comparing, conditions=[paused], diverged=diverged)
        assert paused["message"] in expect_failure(process)


def test_an_older_operator_has_no_history(stage: PluginStage) -> None:
    with stage.started("upgrade", "--image", "node:2") as process:
        expect_lines(process, 2)
        sick = [member(1), member(2), member(3, healthy=False, reason="ErrImagePull: no such image")]
        report(stage, "Restarting", operation={"type": "Restart", "member": 3}, members=sick)
        expect_lines(process)
        report(stage, "Ready")
        expect_success(process)


def test_ctrl_c_only_stops_following(stage: PluginStage) -> None:
    report(stage, "Restarting", operation=STEP)
    with stage.started("upgrade") as process:
        expect_lines(process)
        process.send_signal(signal.SIGINT)
        code, out, error = end(process)
    assert (code, error) == (130, "")
    expect(out)
    assert "`kubectl sequencer upgrade main`" in out


def test_it_survives_a_restart_of_the_api_server(stage: PluginStage) -> None:
    report(stage, "Restarting", operation=STEP)
    with stage.started("upgrade") as process:
        read(process)
        stage.kube.has_definitions = False
        seen = len(stage.calls())
        while len(stage.calls()) < seen + 2:
            assert process.poll() is None
        report(stage, "Ready", history=[{**PAST, "result": "Succeeded"}])
        stage.kube.has_definitions = True
        expect_success(process)


def test_it_may_return_at_once(stage: PluginStage) -> None:
    assert len(stage.lines("upgrade", "--image", "node:2", "--no-follow")) == 1
    assert stage.kube.get("sequencerclusters", "main")["spec"]["image"] == "node:2"


def test_without_an_operation_it_reports_the_last_one(stage: PluginStage) -> None:
    lines = stage.lines("upgrade")
    expect("\n".join(lines), numbers=True)
    assert stage.lines("upgrade", "--image", "node:1") == lines
    report(stage, "Ready", history=[{**PAST, "result": "Stopped", "message": "the image was changed"}])
    done = stage.run("upgrade")
    assert done.returncode == 1
    expect(done.stderr, numbers=True)


def test_bad_input_changes_nothing(stage: PluginStage) -> None:
    assert stage.run("upgrade", "--image", " ").returncode == 2
    expect(stage.refusal("upgrade", "other", "--image", "node:2"))
    stage.kube.refuses = lambda method, key: "images must come from our registry"
    assert "images must come from our registry" in stage.refusal("upgrade", "--image", "node:2")
    assert stage.kube.get("sequencerclusters", "main")["spec"]["image"] == "node:1"


def test_going_back_is_not_failed_by_the_upgrade_that_it_stops(stage: PluginStage) -> None:
    stage.set("sequencerclusters", "main", spec={"image": "node:2"})
    report(stage, "Restarting", operation=STEP)
    with stage.started("upgrade", "--image", "node:1") as process:
        read(process)
        report(stage, "Ready", history=[{**PAST, "result": "Stopped"}])
        assert end(process)[::2] == (0, "")


def test_a_paused_cluster_is_not_followed(stage: PluginStage) -> None:
    stage.set("sequencerclusters", "main", spec={"paused": True})
    done = stage.run("upgrade", "--image", "node:2")
    assert done.returncode == 1
    assert "`kubectl sequencer resume main`" in done.stderr
    assert stage.kube.get("sequencerclusters", "main")["spec"]["image"] == "node:1"


def test_it_fails_if_the_members_do_not_get_the_image(stage: PluginStage) -> None:
    with stage.started("upgrade", "--image", "node:2") as process:
        expect_lines(process, 2)
        stage.set("sequencerclusters", "main", spec={"image": "node:1"})
        report(stage, "Ready")
        expect_failure(process)
    # Later operations have pushed the failure out of the history.
    report(stage, "Ready", rejected={"running": "node:0"})
    expect(stage.refusal("upgrade"), numbers=True)


def test_a_cluster_without_the_field_has_the_recorded_image(stage: PluginStage) -> None:
    stage.set("sequencerclusters", "main", spec={"image": None})
    report(stage, "Ready", image="node:7")
    expect(last := stage.lines("upgrade", "--image", "node:7")[-1])
    assert "node:7" in last
    assert len(stage.lines("upgrade", "--image", "node:8", "--no-follow")) == 1
    assert stage.kube.get("sequencerclusters", "main")["spec"]["image"] == "node:8"
