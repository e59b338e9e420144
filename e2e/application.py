"""A user's application in one image, and its releases: each is one `kubectl apply` of all manifests.

client --> desk (gateway) --Pay--> ledger --Booked--> fees --Charged--> desk
|                  '---> report (reader), desk
'---> audit --Noted-->
"""

import asyncio
import contextlib
import json
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
from sequencer.types import FrameKind

from e2e.cluster import ClusterError, Provider, until
from e2e.faulty_nodes import released_root
from e2e.images.variants import load_variant
from e2e.object_store import ObjectStorage
from e2e.operated_cluster import OperatedCluster, Resource
from e2e.plugin import run_line, run_plugin

SERVICES = ("ledger", "fees", "audit")
PROGRAMS = (*SERVICES, "desk", "report")
STEP_S = 400.0
"""Timeout of a release. A host with two cores starts fifteen Python processes for it."""
_PAY, _BOOKED, _CHARGED, _NOTED = 601, 602, 603, 604
_PAUSE_S = 0.02
_RESEND_S = 2.0

_SOURCE = """# Release {name}
import asyncio
import contextlib
import enum

from msgspec import Struct
from sequencer import reader
from sequencer.errors import SequencerError
from sequencer.gateway import Gateway, State
from sequencer.state_machine import StateMachine, handles, message


class Kind(enum.Enum):
    PLAIN = 1
    {member}


@message(schema=601)
class Pay(Struct, frozen=True):
    key: int
    cents: int


@message(schema=602)
class Booked(Struct, frozen=True):
    key: int
    total: int
    cents: int
    kind: Kind
    {field}


@message(schema=603)
class Charged(Struct, frozen=True):
    key: int
    total: int


@message(schema=604)
class Noted(Struct, frozen=True):
    key: int
    total: int


class Ledger(StateMachine):
    key: int = 0
    total: int = 0

    @handles(Pay)
    def pay(self, pay: Pay, ctx):
        if pay.key > self.key:
            self.key, self.total = pay.key, self.total + pay.cents + {surcharge}
            ctx.emit(Booked(pay.key, self.total, pay.cents, {sent}))


class Fees(StateMachine):
    total: int = 0

    @handles(Booked)
    def charge(self, booked: Booked, ctx):
        self.total += booked.cents
        ctx.emit(Charged(booked.key, self.total))


class Audit(StateMachine):
    key: int = 0
    total: int = 0

    @handles(Pay)
    def note(self, pay: Pay, ctx):
        if pay.key > self.key:
            self.key, self.total = pay.key, self.total + pay.cents
            ctx.emit(Noted(pay.key, self.total))


class Report(reader.Reader):
    @reader.handles(Booked)
    async def add(self, booked: Booked, delivery):
        print(booked.key, booked.kind.name)


class Desk(Gateway):
    messages = (Booked, Charged)
    key: State[int]
    total: State[int]

    def __init__(self, config=None):
        super().__init__(config)
        self.key = self.total = 0
        self.writers = set()

    async def on_start(self):
        self.server = await asyncio.start_server(self.serve, sock=self.link.listen("0.0.0.0", 8080))

    def on_log_message(self, message):
        if isinstance(message.value, Booked):
            self.total += message.value.cents
        elif isinstance(message.value, Charged):
            self.key = message.value.key
            self.link.record_route("all", self.key, self.total)
            for writer in self.writers if self.link.may_speak else ():
                writer.write(b"%d %d\\n" % (self.key, self.total))

    def on_demote(self, reason):
        for writer in self.writers:
            writer.close()

    async def serve(self, lines, writer):
        self.writers.add(writer)
        with contextlib.suppress(SequencerError, OSError), contextlib.closing(writer):
            while line := await lines.readline():
                key, cents = map(int, line.split())
                if key <= self.key:
                    writer.write(b"%d %d\\n" % (self.key, self.total))
                else:
                    await self.link.publish(Pay(key, cents))
        self.writers.discard(writer)
"""
_PROJECT = """[tool.sequencer.services]
ledger = {{ entrypoints = ["shop:Ledger"], version = {version} }}
fees = {{ entrypoints = ["shop:Fees"] }}
audit = {{ entrypoints = ["shop:Audit"] }}

[tool.sequencer.gateways.desk]
entrypoint = "shop:Desk"

[tool.sequencer.readers.report]
entrypoint = "shop:Report"
"""


