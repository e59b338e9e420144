"""Callers that follow the guide, behind nginx and two gateways, through kills, a release and a switchover.

Checked: the answer to transfer number n has the balance after exactly n transfers, and so has a query at the end. So
none is doubled or lost. All processes are real.
"""

import contextlib
import secrets
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from types import SimpleNamespace

import httpx2
import pytest
from sequencer.local import ClusterSettings, free_ports, run_cluster
from support.http.nginx import nginx
from support.http.shop import OPENING
from support.http.site import Gateway, Issuer, write_shop
from support.processes.dev_cluster import WAIT_S, sequencer, wait_for

UPCASTER = """
@message(schema=101, version=1)
class TransferV1(Struct, frozen=True):
    request: Request
    source: str
    target: str
    cents: Annotated[int, Meta(gt=0)]
    memo: str = ""
    lines: tuple[Line, ...] = ()


@upcast(Transfer, from_version=1)
def transfer_v1(old: TransferV1) -> Transfer:
    return Transfer(old.request, old.source, old.target, old.cents, old.memo, old.lines)


"""
RENAMING = {
    "    target: str\n": "    payee: str\n",
    # The payload of pending timers keeps its class.
    "book(self, transfer: Transfer,": "book(self, transfer: TransferV1,",
    'if transfer.memo == "bug":': 'transfer = TransferV1(*astuple(transfer))\n        if transfer.memo == "bug":',
    "from sequencer import (": "from msgspec.structs import astuple\nfrom sequencer import (",
    "(schema=101)": "(schema=101, version=2)",
    "    on_timer,\n": "    on_timer,\n    upcast,\n",
    "@message(schema=102)": f"{UPCASTER}@message(schema=102)",
}


class Caller:
    """Pays one cent after another.

    Attributes:
        field: Name of the payee's field in new requests. A repeat keeps its body.
        bodies: Those of the transfers that are booked; the index is the key.
        repeats: How often each status has led to a repeat.
    """

    def __init__(self, name, memo, client, issuer):
        self.name, self._memo, self._client = name, memo, client
        self._headers = {"Authorization": f"Bearer {issuer.token(name, exp=2**32)}"}
        self.field, self.bodies, self.repeats = "target", [], Counter()

    def send(self, method, path, key="", body=None):
        """Send a request until it has a definite answer, by the rule of the guide."""

        def attempt():
            headers = self._headers | {"Idempotency-Key": key}
            try:
                answer = self._client.request(method, path, json=body, headers=headers)
            except httpx2.TransportError:
                return None
            if answer.status_code in (408, 429) or (
                answer.is_server_error and "not_handled" not in answer.text
            ):
                self.repeats[answer.status_code] += 1
                return None
            return answer

        return wait_for(attempt, f"the answer to {key or path} of {self.name}")

    def pay(self, number, body):
        answer = self.send("POST", "/transfers", str(number), body)
        assert (answer.status_code, answer.json()) == (201, self.booked(number))

    def booked(self, number):
        return {"key": str(number), "account": self.name, "balance": OPENING - number - 1}

    def keep_paying(self, stopping):
        while not stopping.wait(0.0 if self._memo else 0.02):
            self.pay(len(self.bodies), body := {self.field: "till", "cents": 1, "memo": self._memo})
            self.bodies.append(body)


class Installation(contextlib.ExitStack):
    """The cluster, the replicas and the gateways of one site."""

    def __init__(self, directory, issuer, *, nodes, replicas):
        super().__init__()
        self._issuer, self._count, self.replicas, self.gateways = issuer, replicas, [], []
        self.cluster = self.enter_context(run_cluster(directory, ClusterSettings(nodes=nodes)))

    def run(self, *words):
        done = sequencer(*words, f"--dir={self.cluster.directory}")
        assert done.returncode == 0, done.stdout + done.stderr

    def start_replicas(self, folder, version, *options):
        self.cluster.wait_for_leader(WAIT_S)
        options = (f"--version={version}", f"--replicas={self._count}", "--from-clients", *options)
        self.replicas = [
            self.cluster.start_replica(
                ["shop:Shop"],
                service="shop",
                replica=version * 10 + number,
                options=options,
                variables={"PYTHONPATH": str(folder)},
            )
            for number in range(self._count)
        ]

    def start_gateway(self, folder, port):
        site = SimpleNamespace(cluster=self.cluster, folder=folder, issuer=self._issuer)
        self.gateways.append(gateway := Gateway(site, TIMEOUT=3, PORT=port))
        self.callback(gateway.client.close)
        self.callback(gateway.kill)

    def kill(self, kind, choose):
        """Kill one process, and start it again."""
        if kind == "gateway":
            (gateway := choose(self.gateways)).ready().kill()
            gateway.start()
            return
        if kind == "leader":
            process = self.cluster.nodes[self.cluster.wait_for_leader(WAIT_S).node]
        else:
            process = choose(self.replicas if kind == "replica" else list(self.cluster.nodes.values()))
        process.kill()
        process.restart()

    def release(self, folder):
        """Promote version 2, and then replace one gateway after the other."""
        old = self.replicas
        self.start_replicas(folder, 2, "--standby")
        for number in range(self._count):
            self.run("wait", "service", "shop", f"--replica={20 + number}", f"--timeout={WAIT_S}")
        self.run("service", "promote", "shop", "--min-messages=0", "--min-seconds=0")
        for replica in old:
            replica.stop()
        for gateway in list(self.gateways):
            gateway.ready().process.terminate()
            assert gateway.process.wait(WAIT_S) == 0
            self.gateways.remove(gateway)
            self.start_gateway(folder, gateway.port)
            self.gateways[-1].ready()


