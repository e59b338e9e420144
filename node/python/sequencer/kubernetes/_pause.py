"""Stops the changes of the operator, and allows them again."""

from collections.abc import Sequence

from sequencer.kubernetes._calls import Kubectl
from sequencer.kubernetes._resources import CLUSTERS, SERVICES, Cluster, Service


def set_paused(
    kubectl: Kubectl, cluster: Cluster, services: Sequence[Service] = (), *, paused: bool
) -> list[str]:
    """Pause or resume a cluster and some of its services, and return their names. Paused resources continue to run."""
    others = [one.name for one in services]
    for kind, names in ((CLUSTERS, [cluster.name]), (SERVICES, others)):
        if names:
            kubectl.patch(kind, *names, changes={"spec": {"paused": paused}})
    return [cluster.name, *others]
