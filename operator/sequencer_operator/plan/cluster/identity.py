"""Identity of a cluster: its id, and the id, data and location of each member. One ConfigMap records it.

1. The ids of a new cluster are derived from the uid of the resource, so that an interrupted plan chooses the same ids
   again.
2. The record is written before the first member starts, and is kept with the data. A later resource of the same name
   finds both.
3. A lost record is restored from the status. If both are lost, `record_copy` and `search` keep the cluster from
   beginning again.
4. A resource that restores the recorded cluster gets a new identity. Its members take higher ids, so they share no pod,
   volume or directory with the old ones. Until one of them has data, a resource without the restore gets the old
   identity back.
5. So does a new resource for a secondary site, whatever cluster it finds under its name. That is the way back after a
   switchover. The members of a secondary have no data, so they are placed again if their number or a node changes.
"""

import json
import uuid
from dataclasses import replace

from sequencer_operator.api.cluster import NetworkMode, Ports, Restore, SequencerClusterSpec
from sequencer_operator.api.cluster_status import MemberStatus, RestoreState, SequencerClusterStatus
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.security import TlsStatus
from sequencer_operator.plan.cluster.loss import is_node_deleted, keeps_addresses, kube_node_of, node_address
from sequencer_operator.plan.cluster.placement import (
    choose_ports,
    is_pinned,
    is_zone_redundant,
    placed,
)
from sequencer_operator.plan.cluster.ports import with_free_ports
from sequencer_operator.plan.cluster.record_copy import STORAGE_KEY, earlier_cluster, finds_data
from sequencer_operator.plan.cluster.secondary import must_wait
from sequencer_operator.plan.cluster.volumes import with_moves
from sequencer_operator.plan.conditions import write_time
from sequencer_operator.plan.facts import ClusterFacts, Identity, KubeNode, Member
from sequencer_operator.plan.names import cluster_labels, digest, member_name, members_name, peers_name
from sequencer_operator.plan.node_config import bracketed, link_address
from sequencer_operator.plan.permissions import next_state
from sequencer_operator.plan.times import parse_time

FORMER_KEY = "former.json"
"""Key of the record for members that have left; present only if there are any."""
FAMILY_KEY = "ipFamily"
"""Key of the record that tells services the address family; present only for `IPv6`."""
LEARNERS_KEY = "learners.json"
"""Key of the record for permanent learners. In `members.json`, an earlier operator would make them voters."""
_REPLACE_LOST_KEY = "replaceLost"
_POLICIES_KEY = "networkPolicies"
_MOVED_KEY = "movedAt"
_RESTORE_KEY = "restore.json"
_ANCESTOR_KEY = "ancestor.json"


def cluster_id_of(uid: str) -> str:
    """Return the UUID of a cluster that begins with the resource of this uid."""
    return str(uuid.uuid5(uuid.UUID(uid), "cluster"))


def wanted_restore(facts: ClusterFacts) -> Restore | None:
    """Return `spec.bootstrap.restore`."""
    return None if facts.spec.bootstrap is None else facts.spec.bootstrap.restore


def found_identity(facts: ClusterFacts) -> Identity | str:
    """Return the recorded identity, or a new one; or a sentence that explains why the members cannot be placed."""
    known = facts.identity or identity_from_status(facts.spec, facts.status) or _copied_identity(facts)
    restore = wanted_restore(facts)
    if known is None or (restore is not None and restore.cluster == known.cluster):
        return _new_identity(facts, known)
    if restore is not None and restore.prepare_only:
        is_own = known.cluster == cluster_id_of(facts.owner.uid)
        if known.is_waiting and (not is_own or _is_misplaced(facts, known)):
            return _new_identity(facts, known.ancestor)
        if not is_own and (known.restore is None or known.restore.cluster != restore.cluster):
            return _new_identity(facts, known)
    if restore is None and known.ancestor is not None and not facts.sets:
        return known.ancestor
    return with_free_ports(facts, known)


def _copied_identity(facts: ClusterFacts) -> Identity | None:
    """Return the earlier cluster of this name, if the members would find its data."""
    copied = None if earlier_cluster(facts) is None else parse_identity(facts.record_copy)
    return copied if copied is not None and finds_data(facts, copied) else None


