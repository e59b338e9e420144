"""Test environment for the operator process: an in-memory API server, fake nodes, and any number of operators.

The operator process, kopf's watches, the Lease and all HTTP requests are real. The API server
(see `support.fakes.kubernetes_api`) and the nodes are fakes.
"""

import asyncio
import base64
import contextlib
import json
import multiprocessing
import os
import random
import re
import signal
import socket
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import aiohttp
from aiohttp import web
from support.fakes.kubernetes_api import FakeKubernetes

LEASE_S = 3.0
WAIT_S = 120.0
METRICS_PORT = 9464
NUMBER = web.AppKey("number", int)
OTHERS = [
    {"id": number, "name": name, "version": 1, "epoch": 1, "newest_epoch": 1}
    for number, name in ((10, "audit"), (11, "risk"))
]
"""Registered services besides `till`."""
HOSTS = ["127.0.0.11", "127.0.0.12", "127.0.0.13"]
_FORKED_VARIABLES = {"KUBECONFIG": "kubeconfig", "NO_PROXY": "*"}
"""The path is relative, because each fork runs in the directory of its own stage."""


async def until(
    holds: Callable[[], bool], what: str, wait_s: float = WAIT_S, *, every_s: float = 0.02
) -> None:
    """Wait for a condition."""
    try:
        async with asyncio.timeout(wait_s):
            while not holds():  # noqa: ASYNC110  # another process changes it
                await asyncio.sleep(every_s)
    except TimeoutError:
        raise AssertionError(f"after {wait_s} s not so: {what}") from None


def free_port() -> int:
    """Return a free port that a resource may name: above the system ports, below the NodePorts."""
    while True:
        with socket.socket() as one:
            port = random.randint(21000, 29999)  # noqa: S311  # not a secret
            with contextlib.suppress(OSError):
                one.bind(("", port))
                return port


