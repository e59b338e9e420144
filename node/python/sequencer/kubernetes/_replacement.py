"""Asks the operator to replace a member whose Kubernetes node or disk is gone for good."""

from collections.abc import Callable

from sequencer._problems import Problem
from sequencer._wordings import Wording
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import NO_REACTION, Kubectl, kubectl_step, watch_until
from sequencer.kubernetes._resources import CLUSTERS, PREFIX, Cluster, Member, read_cluster


def replace_member(
    kubectl: Kubectl,
    cluster: Cluster,
    number: int,
    *,
    wait_s: float = 60.0,
    confirm: Callable[[Member], None] = lambda _: None,
) -> None:
    """Replace a member, and wait until that has begun. The cluster never uses the member's data again.

    Args:
        cluster: The cluster, as it was just read.
        number: Id of the lost member.
        wait_s: Longest wait for the operator; 0 only makes the request.
        confirm: Called after the checks and before the request. It cancels the replacement by raising an exception.

    Raises:
        FailedError: The replacement is not needed or not safe, or it has not begun. No request remains then.
    """
    member = cluster.member(number)
    _check(cluster, member, kubectl)
    confirm(member)
    _request(kubectl, cluster, str(member.id))
    if not wait_s:
        return
    found = watch_until(
        lambda: read_cluster(kubectl, cluster.name)[0],
        lambda one: _has_begun(one, member.id) or bool(_obstacle(one, member.id)),
        wait_s,
    )
    if not _has_begun(found, member.id):
        # Otherwise the member would be replaced at some later time, even if it has recovered.
        _request(kubectl, cluster, None)
        why = _obstacle(found, member.id) or (
            f"The replacement of member {member.id} has not begun within {wait_s:g} s. Wait until no other operation "
            f"is in progress. {NO_REACTION}"
        )
        raise FailedError(f"{why} The request is withdrawn; repeat the command afterwards.")


def _request(kubectl: Kubectl, cluster: Cluster, member: str | None) -> None:
    kubectl.patch(
        CLUSTERS, cluster.name, changes={"metadata": {"annotations": {f"{PREFIX}/replace": member}}}
    )


def _has_begun(cluster: Cluster, member: int) -> bool:
    operation = cluster.status.operation
    is_gone = bool(cluster.status.members) and all(one.id != member for one in cluster.status.members)
    # The operator may have begun to replace another member by itself.
    stays = any(one.id == member and one.leaving is False for one in cluster.status.members)
    return is_gone or (operation is not None and operation.type == "Replace" and not stays)


def _obstacle(cluster: Cluster, member: int) -> str:
    """Return why the operator cannot replace the member; empty if it names no reason."""
    for one in cluster.status.conditions:
        blocked = str(one.facts.member or Wording.BLOCKED_MEMBER.read(one.message))
        if one.reason == "ReplacementBlocked" and blocked == str(member):
            return one.message
    return ""


def _check(cluster: Cluster, member: Member, kubectl: Kubectl) -> None:
    """Refuse a replacement that is not needed, or that could lose messages.

    Raises:
        FailedError: The reason, and the next step.
    """
    operation = cluster.status.operation
    if member.healthy:
        raise FailedError(f"Member {member.id} of {cluster.name} is healthy, so it cannot be replaced.")
    if cluster.spec.paused:
        text = f"{cluster.name} is paused."
        step = kubectl_step(
            kubectl, "Use {command} before the replacement.", f"kubectl sequencer resume {cluster.name}"
        )
        raise Problem("paused", text, {"paused": [cluster.name]}, (step,)).error(FailedError)
    if operation is not None and operation.type == "Replace":
        # The operation names the member that joins, so it does not tell whether this one is leaving.
        raise FailedError(f"A member of {cluster.name} is being replaced. Wait until that has ended.")
    healthy, quorum = sum(one.healthy for one in cluster.status.members), cluster.spec.replicas // 2 + 1
    if healthy < quorum:
        back = "Bring other members back first" if cluster.spec.replicas > 1 else "Bring its data back"
        raise FailedError(
            f"{healthy} of {cluster.spec.replicas} members of {cluster.name} are healthy, and a replacement needs "
            f"{quorum}. {back}, or follow the advice of the condition QuorumLost."
        )