# fault: secondary-stays-on-a-deleted-node
def _is_misplaced(facts: ClusterFacts, identity: Identity) -> bool:
    members = identity.members
    is_changed = len(members) != facts.spec.replicas or any(is_node_deleted(facts, one) for one in members)
    return is_changed and not facts.nodes and not isinstance(_new_identity(facts, identity.ancestor), str)


def _new_identity(facts: ClusterFacts, ancestor: Identity | None) -> Identity | str:
    first = 1 if ancestor is None else ancestor.highest_id + 1
    machines: list[KubeNode | None] = [None] * facts.spec.replicas
    spec = facts.spec
    if is_pinned(spec) or is_zone_redundant(spec):
        spec, chosen = choose_ports(spec, facts.kube_nodes)
        if isinstance(chosen, str):
            return chosen
        machines = list(chosen)
    space = uuid.UUID(facts.owner.uid)
    members = tuple(
        placed(
            spec,
            Member(
                id=number,
                data=str(uuid.uuid5(space, f"member {number}")),
                host=host_of(facts, number, machine),
            ),
            machine,
        )
        for number, machine in enumerate(machines, start=first)
    )
    return Identity(
        cluster=cluster_id_of(facts.owner.uid),
        members=members,
        ports=_ports(spec),
        replaces_lost=True,
        has_policies=True,
        tls="Starting",
        ancestor=None if ancestor is None else replace(ancestor, ancestor=None),
    )


def with_ports(facts: ClusterFacts, identity: Identity) -> ClusterFacts:
    """Return the facts with the ports that the cluster has, which differ from the default if others use that."""
    if identity.ports is None:
        return facts
    link, admin = identity.ports
    network = facts.spec.network.model_copy(update={"ports": Ports(link=link, admin=admin)})
    return replace(facts, spec=facts.spec.model_copy(update={"network": network}))


def _ports(spec: SequencerClusterSpec) -> tuple[int, int] | None:
    if spec.network.mode is not NetworkMode.HOST:
        return None
    return spec.network.ports.link, spec.network.ports.admin


def learnt(facts: ClusterFacts, identity: Identity) -> Identity:
    """Update the identity: members that have answered with their own data, their places and addresses, and TLS."""
    identity = with_moves(facts, identity)
    may_move = not keeps_addresses(facts, identity)

    def update(member: Member) -> Member:
        if (machine := kube_node_of(facts, member)) is not None:
            member = placed(facts.spec, member, machine)
        if may_move and (host := node_address(facts, member)) != member.host:
            member = replace(member, host=host, listed_at=facts.now)
        node, pod = facts.nodes.get(member.id), facts.pods.get(member.id)
        if member.is_initialised or node is None or node.data != member.data:
            return member
        if not member.is_founder:
            # Its pod is younger than its entry in the record, and has a time of the API server's clock.
            member = replace(member, listed_at=(pod.created_at if pod else None) or facts.now)
        return replace(member, is_initialised=True)

    is_ipv6 = any(":" in machine.address for machine in facts.kube_nodes) or identity.is_ipv6
    members = tuple(update(member) for member in identity.members)
    has_moved = [one.host for one in members] != [one.host for one in identity.members]
    return replace(
        identity,
        members=members,
        learners=tuple(placed(facts.spec, one, kube_node_of(facts, one)) for one in identity.learners),
        moved_at=facts.now if has_moved else identity.moved_at,
        restore=_restore_state(facts, identity),
        ancestor=None if any(member.is_initialised for member in members) else identity.ancestor,
        is_ipv6=is_ipv6,
        tls=next_state(facts, identity),
        storage=facts.spec.storage.type,
    )


def _restore_state(facts: ClusterFacts, identity: Identity) -> RestoreState | None:
    """Follow the options of the restore while a founder still needs them, so that a later change restarts no member."""
    restore, backup = wanted_restore(facts), facts.spec.backup
    has_data = [one.is_initialised for one in identity.founders]
    has_waited = identity.restore is not None and identity.restore.is_waiting is not None
    if identity.restore is not None and identity.is_waiting and (any(has_data) or facts.nodes):
        # A command has created the origin, and the members have begun by themselves.
        return identity.restore.model_copy(update={"is_waiting": False})
    if has_waited and any(has_data) and restore is not None and restore.prepare_only:
        return identity.restore
    if restore is None and backup is not None and not any(has_data):
        # The restore is withdrawn. `search` decides whether the founders may begin without it.
        return None
    if restore is None or backup is None or all(has_data):
        return identity.restore
    if any(has_data) and (identity.restore is None or identity.restore.cluster != restore.cluster):
        return identity.restore
    is_waiting = not any(has_data) and must_wait(facts, identity, restore)
    if is_waiting:
        # A switchover that waits restarts no member.
        restore = restore.model_copy(update={"prepare_only": True, "replace": False})
    options = [
        restore.model_dump(mode="json", exclude_defaults=True),
        backup.stores,
        backup.credentials_secret,
    ]
    return RestoreState(
        cluster=restore.cluster,
        options=digest(options),
        is_waiting=is_waiting or (False if has_waited else None),
    )


