"""`kubectl sequencer pause` and `resume`: stop the changes of the operator, and allow them again."""

import json
from typing import Annotated

import typer

from sequencer.cli.kubectl.options import ClusterArgument, ContextOption, NamespaceOption
from sequencer.cli.output import print_text
from sequencer.kubernetes._calls import Kubectl
from sequencer.kubernetes._resources import CLUSTERS, SERVICES, read_cluster

ServicesOption = Annotated[bool, typer.Option("--services", help="Also its services and gateways.")]


def pause(
    name: ClusterArgument = None,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    services: ServicesOption = False,
) -> None:
    """Stop all changes that the operator makes to a cluster. The cluster continues to run."""
    kubectl = Kubectl(namespace, context)
    cluster, others = _set(name, kubectl, services=services, paused=True)
    option = " --services" if services else ""
    print_text(
        f"The operator changes nothing of {_list(cluster, others)} until `kubectl sequencer resume {cluster}{option}"
        f"{kubectl.suffix}`."
    )


def resume(
    name: ClusterArgument = None,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    services: ServicesOption = False,
) -> None:
    """Let the operator change a paused cluster again."""
    cluster, others = _set(name, Kubectl(namespace, context), services=services, paused=False)
    print_text(f"The operator may change {_list(cluster, others)} again.")


def _set(name: str | None, kubectl: Kubectl, *, services: bool, paused: bool) -> tuple[str, list[str]]:
    """Set the field of the cluster and perhaps of its services, and return their names."""
    cluster, found = read_cluster(kubectl, name)
    others = [one.name for one in found] if services else []
    patch = json.dumps({"spec": {"paused": paused}})
    for kind, names in ((CLUSTERS, [cluster.name]), (SERVICES, others)):
        if names:
            kubectl.run("patch", kind, *names, "--type=merge", "--patch", patch)
    if not paused and not services:
        still = [one.name for one in found if one.spec.paused]
        if still:
            print_text(f"Still paused: {', '.join(still)}. Resume them with --services.")
    return cluster.name, others


def _list(cluster: str, others: list[str]) -> str:
    return ", ".join([cluster, *others])
