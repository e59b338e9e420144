"""Members in several zones, with the shipped reconciler on the ground of the histories, whose properties hold too."""

import asyncio
import dataclasses

import pytest
from life.operator.ground import Ground, whose
from life.operator.history import History
from life.operator.properties import conditions_of
from life.operator.shipped import KIND, Operator
from life.operator.steps import Setting
from life.steps import parse
from life.story import Story
from sequencer.cli.backup.app import app
from sequencer_operator.plan.cluster.placement import preferred_leaders
from sequencer_operator.plan.names import FOLLOWS_LABEL, PART_LABEL, REPLACE_ANNOTATION, SERVICE_LABEL
from support.expected import expect
from support.operator.world import World, settle, spec
from typer.main import get_command

EVEN = ["zone-0", "zone-0", "zone-1", "zone-1"]


class Cluster:
    """By default, four members on as many Kubernetes nodes. Those with odd numbers are in zone 1."""

    def __init__(self, run, **setting):
        self.ground = Ground(Setting(1, **{"replicas": 4, "machines": 4, "sites": 2} | setting), Story())
        self.history = History(self.ground, run)
        self.history.play([])
        self.log = self.ground.clusters["main"]

    def play(self, words, **patch):
        self.ground.patch(KIND, "main", patch)
        for word in words.split():
            self.history.take(parse(word, 0))

    def salvage(self, **more):
        cluster = self.ground.stored[KIND, "main"]["status"]["clusterId"]
        self.play("settle", spec={"salvage": {"cluster": cluster, **more}})
        return [one for one in self.ground.all("Pod") if one["metadata"]["name"].endswith("-salvage")]

    def lose_zone(self):
        self.ground.zones.change("zone-0", is_up=False)
        self.play("settle")

    def zones(self):
        return sorted(self.ground.zones.machines["main", one].zone for one in self.log.voters)

    def pods(self):
        return {whose(one)[1]: one["metadata"]["uid"] for one in self.ground.pods()}

    def condition(self, name):
        return conditions_of(self.ground.stored[KIND, "main"]).get(name)


@pytest.fixture
def run():
    with asyncio.Runner() as runner:
        yield runner.get_loop().run_until_complete


@pytest.mark.parametrize("has_volumes", [False, True])
def test_a_successor_waits_for_a_node_in_its_zone(run, has_volumes):
    cluster = Cluster(run, machines=5, has_volumes=has_volumes)
    assert cluster.ground.stored["PodDisruptionBudget", "main"]["spec"]["minAvailable"] == 3
    cluster.play("delete:record settle", metadata={"annotations": {REPLACE_ANNOTATION: "2"}})
    expect(cluster.condition("PlacementSatisfied")["message"], numbers=True)
    cluster.play("add_node wait:one")
    assert cluster.condition("ZoneRedundant")["reason"] == "MembersChanging"
    cluster.play("settle")
    assert (cluster.log.voters, cluster.zones()) == ({1, 3, 4, 5}, EVEN)
    assert cluster.condition("ZoneRedundant")["status"] == "True"


def test_a_cluster_of_one_zone_gets_a_second_one_by_the_advice_and_without_a_restart(run):
    cluster = Cluster(run, replicas=3, machines=5, sites=0)
    assert cluster.condition("ZoneRedundant") is cluster.condition("LeaderInZone") is None
    before = cluster.pods()
    for machine in cluster.ground.machines.values():
        cluster.ground.change(machine, zone="zone-0" if cluster.ground.pods(on=machine) else "zone-1")
    cluster.play("settle", spec={"replicas": 4, "placement": {"zoneRedundant": True, "leaderZone": "typo"}})
    assert before.items() <= cluster.pods().items()
    assert cluster.condition("LeaderInZone")["reason"] == "NoCandidate"
    member = cluster.condition("ZoneRedundant")["facts"]["member"]
    cluster.play("settle", metadata={"annotations": {REPLACE_ANNOTATION: str(member)}})
    assert cluster.zones() == EVEN


