"""The HTTP gateway under kills, under generated requests, and with a generated client. All processes are real."""

import contextlib
import json
import os
import secrets
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import httpx2
import psutil
import pytest
from sequencer import local
from sequencer._cluster_file import read_local_cluster
from sequencer.local import free_ports
from support.http.shop import OPENING
from support.http.site import Site
from support.processes.dev_cluster import WAIT_S, running, wait_for
from support.processes.needs import need

pytestmark = pytest.mark.soak

KILLS = 100
SETTLED_S = 6.0
"""`sequencer dev` gives up on processes that keep ending sooner after their start."""


class Caller:
    """Sends each key to both gateways at once, until both have answered, and follows its events at either."""

    def __init__(self, name, memo, gateways, stopping):
        self.name, self._memo, self._gateways, self._stopping = name, memo, gateways, stopping
        self.paid, self.heard = 0, []
        with gateways[0].events(name) as blocks:
            self.after = next(blocks)["id"]

    def repeat(self, gateway, key, cents=1):
        def look():
            with contextlib.suppress(httpx2.TransportError):
                answer = gateway.pay(self.name, key, cents, memo=self._memo)
                return None if answer.status_code == 503 else (answer.status_code, answer.json())

        return wait_for(look, f"the answer to {key} of {self.name}")

    def pay(self):
        with ThreadPoolExecutor(2) as threads:
            while not self._stopping.is_set():
                key = str(self.paid)
                booked = {"key": key, "account": self.name, "balance": OPENING - self.paid - 1}
                assert list(threads.map(self.repeat, self._gateways, [key] * 2)) == [(201, booked)] * 2
                self.paid += 1

    def follow(self):
        for turn in count():
            with (
                contextlib.suppress(httpx2.TransportError, httpx2.HTTPStatusError),
                self._gateways[turn % 2].events(self.name, self.after) as blocks,
            ):
                for block in blocks:
                    self.after = block["id"]
                    if "data" in block:
                        self.heard.append(block["data"]["key"])
                        if self.heard[-1] == "last":
                            return
            if self._stopping.wait(0.1) and any(one.process.poll() for one in self._gateways):
                return


def victims(site, kind):
    """Return the settled processes of the leader, of all nodes, or of the replicas."""
    found = []
    for one in psutil.Process(site.cluster.process.pid).children():
        with contextlib.suppress(psutil.Error):
            if ("service" if kind == "replica" else "node") in one.cmdline():
                found.append(one)
    if kind == "leader":
        nodes, leader = read_local_cluster(site.cluster.directory).nodes, site.cluster.leader()
        (port,) = (int(one.admin.rpartition(":")[2]) for one in nodes if one.id == leader)
        found = [one for one in found if any(it.laddr.port == port for it in one.net_connections("tcp"))]
    return [one for one in found if time.time() - one.create_time() > SETTLED_S]


def test_no_transfer_is_doubled_or_lost_through_kills_elections_and_a_promotion(tmp_path):
    choose, stopping = secrets.choice, threading.Event()
    with ThreadPoolExecutor(4) as threads, Site(tmp_path, "--replicas=2", "--reload") as site:
        site.callback(stopping.set)
        gateways = [one.ready() for one in (site.gateway(TIMEOUT=3), site.gateway(TIMEOUT=3))]
        callers = [Caller(name, memo, gateways, stopping) for name, memo in (("a", ""), ("b", "later"))]
        paying = [threads.submit(one.pay) for one in callers]
        following = [threads.submit(one.follow) for one in callers]

        def wait_for_payments():
            goals = [one.paid + 3 for one in callers]

            def look():
                for one in paying + following:
                    assert not one.done(), one.result()
                return all(one.paid >= goal for one, goal in zip(callers, goals, strict=True)) or None

            wait_for(look, "further payments")

        for number in range(KILLS):
            wait_for_payments()
            if (kind := choose(("gateway", "leader", "node", "replica"))) == "gateway":
                (gateway := choose(gateways)).kill()
                gateway.start()
            else:
                choose(wait_for(lambda kind=kind: victims(site, kind) or None, f"a {kind}")).kill()
            if number == KILLS // 2:
                code = (tmp_path / "shop.py").read_text()
                (tmp_path / "edited").write_text(code.replace("cents > 1000", "cents > 2000"))
                (tmp_path / "edited").replace(tmp_path / "shop.py")
                wait_for(lambda: site.cluster.event("serving")["version"] == 2 or None, "the promotion")
        wait_for_payments()
        stopping.set()
        for caller, pays, follows in zip(callers, paying, following, strict=True):
            pays.result()
            # Only the new version admits this amount.
            status, last = caller.repeat(gateways[0].ready(), "last", 1500)
            assert (status, last["balance"]) == (201, OPENING - caller.paid - 1500)
            follows.result(WAIT_S)
            assert caller.heard == [*map(str, range(caller.paid)), "last"]
        sys.stdout.write(f"{sum(one.paid for one in callers)} transfers\n")


