"""Tests the manifests that the pages describe: an installation without helm, the smallest cluster, and all examples.

`test_exchange.py` applies `manifests/exchange.yaml`, and `test_production.py` the manifests to copy.
"""

import re

import pytest
import yaml

from e2e.cluster.cache import REPOSITORY
from e2e.images import image_named
from e2e.installation import Installation
from e2e.namespaces import Namespace
from e2e.operated_cluster import KIND, Resource

INSTALL = REPOSITORY / "manifests" / "install.yaml"
MINIMAL = REPOSITORY / "manifests" / "minimal.yaml"
PAGES = [REPOSITORY / "README.md", *sorted((REPOSITORY / "docs" / "guides").glob("*.md"))]
EXAMPLE = re.compile(r"^```yaml\n(.*?)^```$", re.MULTILINE | re.DOTALL)
OF_MANIFESTS = {"apiVersion", "kind", "metadata", "spec"}
KEPT = {"Namespace", "CustomResourceDefinition"}
"""Kinds of objects that later tests still need."""


@pytest.mark.alone
def test_without_helm_the_smallest_cluster_comes_up(namespace: Namespace, operator: Installation) -> None:
    kubectl = operator.kubectl
    operator.uninstall()
    try:
        # The definitions already exist, and helm owns them.
        kubectl.run("apply", "--server-side", "--force-conflicts", "-f", str(INSTALL))
        operator.namespace.wait_for_pods("app.kubernetes.io/name=sequencer-operator", 2)
        namespace.run("apply", "-f", str(MINIMAL))
        (cluster := Resource(namespace, KIND, "main")).wait_for("Ready")
        assert cluster.condition("Encrypted")["status"] == "True"
    finally:
        made = [one for one in yaml.safe_load_all(INSTALL.read_text("utf-8")) if one["kind"] not in KEPT]
        kubectl.run("delete", "--ignore-not-found", "-f", "-", stdin=yaml.safe_dump_all(made))
        operator.upgrade()


@pytest.mark.soak
@pytest.mark.alone
def test_the_smallest_cluster_keeps_its_image(namespace: Namespace, operator: Installation) -> None:
    cluster, image = Resource(namespace, KIND, "main"), image_named("sequencer-node")
    namespace.run("apply", "-f", str(MINIMAL))
    cluster.wait_for("Ready")
    try:
        operator.upgrade(nodeImage=image.next_reference)
        cluster.delete()
        namespace.run("apply", "-f", str(MINIMAL))
        cluster.wait_for("Ready")
        running = namespace.run("get", "pods", "--output=jsonpath={.items[*].spec.containers[*].image}")
        assert {cluster.status()["image"], *running.split()} == {image.reference}
    finally:
        operator.upgrade()


@pytest.mark.usefixtures("operator")
def test_the_api_server_accepts_the_examples_of_the_pages(namespace: Namespace) -> None:
    found = [example for page in PAGES for example in EXAMPLE.findall(page.read_text(encoding="utf-8"))]
    # The others configure other programs, such as helm and Alertmanager.
    examples = [one for one in found if OF_MANIFESTS & next(yaml.safe_load_all(one)).keys()]
    assert len(examples) >= 4
    for example in examples:
        namespace.run("apply", "--dry-run=server", "--validate=strict", "-f", "-", stdin=example)
