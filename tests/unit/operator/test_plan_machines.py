"""Kubernetes nodes that come and go: evidence of a loss, the disruption budget, and what follows the new members.

Input: the model of `support.operator.world`, with Node objects that are deleted or change their address, and with
evictions that honour the budget as Kubernetes does. Planner, builders and status are real.
"""

import asyncio
import random
import tomllib
from dataclasses import dataclass, field, replace
from datetime import timedelta

import pytest
from sequencer_operator.api.service import StateMachineServiceSpec, StateMachineServiceStatus
from sequencer_operator.kube import KubeError
from sequencer_operator.observe.volumes import lost_volumes, read_lost_claims
from sequencer_operator.plan import judge_cluster, plan_cluster
from sequencer_operator.plan.actions import ChangeMember
from sequencer_operator.plan.cluster.objects import quorum
from sequencer_operator.plan.cluster.placement import HOSTNAME_LABEL
from sequencer_operator.plan.conditions import is_problem
from sequencer_operator.plan.facts import PodFacts
from sequencer_operator.plan.member_addresses import addresses_outdated_at
from sequencer_operator.plan.names import REPLACE_ANNOTATION
from sequencer_operator.plan.service.rollout import is_outdated
from sequencer_operator.plan.service_facts import ServiceFacts
from support.expected import expect
from support.operator.actions import words
from support.operator.world import BROKEN, CRASHING, START, World, machines, owner, settle, settled, spec

ZONE = "topology.kubernetes.io/zone"
VOLUMES = {"network": {"mode": "Pod"}, "storage": {"type": "Claim", "size": "1Gi"}}


@dataclass
class Cloud(World):
    deleted: set[str] = field(default_factory=set)
    """Kubernetes nodes without a Node object. They run unless they are also `down`."""
    addresses: dict[str, str] = field(default_factory=dict)
    zones: dict[str, str] = field(default_factory=dict)

    def facts(self):
        facts = super().facts()
        listed = tuple(
            replace(
                one,
                address=self.addresses.get(one.name, one.address),
                labels={ZONE: self.zones.get(one.name, one.labels[ZONE]), HOSTNAME_LABEL: f"host-{one.name}"},
            )
            for one in facts.kube_nodes
            if one.name not in self.deleted
        )
        pods = {
            member: replace(
                pod,
                created_at=self.pods[member].created_at,
                trouble="CrashLoopBackOff: cannot listen" if self._lacks_address(member) else pod.trouble,
            )
            for member, pod in facts.pods.items()
        }
        return replace(facts, kube_nodes=listed, pods=pods)

    def answers(self, member):
        return super().answers(member) and not self._lacks_address(member)

    def _lacks_address(self, member):
        address = self.addresses.get(self.machine(member))
        return address is not None and not self.config(member)["advertise"].startswith(f"{address}:")

    def _elect(self):
        """Two members must be connected. The one with the higher id connects, to the address in its configuration."""
        super()._elect()
        up = {member: self.config(member) for member in self.pods if self.addresses and self.answers(member)}
        known = {(member, one["id"], one["address"]) for member in up for one in up[member]["peers"]}
        if up and not any(
            (high, low, up[low]["advertise"]) in known for high in up for low in up if low < high
        ):
            self.leader = None

    def config(self, member):
        found = self.objects["ConfigMap", f"main-config-{self.pods[member].template}"]
        return tomllib.loads(found["data"][f"node-{member}.toml"])

    def destroy(self, name):
        self.deleted.add(name)
        self.down.add(name)

    def may_evict(self):
        ready = [member for member in self.pods if self.is_well(member)]
        return len(ready) > self.objects["PodDisruptionBudget", "main"]["spec"]["minAvailable"]

    def run(self, rounds=12):
        """Return the changes of the membership."""
        seen = []
        for _ in range(rounds):
            for action in self.plan():
                seen += [words(action)] if isinstance(action, ChangeMember) else []
                self.do(action)
            self.step()
        return seen

    def condition(self, name):
        return next((one for one in self.status.conditions if one.type == name), None)

    def record(self):
        return self.objects["ConfigMap", "main-members"]["data"]


def made(machine_count=3, **fields):
    world = Cloud(spec(**fields), machine_count=machine_count)
    settle(world)
    return world


def uids(world):
    return {member: pod.uid for member, pod in world.pods.items()}


