"""The console of `sequencer dev`: in Chromium, and request by request beside the commands that print the same values.

Everything is real. One cluster serves all tests but those for an empty cluster and a new project; the last tests halt
and switch its service.
Each page is checked with axe, in both colour schemes and at two widths. PAGE_SCREENSHOTS gets the pictures.
"""

import asyncio
import http.server
import json
import os
import re
import shlex
import signal
import sys
import threading
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import urlencode

import pytest
from playwright.async_api import expect
from sequencer._project import ServiceEntry
from sequencer.admin import Admin, Connection
from sequencer.canary import Gates
from sequencer.cli.web import messages, past_state
from sequencer.client import Client
from support import expected
from support.console import Console, check_page, serving, started
from support.exchange.browser import chromium_running
from support.machines.wallets import Paid, Pay, Way
from support.processes.dev_cluster import WAIT_S, running, sequencer_here, wait_for
from support.processes.program import Program
from support.processes.services import TESTS

CODE = "support.machines.wallets"
HOSTILE = (
    '<img src=x onerror="document.title=1337"></code><script>document.title=1337</script>`{{7*7}}`\u202e&lt;'
)
SHOWN = HOSTILE.replace("\u202e", "\\u202e")
BIG = 2**63 - 25
MANY = 250


@pytest.fixture(scope="module")
def chromium():
    with chromium_running() as one:
        yield one


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(TESTS))
        patch.chdir(tmp_path_factory.mktemp("console"))
        with running(
            Path("cluster").absolute(), f"{CODE}:Wallets", "--replicas=1", "--client-schema=901"
        ) as dev:
            dev.event("serving")
            pay(dev, *(Pay(number, f"w{number % 120:03}", 1) for number in range(MANY)))
            pay(dev, Pay(1, HOSTILE, 5), Pay(BIG - 1, "ann", 1))
            pay(dev, Pay(BIG, "ann", BIG - 1, Way.CARD))
            yield dev


@pytest.fixture
def console(dev):
    return Console(dev.console)


def pay(dev, *payments):
    async def send():
        async with (
            Client.from_directory(dev.directory) as client,
            await client.open_session("till") as session,
        ):
            return await asyncio.gather(*(session.call("wallets", one, Paid) for one in payments))

    return asyncio.run(send())


def frames(dev, *options):
    done = dev.run_here("subscribe", "--no-follow", "-o", "json", *options)
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def position_of(dev, number):
    return frames(dev, "--class", "Pay", "--where", f"id={number}")[-1]["position"]


async def expect_text(locator):
    """Wait for an element, and compare its text with the recorded one."""
    await expect(locator).to_be_visible()
    expected.expect(await locator.inner_text())


def test_a_request_without_the_token_or_for_another_origin_gets_nothing(console):
    own, target = {"Authorization": f"Bearer {console.token}"}, "/parts/search?from=0"
    assert "w007" in console.send(target, own)[2]
    for headers, status in (
        ({}, 200),
        ({"Authorization": "Bearer "}, 401),
        ({"Authorization": f"Bearer {console.token[:-1]}"}, 401),
        ({"Authorization": "Bearer \xe4"}, 401),
        (own | {"Host": f"bank.example:{console.port}"}, 403),
        (own | {"Host": f"127.0.0.1.bank.example:{console.port}"}, 403),
        (own | {"Origin": f"http://127.0.0.1:{console.port + 1}"}, 403),
        (own | {"Origin": "null"}, 403),
    ):
        found, answer, body = console.send(target, headers)
        assert (found, "w007" in body, "Access-Control-Allow-Origin" in answer) == (status, False, False), (
            headers
        )
    assert [console.send(target, own, method)[0] for method in ("POST", "OPTIONS")] == [501, 501]


