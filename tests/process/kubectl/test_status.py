"""`kubectl sequencer status`: one screen for a cluster, with what needs attention and the next commands.

Input: resources and pods in an in-memory API server, see `plugin_stage`. The plugin is a real process.
"""

import json
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from support.operator.plugin_stage import PluginStage, condition, member, plugin_stage

GONE = "its Kubernetes node kube-3 is not ready"


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[PluginStage]:
    """Serve a healthy cluster with three members."""
    with plugin_stage(tmp_path) as stage:
        stage.add_cluster()
        yield stage


def to_do(stage: PluginStage) -> dict[str, str]:
    """Return the next command for each reason that needs attention."""
    (text,) = stage.lines("status", "--output", "json")
    return {one["reason"]: one["command"] for one in json.loads(text)["attention"]}


def test_it_shows_a_healthy_cluster_on_one_screen(stage: PluginStage) -> None:
    stage.set("sequencerclusters", "main", spec={"backup": {"stores": ["s3://books"]}})
    stage.set("sequencerclusters", "main", status={"backup": {"snapshotAt": "2026-05-31T14:30:00Z"}})
    stage.add_service(
        "risk",
        {},
        active={"version": 1, "runBy": 3, "epoch": 4},
        performance={"summary": "ok", "observedAt": "2026-05-31T14:30:00Z"},
    )
    stage.add_service("websocket", {"kind": "Gateway"})
    stage.add_service("report", {"kind": "Reader"}, activeReader="report-1", performance={"summary": "ok"})
    stage.add_service("other", {"clusterRef": "another"})
    for number, is_ready in (("0", False), ("1", True)):
        labels = {"follows": "main", "service": "websocket", "part": "replica"}
        stage.add_pod(f"websocket-{number}", labels, is_ready=is_ready)
    stage.confirm()
    lines = stage.lines("status")
    assert lines[0] == "main in namespace trading: Ready; member 1 leads in term 4, 3/3 members are healthy."
    cells = [line.split() for line in lines]
    assert ["2", "kube-2", "Follower", "healthy"] in cells
    assert ["risk", "Ready", "1,", "run", "by", "3", "2/2", "ok"] in cells
    assert ["websocket", "Ready", "2/2", "websocket-1"] in cells
    assert ["report", "Ready", "2/2", "report-1", "ok"] in cells
    stage.set("statemachineservices", "websocket", status={"activeGateway": "websocket-0"})
    assert any(line.endswith("websocket-0") for line in stage.lines("status"))
    assert any(line.startswith("Backup: newest snapshot ") and line.endswith("s3://books") for line in lines)
    assert lines[-1] == "Nothing needs attention."
    assert not any("other" in line for line in lines)


def test_it_names_each_service_that_is_not_strict(stage: PluginStage) -> None:
    for name, is_strict in (("audit", False), ("bank", True), ("risk", False)):
        stage.add_service(name, {}, active={"version": 1, "strict": is_strict})
    stage.confirm()
    assert [line.split()[1] for line in stage.lines("status") if "not strict" in line] == ["audit", "risk"]


def test_it_shows_the_operation_in_progress(stage: PluginStage) -> None:
    operation = {
        "type": "Upgrade",
        "member": 3,
        "state": "CatchingUp",
        "message": "it reads 3 MiB of log",
        "image": "node:2",
        "updated": 1,
        "startedAt": datetime.now(UTC).isoformat(),
        "beganAt": "2026-05-31T14:29:00Z",
    }
    members = [member(1), member(2), member(3, healthy=False, reason="it has not caught up")]
    ready = condition("Ready", "False", "Restarting", "2 of 3 members are healthy")
    changes = {"operation": operation, "phase": "Restarting", "members": members, "conditions": [ready]}
    stage.set("sequencerclusters", "main", status=changes)
    lines = stage.lines("status", "main")
    text = "Upgrade to node:2, 1 of 3 members done; member 3: CatchingUp. It reads 3 MiB of log."
    assert any(line.startswith("In progress for ") and line.endswith(text) for line in lines)
    # The restart explains why the member is not healthy.
    assert lines[-1] == "Nothing needs attention."


