"""Operates a cluster with `kubectl sequencer`.

Everything is real: `kubectl`, the operator, and the tunnel through a member's pod. As a user with only the role for
administrators, the test checks the status, messages across a transfer of the leadership, live figures, logs,
the console and `doctor`. Then it runs all commands of the guide for members. The long tests run those of the guide for
upgrades, and slow a handler down until `kubectl get sms` and the plugin name it.
"""

import json
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from e2e.bank import Bank, load_banks
from e2e.cluster import ClusterError, Provider, until
from e2e.cluster.cache import REPOSITORY
from e2e.installation import Installation
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.operated_cluster import OperatedCluster, new_cluster
from e2e.plugin import new_administrator, read_console, run_guide, run_plugin, start_console


def test_a_cluster_is_operated_with_the_plugin(
    namespace: Namespace, operator: Installation, say: Callable[[str], None], tmp_path: Path
) -> None:
    assert operator.holder()
    cluster = new_cluster(namespace)
    kubeconfig = new_administrator(namespace, tmp_path)
    plugin = partial(run_plugin, namespace, kubeconfig=kubeconfig)
    found = json.loads(plugin("status", "--output", "json"))
    assert (found["phase"], found["ready"], len(found["members"])) == ("Ready", "3/3", 3)

    first = plugin("publish", "-", stdin="before\n")
    successor = min(set(cluster.addresses) - {cluster.leader()})
    said = plugin("leader", "transfer", str(successor))
    assert said.startswith(f"Node {successor} is the leader")
    plugin("publish", "after")
    with ThreadPoolExecutor() as pool:
        read = pool.submit(plugin, "subscribe", "--from", first, "--kind", "message", "--count", "2")
        figures = pool.submit(plugin, "top", "--output", "json")
        checks = pool.submit(plugin, "doctor", "--check", "connection", "--check", "certificates")
        logs = pool.submit(plugin, "logs")
    assert re.search("before.*after", read.result(), re.DOTALL)
    top = json.loads(figures.result())
    assert (top["leader"], [node["error"] for node in top["nodes"]]) == (successor, [None, None, None])
    say(checks.result())

    console, address = start_console(namespace, log=tmp_path / "console.log", kubeconfig=kubeconfig)
    with console:
        try:
            assert re.search(r"before.*after.* at node \d", read_console(address, "/parts/search?from=0"))
            assert f"node {successor}" in read_console(address, "/parts/programs")
        finally:
            console.terminate()

    pods = {line.split()[0] for line in logs.result().splitlines()}
    assert pods >= {cluster.pod(member) for member in cluster.addresses}
    run_guide(namespace, REPOSITORY / "docs" / "guides" / "kubernetes-members.md", tmp_path)
    # A second change of the number of members may continue the first one.
    assert set(history(cluster)) == {("Scale", "Succeeded")}

    namespace.run("delete", "rolebinding", "ada")
    with pytest.raises(
        ClusterError, match="ada lacks the permission `list` for `sequencerclusters` in namespace"
    ):
        plugin("trim", "0")


@pytest.mark.soak
@pytest.mark.usefixtures("operator")
def test_the_guide_for_upgrades_leads_there_and_back(namespace: Namespace, tmp_path: Path) -> None:
    cluster = new_cluster(namespace)
    run_guide(namespace, REPOSITORY / "docs" / "guides" / "upgrades.md", tmp_path)
    assert history(cluster) == [("Upgrade", "Succeeded")] * 2


def history(cluster: OperatedCluster) -> list[tuple[str, str]]:
    """Return type and result of each operation, once the last one has ended."""
    resource = cluster.resource
    until("no operation runs", lambda: "operation" not in resource.status(), limit_s=POD_WAIT_S, look="")
    return [(past["type"], past["result"]) for past in resource.status()["history"]]


@pytest.mark.soak
@pytest.mark.docker
@pytest.mark.usefixtures("operator")
def test_a_slowing_handler_is_named(
    namespace: Namespace, provider: Provider, say: Callable[[str], None], tmp_path: Path
) -> None:
    load_banks(provider, 1)
    cluster = new_cluster(namespace)
    (bank := Bank(cluster)).apply(1)
    bank.resource.wait_for_condition("KeepingUp", "True")
    say(line := bank.slow_down())
    assert re.findall(r"\((.*?)\)", line) == ["Bank.pay"]
    say(shown := run_plugin(namespace, "status", kubeconfig=new_administrator(namespace, tmp_path)))
    assert "`Bank.pay`" in shown.partition("Needs attention:")[2]
    cluster.resource.wait_for_condition("DisksAndClockOk", "True")