@dataclass(frozen=True)
class Release:
    """One commit of the project.

    Attributes:
        surcharge: Cents that the ledger adds to each payment.
        is_express: Whether `Booked` has a further field and a further kind. The ledger then has version 2.
    """

    name: str
    surcharge: int = 0
    is_express: bool = False

    @property
    def image(self) -> str:
        """Name of its image."""
        return f"localhost/shop:{self.name}"

    def write(self, folder: Path) -> Path:
        """Write the project, and return its directory."""
        express = {"member": "EXPRESS = 2", "field": 'channel: str = ""', "sent": 'Kind.EXPRESS, "web"'}
        parts = express if self.is_express else {"member": "", "field": "", "sent": "Kind.PLAIN"}
        (project := folder / self.name).mkdir(exist_ok=True)
        (project / "shop.py").write_text(
            _SOURCE.format(name=self.name, surcharge=self.surcharge, **parts), "ascii"
        )
        (project / "pyproject.toml").write_text(_PROJECT.format(version=1 + self.is_express), "ascii")
        return project

    def manifests(self) -> str:
        """Return the resources of all programs."""
        canary = {"approval": "Automatic", "minMessages": 50, "minSeconds": 1}
        expected = [{"message": "Booked", "reason": "express payments"}] * self.is_express
        own: dict[str, dict[str, Any]] = {
            "ledger": {
                "version": 1 + self.is_express,
                "clientSchemas": [_PAY],
                "canary": canary | {"expected": expected},
            },
            "desk": {"kind": "Gateway", "network": {"port": 8080, "type": "NodePort"}},
            "report": {"kind": "Reader", "replicas": 1},
        }
        common = {
            "clusterRef": "main",
            "image": self.image,
            "resources": {"cpu": "100m", "memory": "256Mi"},
            "startsWith": {"services": list(SERVICES), "readers": ["report"]},
        }
        head = {"apiVersion": "sequencer.dev/v1alpha1", "kind": "StateMachineService"}
        specs = {
            name: common | {"entrypoints": [f"shop:{name.title()}"]} | own.get(name, {}) for name in PROGRAMS
        }
        items = [head | {"metadata": {"name": name}, "spec": spec} for name, spec in specs.items()]
        return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


