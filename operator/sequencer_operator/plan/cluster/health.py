"""Determines which members are healthy, and whether the cluster has a quorum."""

from dataclasses import dataclass

from sequencer_operator.plan.cluster.causes import Ailment, Cause
from sequencer_operator.plan.cluster.comparison import why_unproved
from sequencer_operator.plan.cluster.loss import lacks_log
from sequencer_operator.plan.cluster.objects import quorum
from sequencer_operator.plan.cluster.volumes import VERSION_WITH_MOVES
from sequencer_operator.plan.facts import ClusterFacts, Identity, Member, NodeFacts
from sequencer_operator.plan.names import config_key, config_name
from sequencer_operator.plan.node_config import has_address
from sequencer_operator.plan.wordings import Wording


@dataclass(frozen=True, kw_only=True)
class Health:
    """Health of the members, by member id."""

    healthy: frozenset[int]
    """Members that run, answer and have caught up."""
    reasons: dict[int, str]
    """Reason why each other member is unhealthy, as a clause."""
    causes: dict[int, Cause]
    """The same as a word."""
    voters: frozenset[int]
    """Members that vote: those that the leader or else another member lists, or all that may have become voters."""
    unsure: frozenset[int]
    """The voter that may have no vote: it was joining, and no member that answers lists the voters."""
    leader: int | None
    """Leader according to the healthy member with the highest term."""
    term: int
    quorum: int
    is_formed: bool
    """Every member has answered at least once, so a majority has shared one log."""

    @property
    def has_quorum(self) -> bool:
        """Whether a majority is healthy."""
        return len(self.healthy & self.voters) >= self.quorum

    @property
    def quorum_is_lost(self) -> bool:
        """Whether the cluster was formed, but has no healthy majority now."""
        return self.is_formed and not self.has_quorum

    def ailment(self, member: int) -> Ailment | None:
        """Return why a member is unhealthy; None if it is healthy."""
        return None if member in self.healthy else Ailment(self.causes[member], self.reasons[member])

    def successors(self, member: int) -> frozenset[int]:
        """Return the members that can lead instead of this one: the other healthy voters."""
        return self.healthy & self.voters - {member}

    def is_safe_without(self, member: int) -> bool:
        """Whether all other members are healthy and form a majority without this one."""
        # fault: restart-ignores-other-members
        return not (self.reasons.keys() - {member}) and len(self.successors(member)) >= self.quorum


def judge_health(facts: ClusterFacts, identity: Identity) -> Health:
    """Determine the health of all members."""
    reasons = {member.id: why_unhealthy(facts, identity, member) for member in identity.members}
    healthy = frozenset(member for member, why in reasons.items() if why is None)
    leading = max((facts.nodes[member] for member in healthy), key=lambda node: node.term, default=None)
    # fault: only-founders-count-without-a-leader/1
    present = roster(facts) or _roster_without_leader(facts, identity)
    known = {one.id for one in identity.members}
    learning = {member for member, node in facts.nodes.items() if not node.is_voter}
    # fault: only-founders-count-without-a-leader/2
    voters = frozenset(
        {member for member, votes in present.items() if votes and member in known}
        or {
            one.id
            for one in identity.members
            if one.is_founder or (one.is_initialised and one.id not in learning)
        }
        or known
    )
    return Health(
        healthy=healthy,
        voters=voters,
        unsure=frozenset() if present else voters & {joining_by_status(facts)},
        reasons={member: why.text for member, why in reasons.items() if why},
        causes={member: why.cause for member, why in reasons.items() if why},
        leader=None if leading is None else leading.leader,
        term=0 if leading is None else leading.term,
        quorum=quorum(len(voters)),
        is_formed=all(member.is_initialised or not member.is_founder for member in identity.members),
    )


def roster(facts: ClusterFacts) -> dict[int, bool]:
    """Return the members that the leader lists, each with whether it votes; empty if no leader answers."""
    leaders = [node for node in facts.nodes.values() if node.leader == node.id]
    return max(leaders, key=lambda node: node.term).members if leaders else {}


def joining_by_status(facts: ClusterFacts) -> int | None:
    """Return the member that was joining at the last look. Without a leader, only the status knows that."""
    operation = facts.status.operation
    return operation.member if operation is not None and operation.state == "Joining" else None


def _roster_without_leader(facts: ClusterFacts, identity: Identity) -> dict[int, bool]:
    """Return the list of the member with the newest log, with the voters that it has missed; empty if none answers."""
    if not facts.nodes:
        return {}
    listed = max(facts.nodes.values(), key=lambda node: (node.commit, node.term)).members
    voters = {member for member, votes in listed.items() if votes}
    if not voters or len(voters & facts.nodes.keys()) >= quorum(len(voters)):
        return listed
    # A minority may have been away during any number of changes. The record has those that have ended.
    later = (one for one in identity.members if one.is_initialised and not one.is_founder)
    return listed | {
        one.id: True for one in later if one.id != joining_by_status(facts) and not one.is_leaving
    }


