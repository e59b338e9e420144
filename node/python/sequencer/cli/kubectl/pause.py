"""`kubectl sequencer pause` and `resume`: stop the changes of the operator, and allow them again."""

from typing import Annotated

import typer

from sequencer.cli.kubectl.options import ClusterArgument, KubectlOptions
from sequencer.cli.output import print_text
from sequencer.kubernetes import read_cluster, set_paused

ServicesOption = Annotated[bool, typer.Option("--services", help="Also its services and gateways.")]


def pause(
    name: ClusterArgument = None,
    *,
    place: KubectlOptions,
    services: ServicesOption = False,
) -> None:
    """Stop all changes that the operator makes to a cluster. The cluster continues to run.

    Example: kubectl sequencer pause main --services
    """
    kubectl = place.kubectl()
    cluster, found = read_cluster(kubectl, name)
    names = set_paused(kubectl, cluster, found if services else (), paused=True)
    option = " --services" if services else ""
    print_text(
        f"The operator changes nothing of {', '.join(names)} until `kubectl sequencer resume {cluster.name}{option}"
        f"{kubectl.suffix}`."
    )


def resume(
    name: ClusterArgument = None,
    *,
    place: KubectlOptions,
    services: ServicesOption = False,
) -> None:
    """Let the operator change a paused cluster again.

    Example: kubectl sequencer resume main --services
    """
    kubectl = place.kubectl()
    cluster, found = read_cluster(kubectl, name)
    names = set_paused(kubectl, cluster, found if services else (), paused=False)
    if still := [one.name for one in found if one.spec.paused and not services]:
        print_text(f"Still paused: {', '.join(still)}. Resume them with --services.")
    print_text(f"The operator may change {', '.join(names)} again.")
