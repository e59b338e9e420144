"""Runs the exchange of `manifests/exchange.yaml` on a cluster, with external clients, fault injection and an audit.

`make demo` and the tests use this module.
"""

import asyncio
import contextlib
import json
import sys
import time
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

import yaml
from exchange.answers import percentiles_us
from exchange.ws.client import WsClient
from exchange.ws.load import WsLoad
from exchange.ws.proof import Proof, prove

from e2e.cluster import Kubectl, KubeNode, until
from e2e.cluster.cache import REPOSITORY
from e2e.images import image_named
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.object_store import ObjectStorage
from e2e.operated_cluster import KIND, OperatedCluster, Resource

MANIFEST = REPOSITORY / "manifests" / "exchange.yaml"
NAMESPACE = "exchange"
SERVICES = ("risk", "matching")
GATEWAY = "websocket"
NODE_PORT = 30080
TRADERS = (1, 2)
"""Accounts that trade automatically; the others are for users."""
READY_S = 180.0
"""Timeout for the whole exchange, in s. A host with two cores starts nine Python processes one after another."""
MORE = 50
"""Number of commands that must be decided after a kill before the exchange counts as recovered."""
SETTLE_S = 60.0


@dataclass
class Trading:
    """Combined observations of all clients so far."""

    loads: dict[int, WsLoad] = field(default_factory=dict)

    @property
    def decided(self) -> int:
        """Number of decided commands."""
        return sum(load.decided for load in self.loads.values())

    @property
    def longest_gap_ms(self) -> float:
        """Longest time for which a client waited for its next decision, since the last `restart_clocks`."""
        return round(max(load.gap_s for load in self.loads.values()) * 1000, 1)

    def round_trips_us(self) -> dict[str, float]:
        """Return percentiles of the times from the due time of a command to its decision."""
        return percentiles_us([trip_s for load in self.loads.values() for trip_s in tuple(load.trips_s)])

    def restart_clocks(self) -> None:
        """Start a new measurement interval."""
        for load in self.loads.values():
            load.gap_s = 0.0
            load.trips_s.clear()
            load.dues_s.clear()

    def wait_for_more(self, count: int = MORE) -> None:
        """Wait until `count` more commands are decided. Must not be called in the thread of the clients."""
        before = self.decided
        until(
            f"{count} more decisions",
            lambda: self.decided >= before + count,
            limit_s=SETTLE_S,
            look=f"`kubectl --namespace {NAMESPACE} get seq,sms,pods` shows what is not ready.",
        )