@pytest.mark.parametrize("replicas", [3, 5])
@pytest.mark.parametrize("seed", range(2))
def test_an_upgrade_that_drains_as_soon_as_the_budget_allows_never_costs_the_quorum(replicas, seed):
    world, rng = made(replicas, replicas=replicas), random.Random(seed)  # noqa: S311  # no secret
    old, drained = rng.sample(sorted(world.pods), replicas), []

    def upgrade():
        if drained and rng.random() < 0.3:
            world.deleted.add(drained.pop())
            world.machine_count += 1
        if old and world.may_evict():
            assert world.roster == {one: True for one in world.roster if world.is_well(one)}
            assert len(world.roster) == replicas
            drained.append(world.machine(old.pop()))
            world.down.add(drained[-1])
        assert sum(votes and world.answers(one) for one, votes in world.roster.items()) >= quorum(
            sum(world.roster.values())
        )

    for _ in range(40 * replicas):
        plan = world.plan()
        for action in plan[: rng.choice([len(plan), rng.randint(0, len(plan))])]:
            world.do(action)
            upgrade()
        world.step()
        upgrade()
        if not old and not drained:
            break
    world.run()
    assert (sorted(world.pods), world.status.phase) == (list(range(replicas + 1, 2 * replicas + 1)), "Ready")


def test_years_of_upgrades_restart_no_member_and_leave_a_small_record():
    world, sizes = made(), []
    for _ in range(12):
        member, before = min(world.pods), uids(world)
        world.destroy(world.machine(member))
        world.machine_count += 1
        world.run(10)
        assert before.items() - uids(world).items() == {(member, before[member])}
        sizes.append(len(str(world.record())))
    assert [one.id for one in world.status.former_members] == [1, 2, 3, 12]
    assert (sorted(world.pods), len(world.configs())) == ([13, 14, 15], 3)
    assert sizes[-1] < sizes[3] + 40
    # The status has all that the hashes and the next id need.
    before = uids(world)
    del world.objects["ConfigMap", "main-members"]
    assert (world.run(), uids(world), world.record()["replaceLost"]) == ([], before, "true")


def test_a_cluster_of_an_earlier_operator_replaces_nothing_until_the_field_is_set():
    world = made(4)
    del world.record()["replaceLost"]
    world.destroy("kube-1")
    assert world.run() == []
    placed = world.condition("PlacementSatisfied")
    assert placed.reason == "NodeGone"
    assert f"`kubectl sequencer replace main {placed.facts.member} --namespace " in placed.message
    before = uids(world)
    world.spec = spec(placement={"replaceLost": True})
    assert world.run() == ["Add member 4", "Promote member 4", "Remove member 1"]
    assert (uids(world)[2], uids(world)[3]) == (before[2], before[3])


@pytest.mark.parametrize(
    "fault",
    [
        lambda world: world.down.add("kube-1"),
        lambda world: setattr(world.pods[1], "image", CRASHING),
        lambda world: world.deleted.update(one.name for one in machines(4)),
    ],
    ids=["a silent node", "a crashing member", "an empty list of nodes"],
)
def test_no_evidence(fault):
    world = made(4, placement={"replaceAfterSeconds": 0})
    fault(world)
    world.run(1)
    world.now += timedelta(days=1)
    assert world.run(2) == []
    assert sorted(world.sets) == [1, 2, 3]
    assert world.condition("PlacementSatisfied").status == "True"


def test_the_field_turns_it_off():
    world = made(4, placement={"replaceLost": False})
    world.destroy("kube-1")
    world.without_data.add(2)
    assert world.run() == []


def test_a_member_that_outlives_its_node_object_leaves_only_after_its_successor_votes():
    world = made()
    world.deleted.add("kube-1")
    assert world.run() == []
    assert world.condition("PlacementSatisfied").reason == "ReplacementBlocked"
    assert not world.may_evict(), "its pod is ready, and will end at any moment"
    before = uids(world)
    world.spec = spec(restart="now")
    world.run()
    assert (uids(world)[2], uids(world)[3]) == (before[2], before[3])
    world.machine_count += 1
    assert world.run() == ["Add member 4", "Promote member 4", "Remove member 1"]


@pytest.mark.parametrize(("silent", "kept"), [({3}, [3]), ({1, 2, 3}, [])])
def test_the_budget_does_not_count_a_silent_member_whose_pod_still_looks_ready(silent, kept):
    facts = made().facts()
    facts = replace(facts, nodes={member: one for member, one in facts.nodes.items() if member not in silent})
    budgets = [one.manifest for one in plan_cluster(facts) if words(one) == "PodDisruptionBudget main"]
    assert [one["spec"]["minAvailable"] for one in budgets] == kept


def test_a_node_that_registers_again_keeps_its_member_unless_the_replacement_has_begun():
    world = made()
    world.destroy("kube-1")
    world.run(3)
    world.deleted, world.down = set(), set()
    assert (world.run(), world.status.phase) == ([], "Ready")
    world.destroy("kube-1")
    world.machine_count += 1
    assert world.run(1) == ["Add member 4"]
    world.deleted, world.down = set(), set()
    assert world.run() == ["Promote member 4", "Remove member 1"]
    assert (sorted(world.roster), sorted(world.sets), 1 in world.data) == ([2, 3, 4], [2, 3, 4], True)


