"""`kubectl sequencer status` overlooks no problem that the operator reports, also in future conditions."""

from datetime import UTC, datetime, timedelta

import msgspec
import pytest
from sequencer.errors import FailedError
from sequencer.kubernetes import _resources as plugin
from sequencer.kubernetes._attention import needs_attention
from sequencer.kubernetes._operations import describe_operation
from sequencer.kubernetes._replacement import _obstacle
from sequencer.kubernetes._versions import _check_promotable
from sequencer_operator.api.common import ConditionFacts
from sequencer_operator.plan import conditions as operator
from sequencer_operator.plan.advice import find_advice
from sequencer_operator.plan.cluster.causes import Cause
from support.expected import expect, expect_error

TYPES = sorted(
    {"Ready", "Available", "Canary", "Encrypted", "ExternalAccess", "AddedLater"}
    | operator._BAD_WHEN_TRUE
    | operator._NEITHER
    | operator._TRUE_AT_THE_START
)


def ago(minutes):
    return (datetime.now(UTC) - timedelta(minutes=minutes)).isoformat()


def false(name, reason, minutes=0):
    return plugin.Condition(name, "False", reason, last_transition_time=ago(minutes))


def of_cluster(*conditions, minutes=0):
    """Return the listed reasons of a cluster whose member 2 has been restarting for some minutes."""
    status = plugin.ClusterStatus(
        conditions=list(conditions),
        operation=plugin.Operation("Restart", member=2, started_at=ago(minutes)),
        members=[plugin.Member(1, healthy=True), plugin.Member(2), plugin.Member(3, healthy=True)],
    )
    return [
        one.reason for one in needs_attention(plugin.Cluster(plugin.Metadata("main"), status=status), [], "")
    ]


def of_service(*conditions, canary=None):
    """Return the listed reasons of a service that is being updated."""
    updating = plugin.Condition("Progressing", "True", "Updating")
    status = plugin.ServiceStatus(conditions=[updating, *conditions], canary=canary)
    service = plugin.Service(plugin.Metadata("door"), status=status)
    return [one.reason for one in needs_attention(plugin.Cluster(plugin.Metadata("main")), [service], "")]


@pytest.mark.parametrize("listed", [of_cluster, of_service])
@pytest.mark.parametrize("holds", [True, False])
@pytest.mark.parametrize("name", TYPES)
def test_it_lists_what_the_operator_calls_a_problem(name, holds, listed):
    (written,) = operator.merge_conditions([], [operator.Claim(name, holds, "Word", "")], 1, ago(0))
    # A missing backup is a choice, so it causes no alert.
    is_problem = operator.is_problem(written) or (name, holds) == ("BackupMissing", True)
    assert listed(plugin.Condition(name, written.status, "Word")) == ["Word"] * is_problem


def test_a_restart_of_members_excuses_neither_an_obstacle_nor_a_step_that_lasts():
    assert of_cluster(false("Ready", "Restarting", 60)) == []
    assert of_cluster(false("Ready", "Restarting"), minutes=6) == ["Restarting"]
    assert of_cluster(false("Ready", "MembersUnwell")) == ["MembersUnwell"]
    assert of_cluster(false("Ready", "Restarting"), false("Available", "NotServing")) == ["NotServing"]


@pytest.mark.parametrize(
    ("cause", "released_reason", "command"),
    [
        (Cause.DATA_LOST, "CrashLoopBackOff: /data contains no log", "kubectl sequencer replace main 2"),
        (Cause.KUBE_NODE_NOT_READY, "its Kubernetes node k2 is not ready", "kubectl describe node k2"),
        (Cause.NO_POD, "it has no pod: exceeded quota", "kubectl describe statefulset main-2"),
        (Cause.POD_FAILS, "ErrImagePull", "kubectl describe pod main-2-0"),
    ],
)
def test_the_next_command_follows_the_cause_and_only_without_one_the_reason(cause, released_reason, command):
    for fields in ({"cause": cause.value, "reason": "contains no log"}, {"reason": released_reason}):
        members = [plugin.Member(2, kube_node="k2", **fields)]
        status = plugin.ClusterStatus(conditions=[false("Ready", "MembersUnwell")], members=members)
        (found,) = needs_attention(plugin.Cluster(plugin.Metadata("main"), status=status), [], "")
        assert found.command == command
        assert (found.problem.code, found.problem.facts["reason"]) == ("condition", "MembersUnwell")
        assert [f"{step.program} {step.words}" for step in found.problem.steps] == [command]


@pytest.mark.parametrize(
    ("reason", "command"),
    [("NotFinalized", "kubectl sequencer finalize main"), ("NoLeader", "kubectl describe seq main")],
)
def test_the_command_for_a_service_that_waits_for_its_cluster_needs_no_message(reason, command):
    status = plugin.ServiceStatus(conditions=[false("Ready", reason)])
    service = plugin.Service(plugin.Metadata("door"), plugin.ServiceSpec(cluster_ref="main"), status)
    (found,) = needs_attention(plugin.Cluster(plugin.Metadata("main")), [service], "")
    assert found.command == command