@pytest.mark.parametrize(
    "is_long", [False, pytest.param(True, marks=pytest.mark.soak)], ids=["short", "long"]
)
def test_no_transfer_is_doubled_or_lost_behind_nginx(tmp_path, monkeypatch, is_long):
    issuer, ports, stopping, choose = Issuer(), free_ports(4), threading.Event(), secrets.choice
    first, second = (write_shop(tmp_path / one, issuer) for one in ("first", "second"))
    code = (first / "shop.py").read_text()
    for old, new in RENAMING.items():
        assert code.count(old) == 1
        code = code.replace(old, new)
    (second / "shop.py").write_text(code)
    (tmp_path / "store").mkdir()
    monkeypatch.setenv("SEQUENCER_STORE", (tmp_path / "store").as_uri())
    size = {"nodes": 3, "replicas": 2} if is_long else {"nodes": 1, "replicas": 1}
    kinds = ("gateway", "gateway", "leader", "node", "replica") if is_long else ("gateway",)

    with contextlib.ExitStack() as stack:
        site = stack.enter_context(Installation(tmp_path / "east", issuer, **size))
        site.start_replicas(first, 1)
        for port in ports[:2]:
            site.start_gateway(first, port)
        url = f"http://127.0.0.1:{stack.enter_context(nginx(tmp_path / 'nginx', ports))}"
        client = stack.enter_context(httpx2.Client(base_url=url, trust_env=False, timeout=WAIT_S))
        memos = {"ann": "", "bob": "later", "eve": "later"}
        callers = [Caller(name, memo, client, issuer) for name, memo in memos.items()]
        for gateway in site.gateways:
            gateway.ready()
        threads = stack.enter_context(ThreadPoolExecutor(len(callers)))
        stack.callback(stopping.set)
        paying = [threads.submit(one.keep_paying, stopping) for one in callers]

        def wait_for_payments():
            goals = [len(one.bodies) + 3 for one in callers]

            def look():
                for one in paying:
                    assert not one.done(), one.result()
                return all(len(one.bodies) >= goal for one, goal in zip(callers, goals, strict=True)) or None

            wait_for(look, "further payments")

        def kill(times):
            for number in count():
                wait_for_payments()
                # A 502 shows that a gateway has died under a request.
                if number >= times and any(one.repeats[502] for one in callers):
                    return
                assert number < times + 20, "no kill has hit a request"
                site.kill(choose(kinds), choose)

        kill(40 if is_long else 2)
        site.release(second)
        callers[0].field = callers[1].field = "payee"
        kill(40 if is_long else 1)
        if is_long:
            archiver = ["python", "-m", "sequencer.cli", "backup", "archiver"]
            site.cluster.start_program(archiver, name="archiver")
            site.run("wait", "backup")
            site.run("backup", "restore", "--into", tmp_path / "west", "--nodes=3", "--replace")
            # The old gateways go on running, and nginx goes on sending to them.
            site = stack.enter_context(Installation(tmp_path / "west", issuer, **size))
            site.cluster.start_program(archiver, name="archiver")
            site.start_replicas(second, 2)
            for port in ports[2:]:
                site.start_gateway(second, port)
            kill(20)
        stopping.set()

        for caller, pays in zip(callers, paying, strict=True):
            pays.result()
            # Its first answer was lost before the release: the unchanged repeat gets it, and so does a corrected one.
            caller.pay(0, body := caller.bodies[0])
            corrected = {"payee" if name == "target" else name: value for name, value in body.items()}
            reused = caller.send("POST", "/transfers", "0", corrected).json()
            assert (reused["code"], reused["answer"]) == ("key_reused", caller.booked(0))
            assert caller.send("GET", "/balance").json() == {"cents": OPENING - len(caller.bodies)}
        assert "payee" in callers[0].bodies[-1]
