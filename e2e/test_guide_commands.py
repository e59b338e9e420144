"""Runs the guides' commands for a release, a wait and a drain as they are printed, with and without pruning.

Real: `sequencer manifests`, kubectl and the operator, with default volumes. Names and one timeout are replaced, and the
manifest of a release with pruning gets a Secret.
"""

import json
import re

import pytest
from support.operator.bank_code import EXPECTED, write_bank
from support.shown_output import blocks

from e2e.bank import Bank, bank_image, load_banks
from e2e.canaries import wait
from e2e.cluster import ClusterError
from e2e.operated_cluster import OperatedCluster, Resource
from e2e.plugin import run_line

pytestmark = [pytest.mark.soak, pytest.mark.alone, pytest.mark.usefixtures("operator")]

PROJECT = """
[tool.sequencer.cluster]
backup = false
resources = {cpu = "400m", memory = "256Mi"}

[tool.sequencer.services.bank]
entrypoints = ["bank:Bank"]
resources = {cpu = "200m", memory = "256Mi"}
version = 1
envFrom = [{secretRef = {name = "bank-hash1"}}]
"""
DOOR = """
[tool.sequencer.gateways.door]
entrypoint = "office:Door"
network = false
replicas = 1
resources = {cpu = "200m", memory = "256Mi"}
"""
MISSING = "localhost/bank:never-pushed"
KINDS = "seq,sms,pods,statefulsets,services,configmaps,secrets,pvc,pdb,networkpolicies"


def printed(page, word):
    (text,) = (one.text for one in blocks(f"docs/guides/{page}") if word in one.text)
    return text


def test_a_release_a_wait_and_a_drain_do_what_they_say(namespace, provider, first_nodes, tmp_path):
    def release(word, image, timeout="5m"):
        line = printed("release.md", word).replace("--namespace bank", f"--namespace {namespace.name}")
        line = line.replace("registry.example.com/shop:8", image).replace("=10m", f"={timeout}")
        # Like Kustomize, add a Secret whose name changes with its content.
        (name,) = re.findall(r"bank-hash\d", settings.read_text())
        secret = f"echo --- && kubectl create secret generic {name} --dry-run=client --output=yaml"
        run_line(
            namespace,
            line.replace("> kubernetes.yaml", f"> kubernetes.yaml && ({secret}) >> kubernetes.yaml"),
            project,
        )

    def uids(kinds):
        return set(namespace.run("get", kinds, "--output=jsonpath={.items[*].metadata.uid}").split())

    def names(*words):
        return {one.partition("/")[2] for one in namespace.run("get", *words, "--output=name").split()}

    load_banks(provider, 1, 2)
    project = write_bank(tmp_path)
    settings = project / "pyproject.toml"
    settings.write_text(PROJECT + DOOR)
    release("--prune", bank_image(1))
    bank, claims = Bank(OperatedCluster(namespace, "main")), uids("pvc")
    bank.answers(1)
    assert len(claims) == 3
    labelled = namespace.run("get", KINDS, "--selector=applyset.kubernetes.io/part-of", "--output=name")
    assert [one.partition("/")[2] for one in labelled.split()] == ["main", "bank", "door", "bank-hash1"]

    # The wait must not depend on the pruned gateway, which has a finalizer.
    settings.write_text(PROJECT)
    release("--prune", bank_image(1))
    wait(bank.resource, "the gateway is gone", lambda: names("sms") == {"bank"})

    # Without an operator, the status of the previous generation stays `Ready`.
    operator = ("--namespace", "sequencer-system", "scale", "deployment/sequencer-operator")
    namespace.kubectl.run(*operator, "--replicas=0")
    try:
        namespace.kubectl.run(*operator[:2], "wait", "--for=delete", "pods", "--all", "--timeout=50s")
        with pytest.raises(ClusterError, match="timed out"):
            release("sms --all", MISSING, timeout="2s")
        assert bank.resource.condition("Ready")["status"] == "True"
    finally:
        namespace.kubectl.run(*operator, "--replicas=2")
    bank.resource.wait_for_condition("Stalled", "True")
    with pytest.raises(ClusterError, match="timed out"):
        release("sms --all", MISSING, timeout="2s")

    # The failing release blocks no drain, and the evicted replica returns with the old image.
    node = namespace.run("get", "pod", "bank-0", "--output=jsonpath={.spec.nodeName}")
    evicted = namespace.pod_uid("bank-0")
    with bank.paying(1):
        run_line(namespace, printed("kubernetes-members.md", "kubectl drain").replace("NODE", node), project)
        assert namespace.pod_uid("bank-0") != evicted
        namespace.wait_for_pods("sequencer.dev/service=bank", 2)
        namespace.kubectl.run("uncordon", node)
        Resource(namespace, "seq", "main").wait_for("Ready")

    # Without `&&`, the wait would judge the previous release.
    release("sms --all", bank_image(1))
    with pytest.raises(ClusterError, match="no objects passed"):
        release("sms --all", "localhost/bank:latest")

    # The other rules of this image need a raised version, and its approval.
    with pytest.raises(ClusterError, match="timed out"):
        release("--prune", bank_image(2), timeout="2s")
    wait(bank.resource, "it is refused", lambda: bank.resource.condition("Ready")["reason"] == "CodeDiffers")
    expected = ", ".join(
        "{" + ", ".join(f"{key} = {json.dumps(value)}" for key, value in one.items()) + "}"
        for one in EXPECTED
    )
    canary = f"canary = {{minMessages = 0, minSeconds = 1, expected = [{expected}]}}"
    settings.write_text(PROJECT.replace("version = 1", f"version = 2\n{canary}").replace("hash1", "hash2"))
    # The active replicas keep answering without their Secret, until the new version takes over.
    with bank.paying(1):
        release("--prune", bank_image(2))
    assert "bank-hash1" not in names("secrets")
    assert bank.resource.status()["canary"]["phase"] == "AwaitingApproval"
    assert "bank-hash1" in bank.resource.condition("ReferencesFound")["message"]
    run_line(namespace, "kubectl sequencer approve bank", project)
    bank.answers(2)
    assert uids("pvc") == claims