def committed(facts: ClusterFacts) -> int | None:
    """Return a position behind all messages that are acknowledged so far; None unless a leader proves one."""
    leader = proved_leader(facts)
    return None if leader is None else leader.commit or None


def proved_leader(facts: ClusterFacts) -> NodeFacts | None:
    """Return the leader, if it knows the commit position.

    A new leader knows the commit position once it admits messages. A deposed leader may not know that it is deposed, so
    a majority of the voters must follow it in its term.
    """
    for leader in facts.nodes.values():
        voters = {member for member, votes in leader.members.items() if votes}
        loyal = {one.id for one in facts.nodes.values() if (one.leader, one.term) == (leader.id, leader.term)}
        if leader.id in loyal and leader.is_caught_up and len(loyal & voters) >= quorum(len(voters)):
            return leader
    return None


def is_failing(facts: ClusterFacts, member: int) -> bool:
    """Return whether Kubernetes reports an obstacle for the pod of a member, which no restart or join explains."""
    pod, held = facts.pods.get(member), facts.sets.get(member)
    if pod is None:
        return held is not None and bool(held.refused)
    is_cut_off = any(one.name == pod.kube_node and not one.is_ready for one in facts.kube_nodes)
    return is_cut_off or (not pod.is_deleting and bool(pod.trouble or (pod.killed and not pod.is_ready)))


def _is_unknown_to_leader(facts: ClusterFacts, member: Member) -> bool:
    leader = proved_leader(facts)
    return leader is not None and misses_address(facts, leader.id, member)


def misses_address(facts: ClusterFacts, caller: int, member: Member) -> bool:
    """Return whether a member connects to a former address of another one. The one with the higher id connects.

    A pod that has restarted before its turn still has the old configuration, so its age counts only without that.
    """
    pod = facts.pods.get(caller)
    if pod is None or caller <= member.id:
        return False
    configs = facts.objects.get(("ConfigMap", config_name(facts.owner.name, pod.template)), {})
    config = configs.get("data", {}).get(config_key(caller))
    return pod.is_older(member.listed_at) if config is None else not has_address(config, member)


def why_unhealthy(facts: ClusterFacts, identity: Identity, member: Member) -> Ailment | None:
    """Return why a member is unhealthy; None if it is healthy."""
    pod = facts.pods.get(member.id)
    node = facts.nodes.get(member.id)
    if pod is None:
        held = facts.sets.get(member.id)
        refused = f": {held.refused}" if held is not None and held.refused else ""
        return Ailment(Cause.NO_POD, f"it has no pod{refused}")
    dead_host = None
    if node is None and any(one.name == pod.kube_node and not one.is_ready for one in facts.kube_nodes):
        dead_host = Ailment(Cause.KUBE_NODE_NOT_READY, f"its Kubernetes node {pod.kube_node} is not ready")
    if pod.is_deleting:
        # On a dead host, a deletion never ends.
        return dead_host or Ailment(Cause.POD_DELETING, "its pod is being deleted")
    if lacks_log(pod):
        return Ailment(Cause.DATA_LOST, pod.trouble)
    if pod.trouble:
        lacks_object = Wording.OBJECT_MISSING.is_in(pod.trouble)
        return Ailment(Cause.OBJECT_MISSING if lacks_object else Cause.POD_FAILS, pod.trouble)
    if pod.killed and not pod.is_ready:
        return Ailment(Cause.POD_FAILS, f"Kubernetes killed its container: {pod.killed}")
    if node is None:
        if dead_host is not None:
            return dead_host
        if member.id in facts.secondaries:
            return Ailment(Cause.RESTORING, "it waits at a secondary site")
        if member.id in facts.restoring:
            return Ailment(Cause.RESTORING, "it restores a backup")
        return Ailment(Cause.SILENT, "its admin endpoint does not answer")
    if node.data != member.data:
        return Ailment(Cause.OTHER_DATA, f"its data ({node.data}) is not the recorded data ({member.data})")
    is_passive = node.supported_version < VERSION_WITH_MOVES
    if node.leader is None and is_passive and _is_unknown_to_leader(facts, member):
        return Ailment(Cause.ADDRESS_CHANGED, "the leader knows only its former address")
    if not node.is_caught_up and node.leader is None:
        return Ailment(Cause.NO_LEADER, "it has no leader")
    if not node.is_caught_up:
        return Ailment(Cause.CATCHING_UP, "it has not caught up")
    if not pod.is_ready:
        return Ailment(Cause.POD_NOT_READY, "its pod is not ready")
    return why_unproved(facts, identity, member.id)
