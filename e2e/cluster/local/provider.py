"""Provider for local clusters: starts and stops them, and injects faults into their nodes."""

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path

from e2e.cluster import programs, requirements
from e2e.cluster.errors import ClusterError
from e2e.cluster.provider import KubeNode
from e2e.cluster.waiting import until

from . import certificates, kube_node, registry, volumes
from .configuration import cni_folder, control_plane_services
from .layout import CONTROL_PLANE, NODES_MAX, Layout, node_name
from .machine import find_machine, start_machine
from .network import on_network_of, remove_host_link, set_link, wire_control_plane
from .processes import end


@dataclass(frozen=True)
class ReadyMark:
    """Properties of a running cluster.

    Attributes:
        nodes: Number of nodes, running or not.
        programs: Path of each program.
    """

    nodes: int
    programs: dict[str, str]


class LocalProvider:
    """A cluster of simulated hosts in Linux namespaces. `cluster` distinguishes the clusters of one real host."""

    name = "local"

    def __init__(self, cluster: str) -> None:
        """Represent the cluster called `cluster`, whether it runs or not.

        Raises:
            ClusterError: The name is not valid in paths and control groups.
        """
        if not re.fullmatch(r"[a-z0-9][a-z0-9-]{0,30}", cluster):
            raise ClusterError(
                f"`{cluster}` is not a valid cluster name: use up to 31 characters of a-z, 0-9 and `-`."
            )
        self.cluster = cluster
        # `ip`, `nft` and others are in system folders, which may be missing in the user's search path.
        os.environ["PATH"] = requirements.search_path()

    def lacks(self) -> list[str]:
        """See `Provider.lacks`."""
        if sys.platform != "linux":
            return [f"It needs Linux namespaces, but this host runs {sys.platform}: use Linux or Docker."]
        lacks = []
        if not requirements.is_root():
            lacks.append(
                "It creates namespaces and control groups: run it as root, in a clone that root owns."
            )
        if packages := missing_packages():
            lacks.append(requirements.packages_sentence(requirements.missing(requirements.LOCAL), packages))
        elif requirements.is_root() and not requirements.can_make_namespaces():
            lacks.append(
                "The kernel allows no new namespaces, as in an unprivileged container: use a host or a virtual machine."
            )
        return lacks + programs.lacks_to_build()

    def prepare(self, say: Callable[[str], None]) -> None:
        """See `Provider.prepare`."""
        programs.build(say=say)

    def up(self, nodes: int, say: Callable[[str], None]) -> Path:
        """See `Provider.up`."""
        if not 1 <= nodes <= NODES_MAX:
            raise ClusterError(f"A local cluster has 1 to {NODES_MAX} nodes, not {nodes}.")
        paths = programs.build(say=say)
        with registry.owned(self.cluster):
            if (layout := self._running()) is not None:
                say(f"cluster {self.cluster} is already running")
                return layout.kubeconfig
            self._remove()
            start = time.monotonic()
            layout = registry.claim(self.cluster)
            self._start(layout, nodes, paths, say)
            say(f"cluster {self.cluster}: {nodes} nodes ready after {time.monotonic() - start:.0f} s")
            return layout.kubeconfig

    def kubeconfig(self) -> Path | None:
        """See `Provider.kubeconfig`."""
        layout = self._running()
        return None if layout is None else layout.kubeconfig

    def down(self) -> None:
        """See `Provider.down`."""
        with registry.owned(self.cluster):
            self._remove()

    def nodes(self) -> list[KubeNode]:
        """See `Provider.nodes`."""
        layout = self._layout()
        return [KubeNode(n, *layout.registration(n)) for n in range(1, self._count(layout) + 1)]

    def load(self, archive: Path) -> None:
        """See `Provider.load`. Nodes that are down are skipped."""
        layout = self._layout()
        for node in range(1, self._count(layout) + 1):
            if (machine := find_machine(layout, node_name(node))) is not None:
                kube_node.load(machine, archive)

    def kill_node(self, node: int) -> None:
        """See `Provider.kill_node`."""
        with registry.owned(self.cluster):
            kube_node.kill(self._checked(node), node)

    def start_node(self, node: int) -> None:
        """See `Provider.start_node`."""
        with registry.owned(self.cluster):
            layout = self._checked(node)
            # Use the programs with which the cluster was started, even if this clone pins other versions now.
            paths = {name: Path(path) for name, path in self._mark(layout).programs.items()}
            kube_node.start(layout, node, self._count(layout), paths)

    def replace_node(self, node: int, *, is_renamed: bool = False) -> None:
        """See `Provider.replace_node`."""
        with registry.owned(self.cluster):
            layout = self._checked(node)
            kube_node.kill(layout, node)
            kube_node.erase(layout, node)
            layout.renamed_mark(node).unlink(missing_ok=True)
            if is_renamed:
                layout.renamed_mark(node).touch()
            certificates.certify_node(layout, node)
        self.start_node(node)

    def evict_below(self, node: int, free_bytes: int | None) -> None:
        """Restart a node with a kubelet that evicts pods at this much free space; never for None."""
        file = self._checked(node).eviction_limit(node)
        file.unlink(missing_ok=True)
        if free_bytes is not None:
            file.write_text(str(free_bytes))
        self.kill_node(node)
        self.start_node(node)

    def cut(self, node: int) -> None:
        """See `Provider.cut`."""
        self._set_link(node, connected=False)

    def heal(self, node: int) -> None:
        """See `Provider.heal`."""
        self._set_link(node, connected=True)

    def on_network_of(self, node: int) -> list[str]:
        """Return a command prefix that runs a command on this host, but in the network namespace of a node.

        Raises:
            ClusterError: The node is not running.
        """
        machine = find_machine(self._checked(node), node_name(node))
        if machine is None:
            raise ClusterError(f"{node_name(node)} of `{self.cluster}` is not running, so it has no network.")
        return on_network_of(machine.pid)

    def _set_link(self, node: int, *, connected: bool) -> None:
        layout = self._checked(node)
        for name in (CONTROL_PLANE, node_name(node)):
            if find_machine(layout, name) is None:
                raise ClusterError(
                    f"{name} of `{self.cluster}` is not running, so its network cannot be changed."
                )
        machine = find_machine(layout, CONTROL_PLANE)
        if machine is not None:
            set_link(node, machine.pid, connected=connected)

    def _start(self, layout: Layout, nodes: int, paths: dict[str, Path], say: Callable[[str], None]) -> None:
        layout.state.mkdir(parents=True, exist_ok=True)
        certificates.make_all(layout, nodes)
        folder = layout.machine_folder(CONTROL_PLANE)
        folder.mkdir(parents=True, exist_ok=True)
        services = control_plane_services(layout, paths, folder)
        say(f"starting the control plane at {layout.api_address}")
        start_machine(layout, CONTROL_PLANE, services, lambda pid: wire_control_plane(layout, pid, nodes))
        logs = f"See the logs in {folder / 'log'}."
        kubectl = [str(paths["kubectl"]), f"--kubeconfig={layout.kubeconfig}"]

        def told(*words: str) -> subprocess.CompletedProcess[str]:
            return subprocess.run([*kubectl, *words], capture_output=True, text=True, check=False)

        until(
            "the API server is ready",
            lambda: told("get", "--raw", "/readyz").returncode == 0,
            limit_s=90,
            look=logs,
        )
        subprocess.run(
            [*kubectl, "apply", "-f", "-"], input=FIRST_OBJECTS, text=True, capture_output=True, check=True
        )
        say(f"starting {nodes} nodes")
        for node in range(1, nodes + 1):
            kube_node.start(layout, node, nodes, paths)
        until(
            f"{nodes} nodes are ready",
            lambda: told("get", "nodes", "--no-headers").stdout.count(" Ready ") == nodes,
            limit_s=120,
            look=f"See `kubectl --kubeconfig={layout.kubeconfig} describe nodes`, and the logs in {layout.state}.",
        )
        until(
            "the default service account exists",
            lambda: told("get", "serviceaccount", "default").returncode == 0,
            limit_s=30,
            look=logs,
        )
        mark = ReadyMark(nodes, {name: str(path) for name, path in paths.items()})
        layout.ready_mark.write_text(json.dumps(asdict(mark)))

    def _running(self) -> Layout | None:
        """Return the layout if `up` has completed and the control plane is running; otherwise None."""
        layout = registry.read_claim(self.cluster)
        if layout is None or not layout.ready_mark.exists() or find_machine(layout, CONTROL_PLANE) is None:
            return None
        return layout

    def _layout(self) -> Layout:
        if (layout := self._running()) is None:
            raise ClusterError(
                f"The cluster `{self.cluster}` is not running. Start it with `python -m e2e.cluster up`."
            )
        return layout

    def _checked(self, node: int) -> Layout:
        layout = self._layout()
        if not 1 <= node <= self._count(layout):
            raise ClusterError(
                f"`{self.cluster}` has the nodes 1 to {self._count(layout)}, but no node {node}."
            )
        return layout

    def _count(self, layout: Layout) -> int:
        return self._mark(layout).nodes

    def _mark(self, layout: Layout) -> ReadyMark:
        try:
            return ReadyMark(**json.loads(layout.ready_mark.read_text()))
        except (TypeError, ValueError):
            raise ClusterError(
                f"{layout.ready_mark} was written by another release. Remove `{self.cluster}`, and start it again."
            ) from None

    def _remove(self) -> None:
        """Remove everything that exists of the cluster, in whatever state it is."""
        end(registry.state_of(self.cluster))
        if (layout := registry.read_claim(self.cluster)) is not None:
            remove_host_link(layout)
            kube_node.remove_traces(layout)
            registry.release(layout)
        else:
            # The real host was rebooted in the meantime, so only files remain.
            kube_node.remove_traces(Layout(self.cluster, 0, registry.state_of(self.cluster)))


