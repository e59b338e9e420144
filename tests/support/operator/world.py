"""A small model of Kubernetes for tests of plans: it executes actions step by step, so a test can interrupt any plan.

Modelled: StatefulSets that create missing pods from their current template, pods that start or fail, Kubernetes nodes
that fail and return, members that elect a leader by majority and catch up, deletion of data. Not modelled: the API
server's own checks, timeouts, resource versions.
"""

import copy
import uuid
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any, assert_never

from sequencer_operator.api.cluster import SequencerClusterSpec
from sequencer_operator.api.cluster_status import SequencerClusterStatus
from sequencer_operator.apply.actions import refusal_of
from sequencer_operator.kube import KubeError
from sequencer_operator.observe.search import search_facts
from sequencer_operator.plan import Action, ClusterFacts, judge_cluster, plan_cluster
from sequencer_operator.plan.actions import (
    ApplyObject,
    ChangeMember,
    CloseCluster,
    CompareMembers,
    CreateCredentials,
    CreateObject,
    DeleteObject,
    DeletePod,
    FinalizeVersion,
    MemberChange,
    PatchObject,
    ReleaseStore,
    ServiceOrder,
    SetFinalizer,
    TransferLeadership,
)
from sequencer_operator.plan.backup_facts import BackupFacts
from sequencer_operator.plan.cluster.identity import parse_identity
from sequencer_operator.plan.cluster.objects import quorum
from sequencer_operator.plan.cluster.placement import is_pinned
from sequencer_operator.plan.facts import Checkpoint, KubeNode, NodeFacts, Owner, PodFacts, SetFacts
from sequencer_operator.plan.names import (
    CONFIG_ANNOTATION,
    FINALIZER,
    MEMBER_LABEL,
    PART_LABEL,
    TEMPLATE_LABEL,
)
from sequencer_operator.plan.refusal import Refusal, Writes
from support.fakes.search_pod import search_status
from support.operator.actions import words

UID = "6f9619ff-8b86-4d01-b42d-00cf4fc964ff"
BROKEN = "no-such-image"
CRASHING = "node:crashing"
"""Can be pulled, but a member ends at once."""
LAGGING = "node:lagging"
"""Starts, but a member never catches up."""
DIVERGING = "node:diverging"
"""Runs, but computes another state."""
RELEASED = "node:released"
"""Supports only the first cluster version, and computes no digests."""
COPY = ("ConfigMap", "record.trading.main")
"""The copy of the record, in the operator's namespace."""
START = datetime(2026, 1, 1, tzinfo=UTC)


def owner(**changes: Any) -> Owner:  # fields of an owner
    """Return the owner that all tests use."""
    found = Owner(kind="SequencerCluster", name="main", namespace="trading", uid=UID, generation=1)
    return replace(found, **changes)


def machines(count: int) -> tuple[KubeNode, ...]:
    """Return Kubernetes nodes, each in its own zone."""
    return tuple(
        KubeNode(
            name=f"kube-{number}",
            address=f"10.0.0.{number}",
            is_ready=True,
            is_schedulable=True,
            labels={"topology.kubernetes.io/zone": f"zone-{number}"},
        )
        for number in range(1, count + 1)
    )


@dataclass
class Pod:
    """A pod that runs or fails to start."""

    uid: str
    template: str
    image: str
    machine: str
    age: int = 0
    """Steps since the pod started."""
    created_at: datetime = START
    checkpoint: Checkpoint | None = None