class Exchange:
    """The exchange on a cluster."""

    def __init__(self, kubectl: Kubectl, kube_nodes: list[KubeNode]) -> None:
        self.namespace = Namespace(NAMESPACE, kubectl)
        self.services = [
            Resource(self.namespace, "statemachineservice", name) for name in (*SERVICES, GATEWAY)
        ]
        self.pages = [f"http://{node.address}:{NODE_PORT}/" for node in kube_nodes]
        self.urls = [f"ws://{node.address}:{NODE_PORT}/ws" for node in kube_nodes]

    def apply(self, storage: ObjectStorage | None = None, restore: str | None = None) -> float:
        """Apply the manifest, wait until the exchange is open for trading, and return the duration in seconds.

        Args:
            storage: Place for backups.
            restore: UUID of a cluster whose stored log the exchange continues.
        """
        began_s = time.monotonic()
        objects = list(yaml.safe_load_all(MANIFEST.read_text(encoding="utf-8")))
        (cluster,) = (one for one in objects if one["kind"] == "SequencerCluster")
        if storage is not None:
            self.namespace.kubectl.run("apply", "-f", "-", stdin=json.dumps(objects[0]))
            storage.grant(self.namespace)
            cluster["spec"]["backup"] = storage.backup
        if restore is not None:
            wanted = {"cluster": restore, "replace": True, "assumeDead": True}
            cluster["spec"]["bootstrap"] = {"restore": wanted}
            # The exchange is already open. The job would only send queries, whose answers change the digests.
            objects = [one for one in objects if one["kind"] != "Job"]
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        self.namespace.kubectl.run("apply", "-f", "-", stdin=manifest)
        Resource(self.namespace, KIND, "main").wait_for("Ready", limit_s=READY_S)
        for service in self.services:
            service.wait_for("Ready", limit_s=READY_S)
        if restore is None:
            self.namespace.run("wait", "--for=condition=complete", "job/opening", f"--timeout={READY_S:.0f}s")
        return time.monotonic() - began_s

    def drill(self) -> None:
        """Test the backup of each service now, instead of waiting for the schedule."""
        for service in SERVICES:
            self.namespace.run("create", "job", f"{service}-now", f"--from=cronjob/{service}-drill")
        for service in SERVICES:
            words = ("wait", "--for=condition=complete", f"job/{service}-now", f"--timeout={READY_S:.0f}s")
            self.namespace.kubectl.run("--namespace", self.namespace.name, *words, limit_s=READY_S + 10)

    def members(self) -> OperatedCluster:
        """Return the members of its sequencer cluster."""
        return OperatedCluster(self.namespace, "main")

    def trade(
        self, rate_per_s: float, disturb: Callable[[Trading], None], *, accounts: Sequence[int] = TRADERS
    ) -> tuple[Trading, Proof]:
        """Let external clients trade while `disturb` runs, and then compare their observations with the log.

        The log must reach back to the first order, which it does not in a restored cluster.

        Args:
            rate_per_s: Commands per second of each account.
            disturb: Runs in a separate thread during the trading. Trading stops when it returns.
            accounts: Accounts that trade.
        """

        async def run() -> tuple[Trading, Proof]:
            trade = self._trade(rate_per_s, disturb, accounts)
            async with trade as (trading, clients), self.members().client() as client:
                return trading, await prove(client, clients)

        return asyncio.run(run())

    def trade_restored(self, rate_per_s: float, disturb: Callable[[Trading], None]) -> Trading:
        """Let external clients trade as `trade` does, in a restored cluster."""

        async def run() -> Trading:
            async with self._trade(rate_per_s, disturb, TRADERS) as (trading, _):
                return trading

        return asyncio.run(run())

    @contextlib.asynccontextmanager
    async def _trade(
        self, rate_per_s: float, disturb: Callable[[Trading], None], accounts: Sequence[int]
    ) -> AsyncIterator[tuple[Trading, dict[int, WsClient]]]:
        trading, stopping = Trading(), asyncio.Event()
        async with contextlib.AsyncExitStack() as stack:
            clients = {
                account: await stack.enter_async_context(
                    WsClient(self.urls, f"demo-{account}", kept=sys.maxsize)
                )
                for account in accounts
            }
            trading.loads = {account: WsLoad(client, account) for account, client in clients.items()}
            try:
                async with asyncio.TaskGroup() as group:
                    for load in trading.loads.values():
                        group.create_task(load.run(rate_per_s, 0, stopping))
                    try:
                        await asyncio.to_thread(disturb, trading)
                    finally:
                        stopping.set()
            except ExceptionGroup as errors:
                # The demo prints a `ClusterError` as a message, but a group as a traceback.
                raise errors.exceptions[0] from errors
            yield trading, clients

    def kill(self, pod: str) -> None:
        """Kill a pod at once, like a crash."""
        self.namespace.run("delete", "pod", pod, "--grace-period=0", "--force", "--wait=false")

    def acting_gateway(self, name: str = GATEWAY) -> str:
        """Return the pod of the active gateway."""
        found: set[str] = set()

        def look() -> bool:
            found.clear()
            pods = self.namespace.ready_pods(f"sequencer.dev/service={name}")
            found.update(pod for pod in pods if self._is_active(pod))
            return len(found) == 1

        until(
            "one gateway is active",
            look,
            limit_s=SETTLE_S,
            look="See `kubectl --namespace exchange get pods`.",
        )
        return found.pop()

    def _is_active(self, gateway: str) -> bool:
        path = f"/api/v1/namespaces/{NAMESPACE}/pods/{gateway}:9464/proxy/role"
        return bool(json.loads(self.namespace.kubectl.run("get", "--raw", path))["is_active"])

    def wait_until_whole(self) -> None:
        """Wait until all resources are ready again."""
        for one in (Resource(self.namespace, KIND, "main"), *self.services):
            one.wait_for("Ready", limit_s=READY_S)

    def snapshots(self) -> dict[str, str]:
        """Store a snapshot of each service, and return the digests of their states."""
        words = [
            *("--connect", "$SEQUENCER_ADDRESSES", "--cluster", "$SEQUENCER_CLUSTER", "--output", "json"),
            *("--identity", "services", "--secret-file", "/etc/sequencer-secret/secret"),
        ]
        found = {}
        for service in SERVICES:
            command = " ".join(["sequencer", "service", "snapshot", service, *words])
            said = self.namespace.run("exec", "main-backup-0", "--", "sh", "-c", command)
            found[service] = str(json.loads(said)["digest"])
        return found

    def lose(self, storage: ObjectStorage) -> str:
        """Delete the namespace and the data on all Kubernetes nodes; return the UUID of the lost cluster."""
        members = self.members()
        end = members.wait_until_all_agree()
        storage.wait_for_log(self.namespace, "main", end)
        self.namespace.kubectl.run("delete", "namespace", NAMESPACE, limit_s=READY_S)
        storage.wipe_data(members.name, sorted(set(members.kube_nodes.values())))
        return members.name

    def audit_stored(self, storage: ObjectStorage, cluster: str) -> dict[str, Any]:
        """Replay the stored log of a cluster through the code of the services; return the results."""
        variables = {"SEQUENCER_STORE": storage.backup["stores"][0]}
        container = {
            "image": image_named("sequencer-exchange").reference,
            "env": [{"name": name, "value": value} for name, value in variables.items()],
            "envFrom": [{"secretRef": {"name": storage.backup["credentialsSecret"]}}],
            "volumeMounts": [{"name": "log", "mountPath": "/log"}],
        }
        fetch = ["sequencer", "backup", "fetch", "--cluster", cluster, "--into", "/log/fetched"]
        audit = ["python", "-m", "exchange.audit", "--log", "/log/fetched", "--output", "json"]
        return self._run_audit(
            {
                "restartPolicy": "Never",
                "securityContext": {"fsGroup": 10001},
                "initContainers": [container | {"name": "fetch", "command": fetch}],
                "containers": [container | {"name": "audit", "command": audit}],
                "volumes": [{"name": "log", "emptyDir": {}}],
            }
        )

    def audit(self) -> dict[str, Any]:
        """Replay the log through the code of the services, in a pod on the node of one member; return the results."""
        members = self.members()
        members.wait_until_all_agree()
        member = min(set(members.addresses) - {members.leader()})
        path = f"/var/lib/sequencer/{members.name}/{member}"
        return self._run_audit(
            {
                "restartPolicy": "Never",
                "nodeName": members.kube_nodes[member],
                "containers": [
                    {
                        "name": "audit",
                        "image": image_named("sequencer-exchange").reference,
                        "command": ["python", "-m", "exchange.audit", "--log", "/log", "--output", "json"],
                        "volumeMounts": [{"name": "log", "mountPath": "/log", "readOnly": True}],
                    }
                ],
                "volumes": [{"name": "log", "hostPath": {"path": path, "type": "Directory"}}],
            }
        )

    def _run_audit(self, pod: dict[str, Any]) -> dict[str, Any]:
        self.namespace.run("delete", "pod", "audit", "--ignore-not-found")
        made = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "audit"}, "spec": pod}
        self.namespace.apply(json.dumps(made))
        phase = "--output=jsonpath={.status.phase}"
        until(
            "the audit has ended",
            lambda: self.namespace.run("get", "pod", "audit", phase) in ("Succeeded", "Failed"),
            limit_s=POD_WAIT_S,
            look="See `kubectl --namespace exchange describe pod audit`.",
        )
        said = self.namespace.run("logs", "audit")
        return dict(json.loads(said.strip().splitlines()[-1]))