def test_a_page_of_another_origin_reads_nothing_and_a_link_needs_the_token(console, chromium):
    class Other(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            seen.append(str(self.headers))
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(f'<iframe src="{origin}/messages?from=0"></iframe>'.encode())

    async def story():
        async with chromium.page(f"{origin}/messages?from=0") as page:
            await expect_text(page.get_by_role("alert"))
            await page.goto(console.url)
            await expect_text(page.get_by_role("heading", level=1))
            await page.goto(f"{origin}/messages?from=0")
            await expect(page.get_by_text("wallet=w007").first).to_be_visible()
            assert console.token not in page.url

            await page.goto(f"http://127.0.0.1:{other.server_port}/")
            read = "([url, init]) => fetch(url, init).then((it) => it.text(), () => 'refused')"
            for init in (
                {"credentials": "include"},
                {"headers": {"Authorization": f"Bearer {console.token}"}},
            ):
                assert await page.evaluate(read, [f"{origin}/parts/search?from=0", init]) == "refused"
            assert not page.frames[1].url.startswith(origin)

    origin, seen = f"http://127.0.0.1:{console.port}", []
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Other) as other:
        threading.Thread(target=other.serve_forever, daemon=True).start()
        try:
            chromium.run(story())
        finally:
            other.shutdown()
    assert seen and console.token not in "".join(seen)


def test_hostile_text_stays_text_and_large_ids_stay_exact(dev, console, chromium):
    async def story():
        async with chromium.page(console.at("/messages?class=Pay")) as page:
            requested = []
            page.on("request", lambda request: requested.append(request.url))
            await page.get_by_role("link", name=str(BIG), exact=True).click()
            rows = page.get_by_role("list", name="Messages").get_by_role("listitem")
            await expect(rows).to_have_count(1)
            await expect(rows).to_contain_text(f"id={BIG}wallet=anncents={BIG - 1}way=CARD")
            await check_page(page, "messages")
            await rows.get_by_role("link", name="Pay").click()
            await expect(page.get_by_text(f"balance={BIG}")).to_be_visible()
            await page.locator('a[href^="/state?service=wallets"]').click()
            change = page.get_by_role("row").filter(has_text="balances / ann")
            await expect(change.get_by_role("cell")).to_have_text(["1", str(BIG)])

            await page.locator('h2 + a[href^="/state?"]').click()
            await page.get_by_label("wallet", exact=True).fill(HOSTILE)
            await page.keyboard.press("Enter")
            await expect(page.get_by_role("list", name="Answer")).to_contain_text("cents: 5")
            await check_page(page, "state")
            at, search = position_of(dev, 1), urlencode({"where": f"wallet={HOSTILE}", "from": 0})
            for target in (
                f"/messages?{search}",
                f"/messages/{at}",
                f"/state?service=wallets&at={at}",
                f"/messages?{urlencode({'class': HOSTILE})}",
            ):
                await page.goto(console.at(target))
                await expect(page.locator("main")).to_contain_text(SHOWN[:58])
                await expect(page.locator(".loading")).to_have_count(0)
                await expect(page.locator("main :is(img, script)")).to_have_count(0)
                assert "\u202e" not in await page.locator("main").inner_text()
            assert all(one.startswith(f"http://127.0.0.1:{console.port}/") for one in requested)

    chromium.run(story())


def test_the_keyboard_reaches_a_message_that_arrives_live(dev, console, chromium):
    async def story():
        async with chromium.page(console.url) as page:
            await expect(page.get_by_role("row").filter(has_text="wallets")).to_contain_text("up")
            await expect(page.get_by_role("listitem").filter(has_text="Pay")).to_contain_text(
                "clients →wallets"
            )
            await check_page(page, "overview")
            await tab_to(page, "Messages")
            await page.get_by_label("Field").press_sequentially("wallet=zoe\n")
            await expect(page.locator("[data-live] .empty")).to_contain_text("UTC")
            await asyncio.to_thread(pay, dev, Pay(777, "zoe", 3))
            await expect(page.get_by_role("link", name="Paid")).to_be_visible()
            await tab_to(page, "Paid")
            await expect(page.get_by_role("heading", level=1)).to_have_text("Paid")

    async def tab_to(page, text):
        for _ in range(40):
            await page.keyboard.press("Tab")
            if await page.evaluate("document.activeElement.textContent") == text:
                async with page.expect_navigation():
                    return await page.keyboard.press("Enter")
        raise AssertionError(f"Tab does not reach {text}")

    chromium.run(story())