@dataclass
class World:
    """One cluster with its Kubernetes objects, pods and data."""

    spec: SequencerClusterSpec
    machine_count: int = 3
    owner: Owner = field(default_factory=owner)
    now: datetime = START
    status: SequencerClusterStatus = field(default_factory=SequencerClusterStatus)
    objects: dict[tuple[str, str], dict[str, Any]] = field(default_factory=dict)
    sets: dict[int, dict[str, Any]] = field(default_factory=dict)
    pods: dict[int, Pod] = field(default_factory=dict)
    wipes: dict[int, int] = field(default_factory=dict)
    """Steps that each data-deleting pod has run."""
    pulls: dict[int, dict[str, Any]] = field(default_factory=dict)
    """Pods that pull an image."""
    has_credentials: bool = False
    data: dict[int, str] = field(default_factory=dict)
    """Identity of each member's data, set when the member creates it."""
    down: set[str] = field(default_factory=set)
    ready_at: datetime = START
    """Time at which the Kubernetes nodes became ready."""
    leader: int | None = None
    roster: dict[int, bool] = field(default_factory=dict)
    """Members of the cluster according to the log, with whether they vote; empty before the first leader."""
    once: set[int] = field(default_factory=set)
    """Members that were removed."""
    term: int = 0
    writes: int = 0
    is_gone: bool = False
    count: int = 0
    ignores_transfers: bool = False
    refusal: Refusal | None = None
    """Refusal that ended the last plan, if any."""
    backup: BackupFacts | None = None
    version: int = 1
    takeover_ms: int = 7
    commit: int = 1000
    without_data: set[int] = field(default_factory=set)
    """Members whose disk was emptied, so that their process ends at once."""
    supported_version: int = 2
    closed_at: int | None = None
    holds: set[str | None] = field(default_factory=set)
    """Stores that hold the log; None is the hold that names no store."""
    backup_pod: PodFacts | None = None
    default_image: str = ""
    search: dict[str, Any] | None = None
    """Pod that searches the stores."""
    stored: dict[str, str] | str = field(default_factory=dict)
    """End of each stored cluster's log, newest first; or the error of the stores."""

    def facts(self) -> ClusterFacts:
        """Return the facts that `observe` would read."""
        record = self.objects.get(("ConfigMap", "main-members"))
        identity = None if record is None else parse_identity(record["data"])
        return ClusterFacts(
            owner=self.owner,
            spec=self.spec,
            status=self.status,
            now=self.now,
            identity=identity,
            record_copy=self.objects.get(COPY, {}).get("data", {}),
            has_credentials=self.has_credentials,
            objects=copy.deepcopy(self.objects),
            sets={
                member: SetFacts(
                    name=one["metadata"]["name"],
                    uid=f"set-{member}",
                    template=one["metadata"]["annotations"][TEMPLATE_LABEL],
                    config=one["metadata"]["annotations"][CONFIG_ANNOTATION],
                    image=one["spec"]["template"]["spec"]["containers"][0]["image"],
                    replicas=1,
                )
                for member, one in self.sets.items()
            },
            pods={member: self._pod(member) for member in self.pods},
            nodes={member: self._node(member) for member in self.pods if self.answers(member)},
            kube_nodes=tuple(
                replace(one, is_ready=one.name not in self.down, changed_at=self.ready_at)
                for one in machines(self.machine_count)
            ),
            wipes={
                member: PodFacts(
                    name=f"main-{member}-wipe",
                    uid=f"wipe-{member}",
                    template="",
                    succeeded=steps >= 2,
                    is_finished=steps >= 2,
                )
                for member, steps in self.wipes.items()
            },
            pulls={
                member: PodFacts(
                    name=f"main-{member}-pull",
                    uid=f"pull-{member}",
                    template=manifest["metadata"]["labels"][TEMPLATE_LABEL],
                    succeeded=_image(manifest) != BROKEN,
                    is_finished=_image(manifest) != BROKEN,
                    trouble="ImagePullBackOff" if _image(manifest) == BROKEN else "",
                )
                for member, manifest in self.pulls.items()
            },
            backup=self.backup,
            backup_pod=self.backup_pod,
            search=search_facts("main", [self.search] if self.search else [], []),
            writes=Writes(refusal=self.refusal),
            operator_namespace="sequencer-system",
            default_image=self.default_image,
        )

    def answers(self, member: int) -> bool:
        """Return whether a member's process runs and is reachable."""
        pod = self.pods.get(member)
        return (
            pod is not None
            and pod.image not in (BROKEN, CRASHING)
            and pod.age >= 1
            and member not in self.without_data
            and self.machine(member) not in self.down
        )

    def is_well(self, member: int) -> bool:
        """Return whether a member is reachable and has caught up."""
        pod = self.pods.get(member)
        return (
            pod is not None
            and self.answers(member)
            and pod.age >= 2
            and pod.image != LAGGING
            and self.leader is not None
        )

    def machine(self, member: int) -> str:
        """Return the Kubernetes node that a member is pinned to."""
        return self.pods[member].machine

    def plan(self) -> list[Action]:
        """Update the status and plan from the same facts, as the operator's loop does."""
        facts = self.facts()
        status = judge_cluster(facts)
        if status != self.status:
            self.writes += 1
        self.status = status
        return plan_cluster(facts)

    def do(self, action: Action) -> None:
        """Execute one action twice, because actions must be idempotent."""
        self._do(action)
        if not isinstance(action, TransferLeadership):
            self._do(action)

    def refuse(self, action: Action, why: str) -> None:
        """Refuse an action as the API server does. The next plan sees the refusal, as in the operator's loop."""
        error = KubeError("PATCH", 403, why, causes=("NamespaceTerminating",) if "terminated" in why else ())
        self.refusal = refusal_of(self.owner, action, error, self.refusal)

    def step(self) -> None:
        """Advance time: controllers, pods and nodes each do one thing."""
        self.now += timedelta(seconds=5)
        for member, manifest in self.sets.items():
            if member not in self.pods:
                self.count += 1
                template = manifest["spec"]["template"]
                self.pods[member] = Pod(
                    uid=f"pod-{self.count}",
                    template=template["metadata"]["labels"][TEMPLATE_LABEL],
                    image=template["spec"]["containers"][0]["image"],
                    machine=_pin(template["spec"]) if is_pinned(self.spec) else f"kube-{member}",
                    created_at=self.now,
                )
            elif self.machine(member) not in self.down:
                self.pods[member].age += 1
                if self.answers(member) and member not in self.data:
                    self._make_data(member)
        for member in list(self.pods):
            if member not in self.sets:
                del self.pods[member]
        self.wipes = {member: steps + 1 for member, steps in self.wipes.items()}
        if self.search is not None and self.search.get("status", {}).get("phase") != "Succeeded":
            self.search["status"] = search_status(self.stored, self.now, self.search)
        self._elect()

    def _make_data(self, member: int) -> None:
        record = self.objects[("ConfigMap", "main-members")]
        identity = parse_identity(record["data"])
        assert record["data"][f"init-{member}"] == "true", "data is made once only"
        self.data[member] = next(one.data for one in identity.members if one.id == member)

    def _elect(self) -> None:
        if not self.roster and self.data:
            founders = parse_identity(self.objects["ConfigMap", "main-members"]["data"]).founders
            if len(self.data) >= quorum(len(founders)):
                self.roster = {one.id: True for one in founders}
        up = [
            member
            for member in self.pods
            if self.answers(member) and member in self.data and self.roster.get(member)
        ]
        # A member that lacks a part of the log wins no election.
        able = [member for member in up if self.pods[member].image != LAGGING]
        if not self.roster or len(up) < quorum(sum(self.roster.values())):
            self.leader = None
        elif self.leader not in able:
            self.leader = min(able, key=lambda member: (-self.pods[member].age, member))
            self.term += 1

    def _do(self, action: Action) -> None:
        self.writes += 1
        match action:
            case CreateCredentials():
                self.has_credentials = True
            case CreateObject() if action.manifest["kind"] == "Pod":
                labels = action.manifest["metadata"]["labels"]
                if labels[PART_LABEL] == "search":
                    self.search = self.search or copy.deepcopy(action.manifest)
                    self.search["metadata"]["uid"] = "search"
                elif labels[PART_LABEL] == "pull":
                    self.pulls.setdefault(int(labels[MEMBER_LABEL]), copy.deepcopy(action.manifest))
                else:
                    self.wipes.setdefault(int(labels[MEMBER_LABEL]), 0)
            case CreateObject():
                key = (action.manifest["kind"], action.manifest["metadata"]["name"])
                self.objects.setdefault(key, copy.deepcopy(action.manifest))
            case ApplyObject() if MEMBER_LABEL in action.manifest["metadata"]["labels"]:
                self.sets[int(action.manifest["metadata"]["labels"][MEMBER_LABEL])] = copy.deepcopy(
                    action.manifest
                )
            case ApplyObject():
                # The API server adds fields that the operator did not set.
                found = copy.deepcopy(action.manifest)
                found["metadata"]["uid"] = str(uuid.uuid5(uuid.UUID(UID), found["metadata"]["name"]))
                found.setdefault("spec", {})["added"] = "by the API server"
                self.objects[found["kind"], found["metadata"]["name"]] = found
            case DeleteObject(kind="StatefulSet"):
                self.objects.pop((action.kind, action.name), None)
                self.sets = {
                    one: held for one, held in self.sets.items() if held["metadata"]["name"] != action.name
                }
            case DeleteObject(kind="Secret"):
                self.has_credentials = False
            case DeleteObject():
                self.objects.pop((action.kind, action.name), None)
            case DeletePod(uid="search"):
                self.search = None
            case DeletePod():
                for member, pod in list(self.pods.items()):
                    if pod.uid == action.uid:
                        del self.pods[member]
                self.wipes = {
                    member: steps for member, steps in self.wipes.items() if f"wipe-{member}" != action.uid
                }
                self.pulls = {
                    member: one for member, one in self.pulls.items() if f"pull-{member}" != action.uid
                }
                self._elect()
            case PatchObject():
                pass
            case SetFinalizer():
                others = tuple(one for one in self.owner.finalizers if one != FINALIZER)
                self.owner = replace(
                    self.owner, finalizers=(*others, FINALIZER) if action.is_present else others
                )
                self.is_gone = self.owner.deleted_at is not None and not self.owner.finalizers
            case ChangeMember():
                assert self.leader == action.leader
                self._change_member(action)
            case TransferLeadership():
                assert self.leader == action.leader
                assert self.is_well(action.to)
                if not self.ignores_transfers:
                    self.leader, self.term = action.to, self.term + 1
            case CompareMembers():
                self._take_checkpoint()
            case FinalizeVersion():
                assert all(self.is_well(one) and self.pods[one].image != RELEASED for one in self.roster)
                self.version = action.version
            case CloseCluster():
                assert self.leader == action.leader
                self.closed_at, self.commit = self.commit, self.commit + 8
            case ReleaseStore():
                assert self.leader == action.leader
                self.holds.discard(action.store)
            case ServiceOrder():
                raise AssertionError("a cluster has no versions of services")
            case _:
                assert_never(action)

    def _take_checkpoint(self) -> None:
        assert self.leader is None or self.pods[self.leader].image != RELEASED
        for member, pod in self.pods.items():
            if self.is_well(member) and pod.image != RELEASED:
                digest = "bad" if pod.image == DIVERGING else "good"
                pod.checkpoint = Checkpoint(end=(self.term, self.writes), digest=digest)

    def _change_member(self, action: ChangeMember) -> None:
        member = action.member
        match action.change:
            case MemberChange.ADD:
                assert member not in self.once | self.data.keys(), "an id is used once only"
                self.roster.setdefault(member, False)
            case MemberChange.PROMOTE:
                assert self.is_well(member), "a learner must have caught up"
                self.roster[member] = True
            case MemberChange.REMOVE:
                assert member != self.leader
                self.roster.pop(member, None)
                self.once.add(member)
                voters = [one for one, votes in self.roster.items() if votes]
                assert len([one for one in voters if self.answers(one)]) >= quorum(len(voters))
            case _:
                assert_never(action.change)

    def _pod(self, member: int) -> PodFacts:
        pod = self.pods[member]
        is_up = self.answers(member)
        return PodFacts(
            name=f"main-{member}-0",
            uid=pod.uid,
            template=pod.template,
            kube_node=self.machine(member),
            created_at=pod.created_at,
            is_ready=is_up and self.is_well(member),
            ready_at=max(pod.created_at, self.ready_at) if self.is_well(member) else None,
            trouble="CrashLoopBackOff: /var/lib/sequencer contains no log."
            if member in self.without_data
            else {BROKEN: "ImagePullBackOff", CRASHING: "CrashLoopBackOff"}.get(pod.image, ""),
        )

    def _node(self, member: int) -> NodeFacts:
        is_leader = self.leader == member
        return NodeFacts(
            id=member,
            data=self.data.get(member, "none yet"),
            role="leader" if is_leader else "follower",
            term=self.term,
            leader=self.leader,
            is_voter=self.roster.get(member, True),
            is_caught_up=self.is_well(member),
            commit=self.commit,
            members=dict(self.roster),
            cluster_version=self.version,
            supported_version=1 if self.pods[member].image == RELEASED else self.supported_version,
            is_replaced=self.closed_at is not None,
            closed_at=self.closed_at,
            is_archived=bool(self.holds),
            stores=tuple(sorted(filter(None, self.holds))),
            checkpoint=self.pods[member].checkpoint,
            takeover_ms=self.takeover_ms if is_leader else None,
        )

    def configs(self) -> set[str]:
        """Return the names of the existing configurations."""
        return {
            name
            for (kind, name), one in self.objects.items()
            if kind == "ConfigMap" and one["metadata"]["labels"].get(PART_LABEL) == "config"
        }


