"""A new image of a gateway or reader, from the objects in Kubernetes to the plan and the conditions."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest
from sequencer_operator.observe.service_facts import read_service
from sequencer_operator.plan import judge_service, plan_service
from sequencer_operator.plan.actions import DeleteObject, DeletePod
from sequencer_operator.plan.facts import Identity
from sequencer_operator.plan.names import READER_FINALIZER

DIFFERS = "Version 5a of the gateway differs, and has not taken the role: it omits number 2."


class Group:
    """The gateway `door` in a Kubernetes whose pods start at once, unless their image is `differs` or `quiet`."""

    def __init__(self, replicas, kind="Gateway"):
        self.spec = {"clusterRef": "main", "kind": kind, "image": "old", "entrypoints": ["door:Door"]}
        self.spec |= {"replicas": replicas, "state": {"type": "Claim"}}
        self.objects, self.deleted = {}, []
        self.settle()

    def facts(self):
        metadata = {"name": "door", "namespace": "bank", "uid": "u", "generation": 1}
        metadata["finalizers"] = [READER_FINALIZER]
        kinds = {
            kind: [one for (its, _), one in self.objects.items() if its == kind] for kind, _ in self.objects
        }
        identity, now = Identity(cluster="c", members=()), datetime(2026, 1, 1, tzinfo=UTC)
        return read_service(
            {"metadata": metadata, "spec": self.spec}, objects=kinds, now=now, identity=identity
        )

    def images(self):
        return {
            name: pod["spec"]["containers"][0]["image"]
            for (kind, name), pod in self.objects.items()
            if kind == "Pod"
        }

    def settle(self, **changes):
        self.spec |= changes
        for _ in range(20):
            self._create_pods()
            if not (actions := plan_service(self.facts())):
                return self.images()
            for action in actions:
                if isinstance(action, DeletePod | DeleteObject):
                    self.deleted.append(action.name)
                    del self.objects[getattr(action, "kind", "Pod"), action.name]
                    self.objects.pop(("Pod", f"{action.name}-0"), None)
                    assert self.images() or self.spec["kind"] == "Reader", "the group has no pod"
                else:
                    made = action.manifest | {"metadata": action.manifest["metadata"] | {"uid": "u"}}
                    self.objects[made["kind"], made["metadata"]["name"]] = made
        raise AssertionError("the plans never end")

    def _create_pods(self):
        for (kind, name), found in list(self.objects.items()):
            for number in range(found["spec"]["replicas"] if kind == "StatefulSet" else 0):
                template = found["spec"]["template"]
                image = template["spec"]["containers"][0]["image"]
                state = {"name": "replica", "started": image not in ("differs", "quiet")}
                if image == "differs":
                    state |= {"state": {"waiting": {"reason": "CrashLoopBackOff"}}}
                    state |= {"lastState": {"terminated": {"exitCode": 1, "message": DIFFERS}}}
                metadata = template["metadata"] | {"name": f"{name}-{number}", "uid": "p"}
                status = {"phase": "Running", "containerStatuses": [state]}
                self.objects.setdefault(
                    ("Pod", metadata["name"]), template | {"metadata": metadata, "status": status}
                )


def canary_condition(facts):
    return next((one for one in judge_service(facts).conditions if one.type == "Canary"), None)


@pytest.mark.parametrize("replicas", [1, 2])
def test_an_image_that_passes_replaces_the_group_and_leaves_no_extra_pod(replicas):
    group = Group(replicas)
    assert group.settle(image="new") == {f"door-{number}": "new" for number in range(replicas)}
    assert group.deleted[:2] == ["door-0", "door-canary"] and canary_condition(group.facts()) is None


def test_the_extra_pod_of_a_reader_is_gone_before_the_role_moves():
    group = Group(1, "Reader")
    assert group.settle(image="differs") == {"door-0": "old", "door-canary-0": "differs"}
    assert group.settle(image="new") == {"door-0": "new"}
    assert group.deleted == ["door-canary-0", "door-canary", "door-0"]


def test_a_differing_image_stops_with_a_condition_and_an_evicted_pod_keeps_the_old_one():
    group = Group(2)
    group.settle(image="differs")
    del group.objects["Pod", "door-1"]
    assert (
        group.settle() == {"door-0": "old", "door-1": "old", "door-canary-0": "differs"} and not group.deleted
    )
    condition = canary_condition(group.facts())
    assert (condition.status, condition.reason) == ("False", "Failed") and DIFFERS in condition.message
    extra = group.objects["StatefulSet", "door-canary"]["spec"]
    container = extra["template"]["spec"]["containers"][0]
    assert "volumeClaimTemplates" not in extra and "canary" in container["command"]
    assert {"name": "SEQUENCER_CHECK_CODE", "value": "1"} in container["env"]


@pytest.mark.parametrize("image", ["old", "new"])
def test_the_old_manifest_or_a_corrected_image_ends_a_failed_rollout(image):
    group = Group(2)
    group.settle(image="differs")
    assert group.settle(image=image) == {"door-0": image, "door-1": image}


def test_a_waiting_canary_shows_what_it_needs():
    group = Group(1)
    assert group.settle(image="quiet") == {"door-0": "old", "door-canary-0": "quiet"}
    facts = group.facts()
    facts = replace(
        facts, canary_pods=(replace(facts.canary_pods[0], waits_for="3 of 10 routes were compared."),)
    )
    assert "3 of 10 routes" in canary_condition(facts).message
    facts = replace(facts, pods=(replace(facts.pods[0], is_active=True),), status=judge_service(facts))
    for reason, progress in (("comparing", "Reconciling"), ("unprovable", "Stalled")):
        facts = replace(facts, canary_pods=(replace(facts.canary_pods[0], wait_reason=reason),))
        found = {one.type: one.message for one in judge_service(facts).conditions}
        assert "3 of 10 routes" in found["Ready"] and "3 of 10 routes" in found[progress]


@pytest.mark.parametrize(
    "change",
    [{"config": "port = 1"}, {"image": "new", "env": [{"name": "SEQUENCER_CHECK_CODE", "value": "0"}]}],
)
def test_other_changes_need_no_extra_pod(change):
    group = Group(2)
    group.settle(**change)
    assert group.deleted == ["door-0", "door-1"]
