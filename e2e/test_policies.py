"""The NetworkPolicies of the operator, on Kubernetes nodes that enforce them: `make soak` runs it."""

import json
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from e2e.cluster import until
from e2e.cluster.go_module import build_module
from e2e.cluster.local import LocalProvider
from e2e.exchange import GATEWAY

pytestmark = [pytest.mark.soak, pytest.mark.alone]

LOOK = "See `kubectl --namespace exchange describe networkpolicies`."
LISTENING = """
import pathlib
rows = [row.split() for name in ("tcp", "tcp6") for row in pathlib.Path("/proc/net", name).read_text().splitlines()[1:]]
print(sorted({int(row[1].split(":")[1], 16) for row in rows if row[3] == "0A"}))
"""
REACHED = """
import socket, sys
def reaches(port):
    with socket.socket() as line:
        line.settimeout(2)
        return line.connect_ex((sys.argv[1], port)) == 0
print([port for port in map(int, sys.argv[2:]) if reaches(port)])
"""
OWN_POLICY = f"""
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{name: closed}}
spec:
  podSelector: {{matchLabels: {{sequencer.dev/service: {GATEWAY}}}}}
"""


@pytest.fixture
def enforced(provider, kube_nodes):
    if not isinstance(provider, LocalProvider):
        pytest.skip("needs the networks of the provider `local`")
    program = build_module("enforcer", Path(__file__).parent / "cluster/enforcer")
    with ExitStack() as stack:
        for node in kube_nodes:
            there = provider.on_network_of(node.number)
            stack.callback(
                subprocess.run, [*there, "nft", "delete", "table", "ip", "kube-router-filter-ipv4"]
            )
            process = stack.enter_context(
                subprocess.Popen([*there, program, provider.kubeconfig(), node.name])
            )
            stack.callback(process.kill)
        yield


@pytest.mark.usefixtures("enforced")
def test_only_declared_ports_are_open_until_the_user_has_a_policy(exchange):
    run, gateway = exchange.namespace.run, f"{GATEWAY}-0"

    def python(pod, *words):
        return json.loads(run("exec", pod, "--", "python", "-c", *map(str, words)))

    def reached_from(pod):
        address = run("get", "pod", gateway, "--output=jsonpath={.status.podIP}")
        return python(pod, REACHED, address, *python(gateway, LISTENING))

    port = int(run("get", "sms", GATEWAY, "--output=jsonpath={.spec.network.port}"))
    listening, declared = python(gateway, LISTENING), sorted((port, 9464))
    assert len(listening) > len(declared), "the gateway has no port for its relay"
    until(
        "other pods reach only the declared ports",
        lambda: reached_from("risk-0") == declared,
        limit_s=60,
        look=LOOK,
    )
    assert reached_from(f"{GATEWAY}-1") == listening

    def disturb(trading):
        trading.wait_for_more()
        exchange.kill(exchange.acting_gateway())
        trading.wait_for_more()
        exchange.wait_until_whole()

    _, proof = exchange.trade(25, disturb)
    assert proof.faults == []

    exchange.namespace.apply(OWN_POLICY)
    until("the user's policy is the only one", lambda: reached_from("risk-0") == [], limit_s=90, look=LOOK)