def fuzz(url, token, folder):
    checks = ("not_a_server_error", *(f"{one}_conformance" for one in ("status_code", "content_type")))
    checks += ("response_headers_conformance", "response_schema_conformance", "ignored_auth")
    words = [
        Path(sys.executable).with_name("schemathesis"),
        "run",
        f"{url}/openapi.json",
        "--max-examples=500",
    ]
    # A stream has no end.
    words += ["--exclude-path-regex=^/(events|received)$", f"--checks={','.join(checks)}"]
    words += ["--header", f"Authorization: Bearer {token}", "--request-timeout=60", "--no-color"]
    subprocess.run(words, cwd=folder, env=os.environ | {"no_proxy": "127.0.0.1"}, check=True)


def test_generated_requests_get_only_answers_of_the_document(tmp_path):
    with Site(tmp_path, "--nodes=1", "--durability=memory") as site:
        gateway = site.gateway().ready()
        fuzz(gateway.url, site.issuer.token("a", roles=["staff"]), tmp_path)
        assert gateway.balance("a") < OPENING, "some of them were valid"


def test_generated_requests_halt_no_service_of_the_payments_example(tmp_path, monkeypatch):
    for name, port in zip(("RECEIVER_PORT", "PROVIDER_PORT"), free_ports(2), strict=True):
        monkeypatch.setenv(name, str(port))
    monkeypatch.chdir(shutil.copytree(Path(local.__file__).with_name("payments"), tmp_path / "payments"))
    with running(Path(".sequencer"), "--nodes=1", "--durability=memory") as cluster:
        cluster.event("ready")
        fuzz(f"http://127.0.0.1:{os.environ['PORT']}", "acct-1:staff", tmp_path)
        for name in ("accounts", "checkout", "risk", "settlement"):
            assert cluster.ask("wait", "service", name)["ok"]


def test_a_client_in_typescript_pays_repeats_and_follows_its_events(tmp_path):
    npm, node = need("npm", package="npm"), need("node", package="nodejs")
    folder = shutil.copytree(Path(__file__).with_name("client"), tmp_path / "client")

    def run(*words):
        return subprocess.run(words, cwd=folder, stdout=subprocess.PIPE, text=True, timeout=10 * WAIT_S)

    assert not run(npm, "install", "--ignore-scripts", "--no-audit", "--no-fund").returncode
    with Site(tmp_path / "shop", "--nodes=1", "--durability=memory") as site:
        gateway = site.gateway().ready()
        (folder / "api.json").write_bytes(gateway.client.get("/openapi.json").content)
        for words in (
            ("openapi-typescript", "api.json", "--output=api.d.ts"),
            ("tsc", "--strict", "--skipLibCheck", "--target", "es2023", "--module", "nodenext", "pay.ts"),
        ):
            assert not (done := run(folder / "node_modules/.bin" / words[0], *words[1:])).returncode, (
                done.stdout
            )
        assert json.loads(run(node, "pay.js", gateway.url, site.issuer.token("a")).stdout) == {
            "answers": [OPENING - 5, OPENING - 5, OPENING - 7],
            "events": [["first", OPENING - 5], ["second", OPENING - 7]],
        }
