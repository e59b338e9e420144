"""`kubectl sequencer status`: one screen for a cluster, with what needs attention and the next commands.

Input: resources and pods in an in-memory API server, see `plugin_stage`.
"""

import json
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from support.expected import expect
from support.operator.plugin_stage import PluginStage, condition, member, plugin_stage
from support.processes.dev_cluster import problem_in

GONE = "its Kubernetes node kube-3 is not ready"


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[PluginStage]:
    """Serve a healthy cluster with three members."""
    with plugin_stage(tmp_path, runs_here=True) as stage:
        stage.add_cluster()
        yield stage


def to_do(stage: PluginStage) -> dict[str, str]:
    """Return the next command for each reason that needs attention."""
    (text,) = stage.lines("status", "--output", "json")
    return {one["reason"]: one["command"] for one in json.loads(text)["attention"]}


def expect_screen(stage: PluginStage, *words: str) -> list[str]:
    """Compare the text of `status` with the recorded one, and return its lines."""
    lines = stage.lines("status", *words)
    expect("\n".join(lines), numbers=True)
    return lines


def hours_ago(count: int) -> str:
    """Return a timestamp whose age is shown in the same way in each run."""
    return (datetime.now(UTC) - timedelta(hours=count)).isoformat()


def test_it_shows_a_healthy_cluster_on_one_screen(stage: PluginStage) -> None:
    stage.set("sequencerclusters", "main", spec={"backup": {"stores": ["s3://books"]}})
    stage.set("sequencerclusters", "main", status={"backup": {"snapshotAt": hours_ago(5)}})
    stage.add_service(
        "risk",
        {},
        active={"version": 1, "epoch": 4},
        performance={"summary": "ok", "observedAt": "2026-05-31T14:30:00Z"},
    )
    stage.add_service("websocket", {"kind": "Gateway"})
    stage.add_service("report", {"kind": "Reader"}, activeReader="report-1", performance={"summary": "ok"})
    stage.add_service("other", {"clusterRef": "another"})
    for number, is_ready in (("0", False), ("1", True)):
        labels = {"follows": "main", "service": "websocket", "part": "replica"}
        stage.add_pod(f"websocket-{number}", labels, is_ready=is_ready)
    stage.confirm()
    lines = expect_screen(stage)
    cells = [line.split() for line in lines]
    assert ["2", "kube-2", "Follower", "healthy"] in cells
    assert any(row[:2] == ["risk", "Ready"] and row[-2:] == ["2/2", "ok"] for row in cells)
    assert ["websocket", "Ready", "2/2", "websocket-1"] in cells
    assert ["report", "Ready", "2/2", "report-1", "ok"] in cells
    stage.set("statemachineservices", "websocket", status={"activeGateway": "websocket-0"})
    assert any(line.endswith("websocket-0") for line in stage.lines("status"))
    assert any("s3://books" in line for line in lines)
    assert to_do(stage) == {}
    assert not any("other" in line.split() for line in lines)


def test_it_names_each_service_that_is_not_strict(stage: PluginStage) -> None:
    for name, is_strict in (("audit", False), ("bank", True), ("risk", False)):
        stage.add_service(name, {}, active={"version": 1, "strict": is_strict})
    stage.confirm()
    lines = expect_screen(stage)
    # Each service has its row in the table.
    assert [sum(name in line for line in lines) for name in ("audit", "bank", "risk")] == [2, 1, 2]


def test_it_shows_the_operation_in_progress(stage: PluginStage) -> None:
    operation = {
        "type": "Upgrade",
        "member": 3,
        "state": "CatchingUp",
        "message": "it reads 3 MiB of log",
        "image": "node:2",
        "updated": 1,
        "startedAt": datetime.now(UTC).isoformat(),
        "beganAt": hours_ago(2),
    }
    members = [member(1), member(2), member(3, healthy=False, reason="it has not caught up")]
    ready = condition("Ready", "False", "Restarting", "2 of 3 members are healthy")
    changes = {"operation": operation, "phase": "Restarting", "members": members, "conditions": [ready]}
    stage.set("sequencerclusters", "main", status=changes)
    expect_screen(stage, "main")
    # The restart explains why the member is not healthy.
    assert to_do(stage) == {}


def test_it_bears_the_status_of_an_older_operator(stage: PluginStage) -> None:
    operation = {"type": "Restart", "member": 2, "startedAt": hours_ago(2)}
    stage.set("sequencerclusters", "main", status={"operation": operation, "phase": "Restarting"})
    expect_screen(stage)
    stage.kube.put("sequencerclusters", {"metadata": {"name": "main", "namespace": "trading"}, "spec": {}})
    assert "Pending" in expect_screen(stage)[0]


