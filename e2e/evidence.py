"""Saves diagnostic data of a cluster after a failed test: objects, events and logs."""

import shutil
from pathlib import Path

from e2e.cluster import ClusterError, Kubectl, Provider
from e2e.installation import NAMESPACE as OPERATOR_NAMESPACE

LOG_BYTES = 1_000_000
"""Maximum size of each saved container log."""

KINDS = "pods,statefulsets,deployments,services,endpointslices,configmaps,poddisruptionbudgets,networkpolicies,leases"


def collect(kubectl: Kubectl, namespace: str, folder: Path, provider: Provider) -> None:
    """Write all data about a namespace, and the logs of the operator, to a folder, which is emptied first.

    If data is not available, its file contains the error instead.
    """
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    here = ["--namespace", namespace]
    for file, words in {
        "objects.yaml": [*here, "get", KINDS, "--output=yaml"],
        "pods.txt": [*here, "describe", "pods"],
        "events.txt": [*here, "get", "events", "--sort-by=.lastTimestamp"],
        "nodes.txt": ["describe", "nodes"],
        "resources.yaml": [*here, "get", "sequencerclusters,statemachineservices", "--output=yaml"],
    }.items():
        (folder / file).write_text(_ask(kubectl, words))
    _keep_logs(kubectl, here, folder)
    _keep_logs(kubectl, ["--namespace", OPERATOR_NAMESPACE], folder)
    (folder / "where.txt").write_text(
        f"provider {provider.name}, kubeconfig {kubectl.kubeconfig}; while the cluster runs, the local provider's "
        f"programs write their logs to {kubectl.kubeconfig.parent}/*/log\n"
    )


def _keep_logs(kubectl: Kubectl, where: list[str], folder: Path) -> None:
    for pod in _ask(kubectl, [*where, "get", "pods", "--output=name"]).split():
        if not pod.startswith("pod/"):
            continue
        name = pod.removeprefix("pod/")
        logs = [*where, "logs", "--all-containers", "--prefix", f"--limit-bytes={LOG_BYTES}", pod]
        (folder / f"{name}.log").write_text(_ask(kubectl, logs))
        before = _ask(kubectl, [*logs, "--previous"])
        if not before.startswith("("):
            (folder / f"{name}.previous.log").write_text(before)


def _ask(kubectl: Kubectl, words: list[str]) -> str:
    try:
        return kubectl.run(*words)
    except ClusterError as error:
        return f"({error})\n"
