"""`sequencer dev --example exchange` as a new user runs it: pages, tokens, console, killed processes, Ctrl-C.

Input: the command, one client, a page in a browser, and QuickFIX/J, which validates each message with its
standard dictionaries. Everything is real. The command starts nodes, services, gateways and trading accounts
once for all tests.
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
from exchange.fix.messages import ListSymbol
from exchange.messages import CASH, BookDepth, Deposit, Depth, Kind, NewOrder, OpenInstrument, Side
from exchange.serve import state_at
from exchange.wire import publish
from exchange.ws.client import WsClient
from exchange.ws.direct import LogClient
from exchange.ws.load import WsLoad
from playwright.async_api import Page, expect
from sequencer.cli.exits import ExitCode
from sequencer.client import Client
from support.console import check_page
from support.exchange.browser import chromium_running, log_in, shot, wait_for_answer
from support.exchange.processes import until
from support.fix.quickfix import Initiator, Session, Terms
from support.fix.wire import timestamp
from support.processes.dev_cluster import WAIT_S, wait_for


class Served:
    """The running command, and its output.

    Attributes:
        directory: Directory of the exchange.
        said: The JSON object that the command prints when everything is ready.
        errors: File with its standard error.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        command = [sys.executable, "-m", "sequencer.cli", "dev", "--example", "exchange"]
        self.errors = directory.with_suffix(".errors")
        with self.errors.open("wb") as errors:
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
        pid = self.said["pids"][name]
        parent = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1]
        children = Path(f"/proc/{parent}/task/{parent}/children")
        before = set(children.read_text().split())
        os.kill(pid, signal.SIGKILL)
        wait_for(lambda: set(children.read_text().split()) - before or None, f"the restart of {name}")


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
    await wait_for_answer(page, "accepted", "buy", 1, price)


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


def test_the_console_finds_an_order_its_trade_and_the_book_before_it(served: Served) -> None:
    async def trade() -> int:
        # The automatic accounts do not trade this instrument.
        async with (
            Client.from_directory(served.directory) as client,
            await client.open_session("abc") as session,
        ):
            for command in (
                OpenInstrument(7, "ABC", 1000),
                Deposit(77, 7, 50),
                Deposit(78, CASH, 10_000),
                NewOrder(77, 1, 7, Side.SELL, Kind.LIMIT, 12, 431, 1),
            ):
                await publish(session, command)
            position = await publish(session, NewOrder(78, 1, 7, Side.BUY, Kind.LIMIT, 5, 440, 1))
            await client.query("matching", BookDepth(7, 1), Depth)
            return position

    async def story() -> None:
        position = await trade()
        async with chromium.page(served.said["console"]) as page:
            gateways = page.get_by_role("row").filter(
                has=page.get_by_role("cell", name="gateway", exact=True)
            )
            await expect(gateways.locator(".badge")).to_have_text(["up", "up"])
            await page.get_by_role("link", name="NewOrder").first.click()
            # The live view has only the newest orders, and the automatic accounts go on trading.
            await page.get_by_label("Since").fill(str(position))
            await page.get_by_role("button", name="Search", exact=True).click()
            await expect(page.get_by_role("heading", name="Oldest first")).to_be_visible()
            await (
                page.get_by_role("listitem")
                .filter(has_text="account=78")
                .get_by_role("link", name="78", exact=True)
                .click()
            )
            await expect(page.get_by_role("list", name="Messages").get_by_role("listitem")).to_have_count(1)
            await page.get_by_role("link", name="NewOrder").click()

            hops = page.get_by_role("list", name="Causes and effects").get_by_role("listitem")
            await expect(hops.filter(has_text="why=TRADED").filter(has_text="last_price=431")).to_have_count(
                2
            )
            await check_page(page, "console-why")
            await hops.get_by_role("link", name="State of matching").click()

            level = page.get_by_role("row").filter(has_text="books / 7 / asks / levels / -431 / quantity")
            await expect(level.get_by_role("cell")).to_have_text(["12", "7"])
            await level.get_by_role("link").click()
            await (
                page.get_by_role("navigation", name="Path").get_by_role("link", name="7", exact=True).click()
            )
            await expect(page.get_by_role("list", name="State")).to_contain_text("431: {quantity: 12,")
            await expect(page.get_by_text("match the log")).to_be_visible()
            await shot(page, "console-book")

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
    assert "node 1" in served.errors.read_text(encoding="utf-8")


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


def request(kind: str, client_id: str, fields: str, side: int = 1) -> str:
    """Return a request for the symbol XYZ that is valid in all versions."""
    return f"35={kind}|11={client_id}|{'' if kind == 'F' else '21=1|'}55=XYZ|54={side}|60={timestamp()}|{fields}|"


