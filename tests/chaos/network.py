"""Hosts on one switch: network namespaces whose links can be interrupted.

They are created in the network namespace of this process, which must be new, and end with it. This process is connected
to the switch as well, and its own link is never interrupted.
"""

import subprocess
from collections.abc import Mapping
from typing import Final

import msgspec
from sequencer.node.config import NodeConfig
from support.processes.cluster import Place

_SWITCH: Final = "switch"
_SUBNET: Final = "10.99.0"
_DISABLED, _FORWARDING = "0", "3"
"""States of a switch port."""
_PORT: Final = 7400
_ADMIN_PORT: Final = 7401


class Network:
    """The switch and its hosts.

    Args:
        hosts: Names of the hosts; each gets an address.

    Attributes:
        places: Where to start the processes of each host, by its name.
    """

    def __init__(self, hosts: list[str]) -> None:
        used = _run("ip", "-o", "addr")
        assert not used, f"this is no new network namespace: {used}"
        self._links = {name: f"link{number}" for number, name in enumerate(hosts, 1)}
        self.places: dict[str, Place] = {}
        # `ip netns` stores its names in /run. The mount namespace is new too, so the host's /run is unchanged.
        _run("mount", "-t", "tmpfs", "tmpfs", "/run")
        _run("ip", "link", "set", "lo", "up")
        _run("ip", "link", "add", _SWITCH, "type", "bridge")
        _run("ip", "addr", "add", f"{_SUBNET}.254/24", "dev", _SWITCH)
        _run("ip", "link", "set", _SWITCH, "up")
        for number, (name, link) in enumerate(self._links.items(), 1):
            space, address = f"host{number}", f"{_SUBNET}.{number}"
            _run("ip", "netns", "add", space)
            _run("ip", "link", "add", link, "type", "veth", "peer", "name", "out", "netns", space)
            _run("ip", "link", "set", link, "master", _SWITCH, "up")
            _run("ip", "-n", space, "addr", "add", f"{address}/24", "dev", "out")
            _run("ip", "-n", space, "link", "set", "out", "up")
            _run("ip", "-n", space, "link", "set", "lo", "up")
            self.places[name] = Place(address, ("ip", "netns", "exec", space))

    def cut(self, *hosts: str) -> None:
        """Drop all packets from and to these hosts.

        The switch drops the packets. If the link were set down instead, the host would notice, and its TCP would retry
        sooner than after real packet loss.
        """
        self._set(_DISABLED, hosts)

    def mend(self, *hosts: str) -> None:
        """Forward packets of these hosts again."""
        self._set(_FORWARDING, hosts)

    def _set(self, state: str, hosts: tuple[str, ...]) -> None:
        for host in hosts:
            _run("bridge", "link", "set", "dev", self._links[host], "state", state)


def listen_at(config: NodeConfig, places: Mapping[int, Place]) -> NodeConfig:
    """Configure a node with the address of its host and those of its peers; `places` is indexed by node id."""
    peers = tuple(
        msgspec.structs.replace(peer, address=f"{places[peer.id].host}:{_PORT}") for peer in config.peers
    )
    host = places[config.node].host
    return msgspec.structs.replace(
        config, listen=f"{host}:{_PORT}", admin=f"{host}:{_ADMIN_PORT}", peers=peers
    )


def _run(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