@pytest.mark.parametrize("is_empty", [True, False])
@pytest.mark.parametrize("member", [1, 3])
def test_a_node_that_returns_with_another_address_gets_a_new_member(member, is_empty):
    world = made()
    before = uids(world)
    world.addresses[f"kube-{member}"] = "10.0.9.9"
    world.without_data = {member} if is_empty else set()
    assert world.run() == [f"Remove member {member}", "Add member 4", "Promote member 4"]
    assert before.items() - uids(world).items() == {(member, before[member])}
    assert (world.machine(4), world.config(4)["advertise"]) == (f"kube-{member}", "10.0.9.9:20000")


def test_members_that_all_get_new_addresses_keep_their_data_and_learn_of_each_other():
    world = made()
    for lost in (1, 2, 3):
        world.without_data.add(lost)
        world.run(10)
    world.down = {"kube-1", "kube-2", "kube-3"}
    # Each member restarts before the addresses of those that it connects to are known.
    for number in (3, 2, 1):
        world.addresses[f"kube-{number}"] = f"10.0.9.{number}"
        world.down.remove(f"kube-{number}")
        assert world.run(3) == []
    world.run(20)
    assert (sorted(world.roster), world.status.phase) == ([4, 5, 6], "Ready")
    for member in (4, 5, 6):
        assert [one["address"] for one in world.config(member)["peers"]] == [
            f"10.0.9.{n}:20000" for n in (1, 2, 3)
        ]


def test_two_empty_disks_of_five_are_replaced_one_after_another():
    world = made(5, replicas=5)
    world.without_data = {2, 4}
    world.run(30)
    assert (sorted(world.roster), world.status.phase) == ([1, 3, 5, 6, 7], "Ready")


@pytest.mark.parametrize(("replicas", "lost"), [(1, [1]), (3, [1, 2])], ids=["one member", "two of three"])
def test_without_a_majority_nothing_is_replaced(replicas, lost):
    world = made(6, replicas=replicas)
    for member in lost:
        world.destroy(world.machine(member))
    assert (world.run(), len(world.sets)) == ([], replicas)
    placed = world.condition("PlacementSatisfied")
    assert (placed.reason, placed.facts.member) == ("ReplacementBlocked", 1)
    expect(placed.message, numbers=True)
    assert placed.message.startswith(f"Member {placed.facts.member} ")


def test_a_new_member_that_is_lost_before_it_votes_is_given_up():
    world = made(5)
    world.owner = owner(annotations={REPLACE_ANNOTATION: "3"})
    assert world.run(2) == ["Add member 4"]
    world.destroy("kube-4")
    assert world.run() == ["Remove member 4", "Add member 5", "Promote member 5", "Remove member 3"]


def test_a_founder_that_never_ran_is_replaced():
    world = Cloud(spec(), machine_count=4)
    world.run(1)
    world.destroy("kube-3")
    assert (world.run(), world.status.phase) == (
        ["Add member 4", "Promote member 4", "Remove member 3"],
        "Ready",
    )


def test_a_replacement_does_not_depend_on_the_image_of_a_blocked_upgrade():
    world = made(4)
    world.spec = spec(image=BROKEN)
    world.run(5)
    world.destroy("kube-1")
    assert world.run() == ["Add member 4", "Promote member 4", "Remove member 1"]
    assert ({pod.image for pod in world.pods.values()}, world.status.ready) == ({"node:1"}, "3/3")


def test_the_successor_goes_to_the_zone_of_the_member_that_leaves():
    world = made()
    world.machine_count, world.zones = 5, {"kube-4": "zone-1", "kube-5": "zone-3"}
    world.without_data.add(3)
    world.run()
    assert world.machine(4) == "kube-5"


def test_a_single_member_has_no_budget_even_if_it_had_others():
    world = made()
    assert (
        world.objects["PodDisruptionBudget", "main"]["spec"]["unhealthyPodEvictionPolicy"]
        == "IfHealthyBudget"
    )
    world.spec = spec(replicas=1)
    world.run()
    assert ("PodDisruptionBudget", "main") not in world.objects


def test_autoscalers_are_told_to_keep_off():
    template = made().sets[1]["spec"]["template"]
    assert template["metadata"]["annotations"] == {
        "cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
        "karpenter.sh/do-not-disrupt": "true",
    }
    (term,) = template["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][
        "nodeSelectorTerms"
    ]
    assert term["matchExpressions"] == [{"key": HOSTNAME_LABEL, "operator": "In", "values": ["host-kube-1"]}]