def missing_packages() -> list[str]:
    """Return the Debian packages that the provider needs and that are not installed."""
    packages = list(requirements.missing(requirements.LOCAL).values())
    if cni_folder() is None:
        packages.append("containernetworking-plugins")
    return sorted(set(packages))


FIRST_OBJECTS = json.dumps(
    {
        "apiVersion": "v1",
        "kind": "List",
        "items": [
            volumes.STORAGE_CLASS,
            {
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": "ClusterRole",
                "metadata": {"name": "sequencer-e2e:dns"},
                "rules": [
                    {
                        "apiGroups": [""],
                        "resources": ["services", "pods", "namespaces"],
                        "verbs": ["list", "watch"],
                    },
                    {
                        "apiGroups": ["discovery.k8s.io"],
                        "resources": ["endpointslices"],
                        "verbs": ["list", "watch"],
                    },
                ],
            },
            {
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": "ClusterRoleBinding",
                "metadata": {"name": "sequencer-e2e:dns"},
                "roleRef": {
                    "apiGroup": "rbac.authorization.k8s.io",
                    "kind": "ClusterRole",
                    "name": "sequencer-e2e:dns",
                },
                "subjects": [
                    {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "sequencer-e2e:dns"}
                ],
            },
        ],
    }
)
"""The default storage class, and the access rights of the DNS server."""
