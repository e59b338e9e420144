"""An upgrade from the latest release is refused while a cluster is not ready for it, and goes on after the steps.

Everything is real. The cluster has version 1, and its service is lenient. The first new member refuses under the
operator of the release; then the chart's hook does, and the init container of the new operator.
"""

import pytest
from released.build import LATEST

from e2e import bank as banks
from e2e.canaries import wait
from e2e.cluster import ClusterError, until
from e2e.faulty_nodes import load_released, released_operator
from e2e.namespaces import POD_WAIT_S
from e2e.operated_cluster import SMALL, new_cluster
from e2e.plugin import run_plugin

pytestmark = [pytest.mark.soak, pytest.mark.alone]


def test_the_member_and_the_chart_refuse_until_the_steps_are_followed(namespace, provider, operator, say):
    def images(place, selector):
        return set(
            place.run("get", "pods", selector, "--output=jsonpath={..spec.containers[0].image}").split()
        )

    def refusals():
        path = "{..status.initContainerStatuses[0].lastState.terminated.message}"
        return operator.namespace.run("get", "pods", f"--output=jsonpath={path}")

    members, released = "--selector=sequencer.dev/part=member", load_released(provider)
    banks.load_banks(provider, 1, is_released=True)
    with released_operator(provider, operator):
        cluster = new_cluster(namespace, image=released, upgrade={"finalize": "Manual"})
        bank, resource = banks.Bank(cluster), cluster.resource
        bank.apply(1, is_released=True)
        bank.answers(1, is_released=True)

        say("the first new member refuses")
        resource.patch({"image": SMALL["image"]})
        look = "See `kubectl describe seq`."
        until("the rejection", lambda: "rejected" in resource.status(), limit_s=3 * POD_WAIT_S, look=look)
        assert "The upgrade is refused. The cluster has version 1" in resource.status()["rejected"]["reason"]
        resource.patch({"image": released})
        resource.wait_for("Ready", limit_s=2 * POD_WAIT_S)
        assert images(namespace, members) == {released}
        run_plugin(namespace, "finalize", "main")

        say("the chart refuses")
        deployed = "--selector=app.kubernetes.io/instance"
        before = images(operator.namespace, deployed)
        with pytest.raises(ClusterError, match="pre-upgrade hooks failed"):
            operator.upgrade()
        assert "Service bank is lenient" in operator.namespace.run("logs", "job/sequencer-operator-check")
        assert images(operator.namespace, deployed) == before

        say("the new operator refuses, if a tool runs no hooks")
        operator.upgrade("--no-hooks", "--wait=false")
        look = "See the pods of the operator."
        until("its refusal", lambda: "Service bank is lenient" in refusals(), limit_s=POD_WAIT_S, look=look)

        say("the earlier operator promotes the same code")
        bank.resource.patch({"version": 2})
        wait(bank.resource, "version 2", lambda: bank.resource.status().get("active", {}).get("version") == 2)
        # Their next attempt may be minutes away.
        operator.namespace.run("delete", "pods", f"--selector=app.kubernetes.io/version notin ({LATEST})")

    say("upgrading the members")
    run_plugin(namespace, "upgrade", "main", "--image", SMALL["image"])
    assert images(namespace, members) == {SMALL["image"]}