class Application:
    """The application on a cluster.

    Attributes:
        paid: Cents of each payment that the client has seen decided.
        longest_wait_s: Longest time for one payment; the caller resets it.
    """

    def __init__(self, cluster: OperatedCluster, provider: Provider, folder: Path) -> None:
        self._cluster, self._provider, self._folder = cluster, provider, folder
        self._namespace = cluster.namespace
        self.paid: list[int] = []
        self.longest_wait_s = 0.0

    def build(self, release: Release, *, is_released: bool = False) -> None:
        """Load the image of a release onto all Kubernetes nodes, perhaps with the latest release of sequencer."""
        root = released_root() if is_released else None
        load_variant(self._provider, "sequencer-node", release.image, release.write(self._folder), root=root)

    def plan(self, release: Release, deployed: Release) -> dict[str, Any]:
        """Return the JSON of `sequencer plan`."""
        catalogue = self._folder / "catalogue.json"
        catalogue.write_text(run_plugin(self._namespace, "schema", "list", "--output=json"), "utf-8")
        words = [
            "plan",
            "--against",
            str(catalogue),
            "--deployed",
            str(deployed.write(self._folder)),
            "-o",
            "json",
        ]
        # No client reads this message.
        words += ["--accept", "Booked"]
        done = subprocess.run(
            [sys.executable, "-B", "-m", "sequencer.cli", *words],
            cwd=release.write(self._folder),
            capture_output=True,
            text=True,
            check=False,
        )
        if not done.stdout:
            raise ClusterError(f"sequencer plan: {done.stderr}")
        return dict(json.loads(done.stdout))

    def refusals(self, release: Release, storage: ObjectStorage) -> list[str]:
        """Return the codes of the breaks that `sequencer plan` finds with the live cluster and its backup."""
        storage.wait_for_log(self._namespace, "main", self._cluster.wait_until_all_agree())
        line = (
            f"kubectl sequencer connect -- {sys.executable} -B -m sequencer.cli plan -o json || test $? = 1"
        )
        said = run_line(self._namespace, line, release.write(self._folder))
        return [one["code"] for one in json.loads(said)["breaks"]]

    def apply(self, release: Release) -> dict[str, str]:
        """Apply all manifests, and wait until each resource is ready or stalled; return the reasons of the latter."""
        self._namespace.apply(release.manifests())
        stalled: dict[str, str] = {}

        def is_settled() -> bool:
            stalled.clear()
            for one in self._namespace.kubectl.get("sms", "--namespace", self._namespace.name)["items"]:
                status = one.get("status", {})
                true = {
                    it["type"]: it["reason"] for it in status.get("conditions", ()) if it["status"] == "True"
                }
                is_current = status.get("observedGeneration") == one["metadata"]["generation"]
                if not (is_current and true.keys() & {"Ready", "Stalled"}):
                    return False
                if "Stalled" in true:
                    stalled[one["metadata"]["name"]] = true["Stalled"]
            return True

        look = f"See `kubectl --namespace {self._namespace.name} describe sms`."
        until(f"release {release.name} has settled", is_settled, limit_s=STEP_S, look=look)
        return stalled

    def is_ready(self, *names: str) -> bool:
        """Return whether `kubectl wait` succeeds for some programs."""
        try:
            self._namespace.run(
                "wait", "--for=condition=Ready", "--timeout=10s", *(f"sms/{one}" for one in names)
            )
        except ClusterError:
            return False
        return True

    def pods(self, *names: str) -> dict[str, str]:
        """Return the images of the pods that are ready, by their uid, without extra pods."""
        selector = f"--selector=sequencer.dev/service in ({','.join(names)}),sequencer.dev/part=replica"
        return {
            one["metadata"]["uid"]: one["spec"]["containers"][0]["image"].partition("@")[0]
            for one in self._namespace.kubectl.get("pods", "--namespace", self._namespace.name, selector)[
                "items"
            ]
            if "-canary-" not in one["metadata"]["name"]
            and any(
                (it["type"], it["status"]) == ("Ready", "True") for it in one["status"].get("conditions", ())
            )
        }

    def active_version(self) -> int:
        """Return the version of the ledger that answers."""
        return int(Resource(self._namespace, "statemachineservice", "ledger").status()["active"]["version"])

    @contextlib.contextmanager
    def paying(self) -> Iterator[None]:
        """Pay through the gateway during the body. Each answer must have the right total."""
        port = self._namespace.run("get", "service", "desk-gateway", "--output=jsonpath={..nodePort}")
        address, ending = (self._provider.nodes()[0].address, int(port)), threading.Event()
        with ThreadPoolExecutor(1) as thread:
            client = thread.submit(self._pay, address, ending)
            try:
                yield
            finally:
                ending.set()
            client.result()

    def _pay(self, address: tuple[str, int], ending: threading.Event) -> None:
        asked_s, total = time.monotonic(), sum(self.paid)
        while time.monotonic() - asked_s < STEP_S:
            with (
                contextlib.suppress(OSError),
                socket.create_connection(address, _RESEND_S) as connection,
                connection.makefile("rb") as lines,
            ):
                while True:
                    key = len(self.paid) + 1
                    cents = 1 + key % 97
                    connection.sendall(b"%d %d\n" % (key, cents))
                    if (answer := next((one for one in lines if one.startswith(b"%d " % key)), None)) is None:
                        break
                    total += cents
                    assert int(answer.split()[1]) == total, f"the gateway has another total at {key}"
                    self.paid.append(cents)
                    self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - asked_s)
                    if ending.wait(_PAUSE_S):
                        return
                    asked_s = time.monotonic()
            time.sleep(0.005)
        raise ClusterError(f"Payment {len(self.paid) + 1} has no answer.")

    def check_books(self) -> None:
        """Check that each service has booked each payment once, and that the reader has passed them all."""

        async def read() -> list[Any]:
            async with self._cluster.client() as client:
                return [one async for one in client.subscribe(live=False, kinds=[FrameKind.OUTPUT])]

        outputs, total, expected = asyncio.run(read()), 0, []
        for key, cents in enumerate(self.paid, 1):
            expected.append((key, total := total + cents))
        assert {one.schema_id for one in outputs} == {_BOOKED, _CHARGED, _NOTED}, "the log has a notice"
        for schema in (_BOOKED, _CHARGED, _NOTED):
            fields = (msgspec.msgpack.decode(one.payload) for one in outputs if one.schema_id == schema)
            assert [(one["key"], one["total"]) for one in fields] == expected, f"schema {schema}"
        last = max(one.at for one in outputs if one.schema_id == _BOOKED)

        def has_read_all() -> bool:
            status = self._cluster.status(self._cluster.leader())
            readers = () if status is None else status.readers
            return any(one.cursor > last and one.state == "running" for one in readers)

        until("the reader has passed all outputs", has_read_all, limit_s=STEP_S, look="See its pod.")
