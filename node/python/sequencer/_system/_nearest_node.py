"""Finds the nearest node: the one on this host, or one with a clearly shorter round trip than the others."""

import math
import secrets
import socket
import threading
import time
from collections.abc import Callable, Sequence
from typing import Final

PATIENCE_S: Final = 2.0
"""Maximum wait for name servers at the start of a service; an unresponsive server takes half a minute for each name."""
_PROBES: Final = 3
_EQUAL_S: Final = 0.0003
"""Difference of round trips up to which nodes count as equally near. Zones of a data center differ by more."""


def is_here(host: str) -> bool:
    """Return whether a name or an IP address belongs to this host."""
    try:
        found = socket.getaddrinfo(host.strip("[]"), 0, type=socket.SOCK_DGRAM)
    except OSError:
        return False
    for family, kind, protocol, _, address in found:
        try:
            # Sockets can only be bound to local addresses; nothing is sent.
            with socket.socket(family, kind, protocol) as probe:
                probe.bind(address)
        except OSError:
            continue
        return True
    return False


def round_trip_s(address: str) -> float:
    """Return the shortest time in which a node's host accepts a connection; infinite if it does not."""
    host, _, port = address.rpartition(":")
    times = []
    try:
        family, kind, protocol, _, place = socket.getaddrinfo(
            host.strip("[]"), port, type=socket.SOCK_STREAM
        )[0]
        for _ in range(_PROBES):
            with socket.socket(family, kind, protocol) as probe:
                probe.settimeout(PATIENCE_S)
                began_s = time.perf_counter()
                probe.connect(place)
                times.append(time.perf_counter() - began_s)
    except OSError:
        return math.inf
    return min(times)


def nearest(
    addresses: Sequence[str],
    is_here: Callable[[str], bool] = is_here,
    *,
    patience_s: float = PATIENCE_S,
    round_trip_s: Callable[[str], float] = round_trip_s,
) -> str:
    """Return the node to read from, as `subscribe` takes it; `any` if all nodes are equally near.

    Args:
        addresses: Addresses of the nodes, as host:port.
        patience_s: Maximum time for the lookups, and again for the probes. Slower nodes are not chosen.
    """
    here = [
        one for one, found in _ask(addresses, lambda one: is_here(_host(one)), patience_s).items() if found
    ]
    if here:
        return f"near:{_host(here[0])}" if len(here) < len(addresses) else "any"
    trips = {
        one: trip_s for one, trip_s in _ask(addresses, round_trip_s, patience_s).items() if trip_s < math.inf
    }
    near = [one for one, trip_s in trips.items() if trip_s <= min(trips.values()) + _EQUAL_S]
    return f"near:{_host(secrets.choice(near))}" if len(near) < len(trips) else "any"


def resolve_near(read_at: str, addresses: Sequence[str]) -> str:
    """Replace `near`, and `near:HOST` for a host without a node, by the nearest node."""
    word, _, host = read_at.partition(":")
    return nearest(addresses) if word == "near" and host not in map(_host, addresses) else read_at


def _host(address: str) -> str:
    return address.rpartition(":")[0]


def _ask(addresses: Sequence[str], question: Callable[[str], float], patience_s: float) -> dict[str, float]:
    """Return the answers that arrive in time, in the order of the addresses."""
    found: dict[str, float] = {}

    def ask(address: str) -> None:
        found[address] = question(address)

    # Lookups cannot be cancelled, so their threads must not keep the process alive.
    threads = [threading.Thread(target=ask, args=(address,), daemon=True) for address in addresses]
    for thread in threads:
        thread.start()
    until = time.monotonic() + patience_s
    for thread in threads:
        thread.join(max(0.0, until - time.monotonic()))
    return {address: found[address] for address in addresses if address in found}
