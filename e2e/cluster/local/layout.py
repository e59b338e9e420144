"""Names, addresses and folders of one local cluster, derived from its name and its number.

Cluster number K has the link `sqkK` on the host and these addresses:

    10.77.K.0/24       host .1, control plane .2, node N at .10+N, and after a renaming also at .110+N
    10.(128+K).N.0/24  pods of node N
    10.96.0.0/16       Services; known inside of the nodes only, so all clusters share it
"""

from dataclasses import dataclass
from pathlib import Path

CLUSTERS_MAX = 100
"""Upper bound of K, since `128+K` must fit into a byte."""

NODES_MAX = 40
"""Maximum number of nodes, which keeps addresses in their ranges. One host cannot run as many."""

SERVICE_CIDR = "10.96.0.0/16"
API_SERVICE_ADDRESS = "10.96.0.1"
API_PORT = 6443
CONTROL_PLANE = "control-plane"
PAUSE_IMAGE = "localhost/sequencer-pause:1"


@dataclass(frozen=True)
class Layout:
    """Names, addresses and folders of one cluster.

    Attributes:
        name: The cluster's name; part of every path and control group.
        number: K, which is unique among the clusters of this host.
        state: The cluster's folder.
    """

    name: str
    number: int
    state: Path

    @property
    def host_link(self) -> str:
        """Name of the cluster's only network link on the host."""
        return f"sqk{self.number}"

    @property
    def host_address(self) -> str:
        """Address of the host for the cluster."""
        return f"10.77.{self.number}.1"

    @property
    def api_address(self) -> str:
        """Address of the control plane: API server and DNS."""
        return f"10.77.{self.number}.2"

    @property
    def pod_cidr(self) -> str:
        """Address range of all pods."""
        return f"10.{128 + self.number}.0.0/16"

    def node_address(self, node: int) -> str:
        """Return the first address of node `node`. The routes to its pods use it even after a renaming."""
        return f"10.77.{self.number}.{10 + node}"

    def renamed_mark(self, node: int) -> Path:
        """Return the file that exists while node `node` has its second name and address."""
        return self.machine_folder(node_name(node)) / "renamed"

    def eviction_limit(self, node: int) -> Path:
        """Return the file with the free bytes below which the kubelet of node `node` evicts; without it, never."""
        return self.machine_folder(node_name(node)) / "evicts-at"

    def registration(self, node: int) -> tuple[str, str]:
        """Return the name and the address with which node `node` registers in Kubernetes."""
        if self.renamed_mark(node).exists():
            return f"{node_name(node)}-new", f"10.77.{self.number}.{110 + node}"
        return node_name(node), self.node_address(node)

    def node_pod_cidr(self, node: int) -> str:
        """Return the address range for the pods of node `node`."""
        return f"10.{128 + self.number}.{node}.0/24"

    def machine_folder(self, machine: str) -> Path:
        """Return the folder of one simulated host, with its `var`, configuration and logs."""
        return self.state / machine

    def cgroup(self, machine: str) -> str:
        """Return the control group for the pods of a node, relative to the root of a hierarchy."""
        return f"sequencer-e2e-{self.name}-{machine}"

    @property
    def pki(self) -> Path:
        """Folder of keys and certificates."""
        return self.state / "pki"

    @property
    def kubeconfig(self) -> Path:
        """Path of the administrator's kubeconfig."""
        return self.state / "admin.kubeconfig"

    @property
    def ready_mark(self) -> Path:
        """File that exists once `up` has completed. A cluster without it is incomplete and is created again."""
        return self.state / "ready.json"


def node_name(node: int) -> str:
    """Return the name of the simulated host of node `node`, counted from 1; also its first name in Kubernetes."""
    return f"node{node}"