def identity_manifest(facts: ClusterFacts, identity: Identity) -> JsonObject:
    """Build the ConfigMap that records the identity. Without an owner, it outlives the resource, as the data does."""
    data = {
        "cluster": identity.cluster,
        "addresses": addresses(facts.spec, identity),
        "admin": ",".join(
            f"{bracketed(member.host)}:{facts.spec.network.ports.admin}" for member in identity.members
        ),
        "tls": identity.tls,
        "members.json": _write_members(facts, identity.members),
    }
    # Only a changed key causes a write, so the last learner leaves an empty list.
    if identity.learners or (facts.identity is not None and facts.identity.learners):
        data[LEARNERS_KEY] = _write_members(facts, identity.learners)
    if identity.storage:
        data[STORAGE_KEY] = str(identity.storage)
    if identity.image:
        data["image"] = identity.image
    if identity.trial_image or (facts.identity is not None and facts.identity.trial_image):
        data["trialImage"] = identity.trial_image
    if identity.replaces_lost:
        data[_REPLACE_LOST_KEY] = "true"
    if identity.has_policies:
        data[_POLICIES_KEY] = "true"
    if identity.moved_at is not None:
        data[_MOVED_KEY] = identity.moved_at.isoformat()
    if identity.former:
        former = [
            {"id": one.id, "data": one.data, "host": one.host, "isFounder": one.is_founder}
            for one in identity.former
        ]
        data[FORMER_KEY] = json.dumps(former, indent=1)
    if identity.restore is not None:
        data[_RESTORE_KEY] = identity.restore.model_dump_json(exclude_none=True)
    if (ancestor := identity.ancestor) is not None:
        data[_ANCESTOR_KEY] = json.dumps(identity_manifest(with_ports(facts, ancestor), ancestor)["data"])
    if identity.is_ipv6:
        data[FAMILY_KEY] = "IPv6"
    for member in identity.everyone:
        # A container reads this key at each start, so that an old pod never initialises lost data again.
        data[init_key(member.id)] = "false" if member.is_initialised else "true"
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": members_name(facts.owner.name),
            "namespace": facts.owner.namespace,
            "labels": {**cluster_labels(facts.owner.name), "sequencer.dev/part": "members"},
        },
        "data": data,
    }


def _write_members(facts: ClusterFacts, members: tuple[Member, ...]) -> str:
    return json.dumps(
        [
            {
                "id": member.id,
                "data": member.data,
                "kubeNode": member.kube_node,
                "host": member.host,
                "isInitialised": member.is_initialised,
                "ports": [facts.spec.network.ports.link, facts.spec.network.ports.admin]
                if facts.spec.network.mode is NetworkMode.HOST
                else [],
                # Records of the first release lack these fields.
                **({} if member.is_founder else {"isFounder": False}),
                **({"isLeaving": True} if member.is_leaving else {}),
                **({"hostname": member.hostname} if member.hostname else {}),
                **({"zoneLabel": member.zone_label} if member.zone_label else {}),
                **({"listedAt": write_time(member.listed_at)} if member.listed_at else {}),
                **({"provedImage": member.proved_image} if member.proved_image else {}),
            }
            for member in members
        ],
        indent=1,
    )


def addresses(spec: SequencerClusterSpec, identity: Identity) -> str:
    """Return the addresses for clients, separated by commas. Clients look for the leader in this order."""
    serving = (one for one in identity.learners if one.listed_at is not None and not one.is_leaving)
    return ",".join(link_address(spec, member) for member in (*identity.members, *serving))


def init_key(member: int) -> str:
    """Return the key that tells whether a member may initialise its data."""
    return f"init-{member}"


