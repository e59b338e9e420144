"""Permanent learners, with the shipped reconciler on the ground of the histories, whose properties hold throughout."""

import asyncio
from dataclasses import replace

import pytest
from life.kubernetes import NAMESPACE
from life.operator.ground import Ground, whose
from life.operator.history import History
from life.operator.properties import conditions_of
from life.operator.shipped import KIND, Operator
from life.operator.steps import Setting
from life.steps import parse
from life.story import Story
from sequencer_operator.api.cluster import ClusterDeletionPolicy
from sequencer_operator.observe import observe_cluster
from sequencer_operator.observe.objects import taken_ports
from sequencer_operator.plan import judge_cluster, plan_cluster
from sequencer_operator.plan.facts import LearnerFacts
from sequencer_operator.plan.member_addresses import addresses_outdated_at, learner_listed_at
from sequencer_operator.plan.names import CONFIRM_DELETE_ANNOTATION, FINALIZER
from sequencer_operator.plan.permissions import write_rules


class Cluster:
    """By default, members 1 to 3 on as many Kubernetes nodes, and learner 4 on a fourth."""

    def __init__(self, run, **setting):
        self.ground, self._run = Ground(Setting(1, **setting), Story()), run
        self.history = History(self.ground, run)
        self.history.play([])
        self.log, self.first_pods = self.ground.clusters["main"], self.pods()
        self.play("learners:more settle")

    def play(self, words):
        for word in words.split():
            self.history.take(parse(word, 0))

    def pods(self):
        return {whose(one)[1]: one["metadata"]["uid"] for one in self.ground.pods()}

    def condition(self, name):
        return conditions_of(self.ground.stored[KIND, "main"]).get(name, {}).get("reason")

    def facts(self):
        operator, resource = Operator(self.ground), self.ground.stored[KIND, "main"]
        return self._run(observe_cluster(operator, operator, resource, self.ground.now(), "system")).facts


@pytest.fixture
def cluster():
    with asyncio.Runner() as runner:
        yield Cluster(runner.get_loop().run_until_complete)


def test_a_learner_comes_and_goes_without_a_restart_of_members(cluster):
    facts = cluster.facts()
    assert cluster.log.roster == {1: True, 2: True, 3: True, 4: False}
    assert (facts.status.ready, cluster.condition("LearnersReady")) == ("3/3", "LearnersWell")
    assert facts.status.addresses.endswith(",10.0.0.4:20000")
    assert "plain_members = [1, 2, 3, 4]" in write_rules(facts, facts.identity, {})
    for sources in ((cluster.ground.all("ConfigMap"), []), ([], cluster.ground.all(KIND))):
        assert taken_ports(*sources, but=(NAMESPACE, "other"))["kube-4"] == {20000, 20001}
    assert learner_listed_at(facts.identity, "kube-4") is not None
    assert learner_listed_at(facts.identity, "kube-3") is addresses_outdated_at(facts.identity) is None

    cluster.play("learners:none settle")
    facts = cluster.facts()
    assert cluster.pods() == cluster.first_pods and cluster.log.roster.keys() == {1, 2, 3}
    assert facts.status.learners is cluster.condition("LearnersReady") is None
    assert not facts.identity.learners and "10.0.0.4" not in facts.status.addresses


def test_programs_get_no_address_of_a_learner_that_catches_up(cluster):
    cluster.ground.setting = Setting(1, catch_up_ticks=50)
    cluster.play("learners:more wait")
    assert 5 in cluster.log.running and "10.0.0.5" not in cluster.facts().status.addresses


def test_a_learner_far_behind_is_unhealthy_although_it_reports_no_lag(cluster):
    facts = cluster.facts()
    status = judge_cluster(
        replace(facts, nodes={key: replace(one, commit=1 << 30) for key, one in facts.nodes.items()})
    )
    assert (status.phase, status.learners[0].cause) == ("Ready", "CatchingUp")


@pytest.mark.parametrize("fault", ["fail", "drain"])
def test_an_absent_learner_delays_only_the_finalization_and_is_given_up(cluster, fault):
    cluster.play(f"{fault}:learner wait finalize")
    cluster.ground.wipe("main", 2)
    cluster.play("wait wait wait upgrade wait wait wait wait")
    assert cluster.log.roster == {1: True, 3: True, 4: False, 5: True}
    assert (cluster.facts().status.image, cluster.log.version) == ("node:2", 1)
    assert (cluster.condition("Ready"), cluster.condition("LearnersReady")) == (
        "MembersWell",
        "LearnersUnwell",
    )
    cluster.play("settle")
    assert 4 not in cluster.log.roster and cluster.log.version > 1
    cluster.play("heal settle")
    assert cluster.log.well - cluster.log.voters == {6}


def test_a_member_takes_the_node_of_a_learner_if_no_other_is_free(cluster):
    cluster.play("lose_node:member settle")
    assert cluster.ground.places["main", 5] == "kube-4"
    assert 5 in cluster.log.voters and 4 not in cluster.log.roster


def test_a_single_member_restarts_with_its_learner_and_then_needs_its_node():
    with asyncio.Runner() as runner:
        cluster = Cluster(runner.get_loop().run_until_complete, replicas=1, machines=2)
        before = cluster.pods()
        cluster.play("restart settle")
        assert cluster.log.well == {1, 2} and cluster.pods().items().isdisjoint(before.items())
        cluster.play("scale:3 settle")
        assert cluster.log.roster == {1: True, 3: True, 4: True}


def test_a_later_member_reaches_the_learner(cluster):
    cluster.play("add_node add_node add_node replace settle")
    cluster.log.transfer(5)
    cluster.play("settle")
    assert 4 in cluster.log.well


def test_a_learner_survives_the_record_but_not_its_disk(cluster):
    cluster.play("delete:record settle delete:resource settle")
    assert cluster.log.well - cluster.log.voters == {4}
    cluster.ground.wipe("main", 4)
    cluster.play("settle")
    assert cluster.log.well - cluster.log.voters == {5}


def test_a_learner_whose_id_a_member_overtakes_gets_another(cluster):
    cluster.play("learners:more")
    cluster.history._operator.writes_left = 3
    cluster.play("wait:one")
    assert cluster.facts().identity.highest_id == 5 and 5 not in cluster.log.roster
    cluster.play("add_node add_node add_node scale:5 settle")
    assert len(cluster.log.voters) == 5 and cluster.condition("LearnersReady") == "LearnersWell"


def test_seven_learners_at_most_restart_one_at_a_time(cluster):
    cluster.play("learners:more " * 7 + "settle upgrade")
    assert (len(cluster.log.learners), cluster.condition("LearnersReady")) == (7, "NotPlaced")
    for _ in range(30):
        cluster.play("wait:one")
        assert len(cluster.log.running) >= 9
    assert {one.image for one in cluster.log.running.values()} == {"node:2"}


def test_a_deletion_stops_the_learner_and_then_deletes_its_data(cluster):
    facts = cluster.facts()
    confirmed = {CONFIRM_DELETE_ANNOTATION: "main"}
    owner = replace(facts.owner, deleted_at=facts.now, finalizers=(FINALIZER,), annotations=confirmed)
    spec = facts.spec.model_copy(update={"deletion_policy": ClusterDeletionPolicy.DELETE})
    facts = replace(facts, owner=owner, spec=spec, sets={}, pods={})
    assert [one.name for one in plan_cluster(facts)] == ["main-4"]
    wipes = plan_cluster(replace(facts, learners=LearnerFacts()))
    assert "kube-4" in {one.manifest["spec"]["nodeName"] for one in wipes}
