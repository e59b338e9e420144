"""Chooses the next leader, and follows a transfer until that node leads.

A leader admits no message during a transfer, so it gives up after one election timeout. One slow sync of the successor
is enough for that. The request is then repeated, but only for a successor that answers the leader, and only after the
leader has admitted messages for a while.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from sequencer._backoff import Backoff
from sequencer._problems import Problem, Step
from sequencer.admin._cluster_status import ClusterStatus
from sequencer.admin._nodes import Nodes
from sequencer.admin._waiting import wait_for
from sequencer.admin.endpoint import AdminClient
from sequencer.environment import Clock
from sequencer.errors import FailedError, RefusedError, UnavailableError
from sequencer.node.status import MemberRole, NodeStatus

_PAUSE_S: Final = 1.0
_PAUSE_S_MAX: Final = 8.0


@dataclass(frozen=True, kw_only=True)
class LeadershipTransfer:
    """A finished transfer of the leadership.

    Attributes:
        leader: Id of the new leader.
        term: Its term.
        previous: Id of the previous leader; equal to `leader` if that node has led already.
    """

    leader: int
    term: int
    previous: int


def choose_successor(nodes: Nodes, leader: NodeStatus, wanted: int | None) -> int | None:
    """Return the node that may lead next; None lets the leader choose, which knows nothing of the others' disks."""
    voters = [one for one in leader.members if one.role is MemberRole.VOTER and one.id != leader.node]
    if wanted is None and [one.id for one in leader.members if one.role is MemberRole.VOTER] == [leader.node]:
        text = f"Node {leader.node} is the only voter, so no other node can lead."
        raise Problem("cannot_lead", text).error(FailedError)
    full = set() if leader.disk.is_low else {one.node for one in nodes.status().statuses if one.disk.is_low}
    if wanted is None and any(one.id in full for one in voters):
        running = [one for one in voters if one.is_alive or one.id in full]
        wanted = max(running, key=lambda one: (one.id not in full, one.matched or 0)).id
    if wanted in full:
        text = f"The disk of node {wanted} has reached its reserve, so as the leader it would refuse all messages."
        step = Step("Free space there, or choose another node.")
        raise Problem("cannot_lead", text, {"member": wanted}, (step,)).error(FailedError)
    return wanted


def follow_transfer(
    nodes: Nodes,
    before: NodeStatus,
    to: int | None,
    ask: Callable[[AdminClient, int | None], None],
    *,
    clock: Clock,
    wait_s: float,
) -> LeadershipTransfer:
    """Wait for the transfer that the leader `before` has begun. `ask` repeats its request at a leader."""
    found, pauses, since_s = ClusterStatus(()), Backoff(_PAUSE_S, _PAUSE_S_MAX), clock.monotonic()
    # A transfer that begins at the end of the wait would happen behind the report of its failure.
    last_s = since_s + wait_s - _PAUSE_S

    def look() -> LeadershipTransfer | None:
        nonlocal found, since_s
        found = nodes.status(only_leader=True)
        elected, leader = _elected(found, before), found.judge
        if elected is not None and elected.leader != before.node and to in (None, elected.leader):
            return elected
        if leader is None or not _may_transfer(leader, to):
            since_s = clock.monotonic()
        elif since_s + pauses.next_s <= clock.monotonic() < last_s and (
            url := found.endpoint_of(leader.node)
        ):
            # The earlier request may take effect just now. The next look shows that.
            with suppress(RefusedError, UnavailableError):
                ask(nodes.endpoint(url), to)
            pauses.take()
            since_s = clock.monotonic()
        return None

    if (done := wait_for(look, clock=clock, timeout_s=wait_s, every_s=0.02)) is not None:
        return done
    if (other := _elected(found, before)) is not None:
        text = f"Node {other.leader} became the leader instead, in term {other.term}."
    elif found.leader is None:
        raise found.why_no_leader()
    else:
        text = f"No new leader was elected within {wait_s:g} s, so the old one continues."
    step = Step("Check with {command} that the other node runs and has caught up, and try again.", "status")
    raise Problem("leader_unchanged", text, {"wait_s": wait_s}, (step,)).error(FailedError)


def _may_transfer(leader: NodeStatus, to: int | None) -> bool:
    voters = (one for one in leader.members if one.role is MemberRole.VOTER and one.id != leader.node)
    return leader.admits and any(one.is_alive and to in (None, one.id) for one in voters)


def _elected(found: ClusterStatus, before: NodeStatus) -> LeadershipTransfer | None:
    """Return the leader of a later term, once it accepts messages."""
    if found.leader is not None and found.leader.term > before.term:
        return LeadershipTransfer(leader=found.leader.node, term=found.leader.term, previous=before.node)
    # Without the admin endpoint of the new leader, a follower that has caught up with it is the witness.
    for one in found.statuses:
        if (
            one.term > before.term
            and one.is_caught_up
            and one.leader
            and one.leader == found.unreached_leader
        ):
            return LeadershipTransfer(leader=one.leader, term=one.term, previous=before.node)
    return None