class Nodes:
    """Fake admin endpoints of three nodes."""

    def __init__(self, kube: FakeKubernetes, port: int) -> None:
        self.kube, self.port = kube, port
        self.leader, self.term, self.epoch = 1, 7, 0
        self.orders: list[dict[str, Any]] = []
        self.service = {"id": 9, "name": "till", "version": 1, "epoch": 1, "newest_epoch": 1, "until": None}
        self.release: dict[str, Any] = {}
        """Fields of the status that the first release lacks."""
        self.view: dict[str, Any] | None = {}
        """Fields of the answer to `GET /v1/services/9`, besides those of `service`; None for no answer."""
        self.unmet: list[str] = []
        """Conditions that the replicas of a new version do not meet."""
        self.newer: list[dict[str, Any]] = []
        """Outputs of the new version in higher schema versions."""
        self.reads = {"401": 1}
        """Schema versions that the replicas of all services read."""
        self.is_slow = False
        """Whether a switch stays pending, because the active version does not export its state."""
        self.history: list[dict[str, Any]] = []

    def run_version(self, version: int) -> None:
        """Let the nodes be of the release that has introduced a cluster version. Their digests are always equal."""
        checkpoint = {"term": 7, "position": 64, "digest": "same"}
        self.release = {"cluster_version": version, "supported_version": version, "checkpoint": checkpoint}

    @asynccontextmanager
    async def served(self) -> AsyncIterator[None]:
        """Serve the endpoints of all nodes, and the metrics of all replicas."""
        async with AsyncExitStack() as stack:
            # Every pod has the same address; another test at the same time uses another one.
            self.kube.pod_ip = f"127.{os.getpid() >> 8 & 127 | 64}.{os.getpid() & 255}.1"
            replicas = web.Application()
            replicas.router.add_get("/schemas", self._schemas)
            runner = web.AppRunner(replicas, access_log=None, shutdown_timeout=0.1)
            await runner.setup()
            stack.push_async_callback(runner.cleanup)
            await web.TCPSite(runner, self.kube.pod_ip, METRICS_PORT).start()
            for number, host in enumerate(HOSTS, start=1):
                application = web.Application()
                application[NUMBER] = number
                application.router.add_get("/v1/status", self._status)
                application.router.add_get("/v1/services/9", self._view)
                application.router.add_get("/v1/services/{other}", self._other_view)
                application.router.add_post("/v1/lease", self._lease)
                application.router.add_post("/v1/leader/transfer", self._transfer)
                application.router.add_get("/v1/services/9/verdict", self._verdict)
                application.router.add_post("/v1/services/9/switch", self._switch)
                runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.1)
                await runner.setup()
                stack.push_async_callback(runner.cleanup)
                await web.TCPSite(runner, host, self.port).start()
            yield

    async def _status(self, request: web.Request) -> web.Response:
        number = request.app[NUMBER]
        if ("configmaps", "trading", "main-members") not in self.kube.objects:
            return web.json_response({}, status=503)
        record = json.loads(self.kube.get("configmaps", "main-members")["data"]["members.json"])
        token = base64.b64decode(self.kube.get("secrets", "main-credentials")["data"]["admin-token"]).decode()
        if request.headers["authorization"] != f"Bearer {token}":
            return web.json_response({}, status=401)
        if ("pods", "trading", f"main-{number}-0") not in self.kube.objects:
            return web.json_response({}, status=503)
        return web.json_response(
            {
                "node": number,
                "data": record[number - 1]["data"],
                "role": "leader" if number == self.leader else "follower",
                "term": self.term,
                "leader": self.leader,
                "is_voter": True,
                "is_caught_up": True,
                "services": [self.service, *OTHERS],
                **self.release,
            }
        )

    async def _view(self, _: web.Request) -> web.Response:
        active = [{"replica": number, "is_active": True} for number in (0, 1)]
        view = {"connected": active, "reports": [], "history": self.history}
        view |= {"base": {"epoch": self.service["epoch"]}} | self.service | (self.view or {})
        return web.json_response(view, status=404 if self.view is None else 200)

    async def _other_view(self, request: web.Request) -> web.Response:
        (service,) = (one for one in OTHERS if str(one["id"]) == request.match_info["other"])
        return web.json_response(
            {"connected": [], "reports": [], "history": [], "base": {"epoch": 1}} | service
        )

    async def _verdict(self, request: web.Request) -> web.Response:
        counts = {"401": {"name": "Deposit", "compared": 5000, "differing": 0, "expected": 0}}
        report = {"canary": {"messages": counts, "differences": [], "newer": self.newer}}
        verdict = {"version": request.query["version"], "epoch": self.service["newest_epoch"], "code": "c"}
        verdict |= {"unmet": self.unmet, "problems": [{"code": "too_few_compared"}] * len(self.unmet)}
        verdict |= {"is_ready": not self.unmet, "is_blocked": False, "may_rehearse": False}
        return web.json_response(verdict | {"lost": [], "pause_s": None, "reports": [report] * 2})

    async def _schemas(self, _: web.Request) -> web.Response:
        return web.json_response({"reads": self.reads})

    async def _switch(self, request: web.Request) -> web.Response:
        body = await request.json()
        if body["lease"]["epoch"] != self.epoch or body["epoch"] != self.service["newest_epoch"]:
            refusal = {"kind": "epoch_changed", "message": "look again", "is_retryable": False}
            return web.json_response(refusal, status=409)
        self.orders.append(body)
        epoch = body["epoch"] + 1
        self.service["newest_epoch"] = epoch
        entry = {"at": epoch, "time_ns": 0, "kind": "promotion", "method": "transfer"}
        entry |= {"continues": self.service["version"], "outcome": "pending" if self.is_slow else "converted"}
        self.history.append(body | entry | {"epoch": epoch})
        if not self.is_slow:
            self.service |= {"version": body["version"], "epoch": epoch}
        return web.json_response({"outcome": "admitted", "ok": True, "facts": {}})

    async def _lease(self, _: web.Request) -> web.Response:
        self.epoch += 1
        return web.json_response({"session": 5, "epoch": self.epoch, "next_operation": 1, "ok": True})

    async def _transfer(self, request: web.Request) -> web.Response:
        body = await request.json()
        if body["lease"]["epoch"] != self.epoch:
            refusal = {"kind": "stale_epoch", "message": "another has it", "is_retryable": False}
            return web.json_response(refusal, status=409)
        self.orders.append(body)
        self.leader, self.term = body["to"], self.term + 1
        return web.json_response({"outcome": "begun", "ok": True, "facts": {}})


