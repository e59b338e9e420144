"""Lists the services that the log keeps, although they have neither a resource nor a replica.

Deleting a resource leaves its service in the log, so that the same manifest continues it. The cluster keeps the log for
that service until somebody deletes it there.
"""

from collections.abc import Iterable
from typing import Final

from sequencer_operator.api.cluster_status import OrphanedService
from sequencer_operator.plan.facts import ClusterFacts, NodeFacts
from sequencer_operator.plan.log_facts import LoggedService

_LISTED_MAX: Final = 64


def silent_services(nodes: Iterable[NodeFacts]) -> list[LoggedService] | None:
    """Return the services without a connected replica; None if no leader answers. Others may run outside Kubernetes."""
    leader = max((one for one in nodes if one.leader == one.id), key=lambda one: one.term, default=None)
    if leader is None:
        return None
    return [one for one in leader.services if not (one.is_deleted or one.active_replicas or one.halt)]


def judge_orphans(facts: ClusterFacts) -> list[OrphanedService] | None:
    """Return the list for the status; the last known one while no leader answers."""
    silent = silent_services(facts.nodes.values())
    if silent is None:
        return facts.status.orphaned_services
    found = sorted((one.name, one.id) for one in silent if facts.followers.isdisjoint({one.name, one.id}))
    return [OrphanedService(name=name, id=number) for name, number in found[:_LISTED_MAX]] or None
