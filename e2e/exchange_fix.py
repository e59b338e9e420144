"""Adds a FIX gateway to the exchange, as docs/guides/fix-kubernetes.md describes, and trades through its node port."""

import contextlib
import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
from datetime import datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

from support.fix.operation import receive
from support.fix.wire import Message, Peer, order, timestamp

from e2e.cluster import until
from e2e.cluster.cache import REPOSITORY
from e2e.exchange import READY_S, SETTLE_S, Exchange
from e2e.images import image_named
from e2e.operated_cluster import Resource

NAME = "fix"
NODE_PORT = 30878
_PODS = f"sequencer.dev/service={NAME}"
_EXAMPLE = REPOSITORY / "examples/exchange"
_ZONE = "America/New_York"
_PROJECT = f"""
[tool.sequencer.services.{NAME}]
entrypoints = ["exchange.fix.gateway:ExchangeGateway"]
configFile = "fix.toml"
network = {{type = "NodePort", nodePort = {NODE_PORT}, externalTrafficPolicy = "Local"}}
mounts = [{{secret = "fix-secrets", path = "/etc/fix", live = true}}]
resources = {{cpu = "100m"}}
"""


class FixAccess:
    """The gateway, whose pods start in the background.

    Args:
        project: Empty directory for the files that `sequencer manifests` reads.
    """

    def __init__(self, exchange: Exchange, project: Path, kube_node_address: str) -> None:
        self._exchange, self._namespace, self._project = exchange, exchange.namespace, project
        self._resource = Resource(self._namespace, "statemachineservice", NAME)
        self._passwords: dict[str, str] = {}
        with socket.socket(type=socket.SOCK_DGRAM) as unused:
            unused.connect((kube_node_address, NODE_PORT))
            self._own_address = unused.getsockname()[0]
        shutil.copy(_EXAMPLE / "exchange/fix/orders.xml", project)
        (project / "pyproject.toml").write_text(_PROJECT)
        (project / "fix.toml").write_text('host = "0.0.0.0"\nport = 9878\ncomp_id = "EXCHANGE"\n')
        self._add("acme", account=3)

    def check(self) -> None:
        """Trade through a warm pod, delete the active one, add a counterparty, and remove the gateway."""
        self._resource.wait_for("Ready", limit_s=READY_S)
        self._namespace.wait_for_pods(_PODS, 2)
        active = self._exchange.acting_gateway(NAME)
        (warm,) = self._namespace.ready_pods(_PODS) - {active}
        host = self._namespace.run("get", "pod", warm, "--output=jsonpath={.status.hostIP}")
        peer, _ = self._log_on(host, "acme")
        with peer:
            # The other clients never sell so low.
            peer.send(order("first", price="0.70"))
            accepted = receive(peer, "8")
            assert (accepted[11], accepted[39]) == ("first", "0"), accepted
            self._namespace.run("delete", "pod", active, "--wait=false")
            assert "hands over" in receive(peer, "5")[58]
        peer, logon = self._log_on(host, "acme", peer.next_out)
        with peer:
            assert logon.number > accepted.number, "the session continues"
            # The answer to the last TestRequest may have come too late to count.
            peer.send(f"35=4|36={peer.next_out + 1}")
            self._namespace.wait_for_pods(_PODS, 2)
            uids = [self._namespace.pod_uid(pod) for pod in (active, warm)]
            self._add("bolt", account=4)
            # The kubelet updates the files of a changed pod at once, and otherwise within a minute.
            self._namespace.run("annotate", "pods", "--selector", _PODS, "reread=1")
            self._log_on(host, "bolt")[0].close()
            peer.send(f"35=F|41=first|11=second|55=ABC|54=1|60={timestamp()}|38=100|")
            cancelled = receive(peer, "8")
            assert (cancelled[41], cancelled[39]) == ("first", "4"), cancelled
        self._wait_until_the_operator_has_seen_the_change()
        assert self._namespace.ready_pods(_PODS) == {active, warm}
        assert [self._namespace.pod_uid(pod) for pod in (active, warm)] == uids
        self._resource.delete()

    def _add(self, name: str, account: int) -> None:
        """Add a counterparty that needs a password, this host's address, and the time zones of the image."""
        now = datetime.now(ZoneInfo(_ZONE))
        start, end = (f"{now + timedelta(hours=hours):%H:%M}" for hours in (-3, 3))
        with (self._project / "fix.toml").open("a") as file:
            file.write(
                f'[counterparties.{name}]\ncomp_id = "{name.upper()}"\naccount = "{account}"\n'
                f'dictionary = "orders.xml"\npassword_file = "/etc/fix/{name}"\nallow = ["{self._own_address}/32"]\n'
                f'schedule = {{start = "{start}", end = "{end}", zone = "{_ZONE}"}}\n'
            )
        self._passwords[name] = secrets.token_hex(8)
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "fix-secrets"}}
        self._namespace.apply(json.dumps(secret | {"stringData": self._passwords}))
        image = image_named("sequencer-exchange").reference
        command = [sys.executable, "-m", "sequencer.cli", "manifests", "--image", image]
        variables = os.environ | {"PYTHONPATH": str(_EXAMPLE)}
        written = subprocess.run(
            command, cwd=self._project, env=variables, stdout=subprocess.PIPE, text=True, check=True
        )
        self._namespace.apply(written.stdout)

    def _log_on(self, host: str, name: str, next_out: int = 1) -> tuple[Peer, Message]:
        found: list[tuple[Peer, Message]] = []

        def look() -> bool:
            with contextlib.suppress(ConnectionError), contextlib.ExitStack() as stack:
                peer = stack.enter_context(
                    Peer(NODE_PORT, name.upper(), target="EXCHANGE", next_out=next_out, host=host)
                )
                if reply := peer.log_on(f"554={self._passwords[name]}|", heartbeat_s=600):
                    assert reply.type == "A", reply
                    found.append((peer, reply))
                    stack.pop_all()
            return bool(found)

        until(f"{name} has logged on", look, limit_s=2 * SETTLE_S, look=f"See the logs of the pods {_PODS}.")
        return found[0]

    def _wait_until_the_operator_has_seen_the_change(self) -> None:
        until(
            "the status shows the change of the files",
            lambda: all(
                "changedAt" in one for one in self._resource.status()["references"] if NAME in one["name"]
            ),
            limit_s=SETTLE_S,
            look=f"See `kubectl --namespace {self._namespace.name} describe sms {NAME}`.",
        )
        assert self._resource.status()["phase"] == "Ready"
