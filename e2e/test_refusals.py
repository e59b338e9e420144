"""Tests which resources the API server refuses, and its messages. The definitions contain all rules.

The input is the table `tests/data/kubernetes/invalid_resources.yaml`. Valid resources are paused, so the operator
creates no objects for them.
"""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.fakes.kubernetes_api import merged

from e2e.cluster import ClusterError
from e2e.cluster.cache import REPOSITORY
from e2e.installation import Installation
from e2e.namespaces import Namespace

TABLE = REPOSITORY / "tests" / "data" / "kubernetes" / "invalid_resources.yaml"
VALID: dict[str, dict[str, Any]] = {
    "SequencerCluster": {"image": "node", "paused": True},
    "StateMachineService": {
        "clusterRef": "main",
        "image": "machines",
        "entrypoints": ["machines:Echo"],
        "paused": True,
    },
}


def manifest(kind: str, name: str, spec: dict[str, Any]) -> str:
    return json.dumps(
        {"apiVersion": "sequencer.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    )


def refusal(namespace: Namespace, text: str) -> str:
    """Return the API server's objection to a manifest; empty if it is accepted."""
    try:
        namespace.run("apply", "--dry-run=server", "-f", "-", stdin=text)
    except ClusterError as error:
        return str(error)
    return ""


@pytest.mark.usefixtures("operator")
def test_invalid_resources_are_refused_in_a_sentence(namespace: Namespace) -> None:
    cases = yaml.safe_load(Path(TABLE).read_text(encoding="utf-8"))
    for kind, spec in VALID.items():
        namespace.apply(manifest(kind, "valid", spec))
    wrong = []
    for case in cases:
        spec = merged(VALID[case["kind"]], case["spec"])
        name = "valid" if "then" in case else case.get("name", "invalid")
        if "then" in case:
            spec = merged(spec, case["then"])
        said = refusal(namespace, manifest(case["kind"], name, spec))
        if case["says"] not in said:
            wrong.append(f"{case['what']}: {said or 'accepted'}")
    assert not wrong, "\n".join(wrong)
    assert len(cases) >= 20


@pytest.mark.usefixtures("operator")
def test_what_is_applied_twice_is_not_changed_by_it(namespace: Namespace) -> None:
    specs: dict[str, dict[str, Any]] = {
        "SequencerCluster": {
            "resources": {"cpu": 2, "memory": "1Gi"},
            "placement": {
                "tolerations": [{"key": "dedicated", "value": "sequencer", "effect": "NoSchedule"}]
            },
        },
        "StateMachineService": {"env": [{"name": "DEBUG"}]},
    }
    for kind, spec in specs.items():
        text = manifest(kind, "twice", VALID[kind] | spec)
        namespace.apply(text)
        assert "unchanged" in namespace.run("apply", "-f", "-", stdin=text), kind


def test_an_unknown_field_is_refused(namespace: Namespace, operator: Installation) -> None:
    said = refusal(
        namespace, manifest("SequencerCluster", "typo", VALID["SequencerCluster"] | {"imgae": "node"})
    )
    assert 'unknown field "spec.imgae"' in said
    assert operator.is_installed()
