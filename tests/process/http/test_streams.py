"""Event streams through failures, at their limits, and across a switchover.

All is real: the cluster, the gateways, nginx, and Chromium, which runs the code of the guide.
"""

import asyncio
import contextlib
import re
import resource
import subprocess
import sys
from itertools import islice
from pathlib import Path

import pytest
from sequencer import Request
from sequencer.client.blocking import Client
from sequencer.http_gateway.streams import STREAMS_MAX, streams_max
from sequencer.local import free_ports
from support.exchange.browser import chromium_running
from support.http.nginx import nginx
from support.http.shop import OPENING, Booked, Transfer
from support.http.site import Site
from support.http.unread import open_stream, unsent_bytes
from support.processes.dev_cluster import wait_for

GUIDE = (Path(__file__).parents[3] / "docs/guides/http-events.md").read_text()
SMALL = "--nodes=1", "--durability=memory"
AROUND = """
const shown = [], show = (one) => shown.push(one);
let positions = 0;
window.EventSource = class extends EventSource {
  constructor(url) {
    super(url);
    this.addEventListener("position", () => positions++);
  }
};
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("shop"), *SMALL) as found:
        yield found


@pytest.fixture(scope="module")
def gateway(site):
    return site.gateway().ready()


@pytest.fixture(scope="module")
def chromium():
    with chromium_running() as one:
        yield one


def page_with(token):
    (code,) = re.findall(r"```js\n(.*?)```", GUIDE, re.DOTALL)
    return f"<script>let token = '{token}';{AROUND}{code}</script>"


async def until(look, what):
    return await asyncio.to_thread(wait_for, lambda: look() or None, what)


async def expect_balances(page, count):
    await page.wait_for_function(f"shown.length >= {count}")
    assert await page.evaluate("shown") == [OPENING - 1 - number for number in range(count)]


def open_streams(gateway):
    return int(float(re.search(r'open_streams\{gateway="api"\} (\S+)', gateway.probe("/metrics").text)[1]))


def keys_in(blocks, count=None):
    return list(islice((one["data"]["key"] for one in blocks if "data" in one), count))


def test_the_code_of_the_guide_misses_no_event_whatever_a_browser_gets(site, gateway, chromium, tmp_path):
    served, token = site.gateway().ready(), site.issuer.token

    async def logged(log, text):
        await until(lambda: text in log.read_text(), text)

    async def story(port):
        async with chromium.page(f"http://127.0.0.1:{port}/page.html") as page:
            # The page has had no event yet, so only `position` has told it an id.
            await page.wait_for_function("positions")
            served.kill()
            gateway.pay("ann", "without-a-gateway")
            await logged(tmp_path / "nginx/access.log", '" 502 ')
            await page.evaluate("(it) => token = it", token("ann", exp=1))
            served.start()
            served.ready()
            gateway.pay("ann", "with-an-expired-token")
            await logged(served.access_log, "unauthorized")
            with contextlib.ExitStack() as others:
                for _ in range(3):
                    others.enter_context(served.events("ann"))
                await page.evaluate("(it) => token = it", token("ann"))
                gateway.pay("ann", "with-too-many-streams")
                await logged(served.access_log, "too_many_streams")
            await expect_balances(page, 3)
            gateway.pay("ann", "live")
            await expect_balances(page, 4)
            async with page.expect_event("load"):
                await page.evaluate("follow('999999999999')")

    with nginx(tmp_path / "nginx", [served.port], page=page_with(token("ann"))) as port:
        chromium.run(story(port))
    served.kill()


def test_a_client_that_does_not_read_costs_little_and_later_gets_all(site, gateway):
    keys = [str(number).ljust(100, "x") for number in range(4000)]
    with open_stream(gateway.port, "/events", site.issuer.token("bob")) as unread:
        with gateway.events("bob") as blocks, Client.from_directory(site.cluster.directory) as client:
            with client.open_session("load") as session:
                *first, last = (Transfer(Request(key, "bob"), "bob", "till", 1) for key in keys)
                for transfer in first:
                    session.publish_nowait(transfer)
                session.call("shop", last, Booked, timeout_s=60)
            assert keys_in(blocks, len(keys)) == keys
        assert 0 < max(unsent_bytes(gateway.port)) <= 66 << 10
        with unread.makefile() as lines:
            found = (re.search(r'"key":"(\w+)"', line) for line in lines)
            assert [one[1] for one in islice(filter(None, found), len(keys))] == keys
    wait_for(lambda: open_streams(gateway) == 0 or None, "the end of both streams")


def test_streams_are_refused_before_the_files_run_out(site):
    gateway = site.gateway()
    # Python is still starting, so the process has not read its limit yet.
    resource.prlimit(gateway.process.pid, resource.RLIMIT_NOFILE, (100, 200))
    gateway.ready()
    with contextlib.ExitStack() as stack:
        # It takes the memory of more than one stream.
        stack.enter_context(gateway.events("large", filler="x" * 20_000))
        for number in range(300):
            stream = stack.enter_context(open_stream(gateway.port, "/events", site.issuer.token(str(number))))
        assert b": too_many_streams:" in b"".join(iter(lambda: stream.recv(4096), b""))
        assert open_streams(gateway) == 99
        assert gateway.pay("cy", "k").status_code == 201
    gateway.kill()


def test_the_guide_names_the_limits_that_admit_all_streams():
    memory_mib, files = (int(one.replace(",", "")) for one in re.findall(r"\| ([\d,]+)(?: MiB)? \|\n", GUIDE))
    assert streams_max(memory_mib << 20, files) == STREAMS_MAX
    assert 0 < streams_max(memory_mib << 18, files) < STREAMS_MAX / 4


def test_each_stream_continues_at_the_site_that_replaces_its_own(chromium, tmp_path, monkeypatch):
    (store := tmp_path / "store").mkdir()
    monkeypatch.setenv("SEQUENCER_STORE", store.as_uri())
    stack, (new_port,) = contextlib.ExitStack(), free_ports(1)

    def pay(gateway, caller, key):
        wait_for(lambda: gateway.pay(caller, key).status_code == 201 or None, "a booking")

    def switch_over():
        words = [
            sys.executable,
            "-m",
            "sequencer.cli",
            "backup",
            "archiver",
            f"--dir={east.cluster.directory}",
        ]
        archiver = stack.enter_context(subprocess.Popen(words))
        stack.callback(archiver.kill)
        east.cluster.ask("wait", "backup")
        into = tmp_path / "west/.sequencer"
        east.cluster.ask("backup", "restore", f"--into={into}", "--nodes=1", "--replace", "--wait=60")
        west = stack.enter_context(Site(into.parent))
        west.issuer = east.issuer
        return west.gateway(KEYS=east.folder / "keys.json", PORT=new_port).ready()

    async def story(port):
        async with chromium.page(f"http://127.0.0.1:{port}/page.html") as page:
            await page.wait_for_function("positions")
            with old.events("bob") as busy, old.events("cy") as idle:
                for caller in ("ann", "bob", "bob"):
                    pay(old, caller, f"east-{old.balance(caller)}")
                first = next(one["id"] for one in busy if "data" in one)
                await expect_balances(page, 1)
                new = switch_over()
                *_, last_of_busy = busy
                *_, last_of_idle = idle
            assert old.client.get("/events", headers=old.headers("cy")).text.startswith(": inactive:")
            for caller in ("ann", "bob", "cy"):
                pay(new, caller, "west")
            away = store.rename(tmp_path / "away")
            for _ in ("no folder", "a file in its place"):
                with new.events("bob", first) as blocks:
                    assert {(one["event"], one["id"]) for one in blocks} == {("position", first)}
                store.touch()
            store.unlink()
            away.rename(store)
            for caller, after, keys in (
                ("bob", first, [f"east-{OPENING - 1}", "west"]),
                ("bob", last_of_busy["id"], ["west"]),
                ("cy", last_of_idle["id"], ["west"]),
            ):
                with new.events(caller, after) as blocks:
                    assert keys_in(blocks, len(keys)) == keys
            await expect_balances(page, 2)

    with stack:
        east = stack.enter_context(Site(tmp_path / "east", "--nodes=1"))
        old = east.gateway().ready()
        page = page_with(east.issuer.token("ann"))
        chromium.run(story(stack.enter_context(nginx(tmp_path / "nginx", [old.port, new_port], page=page))))