@pytest.mark.parametrize(
    ("conditions", "commands"),
    [
        (
            [
                condition("Ready", "False", "MembersUnwell"),
                condition("Available", "False", "NotServing"),
                condition("QuorumLost", "True", "TooFewMembers"),
            ],
            {"TooFewMembers": "kubectl describe node kube-3"},
        ),
        ([condition("Ready", "False", "ImagePullFailed")], {"ImagePullFailed": "kubectl edit seq main"}),
        (
            [
                condition(
                    "Ready",
                    "False",
                    "PodSecurity",
                    "Any words.",
                )
            ],
            {
                "PodSecurity": "kubectl label --overwrite namespace trading "
                "pod-security.kubernetes.io/enforce=privileged"
            },
        ),
        (
            [condition("ChangesApplied", "False", "QuotaExceeded")],
            {"QuotaExceeded": "kubectl describe seq main"},
        ),
        (
            [condition("Archiving", "False", "NotRunning"), condition("BackupReady", "False", "Unknown")],
            {"NotRunning": "kubectl describe pod main-backup-0"},
        ),
        (
            [
                condition("PlacementSatisfied", "False", "NodeGone", "Missing: kube-3 (member 3)."),
                condition("Ready", "False", "MembersUnwell"),
            ],
            {"NodeGone": "kubectl sequencer replace main 3"},
        ),
        ([condition("PlacementSatisfied", "False", "TooFewNodes")], {"TooFewNodes": "kubectl get nodes"}),
        ([condition("DataLeft", "True", "Left")], {"Left": "kubectl describe seq main"}),
        ([condition("Progressing", "True", "Restarting"), condition("NotYetKnown", "True")], {}),
        (
            [
                condition("CertificatesValid", "False", "SourceMissing"),
                condition(
                    "ExternalAccess", "False", "NoAddress", "See `kubectl describe service main-external`."
                ),
                condition("BackupMissing", "True", "HostDisksOnly"),
            ],
            {
                "SourceMissing": "kubectl describe seq main",
                "NoAddress": "kubectl describe service main-external",
                "HostDisksOnly": "kubectl edit seq main",
            },
        ),
    ],
)
def test_each_problem_of_a_cluster_has_a_next_command(
    stage: PluginStage, conditions: list[dict[str, str]], commands: dict[str, str]
) -> None:
    members = [member(1), member(2), member(3, healthy=False, reason=GONE)]
    stage.set("sequencerclusters", "main", status={"conditions": conditions, "members": members})
    assert to_do(stage) == commands


@pytest.mark.parametrize(
    ("found", "commands"),
    [
        (
            condition("Canary", "True", "AwaitingApproval"),
            {"AwaitingApproval": "kubectl sequencer approve risk"},
        ),
        (condition("Canary", "False", "Failed"), {"Failed": "kubectl sequencer canary risk"}),
        (condition("ReferencesFound", "False", "Missing"), {"Missing": "kubectl describe sms risk"}),
        (condition("Canary", "False", "PromotionFailed"), {"PromotionFailed": "kubectl describe sms risk"}),
        (condition("Ready", "False", "Stopped"), {"Stopped": "kubectl describe sms risk"}),
        (condition("ClusterFound", "False", "NoSuchCluster"), {"NoSuchCluster": "kubectl get seq"}),
        (
            condition("Ready", "False", "ReplicasNotReady"),
            {"ReplicasNotReady": "kubectl describe pods --selector sequencer.dev/service=risk"},
        ),
        (condition("BackupVerified", "False", "DrillFailed"), {"DrillFailed": "kubectl get jobs"}),
    ],
)
def test_each_problem_of_a_service_has_a_next_command(
    stage: PluginStage, found: dict[str, str], commands: dict[str, str]
) -> None:
    stage.add_service("risk", {}, conditions=[found])
    assert to_do(stage) == commands


def test_a_lost_quorum_shows_all_advice_and_points_at_the_cause(stage: PluginStage) -> None:
    empty = {"healthy": False, "role": "Unknown", "reason": "CrashLoopBackOff: /data contains no log"}
    members = [member(3, healthy=False, reason="it has no leader"), member(4, **empty), member(5, **empty)]
    lost = condition("QuorumLost", "True", "DataLost", "A long reason. " * 40 + "Restore the backup.")
    stage.set("sequencerclusters", "main", status={"conditions": [lost], "members": members})
    *text, command = stage.lines("status")
    assert " ".join(" ".join(text).split()).endswith("Restore the backup.")
    assert command == "  kubectl describe pod main-4-0"
    stage.set("sequencerclusters", "main", spec={"backup": {"stores": ["s3://books"]}})
    assert to_do(stage)["DataLost"] == "kubectl sequencer backup status --cluster main"


