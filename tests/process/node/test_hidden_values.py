"""No value of a message reaches an identity that may only monitor, a caller without a certificate, or the operator.

A marked value is planted in messages, outputs and exceptions. Nodes, replicas, canaries and the reader are real.
"""

import asyncio
import base64
import contextlib
import functools
import json
import re
import urllib.error
import urllib.request

import aiohttp
import pytest
from sequencer._system._tls import Tls
from sequencer.client.blocking import Client
from sequencer.local.setup import free_ports
from sequencer.node.admin_routes import ROUTES
from sequencer.types import service_id
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.node_answers import logged_service, verdict_facts
from support.machines.telling import Pay
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.program import Program
from support.processes.secure_cluster import SecureCluster
from support.processes.services import TESTS, ReplicaProcess

MARK = "DE89370400440532013000"
SERVICE = f"/v1/services/{service_id('payer')}"
CANARIES = {2: "Differing", 3: "Violating", 4: "Unconvertible"}
OTHERS = {
    0: ("reader", "telling:Stopping", "--name", "mail"),
    5: ("reader", "narrow:Misreading", "--name", "narrow"),
    6: ("gateway", "narrow:Narrow", "--group", "door", "--name", "east"),
}
FINDS_TESTS = {"PYTHONPATH": str(TESTS)}
PAGES = (
    "/metrics",
    "/healthz",
    "/readyz",
    "/startedz",
    "/role",
    "/schemas",
    "/uploads",
    "/secondary",
)


@functools.cache
def context_of(cluster, identity):
    """Running programs read the files of their own identity, so these have another folder."""
    return Tls(cluster.certificates.write(identity, name=f"asking-{identity}"), is_server=False).context


def get(cluster, address, path, identity=""):
    """Return the body of any answer, and the reports in it."""
    context = context_of(cluster, identity) if identity else None
    url = f"http{'s' if identity else ''}://{address}{path}"
    try:
        answer = urllib.request.urlopen(url, timeout=WAIT_S, context=context)  # noqa: S310
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        text = answer.read().decode()
    encoded = re.findall(r'"(?:data|payload)":"([A-Za-z0-9+/=]+)"', text)
    inner = [base64.b64decode(one).decode(errors="replace") for one in encoded]
    encoded = re.findall(r'"payload":"([A-Za-z0-9+/=]+)"', "".join(inner))
    return "\n".join([text, *inner, *(repr(base64.b64decode(one)) for one in encoded)])


@pytest.fixture(scope="module")
def planted(tmp_path_factory):
    """Yield the cluster, the admin endpoint of its leader, and the metrics ports by version, and as in `OTHERS`."""
    rules = "[identities.monitor]\nmonitor = true"
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(SecureCluster(tmp_path_factory.mktemp("values"), rules))
        cluster.wait_until_all_agree()
        leader = cluster.configs[cluster.leader()].admin
        ports = {version: f"127.0.0.1:{port}" for version, port in enumerate(free_ports(7))}
        tls = cluster.certificates.write("operator")
        # As while a cluster turns TLS on.
        wrap = (
            "env",
            f"SEQUENCER_TLS_DIR={tls}",
            "SEQUENCER_PLAIN_METRICS=1",
        )

        def start(version, machine, *options):
            options = ("--version", str(version), "--metrics", ports[version], *options)
            machine = f"support.machines.telling:{machine}"
            return stack.enter_context(
                ReplicaProcess(
                    cluster, "payer", version, *options, machine=machine, schemas=(841,), wrap=wrap
                )
            )

        def wait_for_mark(path, step=lambda: None):
            wait_for(lambda: step() or MARK in get(cluster, leader, path, "operator") or None, path)

        active = start(1, "Payer")
        active.wait_until_ready()
        for number, (kind, name, *options) in OTHERS.items():
            words = [kind, "run", f"support.machines.{name}", "--metrics", ports[number], *options]
            words += ["--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name]
            log = cluster.directory / f"{number}.log"
            stack.enter_context(
                Program(words, log, wrap=wrap, cwd=cluster.directory, environment=FINDS_TESTS)
            )
        client = stack.enter_context(Client(list(cluster.addresses.values()), cluster=cluster.name, tls=tls))
        session = client.open_session("till")

        def pay():
            session.publish(Pay(MARK))

        def is_active(number):
            with contextlib.suppress(OSError):
                return json.loads(get(cluster, ports[number], "/role"))["is_active"]

        # Once the catalogue knows the output, code that cannot decode it would not get its role.
        wait_for(lambda: all(map(is_active, OTHERS)) or None, "the roles")

        def has_all_troubles():
            pay()
            status = json.loads(get(cluster, leader, "/v1/status", "operator"))
            readers = sum(MARK in one["problem"] for one in status["readers"])
            return (readers == 2 and MARK in get(cluster, ports[6], "/role", "operator")) or None

        wait_for(has_all_troubles, "the stops of the readers and of the gateway")
        for version, machine in CANARIES.items():
            start(version, machine, "--standby")
        for version in CANARIES:
            wait_for_mark(f"{SERVICE}/verdict?version={version}", pay)
        session.publish(Pay(MARK, fails=True))
        active.wait_until_halted()
        yield cluster, leader, ports


def test_a_monitor_and_a_stranger_get_class_line_and_position_but_no_value(planted):
    cluster, leader, ports = planted
    paths = [one.path.format(service_id=service_id("payer")) for one in ROUTES if one.method == "GET"]
    asked = [(node.admin, path) for node in cluster.configs.values() for path in paths]
    asked += [(port, path) for port in ports.values() for path in PAGES]
    found = {(*one, identity): get(cluster, *one, identity) for one in asked for identity in ("monitor", "")}
    assert [one for one, text in found.items() if MARK in text] == []
    halt = json.loads(found[leader, SERVICE, "monitor"].partition("\n")[0])["connected"][0]["halt"]
    assert re.search(rf"{halt['position']}.*Payer\.pay.*LookupError.*telling\.py, line \d+", halt["cause"])
    assert MARK in get(cluster, leader, SERVICE, "operator")
    assert MARK in get(cluster, leader, f"{SERVICE}/verdict", "operator")


def test_the_operator_learns_no_value(planted):
    cluster, leader, _ = planted
    context = context_of(cluster, "operator")

    async def read():
        async with aiohttp.ClientSession() as session:
            admin = NodeAdmin(session, (("https", {"ssl": context}),))
            verdicts = [f"{SERVICE}/verdict?version={version}" for version in CANARIES]
            return [
                (await admin.read_all({1: leader}, ""))[1],
                logged_service(await admin.read_path(leader, "", SERVICE)),
                *[verdict_facts(await admin.read_path(leader, "", path)) for path in verdicts],
            ]

    facts = asyncio.run(read())
    assert all(facts) and MARK not in repr(facts)
    assert "LookupError" in facts[1].halt.error
