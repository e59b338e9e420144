"""Runs the `sequencer` command in a pod of a cluster, which has the credentials and reaches all members."""

from collections.abc import Sequence
from dataclasses import dataclass

from sequencer.errors import FailedError
from sequencer.kubernetes._resources import PREFIX, Cluster, Member, Pod, Ports


@dataclass(frozen=True)
class Remote:
    """Pod in which commands run, with the paths of its credentials."""

    pod: str
    container: str
    identity: str
    secret_file: str
    token_file: str


def choose_pod(cluster: Cluster, pods: Sequence[Pod]) -> Remote:
    """Choose the pod for commands.

    A command needs some memory, and a container that exceeds its limit is killed. So the pod of the backup comes first,
    then followers, and the leader last.

    Raises:
        FailedError: No pod of the cluster runs.
    """
    ready = [pod for pod in pods if pod.belongs_to(cluster) and pod.is_ready]
    for pod in ready:
        if pod.metadata.labels.get(f"{PREFIX}/part") == "backup":
            folder = "/etc/sequencer-secret"
            return Remote(pod.name, "backup", "services", f"{folder}/secret", f"{folder}/admin-token")
    members = {pod.metadata.labels.get(f"{PREFIX}/member", ""): pod for pod in ready}
    members.pop("", None)
    if not members:
        raise FailedError(
            f"No member of cluster {cluster.name} is ready. See `kubectl sequencer status {cluster.name}`."
        )
    chosen = min(members, key=lambda number: (number == str(cluster.status.leader), number))
    folder = "/etc/sequencer-secrets"
    return Remote(members[chosen].name, "node", "clients", f"{folder}/clients", f"{folder}/admin-token")


def admin_options(cluster: Cluster, remote: Remote) -> list[str]:
    """Return the options that select the admin endpoints of all members."""
    places = ",".join(_admin_address(cluster, member) for member in cluster.status.members if member.address)
    return ["--node", places, "--token-file", remote.token_file]


def client_options(cluster: Cluster, remote: Remote) -> list[str]:
    """Return the options that connect to the log of the cluster."""
    return [
        *("--connect", cluster.status.addresses, "--cluster", cluster.status.cluster_id),
        *("--identity", remote.identity, "--secret-file", remote.secret_file),
    ]


def _admin_address(cluster: Cluster, member: Member) -> str:
    host, _, link = member.address.rpartition(":")
    ports = cluster.spec.network.ports
    # If another cluster has the default ports, the operator chooses two others. The admin port is always the next one.
    return f"{host}:{int(link) + 1 if ports == Ports() else ports.admin}"
