"""`sequencer dev --gateway` runs a pair of gateways at one port, beside a service. All processes are real."""

import contextlib
import os
import signal
import socket

from sequencer.cli.exits import ExitCode
from sequencer.local import free_ports
from support.machines.relay import ask_who
from support.processes.dev_cluster import WAIT_S, DevCluster, problem_in, sequencer, wait_for
from support.processes.services import TESTS

GATEWAY = ("--gateway", "support.machines.relay:Crier")


def is_served(port):
    with (
        contextlib.suppress(ConnectionError),
        socket.create_connection(("127.0.0.1", port), WAIT_S) as client,
    ):
        return ask_who(client)
    return None


def test_clients_reach_the_active_gateway_at_one_port_after_a_crash(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(TESTS), prepend=os.pathsep)
    (port,) = free_ports(1)
    (tmp_path / "crier.toml").write_text(f"port = {port}\n")
    service = ("support.machines.gateways:Listener", "--replicas", "1", "--nodes", "1")
    dev = DevCluster(tmp_path / "cluster", *service, *GATEWAY, "--config", "crier.toml")
    try:
        first = dev.event("gateway_active")
        wait_for(lambda: is_served(port), "an answer of the first gateway")
        os.kill(first["pid"], signal.SIGKILL)
        ended, second = dev.events("gateway_ended", "gateway_active")
        assert ended["pid"] == first["pid"] != second["pid"]
        wait_for(lambda: is_served(port), "an answer of the second gateway")
    finally:
        assert dev.stop() == ExitCode.OK


def test_a_gateway_without_its_file_is_refused_before_a_cluster_starts(tmp_path, monkeypatch):
    monkeypatch.chdir(TESTS)
    done = sequencer("dev", *GATEWAY, "--dir", tmp_path / "cluster", "-o", "json")
    assert (done.returncode, problem_in(done)["code"]) == (ExitCode.CONFIGURATION, "wrong_config")
    assert "--config" in problem_in(done)["text"]
    assert not (tmp_path / "cluster").exists()
