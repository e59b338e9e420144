"""A new image of a service proves itself in an extra pod, and one that fails touches no running pod."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sequencer_operator.plan import judge_service, plan_service
from sequencer_operator.plan.actions import ApplyObject, DeleteObject, DeletePod
from support.expected import expect
from support.operator.till import Till
from support.operator.versions import condition

DIFFERS = "The code of this replica (63) has changed, and differs from the log in output 1 of epoch 1."
FAILURES = {
    "CodeDiffers": {
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 1, "message": DIFFERS}},
    },
    "ImageNotPulled": {"state": {"waiting": {"reason": "ImagePullBackOff", "message": "not found"}}},
}


def images(till):
    return {one["metadata"]["name"]: one["spec"]["containers"][0]["image"] for one in till.kube.all("pods")}


def uids(till):
    return {one["metadata"]["uid"] for one in till.kube.all("pods")}


def refusing(reason="CodeDiffers", version=1):
    till = Till().apply(version)
    till.containers["bank:bad"] = {"started": False} | FAILURES[reason]
    return till, uids(till), till.apply(version, image="bank:bad")


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("reason", FAILURES)
def test_a_refused_image_touches_no_running_pod(reason, version):
    till, before, _ = refusing(reason, version)
    assert before < uids(till) and images(till)["till-canary-0"] == "bank:bad"
    found = {one.type: one for one in judge_service(till.facts()).conditions}
    assert [found[name].status for name in ("Ready", "Available", "Stalled")] == ["False", "True", "True"]
    assert found["Ready"].reason == found["Canary"].reason
    assert reason != "CodeDiffers" or found["Ready"].reason == reason
    expect(found["Ready"].message)

    lost = min(set(images(till)) - {"till-canary-0"})
    till.kube.remove("pods", lost)
    till.kube.run_pods()
    assert images(till)[lost].startswith(f"bank:{version}")
    assert not plan_service(replace(till.facts(), log=None, leader=None))


@pytest.mark.parametrize(
    ("version", "image"), [(1, "bank:1"), (1, "bank:fixed"), (2, "bank:2")], ids=["revert", "fix", "raise"]
)
def test_each_way_out_of_a_refusal_ends_without_the_extra_pod(version, image):
    till, *_ = refusing()
    assert list(images(till.apply(version, image=image)).values()) == [image] * 2
    assert condition(till.facts(), "Ready").status == "True"


@pytest.mark.parametrize("replicas", [1, 2])
def test_the_extra_pod_answers_until_all_replicas_are_replaced(replicas):
    till, deleted = Till().apply(1, replicas=replicas), []
    do = till._do
    till._do = lambda one: (isinstance(one, DeletePod | DeleteObject) and deleted.append(one.name), do(one))
    till.apply(1, image="bank:next", replicas=replicas)
    assert deleted == [*(f"till-{number}" for number in reversed(range(replicas))), "till-canary"]
    assert "Canary" not in {one["type"] for one in till.status["conditions"]}


@pytest.mark.parametrize("replicas", [1, 2])
def test_the_extra_pod_has_a_number_of_its_own_and_no_volume_and_knows_of_other_replicas(replicas):
    till = Till().apply(2, replicas=replicas)
    till.spec |= {"image": "bank:next", "state": {"type": "Claim", "size": "1Gi"}}
    (made,) = (one.manifest["spec"] for one in plan_service(till.facts()) if isinstance(one, ApplyObject))
    command = made["template"]["spec"]["containers"][0]["command"]
    assert command[command.index("--replica") + 1] == "127" and "volumeClaimTemplates" not in made
    assert command[command.index("--replicas") + 1] == "2"


def waiting(**changes):
    """Return facts in which the extra pod is not ready."""
    facts = refusing()[0].facts()
    (pod,) = facts.canary_pods
    return replace(
        facts, canary_pods=(replace(pod, **{"trouble": "", "fails": False, "last_error": ""} | changes),)
    )


@pytest.mark.parametrize(
    ("wait", "reason", "progress"),
    [
        ("comparing", "Updating", "Reconciling"),
        ("conflict", "Conflict", "Reconciling"),
        ("stopped", "Failed", "Stalled"),
    ],
)
def test_the_status_says_what_the_extra_pod_waits_for(wait, reason, progress):
    text = "The words of the replica."
    facts = waiting(wait_reason=wait, waits_for=text)
    assert not plan_service(facts)
    assert condition(facts, progress).reason == reason and text in condition(facts, "Ready").message


def test_a_refused_image_does_not_answer_after_the_loss_of_all_objects():
    till, *_ = refusing()
    found = images(till.recreate())
    assert found.pop("till-canary-0") == "bank:bad" and len(found) == 2
    assert all(one.startswith("bank:1") for one in found.values())
    assert condition(till.facts(), "Available").status == "True"


def test_a_divergence_during_the_trial_needs_a_person():
    facts = waiting()
    facts = replace(facts, log=replace(facts.log, diverged=(0,), is_down=True))
    assert condition(facts, "Stalled").reason == "Diverged"


def test_a_difference_stays_in_the_status_while_the_extra_pod_restarts():
    assert condition(waiting(last_error=DIFFERS), "Stalled").reason == "CodeDiffers"


def test_without_room_for_the_extra_pod_the_replicas_check_the_image_themselves():
    facts = waiting(trouble="it cannot be scheduled: no memory", kube_node="")
    facts = replace(facts, canary_pods=(replace(facts.canary_pods[0], created_at=facts.now),))
    assert not plan_service(facts)
    # No pod ends yet: the extra one would take its room.
    (applied,) = plan_service(replace(facts, now=facts.now + timedelta(minutes=2)))
    assert applied.manifest["metadata"]["name"] == "till"


def test_a_release_waits_for_a_quota_that_refuses_the_extra_pod():
    till = Till()
    before, till.kube.refuses = uids(till), lambda *_: "exceeded quota: pods"
    till.apply(1, image="bank:new")
    assert (uids(till), condition(till.facts(), "Stalled").reason) == (before, "QuotaExceeded")
    (retry,) = plan_service(replace(till.facts(), now=till.now + timedelta(minutes=1)))
    assert retry.name == "till-canary"

    till.kube.refuses = lambda *_: ""
    till.kube.run_pods()
    assert list(images(till.settle()).values()) == ["bank:new"] * 2
