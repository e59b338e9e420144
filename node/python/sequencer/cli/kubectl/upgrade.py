"""`kubectl sequencer upgrade`: sets the image of a cluster, and follows the operation until it ends.

1. The operator has seen the change once `observedGeneration` is that of the resource.
2. The operation has ended once the status contains none. The newest entry of the history that concerns the image has
   the result.
3. An older operator writes no history. There, the phase `Ready` means success.
"""

import json
import time
from typing import Annotated

import typer

from sequencer.cli.kubectl.options import ClusterArgument, ContextOption, NamespaceOption
from sequencer.cli.output import print_text
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import Kubectl, NotFoundError
from sequencer.kubernetes._operations import describe_operation, describe_past, newest, went_back
from sequencer.kubernetes._resources import CLUSTERS, Cluster, PastOperation, read_cluster

LOOK_EVERY_S = 0.5
FAILURES_MAX = 60
"""Consecutive failures of `kubectl` after which the command gives up. An API server may restart in the meantime."""
INTERRUPTED = 130
"""Exit code after Ctrl-C, as in shells."""


def upgrade(
    name: ClusterArgument = None,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    image: Annotated[
        str | None,
        typer.Option(
            "--image", help="New image of the members.", show_default="follow the operation in progress"
        ),
    ] = None,
    wait: Annotated[
        bool, typer.Option("--wait/--no-wait", help="Follow the operation until it ends.")
    ] = True,
) -> None:
    """Upgrade the members of a cluster to another image, one by one. Exit code 1: the cluster went back."""
    kubectl = Kubectl(namespace, context)
    before, _ = read_cluster(kubectl, name)
    name, after = before.name, before
    if image is not None and not image.strip():
        raise typer.BadParameter("--image must not be empty.")
    _check_running(kubectl, before)
    if image is not None:
        if image != before.spec.image:
            patch = json.dumps({"spec": {"image": image}})
            kubectl.run("patch", CLUSTERS, name, "--type=merge", "--patch", patch)
            print_text(f"The requested image of {name} is now {image}.")
        after, _ = read_cluster(kubectl, name)
    if not wait:
        return
    if image in (None, before.spec.image) and has_settled(before):
        _report_last(before, image)
        return
    try:
        _follow(kubectl, after, image, {_key(one) for one in before.status.history})
    except KeyboardInterrupt:
        print_text(
            f"No longer following. The operation continues; follow it again with `kubectl sequencer upgrade {name}"
            f"{kubectl.suffix}`."
        )
        raise typer.Exit(INTERRUPTED) from None


def has_settled(cluster: Cluster) -> bool:
    """Return whether the operator has seen the resource, and no operation is in progress."""
    status = cluster.status
    return (
        status.observed_generation >= cluster.metadata.generation
        and status.operation is None
        and status.phase != "Restarting"
    )


def result_of(cluster: Cluster, image: str | None, known: set[tuple[str, str]]) -> PastOperation | None:
    """Return the operation that the command has followed; None while it has not ended.

    Args:
        cluster: Current state.
        image: Requested image; None for any operation.
        known: Operations that had ended before.
    """
    if not has_settled(cluster):
        return None
    past = newest([one for one in cluster.status.history if _key(one) not in known], image)
    if past is not None:
        return past
    if cluster.status.phase == "Ready":
        return PastOperation(type="Upgrade", result="Succeeded", image=cluster.spec.image)
    return None


def _follow(kubectl: Kubectl, cluster: Cluster, image: str | None, known: set[tuple[str, str]]) -> None:
    """Print each change of the operation until it ends.

    Raises:
        FailedError: The cluster went back to the previous image, or is paused.
    """
    shown, failures = "", 0
    while (past := result_of(cluster, image, known)) is None:
        _check_running(kubectl, cluster)
        text = _progress(cluster)
        if text != shown:
            print_text(text)
            shown = text
        time.sleep(LOOK_EVERY_S)
        try:
            cluster, _ = read_cluster(kubectl, cluster.name)
            failures = 0
        except NotFoundError:
            raise
        except FailedError:
            failures += 1
            if failures == FAILURES_MAX:
                raise
    _report(cluster, past, image)


def _check_running(kubectl: Kubectl, cluster: Cluster) -> None:
    """Refuse a paused cluster, whose status does not say which image the members run."""
    if cluster.spec.paused:
        raise FailedError(
            f"{cluster.name} is paused, so no member restarts. Use `kubectl sequencer resume {cluster.name}"
            f"{kubectl.suffix}` first."
        )


def _progress(cluster: Cluster) -> str:
    operation = cluster.status.operation
    if operation is not None:
        return describe_operation(operation, cluster.spec.replicas, cluster.status.members)
    if cluster.status.observed_generation < cluster.metadata.generation:
        return "Waiting for the operator."
    sick = [
        f"member {one.id}: {one.reason}" for one in cluster.status.members if not one.healthy and one.reason
    ]
    return (
        f"Waiting until all members are healthy; {'; '.join(sick)}." if sick else "Waiting for the next step."
    )


def _report_last(cluster: Cluster, image: str | None) -> None:
    """Report the result of the last operation, because none is in progress."""
    last = newest(cluster.status.history, image)
    print_text("No operation is in progress.")
    if last is not None:
        _report(cluster, last, image)
    else:
        print_text(f"The image of {cluster.name} is {cluster.spec.image}.")


def _report(cluster: Cluster, past: PastOperation, image: str | None) -> None:
    """Report the result of an operation that has ended.

    Raises:
        FailedError: The cluster went back to the previous image, or the operation was stopped.
    """
    if went_back(past, image):
        raise FailedError(
            f"{describe_past(past)} Fix the cause, and set a working image with `kubectl sequencer upgrade "
            f"{cluster.name} --image IMAGE`."
        )
    print_text(describe_past(past))


def _key(past: PastOperation) -> tuple[str, str]:
    return past.type, past.began_at