@pytest.mark.parametrize(
    "labels",
    [
        {PART_LABEL: "replica", FOLLOWS_LABEL: "main", SERVICE_LABEL: "till"},
        {PART_LABEL: "none", "app.kubernetes.io/name": "sequencer-operator"},
    ],
    ids=["replicas", "operator"],
)
def test_a_program_in_one_zone_is_not_redundant(run, monkeypatch, labels):
    cluster, listed, pods = Cluster(run), Operator.list, []

    async def with_pods(api, kind, namespace="", *, labels="", **more):
        wanted = dict(one.split("=") for one in labels.split(",") if one).items()
        added = [one for one in pods if kind == "Pod" and wanted <= one["metadata"]["labels"].items()]
        return await listed(api, kind, namespace, labels=labels, **more) + added

    monkeypatch.setattr(Operator, "list", with_pods)
    reasons = []
    for machine in sorted(cluster.ground.machines.values(), key=lambda one: one.zone)[:3]:
        own = {"name": f"till-{len(pods)}", "uid": machine.name, "labels": labels}
        pods.append(
            {"metadata": cluster.ground.pods()[0]["metadata"] | own, "spec": {"nodeName": machine.name}}
        )
        cluster.play("wait:one wait:one")
        reasons.append(cluster.condition("ZoneRedundant")["reason"])
    assert reasons == ["ProgramInOneZone", "ProgramInOneZone", "Spread"]


def test_an_upgrade_hands_the_leadership_over_within_its_zone(run):
    cluster = Cluster(run)
    term = cluster.log.term
    cluster.play("upgrade settle")
    assert (cluster.log.term, cluster.condition("LeaderInZone")["status"]) == (term + 1, "True")


@pytest.mark.parametrize("has_volumes", [False, True])
def test_a_salvage_runs_on_the_disks_of_the_stopped_survivors(run, has_volumes):
    cluster = Cluster(run, has_backup=True, has_volumes=has_volumes, has_sidecars=has_volumes)
    volumes = {whose(one): one["spec"]["volumes"] for one in cluster.ground.pods()}
    cluster.lose_zone()
    assert "spec.salvage" in cluster.condition("QuorumLost")["message"]
    assert cluster.condition("ZoneRedundant")["status"] == "True"
    cluster.salvage()
    pods = cluster.salvage(skipStores=["s3://lost"], ignoreServices=["old"])
    assert ([whose(one)[1] for one in pods], cluster.log.running) == ([1, 3], {})
    assert cluster.condition("Salvaged")["status"] == "True"
    for pod in pods:
        own = list(pod["spec"]["volumes"])
        if has_volumes:
            assert (
                "PersistentVolumeClaim",
                own.pop()["persistentVolumeClaim"]["claimName"],
            ) in cluster.ground.stored
        assert own == volumes[whose(pod)]
        _, _, name, *options = pod["spec"]["containers"][0]["command"]
        assert list(get_command(app).commands[name].make_context(name, options).params["skipped"]) == [
            "s3://lost"
        ]
    # The pods of this model seal nothing.
    cluster.play("heal settle", spec={"salvage": None})
    assert cluster.condition("Ready")["status"] == "True"


def test_a_salvage_of_a_working_or_another_cluster_does_nothing_even_at_a_later_outage(run):
    cluster = Cluster(run, has_backup=True)
    before = cluster.pods()
    cluster.salvage()
    cluster.lose_zone()
    assert cluster.condition("Salvaged")["reason"] == "HadQuorum"
    assert cluster.salvage(cluster="0" * 36) == []
    assert (cluster.condition("Salvaged")["reason"], cluster.pods()) == ("OtherCluster", before)


def test_four_members_do_not_begin_without_zones():
    world = World(spec(replicas=4, placement={"zoneKey": "site"}), machine_count=4)
    assert world.plan() == []
    expect(next(one.message for one in world.status.conditions if one.type == "PlacementSatisfied"))


def test_a_transfer_that_fails_is_repeated_only_after_the_pause():
    world = World(spec(placement={"leaderZone": "zone-3"}), ignores_transfers=True)
    settle(world)
    attempts = []
    for _ in range(80):
        attempts += [world.now for _ in world.plan()]
        world.step()
    first, second = attempts
    assert (second - first).total_seconds() == 300


def test_the_leadership_does_not_move_to_a_member_without_room():
    world = World(spec(placement={"leaderZone": "zone-3"}), ignores_transfers=True)
    settle(world)
    facts = world.facts()
    nodes = {number: dataclasses.replace(one, is_disk_low=number == 3) for number, one in facts.nodes.items()}
    assert preferred_leaders(facts, facts.identity) == {3}
    assert not preferred_leaders(dataclasses.replace(facts, nodes=nodes), facts.identity)