def test_an_unknown_verdict_is_listed_if_it_lasts_and_has_no_other_cause():
    def unknown(minutes):
        return plugin.Condition("KeepingUp", "Unknown", "NoSamples", last_transition_time=ago(minutes))

    assert of_service(unknown(0)) == []
    assert of_service(unknown(6)) == ["NoSamples"]
    assert of_service(unknown(6), false("Ready", "OOMKilled")) == ["OOMKilled"]
    assert of_service(false("KeepingUp", "Stuck"), false("Ready", "Stopped")) == ["Stopped"]


def test_a_missing_node_hides_no_other_cause():
    placement = false("PlacementSatisfied", "TooFewNodes")
    assert of_cluster(false("Ready", "MembersUnwell"), placement) == ["TooFewNodes"]
    assert of_cluster(false("Ready", "OOMKilled"), placement) == ["OOMKilled", "TooFewNodes"]


def test_an_update_of_a_service_excuses_neither_a_failure_nor_an_outage_nor_a_long_wait():
    assert of_service(false("Ready", "Updating")) == []
    assert of_service(false("Ready", "Updating", 6)) == ["Updating"]
    assert of_service(false("Ready", "Updating"), false("Available", "NothingAnswers")) == ["Updating"]
    stuck = false("Ready", "ReplicasNotReady"), false("ReferencesFound", "Missing")
    assert of_service(*stuck) == ["ReplicasNotReady", "Missing"]


def test_a_canary_that_keeps_a_service_from_being_ready_is_listed_once():
    assert of_service(false("Ready", "Conflict"), false("Canary", "Conflict")) == ["Conflict"]


def test_a_canary_is_listed_if_it_differs_or_does_not_get_on():
    assert of_service(false("Canary", "Starting")) == []
    assert of_service(false("Canary", "Starting", 6), canary=plugin.CanarySpec(2, "Starting")) == ["Starting"]
    assert of_service(false("Canary", "Comparing", 60), canary=plugin.CanarySpec(2, "Comparing")) == []
    differs = plugin.CanarySpec(2, "Comparing", different=1)
    assert of_service(false("Canary", "Comparing"), canary=differs) == ["Comparing"]
    # The canary of a gateway waits for traffic, and its update waits for the canary.
    assert of_service(false("Ready", "Updating", 6), false("Canary", "Comparing", 6)) == ["Comparing"]
    long_trial = false("Ready", "Updating", 60), false("Canary", "Comparing", 60)
    assert of_service(*long_trial, canary=plugin.CanarySpec(2, "Comparing")) == []
    no_image = false("Ready", "ChangeBlocked"), false("Canary", "Starting")
    assert of_service(*no_image, plugin.Condition("Stalled", "True", "Failed")) == ["Starting"]
    assert of_service(false("Ready", "ChangeBlocked")) == ["ChangeBlocked"]


def test_a_change_of_the_membership_counts_no_members_as_done():
    leaving = plugin.Operation("Scale", member=5, state="Leaving", updated=4)
    expect(describe_operation(leaving, 3, []), numbers=True)


def as_read(name, reason, message, **facts):
    """Return a false condition of the operator as the plugin reads it."""
    claim = operator.Claim(name, False, reason, message, ConditionFacts(**facts) if facts else None)
    (written,) = operator.merge_conditions([], [claim], 1, ago(0))
    return msgspec.convert(written.model_dump(by_alias=True, exclude_none=True), plugin.Condition)


def cluster_with(condition):
    return plugin.Cluster(
        plugin.Metadata("main", "trading"), status=plugin.ClusterStatus(conditions=[condition])
    )


def next_command(condition):
    (found,) = needs_attention(cluster_with(condition), [], "")
    return found.command


def test_the_facts_of_a_condition_count_whatever_its_message_says():
    gone = as_read(operator.PLACED, "NodeGone", "k2 (member 2)", member=3)
    assert next_command(gone) == "kubectl sequencer replace main 3"
    blocked = cluster_with(as_read(operator.PLACED, "ReplacementBlocked", "Member 2 lags.", member=3))
    assert (_obstacle(blocked, 2), _obstacle(blocked, 3)) == ("", "Member 2 lags.")
    halted = as_read("Ready", "Stopped", "Any words.", version=2)
    status = plugin.ServiceStatus(conditions=[halted], active=plugin.ActiveVersion(2))
    with expect_error(FailedError):
        _check_promotable(plugin.Service(plugin.Metadata("risk"), status=status))


def test_a_command_that_a_message_names_for_another_case_is_not_the_next_one():
    text = "To keep it instead, run `kubectl sequencer backup activate` for that cluster."
    assert next_command(as_read("Restored", "WaitingForOldCluster", text)) == "kubectl describe seq main"


@pytest.mark.parametrize("name", ["Ready", "ChangesApplied"])
def test_plugin_and_operator_advise_the_same_label_for_the_namespace(name):
    advice = find_advice("violates PodSecurity", "trading")
    assert f"`{next_command(as_read(name, advice.reason, ''))}`" in advice.next_step