def test_a_search_says_which_moment_a_time_of_day_means(console, chromium):
    async def story():
        async with chromium.page(console.at("/messages?class=Balance")) as page:
            # This is the local time of a user who is an hour ahead of UTC.
            now = datetime.now(UTC).replace(second=0, microsecond=0)
            local = now + timedelta(hours=1)
            for text, taken in ((f"{local:%H:%M}", local - timedelta(days=1)), (f"{local:%H:%M}+01:00", now)):
                await page.get_by_label("Since").fill(text)
                await page.keyboard.press("Enter")
                await expect(page.locator("#moment time")).to_have_text(f"{taken:%Y-%m-%d %H:%M:%S}")
                is_warned = taken != now and taken.date() < datetime.now(UTC).date()
                await expect(page.locator("#moment.warning")).to_have_count(int(is_warned))
                if is_warned:
                    await check_page(page, "yesterday")

    chromium.run(story())


def test_a_search_finds_what_subscribe_prints_within_its_budget(dev, console, monkeypatch):
    def whole(console, query):
        found, further = console.search(query)
        sizes = [len(found)]
        while further:
            more, further = console.search(further)
            found += more
            sizes.append(len(more))
        return found, sizes

    paid = frames(dev, "--class", "Paid")
    found, sizes = whole(console, "from=0&class=Paid")
    assert (found, sizes[:2]) == ([one["position"] for one in paid], [100, 100])
    since = dev.run_here("subscribe", "--from", str(paid[-2]["position"]), "-n", "1").stdout.split()[1]
    for query, options in (
        ({"from": 0, "where": "wallet=w007"}, ("--where", "wallet=w007")),
        ({"from": 0, "where": ["wallet=ann", "way=CARD"]}, ("--where", "wallet=ann", "--where", "way=2")),
        (
            {"since": since, "service": "wallets"},
            ("--since", since, "--service", "wallets", "--kind", "output"),
        ),
    ):
        printed = [one["position"] for one in frames(dev, *options)]
        assert whole(console, urlencode(query, doseq=True))[0] == printed != []
    target = "/parts/search?from=0&where=walet%3Dann"
    note, *_, last = console.texts(target, "p")
    expected.expect(f"{note}\n{last}")
    *_, first, _, node = re.findall(r"\d+", last)
    assert ("walet" in note, first, int(node)) == (True, "0", min(set(dev.pids) - {dev.leader()}))

    monkeypatch.setattr(messages, "ROWS_MAX", 7)
    with serving(Connection.from_directory(dev.directory)) as limited:
        assert whole(limited, "from=0&class=Paid")[0] == found
        expected.expect(limited.texts("/parts/live?next=0", "li", "gap")[-1])


def test_bad_input_gets_a_sentence(dev, console):
    for target, status, value in (
        ("/nothing", 404, ""),
        ("/messages?from=-1", 400, "-1"),
        ("/parts/search?since=yesterday", 400, "yesterday"),
        ("/parts/search?from=0&where=ann", 400, "FIELD=VALUE"),
        ("/messages/9", 409, " 9"),
        (f"/messages/{'9' * 19}", 409, ""),
        ("/messages/0?cluster=0123abcd", 409, "0123abcd"),
        ("/parts/state?service=other&at=0", 409, "other=MODULE:CLASS"),
    ):
        (notice,) = console.texts(target, "div", "notice failed", status)
        expected.expect(notice)
        assert value in notice, target
    refused = dev.run("console", "--port", str(console.port))
    assert (refused.returncode != 0, "--port" in refused.stderr) == (True, True)


def expect_difference(console, target, position):
    (notice,) = console.texts(target, "div", "notice failed")
    expected.expect(notice)
    assert re.findall(r"\d+", notice)[-1] == str(position)


