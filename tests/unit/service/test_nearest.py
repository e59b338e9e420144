"""The node from which a replica reads by default."""

import math
import socket
import threading

import pytest
from sequencer._system._nearest_node import is_here, nearest, resolve_near, round_trip_s


@pytest.mark.parametrize(
    ("addresses", "found"),
    [
        (["there:1", "here:2", "there:3"], "near:here"),
        (["there:1", "[here]:2"], "near:[here]"),
        # If all nodes are equally near, the replicas distribute themselves over them.
        (["here:1", "here:2"], "any"),
        (["there:1", "there:2"], "any"),
    ],
)
def test_it_is_the_one_on_this_machine_if_others_are_elsewhere(addresses: list[str], found: str) -> None:
    assert nearest(addresses, lambda host: host.strip("[]") == "here", round_trip_s=lambda _: 0.001) == found


def test_what_is_here_is_found_without_asking_anybody() -> None:
    assert is_here("127.0.0.1")
    assert is_here("localhost")
    # These addresses are reserved for documentation, so no host has them.
    assert not is_here("192.0.2.1")
    assert not is_here("[2001:db8::1]")


def test_a_name_server_that_does_not_answer_holds_nobody_up() -> None:
    is_answered = threading.Event()

    def look(host: str) -> bool:
        return host == "here" or is_answered.wait()

    try:
        assert nearest(["silent:1", "here:1"], look, patience_s=0.5) == "near:here"
    finally:
        is_answered.set()


@pytest.mark.parametrize(
    ("trips_ms", "allowed"),
    [
        ((1.2, 0.2, 0.9), {"near:1"}),
        ((0.2, 0.3, 5.0), {"near:0", "near:1"}),
        ((0.2, 0.3, math.inf), {"any"}),
        ((math.inf,) * 3, {"any"}),
    ],
)
def test_elsewhere_it_is_a_clearly_nearer_node(trips_ms: tuple[float, ...], allowed: set[str]) -> None:
    trips = {f"{host}:1": ms / 1000 for host, ms in enumerate(trips_ms)}
    assert nearest(list(trips), lambda _: False, round_trip_s=trips.__getitem__) in allowed


def test_only_a_listening_node_has_a_round_trip() -> None:
    with socket.socket() as node:
        node.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{node.getsockname()[1]}"
        assert round_trip_s(address) == math.inf
        node.listen()
        assert round_trip_s(address) < math.inf
        assert resolve_near("near:127.0.0.1", [address]) == "near:127.0.0.1"
        assert resolve_near("near:without-a-node", [address]) == "any"