class ForkedProcess:
    """`python -m sequencer_operator`, forked from a process that has done the slow imports.

    It has the part of the interface of `asyncio.subprocess.Process` that the tests use.
    """

    def __init__(self, words: list[str], directory: Path, log: Path) -> None:
        context = multiprocessing.get_context("forkserver")
        # Each fork also imports the main module of this process, and so pytest.
        context.set_forkserver_preload(
            ["sequencer_operator.__main__", "sequencer_operator.process", "pytest"]
        )
        self._process = context.Process(target=_run_forked, args=(words, directory, log))
        # The client of Kubernetes reads KUBECONFIG at its import.
        with mock.patch.dict(os.environ, _FORKED_VARIABLES):
            self._process.start()
        self.pid = self._process.pid

    @property
    def returncode(self) -> int | None:
        """The exit code; None while the process runs."""
        return self._process.exitcode

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal, unless the process has ended."""
        if self.returncode is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        """Kill the process."""
        self._process.kill()

    async def wait(self) -> int:
        """Wait until the process exits, and return its exit code."""
        await until(lambda: self.returncode is not None, "the operator has ended")
        return self.returncode


def _run_forked(words: list[str], directory: Path, log: Path) -> None:
    os.chdir(directory)
    os.environ.update(_FORKED_VARIABLES)
    with log.open("ab") as file:
        os.dup2(file.fileno(), sys.stderr.fileno())
    # Only the forks need these slow imports.
    from kubernetes.aio.config import KUBE_CONFIG_DEFAULT_LOCATION
    from sequencer_operator.__main__ import app

    assert _FORKED_VARIABLES["KUBECONFIG"] == KUBE_CONFIG_DEFAULT_LOCATION, "it would use the user's cluster"
    app(words)


class Operator:
    """One operator process."""

    def __init__(self, process: asyncio.subprocess.Process | ForkedProcess, address: str, log: Path) -> None:
        self.process, self.address, self.log = process, address, log

    async def get(self, path: str) -> str:
        """Read a path of the operator's own endpoint; empty if it does not answer."""
        try:
            async with (
                aiohttp.ClientSession() as session,
                session.get(f"http://{self.address}{path}") as answer,
            ):
                return await answer.text()
        except aiohttp.ClientError:
            return ""

    async def metric(self, name: str) -> float:
        """Return the sum of one metric over its labels."""
        lines = (await self.get("/metrics")).splitlines()
        return sum(float(line.rpartition(" ")[2]) for line in lines if line.startswith(name))

    def records(self) -> list[dict[str, str]]:
        """Return the complete records of its log."""
        lines = self.log.read_text(encoding="utf-8").splitlines(keepends=True)
        return [json.loads(one) for one in lines if one.startswith("{") and one.endswith("\n")]

    def faults(self) -> list[str]:
        """Return the tracebacks that the operator's own code has logged."""
        own = (one for one in self.records() if one["logger"].startswith("sequencer_operator"))
        return [one["exception"] for one in own if "exception" in one]

    def peak_mib(self) -> int:
        """Return the peak resident memory of the process, in MiB."""
        status = Path(f"/proc/{self.process.pid}/status").read_text(encoding="ascii")
        return next(int(line.split()[1]) for line in status.splitlines() if line.startswith("VmHWM")) // 1024

    async def stop(self, number: signal.Signals = signal.SIGTERM) -> int:
        """Send a signal, and wait until the process exits."""
        self.process.send_signal(number)
        async with asyncio.timeout(WAIT_S):
            return await self.process.wait()


