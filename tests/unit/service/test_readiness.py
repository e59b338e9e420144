"""The readiness of a replica, as reported to probes.

Input: observations of a replica with their times, and a host on a stepped cluster. Output: the state, and the HTTP
answer.
"""

import errno
import socket
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry
from sequencer.errors import StartError
from sequencer.hosting._probes import ProbeAnswer, serve_probes
from sequencer.local.setup import free_ports
from sequencer.service._readiness import Observation, Readiness, ReadyState
from sequencer.state_machine import BadInputPolicy
from support.machines.bank import Bank
from support.machines.services import ASK, POISON, Echo

GOOD = Observation(has_begun=True, lag_bytes=0, is_stopped=False, differs=False, is_connected=True)
FAR = GOOD._replace(lag_bytes=5 << 20)


@pytest.mark.parametrize(
    ("looks", "expected"),
    [
        ([(0, GOOD._replace(has_begun=False))], ReadyState.READING),
        ([(0, FAR._replace(has_begun=False))], ReadyState.READING),
        ([(0, GOOD)], ReadyState.READY),
        # A short burst does not make a replica unready, but a permanent backlog does.
        ([(0, GOOD), (1, FAR), (9, FAR)], ReadyState.READY),
        ([(0, GOOD), (1, FAR), (11, FAR)], ReadyState.BEHIND),
        ([(0, GOOD), (11, FAR), (12, FAR)], ReadyState.BEHIND),
        ([(0, GOOD), (11, FAR), (12, GOOD)], ReadyState.READY),
        ([(0, GOOD), (1, GOOD._replace(is_stopped=True))], ReadyState.STOPPED),
        ([(0, GOOD), (1, GOOD._replace(differs=True))], ReadyState.DIFFERS),
        # An election ends in time, but a lost cluster does not come back.
        ([(0, GOOD), (14, GOOD._replace(is_connected=False))], ReadyState.READY),
        ([(0, GOOD), (16, GOOD._replace(is_connected=False))], ReadyState.LOST),
        ([(0, GOOD), (16, GOOD._replace(is_connected=False)), (17, GOOD)], ReadyState.READY),
        # After a stop, the replica must catch up before it is ready again.
        ([(0, GOOD), (1, GOOD._replace(is_stopped=True)), (2, FAR)], ReadyState.BEHIND),
    ],
)
def test_a_replica_is_ready_while_it_has_caught_up_and_could_answer(
    looks: list[tuple[int, Observation]], expected: ReadyState
) -> None:
    readiness = Readiness(0.0)
    for now_s, look in looks:
        readiness.turn(look, float(now_s))
    assert readiness.state(float(looks[-1][0])) is expected
    assert readiness.state(looks[-1][0] + 31.0) is ReadyState.HANGING


def test_a_replica_is_not_ready_before_it_has_read_the_log_nor_when_it_has_stopped(tmp_path: Path) -> None:
    bank = Bank(tmp_path)
    with bank.replica(Echo, 1, bad_input=BadInputPolicy.STOP) as host:
        states = [host.ready_state]
        for payload, schema in ((b"\x91\x01", ASK), (b"\x90", POISON)):
            bank.publish(payload, schema)
            bank.run(host)
            states.append(host.ready_state)
    assert states == [ReadyState.READING, ReadyState.READY, ReadyState.STOPPED]


def test_a_replica_is_not_ready_while_its_cluster_is_gone(tmp_path: Path) -> None:
    bank = Bank(tmp_path)
    with bank.replica(Echo, 1) as host:
        bank.run(host)
        bank.cluster.kill_node()
        bank.run(host, seconds=20)
        assert host.ready_state is ReadyState.LOST
        bank.cluster.start_node()
        bank.run(host, seconds=1)
        assert host.ready_state is ReadyState.READY


@pytest.mark.parametrize("host", ["127.0.0.1", "[::1]"])
def test_probes_are_answered_beside_the_metrics(host: str) -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        if host == "[::1]":
            pytest.skip("this machine has no IPv6 on its loopback interface")
    (port,) = free_ports(1)
    answers = {"/readyz": ProbeAnswer(is_good=False, text="behind")}
    server = serve_probes(CollectorRegistry(), {"/readyz": lambda: answers["/readyz"]}, f"{host}:{port}")
    try:
        with pytest.raises(urllib.error.HTTPError) as refused:
            urllib.request.urlopen(f"http://{host}:{port}/readyz", timeout=10)
        assert (refused.value.code, refused.value.read()) == (503, b"behind\n")
        refused.value.close()
        answers["/readyz"] = ProbeAnswer(is_good=True, text="ready")
        for path in ("/readyz", "/metrics"):
            with urllib.request.urlopen(f"http://{host}:{port}{path}", timeout=10) as answer:
                assert answer.status == 200
        with pytest.raises(StartError) as raised:
            serve_probes(CollectorRegistry(), {}, f"{host}:{port}")
        assert raised.value.__cause__.errno == errno.EADDRINUSE
    finally:
        server.shutdown()
        server.server_close()