def test_a_past_state_is_that_of_replay_and_nothing_is_written(dev, console):
    def written():
        return [one["position"] for one in frames(dev) if one["kind"] not in ("tick", "progress")]

    at, before = position_of(dev, BIG), written()
    moment = f"service=wallets&at={at}"
    shown = dev.ask_here("replay", f"{CODE}:Wallets", "--to", str(at), "--show")["state"]["Wallets"]
    table = console.text(f"/parts/state?{moment}&path=Wallets&path=balances&key=w1")
    assert " ".join(f"{key} : {cents}" for key, cents in shown["balances"].items() if key >= "w1") in table
    (proof,) = console.texts(f"/parts/state?{moment}", "div", "notice ok")
    expected.expect(proof)
    assert re.findall(r"\d+", proof)[-1] == str(MANY + 2)
    assert '["w007",7] : 1 ["w007",127] : 1' in console.text(
        f"/parts/state?{moment}&path=Wallets&path=payments&key=w007"
    )
    expected.expect(console.text(f"/parts/state?{moment}&path=Wallets&path=recent&key=x", 409))
    ask = f"/parts/answer?{moment}&query=GetBalance"
    assert "cents : 1 " in console.text(f"{ask}&field.wallet=ann")
    assert "KeyError" in console.text(f"{ask}&field.wallet=123", 409)
    assert "wallet" in console.text(ask, 409)
    for part in (
        "problems",
        "programs",
        "flows",
        "backup",
        "secondary",
        "live",
        "releases",
        f"changes?{moment}",
    ):
        console.html(f"/parts/{part}")
    assert written() == before

    command = [
        sys.executable,
        "-m",
        "sequencer.cli",
        "console",
        f"wallets={CODE}:Dearer",
        "--dir",
        dev.directory,
    ]
    with started(command) as other:
        first = frames(dev, "--class", "Paid", "-n", "1")[0]["position"]
        expect_difference(other, f"/parts/state?{moment}", first)
        # No output lies in front of the first input, so only its own can refute the code.
        changes = (
            f"/parts/changes?service=wallets&at={frames(dev, '--class', 'Pay', '-n', '1')[0]['position']}"
        )
        expect_difference(other, changes, first)
        assert "notice" not in console.html(changes)


def test_one_limited_process_has_the_past_state(dev, monkeypatch):
    def children():
        pids = " ".join(one.read_text() for one in Path("/proc/self/task").glob("*/children")).split()
        return [int(pid) for pid in pids if b"replaying" in Path(f"/proc/{pid}/cmdline").read_bytes()]

    first, second = (f"/parts/state?service=wallets&at={position_of(dev, one)}" for one in (5, 6))
    code = {"wallets": ServiceEntry(name="wallets", entrypoints=(f"{CODE}:Wallets",))}
    with serving(Connection.from_directory(dev.directory), code) as console:
        console.html(first)
        (before,) = children()
        console.html(second)
        (child,) = set(children()) - {before}
        assert children() == [child]
        limits = Path(f"/proc/{child}/limits").read_text().splitlines()
        assert not [
            line for line in limits if line.startswith(("Max data", "Max cpu")) and "unlimited" in line
        ]
        os.kill(child, signal.SIGSTOP)
        with monkeypatch.context() as patch:
            patch.setattr(past_state, "ANSWER_S", 0.1)
            expected.expect(console.text(second, 409))
        expected.expect(console.texts(second, "h2")[0])
    assert not children()


