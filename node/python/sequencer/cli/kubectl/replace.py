"""`kubectl sequencer replace`: replaces a member whose Kubernetes node or disk is gone for good."""

import json
from typing import Annotated

import typer

from sequencer.cli.kubectl.options import ContextOption, NamespaceOption, WaitOption
from sequencer.cli.output import print_text
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import NO_REACTION, Kubectl, watch_until
from sequencer.kubernetes._operations import sentence
from sequencer.kubernetes._resources import CLUSTERS, PREFIX, Cluster, Member, read_cluster


def replace(
    words: Annotated[
        list[str],
        typer.Argument(metavar="[NAME] MEMBER", help="Name of the cluster, and id of the lost member."),
    ],
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
    wait: WaitOption = 60.0,
) -> None:
    """Replace a member whose Kubernetes node or disk is gone for good, and wait until that has begun."""
    *names, number = words
    if len(names) > 1 or not (number.isascii() and number.isdigit()):
        raise typer.BadParameter(
            "Write the id of the member, and before it the name of the cluster if needed."
        )
    kubectl = Kubectl(namespace, context)
    cluster, _ = read_cluster(kubectl, names[0] if names else None)
    member = cluster.member(int(number))
    _check(cluster, member, kubectl.suffix)
    if not yes:
        _confirm(cluster, member)
    _request(kubectl, cluster, str(member.id))
    watch = f"Watch it with `kubectl sequencer status {cluster.name} --watch{kubectl.suffix}`."
    if not wait:
        print_text(f"The replacement of member {member.id} of {cluster.name} is requested. {watch}")
        return
    found = watch_until(
        lambda: read_cluster(kubectl, cluster.name)[0],
        lambda one: _has_begun(one, member.id) or bool(_obstacle(one, member.id)),
        wait,
    )
    if not _has_begun(found, member.id):
        # Otherwise the member would be replaced at some later time, even if it has recovered.
        _request(kubectl, cluster, None)
        why = _obstacle(found, member.id) or (
            f"The replacement of member {member.id} has not begun within {wait:g} s. Wait until no other operation is "
            f"in progress. {NO_REACTION}"
        )
        raise FailedError(f"{why} The request is withdrawn; repeat the command afterwards.")
    print_text(f"The replacement of member {member.id} of {cluster.name} has begun. {watch}")


def _request(kubectl: Kubectl, cluster: Cluster, member: str | None) -> None:
    patch = {"metadata": {"annotations": {f"{PREFIX}/replace": member}}}
    kubectl.run("patch", CLUSTERS, cluster.name, "--type=merge", "--patch", json.dumps(patch))


def _has_begun(cluster: Cluster, member: int) -> bool:
    operation = cluster.status.operation
    is_gone = bool(cluster.status.members) and all(one.id != member for one in cluster.status.members)
    return is_gone or (operation is not None and operation.type == "Replace")


def _obstacle(cluster: Cluster, member: int) -> str:
    """Return why the operator cannot replace the member; empty if it names no reason."""
    blocked = (one.message for one in cluster.status.conditions if one.reason == "ReplacementBlocked")
    return next((text for text in blocked if text.startswith(f"Member {member} ")), "")


def _check(cluster: Cluster, member: Member, suffix: str) -> None:
    """Refuse a replacement that is not needed, or that could lose messages.

    Raises:
        FailedError: The reason, and the next step.
    """
    operation = cluster.status.operation
    if member.healthy:
        raise FailedError(f"Member {member.id} of {cluster.name} is healthy, so it cannot be replaced.")
    if cluster.spec.paused:
        raise FailedError(
            f"{cluster.name} is paused. Use `kubectl sequencer resume {cluster.name}{suffix}` before the replacement."
        )
    if operation is not None and operation.type == "Replace":
        # The operation names the member that joins, so it does not tell whether this one is leaving.
        raise FailedError(f"A member of {cluster.name} is being replaced. Wait until that has ended.")
    healthy, quorum = sum(one.healthy for one in cluster.status.members), cluster.spec.replicas // 2 + 1
    if healthy < quorum:
        raise FailedError(
            f"{healthy} of {cluster.spec.replicas} members of {cluster.name} are healthy, and a replacement needs "
            f"{quorum}. Bring other members back first, or restore the cluster from its backup."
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
