"""A service of a user. Each version charges another amount, so a balance shows which code has answered."""

import asyncio
import os
import secrets
import tempfile
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import groupby, pairwise
from pathlib import Path
from typing import Any

from support.operator.bank_code import EXPECTED, OPENING, POISON, SPEC, Paid, Pay, write_bank

from e2e.canaries import STEP_S, canary_of, wait
from e2e.cluster import Provider
from e2e.faulty_nodes import released_root
from e2e.images import image_named
from e2e.images.variants import load_variant
from e2e.operated_cluster import OperatedCluster, Resource

CODE: Mapping[int, Mapping[str, Any]] = {
    1: {},
    2: {"surcharge": 1},
    3: {"fee": 20},
    4: {"surcharge": 300},
    5: {"is_faulty": True},
    6: {"is_faulty": True, "surcharge": 1},
}
"""Arguments of `write_bank` for the image of each version."""
CENTS = 1000
_PAUSE_S = 0.02
TURNS_MAX = 50_000_000
"""Largest cost of a slow payment: about a second."""
SMALL = {"resources": {"cpu": "200m", "memory": "256Mi"}}
GATEWAY = {
    "clusterRef": "main",
    "kind": "Gateway",
    "image": image_named("sequencer-exchange").reference,
    "entrypoints": ["exchange.ws.gateway:WsGateway"],
    "config": 'host = "0.0.0.0"\nport = 8080\ntokens = {}\n',
}
"""Spec of a gateway that listens on port 8080, and admits nobody."""


def load_banks(provider: Provider, *versions: int, is_released: bool = False) -> None:
    """Load the images of some versions onto all Kubernetes nodes; `is_released` selects the latest release."""
    for version in versions:
        with tempfile.TemporaryDirectory() as folder:
            code = write_bank(Path(folder), **CODE[version])
            # Tests that run side by side load the same tags, which must then have the same digests.
            for path in (code, *code.rglob("*")):
                os.utime(path, (0, 0))
            root = released_root() if is_released else None
            load_variant(
                provider, "sequencer-node", bank_image(version, is_released=is_released), code, root=root
            )


def bank_image(version: int, *, is_released: bool = False) -> str:
    """Return the name of the image of a version."""
    return f"localhost/bank:{version}" + "-released" * is_released


def cost(version: int, cents: int = CENTS) -> int:
    """Return what a version takes from the balance for one payment."""
    return int(cents + CODE[version].get("surcharge", 0) + CODE[version].get("fee", 0))


class Bank:
    """The service, and the balance that it must have."""

    def __init__(self, cluster: OperatedCluster, balance: int = OPENING) -> None:
        self.cluster, self.balance = cluster, balance
        self.resource = Resource(cluster.namespace, "statemachineservice", "bank")

    def apply(self, version: int, *, is_released: bool = False, **canary: object) -> None:
        """Apply the manifest of a version, with some fields of `spec.canary`."""
        lenient = {"minMessages": 0, "minSeconds": 1, "approval": "Automatic", "expected": EXPECTED}
        code = {
            "image": bank_image(version, is_released=is_released),
            "version": version,
            "canary": lenient | canary,
        }
        self.resource.apply(SPEC | SMALL | code)

    def reaches(self, phase: str) -> None:
        """Wait for a phase of the version in the resource."""
        wait(self.resource, phase, lambda: canary_of(self.resource).get("phase") == phase)

    def answers(self, version: int, *, is_released: bool = False) -> None:
        """Wait until only the image of one version runs, and check a payment against the rules of that version."""
        self.runs(version, is_released=is_released)
        self.balance -= cost(version)
        assert asyncio.run(self.pay()) == self.balance

    def runs(self, version: int, *, is_released: bool = False) -> None:
        """Wait until only the image of one version runs."""

        def look() -> bool:
            status, pods = self.resource.status(), self.pods()
            images = [one["image"].partition("@")[0] for pod in pods for one in pod["containers"]]
            is_active = status.get("active", {}).get("version") == version and status["phase"] == "Ready"
            return is_active and images == [bank_image(version, is_released=is_released)] * 2

        wait(self.resource, f"only version {version} runs, and answers", look)

    @contextmanager
    def paying(self, *versions: int) -> Iterator[None]:
        """Call the bank again and again during the body, in one session.

        No call may fail, and each must be booked once, by these versions in this order.
        """
        ending = threading.Event()

        async def call() -> list[int]:
            balances = [self.balance]
            async with self.cluster.client() as client:
                session = await client.open_session(_session())
                while not ending.is_set():
                    await asyncio.sleep(_PAUSE_S)
                    balances.append((await session.call("bank", Pay(CENTS), Paid, timeout_s=STEP_S)).balance)
            return balances

        with ThreadPoolExecutor(1) as thread:
            calling = thread.submit(asyncio.run, call())
            try:
                yield
            finally:
                ending.set()
            balances = calling.result()
        costs = [paid for paid, _ in groupby(before - after for before, after in pairwise(balances))]
        assert costs == [cost(version) for version in versions]
        self.balance = balances[-1]

    def halt(self) -> str:
        """Send the payment at which faulty code raises, and return the message of the condition that reports it."""

        async def publish() -> None:
            async with self.cluster.client() as client:
                await (await client.open_session(_session())).publish(Pay(POISON))

        asyncio.run(publish())
        wait(self.resource, "the halt", lambda: self.resource.condition("Ready").get("reason") == "Stopped")
        return self.resource.condition("Ready")["message"]

    def slow_down(self) -> str:
        """Make payments slower step by step until `kubectl get sms` names a handler, and return its line."""

        def line() -> str:
            return self.cluster.namespace.run("get", "sms", "bank", "--no-headers")

        async def publish() -> str:
            async with self.cluster.client() as client, asyncio.timeout(STEP_S):
                session = await client.open_session(_session())
                turns = 1_000_000
                while "(" not in (shown := await asyncio.to_thread(line)):
                    # The last steps take longer than the round that sends them, so the service falls behind.
                    await session.publish(Pay(-turns))
                    turns = min(2 * turns, TURNS_MAX)
                    await asyncio.sleep(0.3)
                return shown

        return asyncio.run(publish())

    def pods(self) -> list[dict[str, Any]]:
        """Return the specs of the pods of all versions."""
        namespace = self.cluster.namespace
        found = namespace.kubectl.get(
            "pods", "--namespace", namespace.name, "-l", "sequencer.dev/service=bank"
        )
        return [one["spec"] for one in found["items"]]

    async def pay(self) -> int:
        """Pay once, and return the new balance."""
        async with self.cluster.client() as client:
            session = await client.open_session(_session())
            return (await session.call("bank", Pay(CENTS), Paid, timeout_s=STEP_S)).balance


def _session() -> str:
    return f"pay-{secrets.token_hex(4)}"