def test_an_empty_cluster_says_so_and_a_stopped_one_too(tmp_path, chromium):
    async def story():
        for target, empty in (
            ("/", '[data-load="/parts/programs"] .empty'),
            ("/messages", '[data-live] .empty:has-text("UTC")'),
            ("/state", ".empty"),
            ("/releases", ".empty"),
        ):
            async with chromium.page(console.at(target)) as page:
                await expect_text(page.locator(empty).first)
                await check_page(page, f"empty-{target[1:]}")
        async with chromium.page(console.url) as page:
            problems = page.locator('[data-load="/parts/problems"]')
            troubles = problems.locator(".badge:not(.ok)")
            await expect(problems.locator(".badge").first).to_be_visible()
            await expect(troubles).to_have_count(0)
            expected.expect(healthy := await problems.get_by_role("heading").inner_text())
            os.kill(dev.pids[1], signal.SIGSTOP)
            try:
                await expect(page.locator(".late", has_text=healthy)).to_be_visible()
                await expect(troubles.first).to_be_visible()
                await expect_text(problems.get_by_role("heading"))
            finally:
                os.kill(dev.pids[1], signal.SIGCONT)
            assert await asyncio.to_thread(dev.stop) == 0
            # The script copies this notice from the frame of the page.
            silence = await page.evaluate("document.getElementById('no-answer').content.textContent")
            expected.expect(silence)
            await expect(problems).to_have_text(silence)

    with running(tmp_path / "cluster", "--nodes", "1") as dev:
        dev.event("leader")
        console = Console(dev.console)
        chromium.run(story())


def test_a_new_project_refuses_the_body_that_its_docs_page_prefills(tmp_path, chromium, monkeypatch):
    async def story():
        async with chromium.page(f"{url}/docs") as page:
            await page.fill("#token", "ann")
            for path, answer in (("/transfers", r"^402 "), ("/balance", r"^200 .*\b10000\b")):
                form = page.locator("form", has=page.get_by_role("heading", name=path))
                await form.get_by_role("button", name="Send").click()
                await expect(form.locator("pre")).to_have_text(re.compile(answer))

    assert sequencer_here("new", tmp_path / "bank").returncode == 0
    monkeypatch.chdir(tmp_path / "bank")
    monkeypatch.setenv("PORT", "0")
    with running(tmp_path / "cluster", "--nodes=1", "--replicas=1") as dev:
        (url,) = re.findall(r"http://[\d.:]+\d", json.dumps(dev.event("program_started")))
        chromium.run(story())