def test_it_bears_the_status_of_an_older_operator(stage: PluginStage) -> None:
    operation = {"type": "Restart", "member": 2, "startedAt": "2026-05-31T14:30:00Z"}
    stage.set("sequencerclusters", "main", status={"operation": operation, "phase": "Restarting"})
    assert any(line.endswith("Restart; member 2.") for line in stage.lines("status"))
    stage.kube.put("sequencerclusters", {"metadata": {"name": "main", "namespace": "trading"}, "spec": {}})
    assert stage.lines("status")[0].startswith("main in namespace trading: Pending; there is no leader")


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
    assert "- main: Upgrade to node:2 went back. Member 3: it has ended." in stage.lines("status")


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
    done = stage.run("status", "main", "-A")
    assert done.returncode == 2
    assert "cannot be combined" in done.stderr


def test_it_repeats_the_screen_until_it_is_interrupted(stage: PluginStage) -> None:
    with stage.started("status", "--watch", "-o", "json") as process:
        assert process.stdout is not None and process.stderr is not None
        assert json.loads(process.stdout.readline())["phase"] == "Ready"
        stage.kube.has_definitions = False
        assert "Install the operator" in process.stderr.readline()
        stage.kube.has_definitions = True
        stage.set("sequencerclusters", "main", status={"phase": "Degraded"})
        assert any(json.loads(line)["phase"] == "Degraded" for line in process.stdout)


def test_the_name_is_needed_if_there_are_several(stage: PluginStage) -> None:
    stage.add_cluster("second")
    assert stage.refusal("status") == (
        "There are several clusters in the current namespace. Name one of them: main, second."
    )
    assert stage.lines("status", "second")[0].startswith("second in namespace trading")
    assert stage.refusal("status", "third").startswith(
        "There is no SequencerCluster third in the current namespace"
    )
    assert "no SequencerCluster in namespace empty" in stage.refusal("status", "--namespace", "empty")


def test_errors_of_kubectl_say_what_to_do(stage: PluginStage) -> None:
    stage.kube.has_definitions = False
    assert "Install the operator" in stage.refusal("status")
    stage.environment["FAKE_SERVER"] = "http://127.0.0.1:1"
    assert "`kubectl cluster-info`" in stage.refusal("status")
    (stage.folder / "bin" / "kubectl").unlink()
    stage.environment["PATH"] = str(stage.folder / "bin")
    assert stage.refusal("status").startswith("kubectl cannot be run: No such file or directory.")


def test_it_says_when_the_status_is_old(stage: PluginStage) -> None:
    def why_old():
        return json.loads(stage.lines("status", "--output", "json")[0])["outdated"]

    stage.add_service("risk", {})
    stage.set_lease((datetime.now(UTC) - timedelta(hours=3)).isoformat())
    assert why_old() == "No operator has run for 3 h."
    assert stage.lines("canary", "risk")[0] == "This status is old. No operator has run for 3 h."
    assert "The status of main is old" in stage.refusal("upgrade")
    # Without the permission for the Lease, pods and generations still give it away.
    (stage.folder / "forbidden").write_text("list leases.coordination.k8s.io", encoding="ascii")
    stage.add_pod("main-2-0", {"cluster": "main", "part": "member", "member": "2"}, is_ready=False)
    stage.set("sequencerclusters", "main", spec={"replicas": 5})
    assert why_old() == (
        "The operator has not seen the last change of main. "
        "Pods of members that count as healthy are not ready: main-2-0."
    )
    lines = stage.lines("status")
    assert lines[0].endswith("3/3 members are healthy. This status is old.")
    assert lines[1].startswith("Not checked whether the operator runs")
    assert "has not seen the last change" in stage.refusal("finalize")
