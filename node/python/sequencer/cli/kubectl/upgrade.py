"""`kubectl sequencer upgrade`: sets the image of a cluster, and follows the operation until it ends."""

from typing import Annotated

import typer

from sequencer import kubernetes
from sequencer.cli.kubectl.options import ClusterArgument, KubectlOptions
from sequencer.cli.output import as_advice, print_text
from sequencer.kubernetes._calls import kubectl_step

INTERRUPTED = 130
"""Exit code after Ctrl-C, as in shells."""


def upgrade(
    name: ClusterArgument = None,
    *,
    place: KubectlOptions,
    image: Annotated[
        str | None,
        typer.Option(
            "--image",
            metavar="IMAGE",
            help="New image of the members.",
            show_default="follow the operation in progress",
        ),
    ] = None,
    wait: Annotated[
        bool,
        typer.Option("--follow/--no-follow", help="Follow the operation until it ends."),
    ] = True,
) -> None:
    """Upgrade the members of a cluster to another image, one by one.

    The exit code is 1 if the upgrade has failed, and the members have returned to the previous image.

    Example: kubectl sequencer upgrade main --image registry.example.com/sequencer-node:0.5.0
    """
    if image is not None and not image.strip():
        raise typer.BadParameter("--image must not be empty.")
    kubectl = place.kubectl()
    cluster, _ = kubernetes.read_cluster(kubectl, name)
    try:
        past = kubernetes.upgrade(kubectl, cluster, image, wait=wait, on_progress=print_text)
    except KeyboardInterrupt:
        step = kubectl_step(
            kubectl, "follow it again with {command}.", f"kubectl sequencer upgrade {cluster.name}"
        )
        print_text(f"No longer following. The operation continues; {as_advice(step)}")
        raise typer.Exit(INTERRUPTED) from None
    if past is not None:
        print_text(kubernetes.describe_past(past))
    elif wait:
        print_text(f"The image of {cluster.name} is {cluster.image}.")