def test_an_upgrade_that_went_back_needs_attention(stage: PluginStage) -> None:
    past = {"type": "Upgrade", "result": "Returned", "image": "node:2", "message": "member 3: it has ended"}
    stage.set("sequencerclusters", "main", status={"history": [past]})
    assert to_do(stage) == {}, "the manifest is reverted"
    stage.set("sequencerclusters", "main", spec={"image": "node:2"})
    stage.confirm()
    assert to_do(stage) == {"Returned": "kubectl sequencer upgrade main --image IMAGE"}
    expect_screen(stage)


def test_a_command_names_the_namespace_if_the_user_did(stage: PluginStage) -> None:
    stage.set("sequencerclusters", "main", spec={"paused": True})
    assert stage.lines("status", "-n", "trading")[-1] == "  kubectl sequencer resume main --namespace trading"


def test_it_lists_the_clusters_of_all_namespaces(stage: PluginStage) -> None:
    stage.add_cluster("books", "staging", phase="Degraded", ready="2/3", leader=None)
    lines = [line.split() for line in stage.lines("status", "--all-namespaces")]
    assert lines[1:] == [
        ["staging", "books", "Degraded", "2/3", "none", "node:1"],
        ["trading", "main", "Ready", "3/3", "1", "node:1"],
    ]
    (text,) = stage.lines("status", "-A", "-o", "json")
    assert [one["name"] for one in json.loads(text)] == ["books", "main"]
    done = stage.run("status", "main", "-A", "-o", "json")
    assert done.returncode == 2
    expect(problem_in(done)["text"])


def test_it_repeats_the_screen_until_it_is_interrupted(stage: PluginStage) -> None:
    with stage.started("status", "--watch", "-o", "json") as process:
        assert process.stdout is not None and process.stderr is not None
        assert json.loads(process.stdout.readline())["phase"] == "Ready"
        stage.kube.has_definitions = False
        expect(process.stderr.readline())
        stage.kube.has_definitions = True
        stage.set("sequencerclusters", "main", status={"phase": "Degraded"})
        assert any(json.loads(line)["phase"] == "Degraded" for line in process.stdout)


def test_the_name_is_needed_if_there_are_several(stage: PluginStage) -> None:
    stage.add_cluster("second")
    expect(said := stage.refusal("status"))
    assert "main, second" in said
    assert json.loads(stage.lines("status", "second", "-o", "json")[0])["name"] == "second"
    expect(stage.refusal("status", "third"))
    done = stage.run("status", "--namespace", "empty", "-o", "json")
    assert (done.returncode, problem_in(done)["code"]) == (1, "no_resource")
    assert "empty" in problem_in(done)["text"]


def test_errors_of_kubectl_say_what_to_do(stage: PluginStage) -> None:
    stage.kube.has_definitions = False
    expect(stage.refusal("status"))
    stage.environment["FAKE_SERVER"] = "http://127.0.0.1:1"
    assert "`kubectl cluster-info`" in stage.refusal("status")
    (stage.folder / "bin" / "kubectl").unlink()
    stage.environment["PATH"] = str(stage.folder / "bin")
    expect(stage.refusal("status"))


def test_it_says_when_the_status_is_old(stage: PluginStage) -> None:
    def why_old():
        return json.loads(stage.lines("status", "--output", "json")[0])["outdated"]

    stage.add_service("risk", {})
    stage.set_lease(hours_ago(3))
    expect(why := why_old(), numbers=True)
    expect(first := stage.lines("canary", "risk")[0])
    expect(said := stage.refusal("upgrade"))
    assert why in first and why in said
    # Without the permission for the Lease, pods and generations still give it away.
    (stage.folder / "forbidden").write_text("list leases.coordination.k8s.io", encoding="ascii")
    stage.add_pod("main-2-0", {"cluster": "main", "part": "member", "member": "2"}, is_ready=False)
    stage.set("sequencerclusters", "main", spec={"replicas": 5})
    expect(why := why_old())
    assert "main-2-0" in why
    expect_screen(stage)
    expect(stage.refusal("finalize"))
