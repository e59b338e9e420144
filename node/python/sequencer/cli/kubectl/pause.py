"""`kubectl sequencer pause` and `resume`: stop the changes of the operator, and allow them again."""

from typing import Annotated

import typer

from sequencer.cli.kubectl.options import ClusterArgument, KubectlOptions, WaitOption
from sequencer.cli.output import as_advice, print_text
from sequencer.kubernetes import read_cluster, set_paused
from sequencer.kubernetes._calls import kubectl_step
from sequencer.kubernetes._pause import WAIT_S

ServicesOption = Annotated[bool, typer.Option("--services", help="Also its services and gateways.")]


def pause(
    name: ClusterArgument = None,
    *,
    place: KubectlOptions,
    services: ServicesOption = False,
    wait: WaitOption = WAIT_S,
) -> None:
    """Stop all changes that the operator makes to a cluster. The cluster continues to run.

    Example: kubectl sequencer pause main --services
    """
    kubectl = place.kubectl()
    cluster, found = read_cluster(kubectl, name)
    names = set_paused(kubectl, cluster, found if services else (), paused=True, wait_s=wait)
    step = kubectl_step(
        kubectl, "{command}", f"kubectl sequencer resume {cluster.name}{' --services' * services}"
    )
    listed, undo = ", ".join(names), as_advice(step)
    print_text(
        f"The operator changes nothing of {listed} until {undo}."
        if wait
        else f"The pause of {listed} is requested. End it with {undo}."
    )


def resume(
    name: ClusterArgument = None,
    *,
    place: KubectlOptions,
    services: ServicesOption = False,
    wait: WaitOption = WAIT_S,
) -> None:
    """Let the operator change a paused cluster again.

    Example: kubectl sequencer resume main --services
    """
    kubectl = place.kubectl()
    cluster, found = read_cluster(kubectl, name)
    names = set_paused(kubectl, cluster, found if services else (), paused=False, wait_s=wait)
    if still := [one.name for one in found if one.spec.paused and not services]:
        print_text(f"Still paused: {', '.join(still)}. Resume them with --services.")
    listed = ", ".join(names)
    print_text(
        f"The operator may change {listed} again."
        if wait
        else f"The end of the pause of {listed} is requested."
    )
