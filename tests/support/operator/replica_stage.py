"""The operator's rounds and the plugin with a real node and real replicas. Only Kubernetes is simulated.

An image is a folder with code. Each pod is a process with the command line of its container, and an empty directory.
"""

import asyncio
import base64
import contextlib
import hashlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import aiohttp
from kubernetes.aio.client import ApiClient, Configuration
from sequencer._cluster_file import read_local_cluster
from sequencer.client import Client
from sequencer.local.setup import free_ports
from sequencer_operator.kube import Conflict, KubeApi, Lease
from sequencer_operator.metrics import Watching
from sequencer_operator.node_admin import NodeAdmin, OrderRefusedError
from sequencer_operator.resource_loop import Reconciler
from sequencer_operator.tasks import background
from support.fakes.kubernetes_api import FakeKubernetes
from support.operator.bank_code import EXPECTED, SPEC, Paid, Pay, write_bank
from support.operator.plugin_stage import PluginStage
from support.operator.stage import until
from support.processes.dev_cluster import WAIT_S, DevCluster, running, wait_for

SERVICES = "statemachineservices"


class ReplicaStage:
    """The service `bank`, and any others, in a cluster of one node."""

    def __init__(self, folder: Path, server: str, kube: FakeKubernetes, dev: DevCluster) -> None:
        self.folder, self.kube, self.dev = folder, kube, dev
        self.plugin = PluginStage(folder, server, kube, runs_here=True)
        self.images: dict[str, Path] = {}
        self._local = read_local_cluster(dev.directory)
        self._processes: dict[str, tuple[subprocess.Popen[bytes], int]] = {}
        (node,) = self._local.nodes
        member = {"id": node.id, "data": "", "kubeNode": "", "host": "127.0.0.1", "isInitialised": True}
        ports = [int(one.rpartition(":")[2]) for one in (node.address, node.admin)]
        record = {
            "cluster": str(self._local.cluster),
            "members.json": json.dumps([member | {"ports": ports}]),
        }
        self._put("configmaps", "main-members", data=record | {"tls": "Plain"})
        self._put("secrets", "main-credentials", data={"admin-token": base64.b64encode(b"any").decode()})
        self._put("sequencerclusters", "main", spec={"image": "node:1", "tls": {"mode": "Disabled"}})

    # What a user does.

    def build(self, image: str, **code: Any) -> None:  # arguments of `write_bank`
        """Make an image, or move its tag to another one."""
        self.images[image] = write_bank(
            self.folder / f"image-{len(list(self.folder.glob('image-*')))}", **code
        )

    def apply(self, version: int, image: str = "", **canary: Any) -> None:  # fields of `spec.canary`
        """Apply a manifest; annotations and status stay."""
        canary = {"minMessages": 0, "minSeconds": 0, "expected": EXPECTED, **canary}
        spec = SPEC | {
            "image": image or f"bank:{version}",
            "version": version,
            "replicas": 1,
            "canary": canary,
        }
        found = self.kube.objects.get((SERVICES, "trading", "bank"), {})
        self.kube.put(SERVICES, {"metadata": {"name": "bank", "namespace": "trading"}, **found, "spec": spec})

    def put(self, name: str, spec: dict[str, Any]) -> None:
        """Apply the manifest of any service or reader, with the image `bank:1`."""
        found = self.kube.objects.get((SERVICES, "trading", name), {})
        spec = {"image": "bank:1", **spec}
        self.kube.put(SERVICES, {"metadata": {"name": name, "namespace": "trading"}, **found, "spec": spec})

    def delete(self) -> None:
        """Delete the resource with all its objects."""
        self.kube.remove(SERVICES, "bank")
        for plural, _, name in list(self.kube.objects):
            if name.startswith("bank"):
                self.kube.remove(plural, name)

    async def says(self, command: str, *words: str) -> str:
        """Run a command of the plugin that must succeed."""
        return " ".join(await asyncio.to_thread(self.plugin.lines, command, "bank", *words))

    async def refuses(self, command: str, *words: str) -> str:
        """Run a command of the plugin that must fail."""
        return await asyncio.to_thread(self.plugin.refusal, command, "bank", *words)

    async def pay(self, cents: int) -> int:
        """Pay, and return the new balance."""
        client = Client([one.address for one in self._local.nodes], cluster=str(self._local.cluster))
        async with asyncio.timeout(WAIT_S), client:
            session = await client.open_session(f"pay-{os.urandom(4).hex()}")
            return (await session.call("bank", Pay(cents), Paid, timeout_s=WAIT_S)).balance

    # What a user sees.

    @property
    def status(self) -> dict[str, Any]:
        """Status of the resource, if it describes the present spec."""
        found = self.kube.get(SERVICES, "bank")
        status = found.get("status", {})
        return status if status.get("observedGeneration") == found["metadata"]["generation"] else {}

    def condition(self, name: str) -> dict[str, str]:
        """Return a condition of the resource; empty if it has none."""
        return next((one for one in self.status.get("conditions", []) if one["type"] == name), {})

    def pods(self) -> list[str]:
        """Return the images of all pods, without digests."""
        return sorted(
            one["spec"]["containers"][0]["image"].partition("@")[0] for one in self.kube.all("pods")
        )

    async def until(self, holds: Callable[[], object], what: str) -> None:
        """Wait for a condition; a failure shows the status and the logs of the replicas."""
        try:
            await until(lambda: bool(holds()), what, WAIT_S)
        except AssertionError as error:
            error.add_note(json.dumps(self.status))
            for log in sorted(self.folder.glob("*.log")):
                error.add_note(f"{log.name}: {log.read_text(encoding='utf-8')[-1500:]}")
            raise

    async def answers(self, version: int, image: str = "") -> None:
        """Wait until a version answers, and no other has pods."""

        def look() -> bool:
            is_active = self.status.get("active", {}).get("version") == version
            is_alone = self.pods() == [image or f"bank:{version}"]
            return is_active and is_alone and self.status["phase"] == "Ready"

        await self.until(look, f"only version {version} runs, and answers")

    async def reaches(self, phase: str) -> dict[str, Any]:
        """Wait for a phase of the version in the resource, and return its status."""
        await self.until(lambda: self.status.get("canary", {}).get("phase") == phase, phase)
        return dict(self.status["canary"])

    # Kubernetes and the operator.

    async def operate(self, reconciler: Reconciler, session: aiohttp.ClientSession) -> None:
        """Run rounds of the operator and of the kubelet."""
        while True:
            for one in self.kube.all(SERVICES):
                with contextlib.suppress(Conflict, OrderRefusedError):
                    await reconciler.look(("StateMachineService", "trading", one["metadata"]["name"]))
            await self._run_pods(session)
            await asyncio.sleep(0.1)

    def stop(self, *but: str) -> None:
        """End the processes of all pods but those with these uids."""
        for uid in self._processes.keys() - but:
            process, _ = self._processes.pop(uid)
            process.kill()
            process.communicate()
            shutil.rmtree(self.folder / uid, ignore_errors=True)

    async def _run_pods(self, session: aiohttp.ClientSession) -> None:
        self.kube.run_pods()
        self.stop(*(pod["metadata"]["uid"] for pod in self.kube.all("pods")))
        for pod in self.kube.all("pods"):
            if pod["metadata"]["uid"] not in self._processes:
                pod["status"] |= {"containerStatuses": [self._start(pod)], "conditions": []}
        for pod in self.kube.all("pods"):
            is_ready = False
            with contextlib.suppress(aiohttp.ClientError):
                port = self._processes[pod["metadata"]["uid"]][1]
                async with session.get(f"http://127.0.0.1:{port}/readyz") as answer:
                    is_ready = answer.status == 200
            pod["status"]["conditions"] = [{"type": "Ready", "status": str(is_ready)}]

    def _start(self, pod: dict[str, Any]) -> dict[str, Any]:
        """Start the process of a pod, and return the status of its container."""
        name, uid, (container,) = pod["metadata"]["name"], pod["metadata"]["uid"], pod["spec"]["containers"]
        tag, _, pinned = container["image"].partition("@")
        digests = {
            f"sha256:{hashlib.sha256(bytes(one)).hexdigest()}": one for one in self.folder.glob("image-*")
        }
        digest = pinned or next(key for key, one in digests.items() if one == self.images[tag])
        (port,) = free_ports(1)
        values = {
            "--replica": name.rpartition("-")[2],
            "--instance": name.rpartition("-")[2],
            "--state": str(self.folder / uid / "state"),
            "--connect": self._local.nodes[0].address,
            "--cluster": str(self._local.cluster),
            "--read-at": "any",
            "--metrics": f"127.0.0.1:{port}",
        }
        words = list(container["command"][1:])
        for init in pod["spec"].get("initContainers", ()):
            _, _, script, target, *names = init["command"]
            (copy := self.folder / uid / target.lstrip("/")).mkdir(parents=True)
            image = digests[init["image"].partition("@")[2]]
            subprocess.run([sys.executable, "-c", script, copy, *names], cwd=image, check=True)
            words = [word.replace(f"={target} ", f"={copy} ") for word in words]
        for volume in (one for one in pod["spec"]["volumes"] if one["name"] == "config"):
            ((key, text),) = self.kube.get("configmaps", volume["configMap"]["name"])["data"].items()
            assert words[words.index("--config") + 1].endswith(f"/{key}")
            (config := self.folder / f"{uid}.toml").write_text(text, encoding="utf-8")
            values["--config"] = str(config)
        for flag in values.keys() & words:
            words[words.index(flag) + 1] = values[flag]
        for flag in ("--identity", "--secret-file"):
            del words[words.index(flag) : words.index(flag) + 2]
        variables = {one["name"]: one["value"] for one in container["env"] if "value" in one}
        del variables["SEQUENCER_IDENTITY"], variables["SEQUENCER_SECRET_FILE"]
        with (self.folder / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(
                [sys.executable, "-m", "sequencer.cli", *words, "--stop-with-stdin"],
                cwd=digests[digest],
                env=os.environ | variables,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
            )
        self._processes[uid] = (process, port)
        return {"name": "replica", "started": True, "imageID": f"docker.io/library/bank@{digest}"}

    def _put(self, plural: str, name: str, **parts: Any) -> None:  # parts of a manifest
        self.kube.put(plural, {"metadata": {"name": name, "namespace": "trading"}, **parts})


def play(folder: Path, story: Callable[[ReplicaStage], Awaitable[None]]) -> None:
    """Run a story in a new cluster."""

    async def run(dev: DevCluster) -> None:
        kube = FakeKubernetes()
        async with (
            kube.served() as server,
            ApiClient(Configuration(host=server)) as client,
            aiohttp.ClientSession() as session,
        ):
            stage, api = ReplicaStage(folder, server, kube, dev), KubeApi(client)
            lease = Lease(api, namespace="sequencer-system", name="operator", identity="one", duration_s=3600)
            await lease.step()
            watching = Watching(is_holding=lambda: True, lease_age_s=lambda: 0.0)
            try:
                async with background(
                    stage.operate(Reconciler(api, NodeAdmin(session), lease, watching), session)
                ):
                    await story(stage)
            finally:
                stage.stop()

    with running(folder / "cluster", "--nodes", "1") as dev:
        dev.wait_until_all_agree()
        wait_for(lambda: dev.statuses()[1].cluster_version >= 4 or None, "the finalization")
        asyncio.run(run(dev))
