"""Checks the requests of the operator during other tests, from the API server's audit log."""

import itertools
import json
from collections import Counter
from typing import Any

import pytest
import turns
import yaml

from e2e.cluster import Kubectl
from e2e.cluster.cache import REPOSITORY
from e2e.cluster.local.configuration import REQUESTS

pytestmark = pytest.mark.alone

UNSEEN = {
    # The tests run no cert-manager.
    "certificates": "list create patch delete",
    # A service loses its drills, its second replica or its port.
    **dict.fromkeys(("cronjobs", "poddisruptionbudgets", "services"), "delete"),
    # Only tests of `make soak` name them.
    "networkpolicies": "delete",
    "serviceaccounts": "get",
    "priorityclasses": "get",
    # Only an optional admission plugin checks these.
    "sequencerclusters/finalizers": "update",
    "statemachineservices/finalizers": "update",
}
"""Permissions for situations that no end-to-end test creates."""


@pytest.fixture
def requests(kubectl: Kubectl, request: pytest.FixtureRequest) -> list[dict[str, Any]]:
    logs = list(kubectl.kubeconfig.parent.glob(REQUESTS.replace(".", "*.")))
    if not logs or request.config.option.keyword:
        pytest.skip("needs other tests before it, and the audit log of the provider `local`")
    events = (json.loads(line) for log in logs for line in log.read_text().split("\n")[:-1])
    return [event for event in events if "objectRef" in event]


def test_the_operator_writes_no_object_again_and_again(requests: list[dict[str, Any]]) -> None:
    applied = Counter(one["requestURI"] for one in requests if "force=true" in one["requestURI"].lower())
    assert 0 < max(applied.values()) <= 30, applied.most_common(3)


def test_the_operator_has_only_the_permissions_that_it_uses(
    requests: list[dict[str, Any]], pytestconfig
) -> None:
    seen = set()
    for event in requests:
        target = event["objectRef"]
        resource = "/".join(target[key] for key in ("resource", "subresource") if key in target)
        seen.add((resource, event["verb"]))
        # Server-side apply needs this permission for a new object.
        if event.get("responseStatus", {}).get("code") == 201:
            seen.add((resource, "create"))
    manifests = yaml.safe_load_all((REPOSITORY / "manifests" / "install.yaml").read_text("utf-8"))
    granted = {
        pair
        for one in manifests
        if one["metadata"]["name"] == "sequencer-operator"
        for rule in one.get("rules", [])
        for pair in itertools.product(rule["resources"], rule["verbs"])
    }
    unseen = {(resource, verb) for resource, verbs in UNSEEN.items() for verb in verbs.split()}
    assert seen - granted == set()
    if pytestconfig.getoption("turn") != turns.WHOLE:
        pytest.skip("all requests were permitted, but only all turns together show an unused permission")
    assert granted - seen - unseen == set()