def test_a_canary_shows_its_differences_and_a_halt_its_remedies(
    dev, console, chromium, tmp_path, monkeypatch
):
    async def canary():
        async with chromium.page(console.at("/releases")) as page:
            heading = page.get_by_role("heading", level=3).first
            await expect(heading).to_contain_text("2")
            await expect_text(heading)
            await expect_text(page.locator("h3 + .notice strong").first)
            row = page.get_by_role("row").filter(has_text="balance").first
            await expect(row.get_by_role("cell")).to_have_text(["10", "9"])
            await expect_text(page.locator("td.wide").last)
            await check_page(page, "releases")

    async def halt():
        async with (
            Client.from_directory(dev.directory) as client,
            await client.open_session("bad") as session,
        ):
            at = await session.publish(Pay(666, HOSTILE, -1))
            waiting = await session.publish(Pay(667, "late", 4))
            second = await session.publish(Pay(668, "ann", -2))
        async with chromium.page(console.url) as page:
            await expect(page.get_by_text(f"sequencer service skip wallets {at}")).to_be_visible()
            await expect(page.get_by_role("row").filter(has_text="wallets")).to_contain_text(
                re.compile(rf"halted\D+{at}")
            )
            await check_page(page, "halted")
            await page.goto(console.at(f"/state?service=wallets&at={at}"))
            await expect(page.get_by_text("has a negative amount")).to_be_visible()
            await expect(page.locator("main img")).to_have_count(0)
            await check_page(page, "halted-state")
            # Both parts of the page wait for one replay, which fails.
            await page.goto(console.at(f"/state?service=wallets&at={waiting}"))
            await expect(page.get_by_role("alert")).to_contain_text([str(at)] * 2)
            await expect_text(page.get_by_role("alert").first)
            await page.goto(console.at(f"/state?service=wallets&at={at}"))
            await expect_text(page.locator(".notice.failed strong"))
            await fixed_code_runs(at)
            async with chromium.page(console.url) as overview:
                command = overview.locator("code", has_text=f"sequencer service skip wallets {at}")
                await command.select_text()
                await asyncio.to_thread(skip, at)
                await asyncio.to_thread(skip, second)
                await asyncio.to_thread(pay, dev, Pay(669, "ann", 0))
                await expect(overview.locator("#paused")).to_be_visible()
                await expect(overview.locator(".paused").locator(command)).to_be_visible()
                await check_page(overview, "paused")
                await overview.locator("#paused button").click()
                await expect(command).to_have_count(0)
                await expect(overview.locator("#paused")).to_be_hidden()
            await page.reload()
            await expect_text(page.locator(".notice.warning strong"))
        changes = console.html(f"/parts/changes?service=wallets&at={waiting}")
        (row,) = (one for one in changes.split("<tr>") if "balances / late" in one)
        assert ("<del>" in row, "<ins>4</ins>" in row) == (False, True)
        # The skips count for corrected code too, which would not fail.
        code = {"wallets": ServiceEntry(name="wallets", entrypoints=(f"{CODE}:Lenient",))}
        with serving(Connection.from_directory(dev.directory), code) as other:
            expected.expect(other.text(f"/parts/changes?service=wallets&at={second}"))

    async def fixed_code_runs(position):
        file, target = tmp_path / "edited.py", f"/state?service=wallets&at={position}"
        file.write_text(
            f"import {CODE}\nclass Wallets({CODE}.Wallets, name='wallets'):\n    least_cents = 0\n"
        )
        monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
        code = {"wallets": ServiceEntry(name="wallets", entrypoints=("edited:Wallets",))}
        with serving(Connection.from_directory(dev.directory), code) as other:
            async with chromium.page(other.at(target)) as page:
                await expect(page.get_by_text("has a negative amount")).to_be_visible()
                await expect(page.locator(".loading")).to_have_count(0)
            file.write_text(file.read_text().replace("= 0", "= -100"))
            async with chromium.page(other.at(target)) as page:
                change = page.get_by_role("row").filter(has_text="balances /")
                await expect(change.get_by_role("cell")).to_have_text(["5", "4"])

    def skip(position):
        wait_for(
            lambda: ((one := service.health().problem) and one.facts.get("position") == position) or None,
            "a halt",
        )
        service.skip(position)

    words = ["service", "canary", "start", f"{CODE}:Dearer", "--name=wallets", "--version=2", "--replica=7"]
    words += ["--dir", str(dev.directory), "--state", str(tmp_path / "state")]
    service, numbers = (
        Admin(Connection.from_directory(dev.directory)).service("wallets"),
        iter(range(1000, 9000)),
    )

    def has_difference():
        number = next(numbers)
        pay(dev, Pay(number, f"new{number}", 10))
        return (bool(service.health().standbys) and any(service.canary(2).differences().values())) or None

    with Program(words, tmp_path / "canary.log"):
        wait_for(has_difference, "a difference")
        chromium.run(canary())
    chromium.run(halt())


def test_after_a_promotion_the_page_names_a_rollback_that_works(dev, console, chromium, tmp_path):
    async def advised():
        async with chromium.page(console.at("/releases")) as page:
            command = page.locator(".notice:not(.warning, .failed) code", has_text="rollback")
            await expect(command).to_be_visible()
            await check_page(page, "rollback")
            words.extend(shlex.split(await command.inner_text()))

    start = ["service", "canary", "start", f"{CODE}:Wallets", "--name=wallets", "--version=3", "--replica=8"]
    start += ["--dir", str(dev.directory), "--state", str(tmp_path / "state")]
    service, words = Admin(Connection.from_directory(dev.directory)).service("wallets"), []
    with Program(start, tmp_path / "canary.log"):
        wait_for(lambda: 3 in service.health().standbys or None, "the canary")
        service.canary(3).promote(Gates(min_messages=0, min_seconds=0), timeout_s=WAIT_S)
        chromium.run(advised())
        done = sequencer_here(*words[1:])
        assert (done.returncode, service.health().version) == (0, 1), done.stderr
