"""Measures the overhead of Kubernetes and the operator.

The output is one line of JSON per measurement. The cluster is created like that of the tests, and removed afterwards
unless it was already running. The measurements are:

- the time from `kubectl apply` to Ready, and from the deletion of a follower's pod to Ready again
- the duration of the operator's reconciliation of an unchanged cluster, its writes during this time, and its memory
- the CPU time of the leader per message, in a pod on the host network and as a plain process on the same network,
  interleaved and with the same settings. Only the provider `local` allows plain processes on that network.
"""

import asyncio
import functools
import json
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import msgspec
from sequencer.admin.endpoint import AdminClient
from sequencer.client import Client
from sequencer.node.config import Limits, NodeConfig, PeerAddress
from support.processes.cluster import Cluster

from e2e.bring_up import bring_up
from e2e.cluster import Kubectl, Provider, choose_provider, programs, until
from e2e.cluster.local import LocalProvider
from e2e.images import image_named
from e2e.installation import Installation
from e2e.namespaces import Namespace, new_namespace
from e2e.operated_cluster import SMALL, OperatedCluster, new_cluster

SIZE_BYTES = 288
RATE_PER_S = 10_000
SECONDS = 10.0
STEP_S = 0.01
ROUNDS = 9
IDLE_S = 30.0

say = functools.partial(print, flush=True)


def tell(what: str, **figures: object) -> None:
    """Print one measurement."""
    say(json.dumps({"what": what, **figures}))


async def publish(make: Callable[[], Client]) -> int:
    """Publish at a constant rate for `SECONDS`, and return the number of messages."""
    payload = b"x" * SIZE_BYTES
    async with make() as client, await client.open_session("measure", window_messages=50_000) as session:
        began_s, sent = time.monotonic(), 0
        while (passed_s := time.monotonic() - began_s) < SECONDS:
            for _ in range(round(passed_s * RATE_PER_S) - sent):
                session.publish_nowait(payload).add_done_callback(lambda done: done.result())
                sent += 1
            await asyncio.sleep(STEP_S)
        await session.flush()
    return sent


def cpu_s(node: AdminClient) -> float:
    """Return the CPU time that a node has used, in seconds."""
    found = re.search(r"^process_cpu_seconds_total (\S+)$", node.metrics(), re.MULTILINE)
    assert found is not None, "the metrics contain the CPU time"
    return float(found[1])


def cpu_us_per_message(make: Callable[[], Client], node: AdminClient) -> float:
    """Return the CPU time of the leader per message, in microseconds."""
    before_s = cpu_s(node)
    sent = asyncio.run(publish(make))
    return (cpu_s(node) - before_s) / sent * 1e6


def measure_operator(operator: Installation) -> None:
    """Measure the operator while it reconciles an unchanged cluster."""
    prefix = "sequencer_operator_reconcile_seconds"

    def look() -> tuple[float, float, float]:
        found = operator.metrics()
        actions = sum(
            value for name, value in found.items() if name.startswith("sequencer_operator_actions_total")
        )
        sums = [value for name, value in found.items() if name.startswith(f"{prefix}_sum")]
        counts = [value for name, value in found.items() if name.startswith(f"{prefix}_count")]
        return sum(sums), sum(counts), actions

    before, began_s = look(), time.monotonic()
    until(
        "the measurement has ended", lambda: time.monotonic() - began_s > IDLE_S, limit_s=IDLE_S * 2, look=""
    )
    after = look()
    looks = after[1] - before[1]
    tell(
        "reconciliation of an unchanged cluster",
        looks=looks,
        ms=round((after[0] - before[0]) / looks * 1000, 1),
        actions=after[2] - before[2],
        rss_mb=round(operator.metrics()["process_resident_memory_bytes"] / 1e6),
    )


def beside_pods(provider: LocalProvider, directory: Path) -> Cluster:
    """Start plain processes beside the pods: one on the network of each node."""
    hosts = {node.number: node.address for node in provider.nodes()}

    def move(config: NodeConfig) -> NodeConfig:
        def at(address: str, node: int) -> str:
            return f"{hosts[node]}:{address.rpartition(':')[2]}"

        return msgspec.structs.replace(
            config,
            listen=at(config.listen, config.node),
            admin=at(config.admin, config.node),
            peers=tuple(PeerAddress(id=peer.id, address=at(peer.address, peer.id)) for peer in config.peers),
        )

    return Cluster(directory, change=move, wrap=provider.on_network_of)


def measure_leader(cluster: OperatedCluster, provider: LocalProvider) -> None:
    """Measure the same load on a cluster of pods and on one of plain processes, interleaved."""
    pods, processes = [], []
    with (
        tempfile.TemporaryDirectory(prefix="measure-") as folder,
        beside_pods(provider, Path(folder)) as plain,
    ):
        plain_client = functools.partial(Client, list(plain.addresses.values()), cluster=plain.name)
        for _ in range(ROUNDS):
            pods.append(cpu_us_per_message(cluster.client, cluster.admin(cluster.leader())))
            processes.append(cpu_us_per_message(plain_client, plain.admin(plain.leader())))
    ratios = [pod / process for pod, process in zip(pods, processes, strict=True)]
    tell(
        f"CPU time of the leader per message at {RATE_PER_S}/s",
        pod_us=round(statistics.median(pods), 2),
        process_us=round(statistics.median(processes), 2),
        ratio=round(statistics.median(ratios), 2),
        ratios=[round(ratio, 2) for ratio in ratios],
    )


def measure(kubectl: Kubectl, provider: Provider) -> None:
    """Run all measurements."""
    operator = Installation(programs.find("helm"), kubectl)
    operator.upgrade()
    for _ in range(3):
        with new_namespace(kubectl) as namespace:
            began_s = time.monotonic()
            cluster = new_cluster(namespace, resources={"cpu": "1", "memory": "512Mi"})
            tell("from apply to Ready", seconds=round(time.monotonic() - began_s, 1))
            follower = min(set(cluster.addresses) - {cluster.leader()})
            began_s = time.monotonic()
            cluster.delete_pod(follower)
            cluster.resource.wait_for("Ready")
            tell(
                "from the deletion of a follower's pod to Ready", seconds=round(time.monotonic() - began_s, 1)
            )
        _wait_until_gone(namespace)
    with new_namespace(kubectl) as namespace:
        # Use the default segment size of plain processes. With the small segments of the tests, file creation would
        # dominate.
        log = SMALL["log"] | {"segmentBytes": Limits().segment_bytes}
        cluster = new_cluster(namespace, resources={"cpu": "1", "memory": "512Mi"}, log=log)
        measure_operator(operator)
        if isinstance(provider, LocalProvider):
            measure_leader(cluster, provider)
        else:
            say(
                f"Skipped the comparison with plain processes: provider `{provider.name}` does not support them."
            )


def _wait_until_gone(namespace: Namespace) -> None:
    """Wait until the namespace is gone, so that its ports on the nodes are free again."""
    until(
        f"{namespace.name} is gone",
        lambda: namespace.name not in namespace.kubectl.run("get", "namespaces", "--output=name"),
        limit_s=90,
        look="",
    )


def main() -> int:
    """Create a cluster, run the measurements, and remove the cluster."""
    provider = choose_provider()
    was_there = provider.kubeconfig() is not None
    with ExitStack() as stack:
        if not was_there:
            stack.callback(provider.down)
        images = [image_named(name) for name in ("sequencer-node", "sequencer-operator")]
        measure(bring_up(provider, images, say), provider)
    return 0


if __name__ == "__main__":
    sys.exit(main())
