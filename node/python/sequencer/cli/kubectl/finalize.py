"""`kubectl sequencer finalize`: ends an upgrade of the members for good."""

from sequencer.cli.kubectl.options import ClusterArgument, ContextOption, NamespaceOption
from sequencer.cli.kubectl.remote import admin_options, choose_pod
from sequencer.cli.output import print_text
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import Kubectl
from sequencer.kubernetes._resources import read_cluster, read_pods


def finalize(
    name: ClusterArgument = None, namespace: NamespaceOption = None, context: ContextOption = None
) -> None:
    """Finalize the last upgrade now. The members cannot return to an older release afterwards."""
    kubectl = Kubectl(namespace, context)
    cluster, _ = read_cluster(kubectl, name)
    if cluster.status.operation is not None:
        raise FailedError(
            f"The members of cluster {cluster.name} are being changed, and may have to return to their previous "
            f"image. Wait until `kubectl sequencer status {cluster.name}` shows no operation."
        )
    remote = choose_pod(cluster, read_pods(kubectl))
    words = ["sequencer", "finalize", *admin_options(cluster, remote)]
    print_text(*kubectl.execute(remote.pod, remote.container, *words).rstrip().split("\n"))