def _image(pod: dict[str, Any]) -> str:
    return str(pod["spec"]["containers"][0]["image"])


def _pin(pod: dict[str, Any]) -> str:
    affinity = pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    name: str = affinity["nodeSelectorTerms"][0]["matchFields"][0]["values"][0]
    return name


def settle(world: World, *, rounds: int = 60) -> int:
    """Plan, execute and step until nothing is left to do; return the number of rounds."""
    for number in range(rounds):
        actions = world.plan()
        if not actions and (world.is_gone or world.status.phase == "Ready"):
            return number
        for action in actions:
            world.do(action)
        world.step()
    raise AssertionError(f"not settled: {world.status.phase}, {world.plan()}, {world.status.conditions}")


def spec(**changes: Any) -> SequencerClusterSpec:  # fields of a spec
    """Return the smallest valid spec with folders of the Kubernetes nodes, with changes."""
    return SequencerClusterSpec.model_validate({"image": "node:1", "storage": {"type": "Host"}, **changes})


def settled(**changes: Any) -> World:  # fields of a spec
    """Return a cluster in its desired state."""
    world = World(spec(**changes))
    settle(world)
    return world


def plan_until(world: World, wanted: str) -> list[Action]:
    """Run the operator until it plans the action with these `words`. Return that plan without executing it."""
    for _ in range(40):
        actions = world.plan()
        if wanted in map(words, actions):
            return actions
        for action in actions:
            world.do(action)
        world.step()
    raise AssertionError(f"the operator never plans: {wanted}")
