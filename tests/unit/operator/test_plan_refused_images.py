"""The operator's plans for a service whose pods fail with a new image of the same version.

Input: API objects that the plans themselves have made, and pods that crash or halt. Checked: the image of each pod.
"""

import json
from dataclasses import replace

import pytest
from sequencer_operator.plan import plan_service
from support.operator.till import Till
from support.operator.versions import condition

REFUSED = "The code of this replica (1) has changed, and differs from the log in output 1 of epoch 1."
CRASHES = {
    "started": False,
    "state": {"waiting": {"reason": "CrashLoopBackOff"}},
    "lastState": {"terminated": {"exitCode": 1, "message": REFUSED}},
}
OLD_ENV, NEW_ENV = ({"name": "LIMIT", "value": one} for one in "12")


class RefusingTill(Till):
    """A service whose pods of version 1 are never ready with the image `bank:2`, although its extra pod was."""

    def __init__(self):
        self.failure = CRASHES
        super().__init__()
        self.apply(1, env=[OLD_ENV])

    def facts(self):
        for name, image in self.pods().items():
            if image == "bank:2":
                status = self.kube.get("pods", name)["status"]
                status["conditions"] = [{"type": "Ready", "status": str(self.failure is None)}]
                status["containerStatuses"][0] |= self.failure or {"started": True, "state": {}}
        return super().facts()

    def pods(self):
        """Return the images of the pods of version 1, without digests, and without the extra pod."""
        found = {
            one["metadata"]["name"]: one["spec"]["containers"][0]["image"] for one in self.kube.all("pods")
        }
        return {name: image.partition("@")[0] for name, image in found.items() if name.count("-") == 1}

    def lose(self, *names):
        """Delete pods, and let their StatefulSet create them again before the operator looks."""
        for name in names:
            self.kube.remove("pods", name)
        self.kube.run_pods()
        for name in names:
            self.kube.get("pods", name)["status"]["containerStatuses"] = [{"started": True}]
        return self.pods()


@pytest.fixture
def refusing():
    till = RefusingTill().apply(1, image="bank:2", env=[NEW_ENV])
    assert till.pods() == {"till-0": "bank:1", "till-1": "bank:2"}
    return till


def test_a_lost_pod_comes_back_with_the_accepted_image_while_the_refused_one_shows_its_error(refusing):
    assert refusing.lose("till-0") == {"till-0": "bank:1", "till-1": "bank:2"}
    container = refusing.kube.get("pods", "till-0")["spec"]["containers"][0]
    assert container["image"] == "bank:1@sha256:1" and OLD_ENV in container["env"]
    assert condition(refusing.settle().facts(), "Ready").reason == "CodeDiffers"


def test_the_accepted_image_stays_between_two_crashes_and_without_a_leader(refusing):
    refusing.failure = {"state": {"running": {}}}
    assert (
        refusing.settle().kube.get("statefulsets", "till")["spec"]["template"]["spec"]
        == refusing.sets()["bank:1"]
    )
    assert not plan_service(replace(refusing.facts(), log=None, leader=None))


def test_the_rollout_continues_if_the_failing_pod_gets_ready(refusing):
    refusing.failure = None
    assert set(refusing.settle().pods().values()) == {"bank:2"}


@pytest.mark.parametrize("version", [1, 2])
def test_the_accepted_image_returns_if_all_pods_got_the_refused_one_while_the_operator_was_away(version):
    till = RefusingTill()
    till.spec |= {"image": "bank:2"}
    for _ in ("the extra pod", "the template"):
        for action in plan_service(till.facts()):
            till._do(action)
        till.kube.run_pods()
    assert till.lose("till-0", "till-1") == {"till-0": "bank:2", "till-1": "bank:2"}
    assert till.apply(version, "Manual", image="bank:2").pods()["till-0"] == "bank:1"


def test_after_a_raised_version_the_previous_one_runs_its_own_image_again(refusing):
    refusing.apply(2, "Manual", env=[NEW_ENV])
    assert refusing.pods() == refusing.lose("till-0") == {"till-0": "bank:1", "till-1": "bank:1"}
    # `abort` puts these fields back into the resource.
    assert refusing.status["active"]["image"] == "bank:1"
    assert json.loads(refusing.status["active"]["inputs"]) == {"env": [OLD_ENV]}
    assert refusing.state() == (1, ["bank:1", "bank:2"], "AwaitingApproval")


def test_pods_that_halt_with_a_correction_keep_its_image():
    till = RefusingTill()
    till.failure = {"state": {"running": {}}}
    till.apply(1, image="bank:2")
    assert till.apply(3, "Manual").pods()["till-1"] == "bank:2" and "bank:1" not in till.sets()