def test_members_on_volumes_spread_over_zones():
    plan = Cloud(spec(**VOLUMES, placement={"zoneKey": "rack"})).plan()
    pod = next(one.manifest for one in plan if words(one) == "StatefulSet main-1")["spec"]["template"]["spec"]
    (spread,) = pod["topologySpreadConstraints"]
    assert (spread["topologyKey"], spread["labelSelector"]["matchLabels"]["sequencer.dev/part"]) == (
        "rack",
        "member",
    )


@pytest.mark.parametrize(
    ("fields", "is_said"), [({}, True), ({"backup": {"stores": ["s3://bucket"]}}, False), (VOLUMES, True)]
)
def test_a_missing_backup_is_a_condition(fields, is_said):
    world = Cloud(spec(**fields))
    world.plan()
    found = world.condition("BackupMissing")
    assert (found is not None and found.status == "True" and not is_problem(found)) == is_said


def test_replicas_and_the_archiver_restart_once_they_know_only_a_minority():
    world = made(6, backup={"stores": ["s3://bucket"]})

    def restarts(created_at):
        pod = PodFacts(name="main-backup-0", uid="u", template="t", is_ready=True, created_at=created_at)
        facts = replace(world.facts(), backup_pod=pod)
        archiver = any(words(one).startswith("delete pod main-backup-0") for one in plan_cluster(facts))
        bank = StateMachineServiceSpec(cluster_ref="main", image="bank:1", entrypoints=["bank:Bank"])
        status = StateMachineServiceStatus()
        service = ServiceFacts(
            owner=world.owner, spec=bank, status=status, now=world.now, identity=facts.identity
        )
        assert archiver == is_outdated(service, pod, "t")
        return archiver

    assert addresses_outdated_at(world.facts().identity) is None
    born = []
    for lost, outdated in ((1, [False]), (2, [True, False]), (3, [True, True, False])):
        born.append(world.now)
        world.destroy(f"kube-{lost}")
        world.run(10)
        assert [restarts(one) for one in born] == outdated
    assert restarts(START)
    assert not restarts(world.now)


def local(key, value):
    term = {"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}
    return {"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}}


@pytest.mark.parametrize(
    ("phase", "volume", "is_lost"),
    [
        ("Lost", None, True),
        ("Bound", local(HOSTNAME_LABEL, "kube-9"), True),
        ("Bound", local("topology.topolvm.io/node", "kube-9"), True),
        ("Bound", local("topology.topolvm.io/node", "kube-1"), False),
        ("Bound", local(ZONE, "zone-9"), False),
        ("Bound", {"spec": {}}, False),
        ("Bound", None, False),
    ],
)
def test_a_member_whose_volume_is_gone_leaves_first(phase, volume, is_lost):
    claim = {
        "metadata": {"name": "data-main-3-0", "uid": "c", "labels": {"sequencer.dev/member": "3"}},
        "spec": {"volumeName": "pv"},
        "status": {"phase": phase},
    }
    pending = {3: PodFacts(name="main-3-0", uid="u", template="t", trouble="it cannot be scheduled")}
    lost = lost_volumes([claim], {"data-main-3-0": volume}, pending, machines(3))
    world = made(4)
    world.down.add("kube-3")
    world.step()
    facts = world.facts()
    loose = replace(
        facts.identity,
        storage="Claim",
        members=tuple(replace(one, kube_node="") for one in facts.identity.members),
    )
    facts = replace(facts, spec=spec(**VOLUMES), identity=loose, lost_volumes=lost)
    changes = [words(one) for one in plan_cluster(facts) if isinstance(one, ChangeMember)]
    assert changes == ["Remove member 3"] * is_lost


@pytest.mark.parametrize(("down", "cause"), [({"kube-2"}, "KubeNodeNotReady"), (set(), "PodDeleting")])
def test_a_deletion_that_waits_for_a_dead_node_names_the_node(down, cause):
    world = settled()
    world.down |= down
    facts = world.facts()
    facts = replace(facts, pods={**facts.pods, 2: replace(facts.pods[2], is_deleting=True)})
    assert judge_cluster(facts).members[1].cause == cause


@pytest.mark.parametrize(
    ("volume", "is_lost"),
    [(local(HOSTNAME_LABEL, "kube-9"), True), (KubeError("GET", 403, "forbidden"), False)],
)
def test_the_volume_of_a_replica_is_lost_only_if_it_can_be_read(volume, is_lost):
    class Api:
        async def list(self, kind, *_):
            claim = {"metadata": {"name": "state-till-0", "uid": "c"}, "spec": {"volumeName": "pv"}}
            return [{"metadata": {"name": "kube-1"}, "spec": {}, "status": {}} if kind == "Node" else claim]

        async def read(self, *_):
            if isinstance(volume, KubeError):
                raise volume
            return volume

    pod = {"metadata": {"name": "till-0", "uid": "p"}, "spec": {"containers": [{"name": "replica"}]}}
    assert bool(asyncio.run(read_lost_claims(Api(), "trading", [pod]))) == is_lost