class Stage:
    """An API server, nodes, and operators that start and stop."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.kube = FakeKubernetes()
        self.nodes = Nodes(self.kube, free_port())
        self.started: list[Operator] = []
        self.server = ""

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Serve the API and the nodes, and stop all operators afterwards."""
        async with self.kube.served() as server, self.nodes.served():
            self.server = server
            config = {
                "apiVersion": "v1",
                "kind": "Config",
                "clusters": [{"name": "fake", "cluster": {"server": server}}],
                "users": [{"name": "fake", "user": {"token": "none"}}],
                "contexts": [{"name": "fake", "context": {"cluster": "fake", "user": "fake"}}],
                "current-context": "fake",
            }
            (self.directory / "kubeconfig").write_text(json.dumps(config), encoding="utf-8")
            controller = asyncio.create_task(self._run_pods())
            try:
                yield
            finally:
                controller.cancel()
                for one in self.started:
                    if one.process.returncode is None:
                        one.process.kill()
                        await one.process.wait()

    async def _run_pods(self) -> None:
        while True:
            self.kube.run_pods()
            await asyncio.sleep(0.05)

    async def start(self, listen: str = "", *, lease_s: float = LEASE_S) -> Operator:
        """Start an operator that listens on `listen`, or on a free port."""
        words, address, log = self._next_operator(listen, lease_s)
        with log.open("wb") as file:
            process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "sequencer_operator", *words),
                stderr=file,
                env={**os.environ, "KUBECONFIG": str(self.directory / "kubeconfig"), "NO_PROXY": "*"},
            )
        self.started.append(Operator(process, address, log))
        return self.started[-1]

    def fork(self, listen: str = "", *options: str) -> Operator:
        """As `start`, without the time of the imports. The memory of such a process is not that of an operator."""
        words, address, log = self._next_operator(listen, LEASE_S)
        log.touch()
        self.started.append(Operator(ForkedProcess([*words, *options], self.directory, log), address, log))
        return self.started[-1]

    def _next_operator(self, listen: str, lease_s: float) -> tuple[list[str], str, Path]:
        address = listen or f"127.0.0.1:{free_port()}"
        words = [
            "run",
            "--namespace",
            "sequencer-system",
            "--listen",
            address,
            "--lease-seconds",
            str(lease_s),
        ]
        return words, address, self.directory / f"operator-{len(self.started)}.log"

    async def release(self) -> str:
        """Run `release`, which prepares all clusters for the removal of the operator, and return its output."""
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "sequencer_operator", "release", "--namespace", "sequencer-system"),
            stdout=asyncio.subprocess.PIPE,
            env={**os.environ, "KUBECONFIG": str(self.directory / "kubeconfig"), "NO_PROXY": "*"},
        )
        said, _ = await process.communicate()
        assert process.returncode == 0
        return said.decode().strip()

    def add_machines(self) -> None:
        """Add three Kubernetes nodes."""
        for number, host in enumerate(HOSTS, start=1):
            status = {
                "addresses": [{"type": "InternalIP", "address": host}],
                "conditions": [{"type": "Ready", "status": "True"}],
            }
            self.kube.put("nodes", {"metadata": {"name": f"kube-{number}"}, "spec": {}, "status": status})

    def add_cluster(self, name: str = "main", **spec: Any) -> None:  # fields of a spec
        """Create a cluster resource."""
        ports = {"link": 20000, "admin": self.nodes.port}
        manifest = {
            "metadata": {"name": name, "namespace": "trading"},
            # A real API server would fill in the other defaults; here the models do.
            "spec": {
                "image": "node:1",
                "network": {"mode": "Host", "ports": ports},
                "storage": {"type": "Host"},
                **spec,
            },
        }
        self.kube.put("sequencerclusters", manifest)

    def condition(self, of: str, name: str = "main", plural: str = "sequencerclusters") -> dict[str, str]:
        """Return one condition of a resource; all texts are empty if the status does not have it."""
        found = self.kube.get(plural, name).get("status", {}).get("conditions", [])
        return next((one for one in found if one["type"] == of), {"status": "", "reason": "", "message": ""})

    def events(self, text: str) -> list[str]:
        """Return the messages of the operator's events that begin with `text`, oldest first."""
        found = sorted(self.kube.all("events"), key=lambda one: int(one["metadata"]["resourceVersion"]))
        return [one["message"] for one in found if one["message"].startswith(text)]

    def transitions(self, of: str = r"\w+") -> list[tuple[str, str, str]]:
        """Return resource, type and status for each event about a condition whose type matches, oldest first."""
        events = sorted(self.kube.all("events"), key=lambda one: int(one["metadata"]["resourceVersion"]))
        found = ((one, re.match(rf"({of})\b.*?\b(True|False|Unknown)\b", one["message"])) for one in events)
        return [(event["involvedObject"]["name"], *said.groups()) for event, said in found if said]

    async def until_looked(self, holds: Callable[[], bool], what: str) -> None:
        """Wait for a condition, and touch the cluster meanwhile, because the operator waits longer after refusals."""

        def touch_and_look() -> bool:
            cluster = self.kube.get("sequencerclusters", "main")
            metadata = {**cluster["metadata"], "annotations": {"touched": str(time.monotonic())}}
            self.kube.put("sequencerclusters", {**cluster, "metadata": metadata})
            return holds()

        await until(touch_and_look, what, every_s=0.5)

    def phase(self, name: str = "main", plural: str = "sequencerclusters") -> str:
        """Return the phase from the status."""
        return str(self.kube.get(plural, name).get("status", {}).get("phase", ""))


def run(directory: Path, story: Callable[[Stage], Awaitable[None]]) -> None:
    """Run one scenario in a new environment."""

    async def play() -> None:
        stage = Stage(directory)
        stage.add_machines()
        async with stage.running():
            await story(stage)

    asyncio.run(play())
