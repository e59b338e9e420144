"""`sequencer dev --example exchange` as a new user runs it: pages, tokens, killed processes, Ctrl-C.

Input: the command, one client, and a page in a browser. Everything is real. The command starts nodes, services,
gateways and trading accounts once for all tests.
"""

import asyncio
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from exchange.serve import state_at
from exchange.ws.client import WsClient
from exchange.ws.direct import LogClient
from exchange.ws.load import WsLoad
from playwright.async_api import Page, expect
from sequencer.cli.exits import ExitCode
from sequencer.client import Client
from support.exchange.browser import chromium_running, log_in, shot
from support.exchange.processes import until
from support.processes.dev_cluster import WAIT_S, wait_for


class Served:
    """The running command, and its output.

    Attributes:
        directory: Directory of the exchange.
        said: The JSON object that the command prints when everything is ready.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        command = [sys.executable, "-m", "sequencer.cli", "dev", "--example", "exchange"]
        self._errors = directory.with_suffix(".errors")
        with self._errors.open("wb") as errors:
            self.process = subprocess.Popen(
                [*command, "--dir", str(directory), "-o", "json"],
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
            )
        assert self.process.stdout is not None
        self.said: dict[str, Any] = json.loads(self.process.stdout.readline() or "{}")

    @property
    def ports(self) -> list[int]:
        """Return the ports of the gateways."""
        return [int(page.rstrip("/").rpartition(":")[2]) for page in self.said["pages"]]

    def acting(self) -> int:
        """Return the number of the active gateway, once the other one is warm."""

        def look() -> int | None:
            states = [state_at(port) for port in self.ports]
            return states.index("active") if sorted(map(str, states)) == ["active", "warm"] else None

        return wait_for(look, "one active and one warm gateway")

    def kill(self, name: str) -> None:
        """Kill a process that was not killed before, and wait until the command has restarted it."""
        os.kill(self.said["pids"][name], signal.SIGKILL)
        wait_for(
            lambda: (
                True if f"Restarted {name} as process" in self._errors.read_text(encoding="utf-8") else None
            ),
            f"the restart of {name}",
        )


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    """Run the command."""
    one = Served(tmp_path_factory.mktemp("served") / "exchange")
    try:
        yield one
    finally:
        if one.process.poll() is None:
            one.process.send_signal(signal.SIGINT)
        code = one.process.wait(WAIT_S)
        if one.process.stdout is not None:
            one.process.stdout.close()
    assert code == ExitCode.OK


async def order(page: Page, price: int) -> None:
    """Send an order that rests in the book, and wait for its decision."""
    await page.locator("#price").fill(str(price))
    await page.locator("#price").press("Enter")
    await expect(page.locator("#answer")).to_have_text(f"Buy 1 at {price}: accepted")


def test_the_page_goes_on_at_the_other_gateway_when_its_own_is_killed(served: Served) -> None:
    before = served.acting()

    async def story() -> None:
        async with chromium.page(served.ports[before]) as page:
            await log_in(page, served.said["tokens"][0])
            await expect(page.locator("#trades tbody tr")).not_to_have_count(0)
            await order(page, 70)
            await asyncio.to_thread(served.kill, f"gateway {('east', 'west')[before]}")
            await order(page, 71)
            await expect(page.locator("#gateway")).to_contain_text(str(served.ports[1 - before]))
            await expect(page.locator("#orders tbody tr")).to_have_count(2)
            await shot(page, "served")

    with chromium_running() as chromium:
        chromium.run(story())


def test_a_client_trades_on_whatever_is_killed(served: Served) -> None:
    async def story() -> None:
        urls = [page.replace("http", "ws") + "ws" for page in served.said["pages"]]
        async with WsClient(urls, served.said["tokens"][1]) as client:
            await client.subscribe(1)
            for number, name in enumerate(("node 1", "replica 0 of risk", "replica 1 of matching")):
                await asyncio.to_thread(served.kill, name)
                assert (await client.new(1, "buy", 1, 80 + number)).event == "accepted"

    asyncio.run(story())


def test_who_trades_without_a_gateway_is_decided_alike(served: Served) -> None:
    """`bench/gateway.py trip` sends the same orders with and without a gateway; here both use one account."""

    async def story() -> None:
        urls = [page.replace("http", "ws") + "ws" for page in served.said["pages"]]
        async with (
            WsClient(urls, served.said["tokens"][1]) as through,
            Client.from_directory(served.directory) as client,
            await client.open_session("trader") as session,
        ):
            first = (await through.new(1, "buy", 1, 60)).order + 1
            async with LogClient(client, session, account=4, next_key=first) as direct:
                load = WsLoad(direct, 1)
                await load.run(rate=200, seconds=0.5, stopping=asyncio.Event())
                keys = range(first, direct.next_key)
            assert load.decided == len(keys) >= 100
            await until(lambda: set(keys) <= through.decisions.keys(), "its account hears of them", through)

    asyncio.run(story())