def expect_answers(session: Session, requests: list[str], *expected: str) -> None:
    """Send requests, and compare the next messages that QuickFIX/J has validated with some of their fields."""
    session.send(*requests)
    session.wait(lambda: len(session.delivered) >= len(expected), f"the answers {expected}")
    for fields in expected:
        answer, wanted = session.delivered.pop(0), [field.split("=") for field in fields.split("|")]
        assert [[tag, answer.get(int(tag))] for tag, _ in wanted] == wanted, answer


def test_quickfix_trades_in_three_versions_and_through_a_kill(served: Served, tmp_path: Path) -> None:
    async def open_instrument() -> None:
        # The automatic accounts do not trade this one.
        async with (
            Client.from_directory(served.directory) as client,
            await client.open_session("xyz") as session,
        ):
            for command in (
                OpenInstrument(2, "XYZ", 1000),
                ListSymbol(2, "XYZ"),
                Deposit(3, 2, 99),
                Deposit(4, 2, 99),
            ):
                await publish(session, command)

    asyncio.run(open_instrument())
    fix = served.said["fix"]
    terms = [Terms(one["comp_id"], one["version"], fix["comp_id"]) for one in fix["counterparties"].values()]
    with Initiator(tmp_path, fix["ports"], terms) as initiator:
        v44, v42, v50 = sessions = [initiator[one.comp_id] for one in terms]
        for session in sessions:
            session.log_on()
        for buyer, seller, ids in (v44, v42, "ABCDEFGH"), (v42, v50, "IJKLMNOP"), (v50, v42, "QRSTUVWX"):
            a, b, c, d, e, f, g, h = ids
            part, fill = ("1", "2") if buyer is v42 else ("F", "F")
            expect_answers(
                buyer, [request("D", a, "38=10|40=2|44=10.25")], f"11={a}|150=0|39=0|14=0|151=10|44=10.25"
            )
            expect_answers(
                buyer,
                [request("G", b, f"41={a}|38=12|40=2|44=10.26")],
                f"11={b}|41={a}|150=5|39={5 if buyer is v42 else 0}|151=12|44=10.26",
            )
            expect_answers(
                seller, [request("D", a, "38=4|40=1", side=2)], "150=0", "39=2|32=4|31=10.26|151=0"
            )
            expect_answers(buyer, [], f"11={b}|150={part}|39=1|32=4|31=10.26|14=4|151=8|6=10.26")
            expect_answers(
                buyer,
                [
                    request("D", b, "97=Y|38=10|40=2|44=10.25"),
                    request("D", c, "38=1|40=2|44=10.255"),
                    request("D", d, "38=1.5|40=2|44=10"),
                    request("F", e, "41=unknown|38=1"),
                    request("G", f, f"41={b}|38=12|40=2|44=0.001"),
                    request("F", g, f"41={b}|38=12"),
                ],
                f"11={b}|150=8|39=1|103=6|14=4",
                f"11={c}|150=8|39=8|37=NONE",
                f"11={d}|150=8|39=8|103={0 if buyer is v42 else 13}",
                f"35=9|11={e}|39=8|434=1|102=1",
                f"35=9|11={f}|41={b}|39=1|434=2|102={2 if buyer is v42 else 99}",
                f"11={g}|41={b}|150=4|39=4|14=4|151=0",
            )
            expect_answers(buyer, [request("D", h, "38=1|40=2|44=10")], f"11={h}|150=0")
            expect_answers(
                seller, [request("D", h, "38=3|40=2|44=10|59=3", side=2)], "150=0", "39=1", "150=4|14=1"
            )
            expect_answers(buyer, [], f"11={h}|150={fill}|39=2|151=0")

        # Both orders are of account 3, but only one counterparty has cancel on disconnect.
        for session in v44, v50:
            expect_answers(session, [request("D", "rests", "38=1|40=2|44=1")], "150=0")
        v50.log_out()
        for name in "east", "west":
            served.kill(f"FIX gateway {name}")
        wait_for(lambda: asyncio.run(bids_of(served, 2)) == [(100, 1)] or None, "the cancel on disconnect")
        v50.log_on()
        expect_answers(v50, [], "11=rests|150=4|39=4")
        expect_answers(v44, [request("F", "last", "41=rests|38=1")], "11=last|41=rests|150=4")
        assert not [it for session in sessions for it in session.of("out") if b"\x0135=3\x01" in it.data]


async def bids_of(served: Served, instrument: int) -> list[tuple[int, int]]:
    async with Client.from_directory(served.directory) as client:
        return (await client.query("matching", BookDepth(instrument, 10), Depth)).value.bids