def parse_identity(data: dict[str, str]) -> Identity:
    """Parse the record of an identity.

    Raises:
        ValueError: The record is damaged.
    """
    try:
        members = _parse_members(data["members.json"])
        former = tuple(
            Member(
                id=int(one["id"]),
                data=str(one["data"]),
                host=str(one["host"]),
                is_initialised=True,
                is_founder=bool(one["isFounder"]),
            )
            for one in json.loads(data.get(FORMER_KEY, "[]"))
        )
        ports = [tuple(one["ports"]) for one in json.loads(data["members.json"]) if one.get("ports")]
        return Identity(
            cluster=data["cluster"],
            members=members,
            learners=_parse_members(data.get(LEARNERS_KEY, "[]"), is_learner=True),
            former=former,
            replaces_lost=data.get(_REPLACE_LOST_KEY) == "true",
            has_policies=data.get(_POLICIES_KEY) == "true",
            moved_at=parse_time(data[_MOVED_KEY]) if _MOVED_KEY in data else None,
            image=data.get("image", ""),
            storage=data.get(STORAGE_KEY),
            trial_image=data.get("trialImage", ""),
            ports=(int(ports[0][0]), int(ports[0][1])) if ports else None,
            is_ipv6=data.get(FAMILY_KEY) == "IPv6",
            tls=TlsStatus.model_validate({"state": data.get("tls", "Plain")}).state,
            restore=RestoreState.model_validate_json(data[_RESTORE_KEY]) if _RESTORE_KEY in data else None,
            ancestor=parse_identity(json.loads(data[_ANCESTOR_KEY])) if _ANCESTOR_KEY in data else None,
        )
    except (KeyError, TypeError) as error:
        raise ValueError(f"the ConfigMap with the record of the members lacks {error}") from error


def _parse_members(text: str, *, is_learner: bool = False) -> tuple[Member, ...]:
    return tuple(
        Member(
            id=int(one["id"]),
            data=str(one["data"]),
            kube_node=str(one["kubeNode"]),
            host=str(one["host"]),
            is_initialised=bool(one["isInitialised"]),
            is_founder=bool(one.get("isFounder", True)),
            is_leaving=bool(one.get("isLeaving", False)),
            hostname=str(one.get("hostname", "")),
            zone_label=str(one.get("zoneLabel", "")),
            listed_at=parse_time(one["listedAt"]) if "listedAt" in one else None,
            is_learner=is_learner,
            proved_image=str(one.get("provedImage", "")),
        )
        for one in json.loads(text)
    )


def host_of(facts: ClusterFacts, number: int, machine: KubeNode | None) -> str:
    """Return the address of a new member: that of its Kubernetes node, or a DNS name."""
    if facts.spec.network.mode is NetworkMode.HOST:
        return machine.address if machine else ""
    name = facts.owner.name
    return f"{member_name(name, number)}-0.{peers_name(name)}.{facts.owner.namespace}.svc"


def identity_from_status(spec: SequencerClusterSpec, status: SequencerClusterStatus) -> Identity | None:
    """Restore the identity from the status; None if the status does not contain it yet."""
    if not status.cluster_id or not status.members:
        return None
    members = _members_from_status(status.members)
    former = tuple(
        Member(id=one.id, data=one.data, host=one.host, is_initialised=True, is_founder=one.initial)
        for one in status.former_members
    )
    # Only a cluster without ports in its resource may have others. There, the admin port is the next one.
    link = int(status.members[0].address.rpartition(":")[2] or 0)
    is_chosen = spec.network.mode is NetworkMode.HOST and spec.network.ports == Ports() and link > 0
    return Identity(
        cluster=status.cluster_id,
        image=status.image,
        members=members,
        learners=_members_from_status(status.learners or [], is_learner=True),
        former=former,
        replaces_lost=status.replace_lost_by_default,
        ports=(link, link + 1) if is_chosen else None,
        tls="Plain" if status.tls is None else status.tls.state,
        restore=status.restore,
    )


def _members_from_status(found: list[MemberStatus], *, is_learner: bool = False) -> tuple[Member, ...]:
    return tuple(
        Member(
            id=one.id,
            data=one.data,
            kube_node=one.kube_node,
            zone_label=one.zone_label or "",
            host=one.address.rpartition(":")[0].strip("[]"),
            is_initialised=one.initialised,
            is_founder=one.initial,
            is_leaving=one.leaving,
            is_learner=is_learner,
        )
        for one in found
    )
