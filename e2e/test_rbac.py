"""Compares the permissions of the operator with its requests during other tests, from the API server's audit log."""

import itertools
import json

import pytest
import yaml

from e2e.cluster import Kubectl
from e2e.cluster.cache import REPOSITORY
from e2e.cluster.local.configuration import REQUESTS

UNSEEN = {
    # The tests run no cert-manager.
    "certificates": "list create patch delete",
    # A service loses its drills, its second replica or its port; a cluster with volumes is deleted with its data.
    **dict.fromkeys(("cronjobs", "poddisruptionbudgets", "services", "persistentvolumeclaims"), "delete"),
    # Only an optional admission plugin checks these.
    "sequencerclusters/finalizers": "update",
    "statemachineservices/finalizers": "update",
}
"""Permissions for situations that no end-to-end test creates."""


def test_the_operator_has_only_the_permissions_that_it_uses(
    kubectl: Kubectl, request: pytest.FixtureRequest
) -> None:
    logs = list(kubectl.kubeconfig.parent.glob(REQUESTS.replace(".", "*.")))
    if not logs or request.config.option.keyword:
        pytest.skip("needs other tests before it, and the audit log of the provider `local`")
    seen = set()
    for line in (line for log in logs for line in log.read_text().split("\n")[:-1]):
        event = json.loads(line)
        if (target := event.get("objectRef")) is not None:
            resource = "/".join(target[key] for key in ("resource", "subresource") if key in target)
            seen.add((resource, event["verb"]))
            # Server-side apply needs this permission for a new object.
            if event.get("responseStatus", {}).get("code") == 201:
                seen.add((resource, "create"))
    manifests = yaml.safe_load_all((REPOSITORY / "manifests" / "install.yaml").read_text("utf-8"))
    granted = {
        pair
        for one in manifests
        for rule in one.get("rules", [])
        for pair in itertools.product(rule["resources"], rule["verbs"])
    }
    unseen = {(resource, verb) for resource, verbs in UNSEEN.items() for verb in verbs.split()}
    assert seen - granted == set()
    assert granted - seen - unseen == set()
