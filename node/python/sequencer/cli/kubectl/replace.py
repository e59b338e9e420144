"""`kubectl sequencer replace`: replaces a member whose Kubernetes node or disk is gone for good."""

from typing import Annotated

import typer

from sequencer.cli.kubectl.options import KubectlOptions, WaitOption
from sequencer.cli.output import as_advice, print_text
from sequencer.errors import FailedError
from sequencer.kubernetes import Cluster, Member, read_cluster, replace_member
from sequencer.kubernetes._calls import kubectl_step
from sequencer.kubernetes._operations import sentence


def replace(
    words: Annotated[
        list[str],
        typer.Argument(metavar="[NAME] MEMBER", help="Name of the cluster, and id of the lost member."),
    ],
    *,
    place: KubectlOptions,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
    wait: WaitOption = 60.0,
) -> None:
    """Replace a member whose Kubernetes node or disk is gone for good, and wait until that has begun.

    Example: kubectl sequencer replace main 3
    """
    *names, number = words
    if len(names) > 1 or not (number.isascii() and number.isdigit()):
        raise typer.BadParameter(
            "Write the id of the member, and before it the name of the cluster if needed."
        )
    kubectl = place.kubectl()
    cluster, _ = read_cluster(kubectl, names[0] if names else None)
    replace_member(
        kubectl,
        cluster,
        int(number),
        wait_s=wait,
        confirm=lambda member: None if yes else _confirm(cluster, member),
    )
    print_text(
        f"The replacement of member {int(number)} of {cluster.name} {'has begun' if wait else 'is requested'}. "
        + as_advice(
            kubectl_step(
                kubectl, "Watch it with {command}.", f"kubectl sequencer status {cluster.name} --watch"
            )
        )
    )


def _confirm(cluster: Cluster, member: Member) -> None:
    """Say what will happen, and ask.

    Raises:
        FailedError: The answer is no, or there is none.
    """
    place = f" on {member.kube_node}" if member.kube_node else ""
    print_text(
        f"Member {member.id} of {cluster.name}{place} is not healthy. {sentence(member.reason)}".rstrip()
    )
    print_text(
        f"The cluster removes member {member.id} for good, and never uses its data again. A new member starts on "
        "a free Kubernetes node, or else on this one, and copies the log from the others. If the old node may come "
        "back with its disk, wait for it."
    )
    try:
        is_confirmed = typer.confirm(f"Replace member {member.id}?")
    except typer.Abort:
        # The prompt has no line break.
        print_text("")
        is_confirmed = False
    if not is_confirmed:
        raise FailedError("Nothing was changed. Answer with y, or use --yes in scripts.")
