"""The manifests that users copy pass the rules of the API, and the planner keeps the promises of their comments."""

from dataclasses import replace

import yaml
from generate_operator import ROOT
from sequencer.canary.outside import OutsideGate, read_outside_gate
from sequencer.local._resource_check import check_resource
from sequencer_operator.api import SequencerCluster, StateMachineService
from sequencer_operator.plan import judge_cluster, judge_service
from sequencer_operator.plan.cluster.member_set import member_set
from sequencer_operator.plan.service.stateful_set import service_set
from support.operator import versions
from support.operator.world import World, machines, settle


def read(name, model):
    found = yaml.safe_load((ROOT / "manifests" / name).read_text(encoding="utf-8"))
    check_resource(found)
    return model.model_validate(found).spec


def test_production_has_the_host_network_exclusive_cores_zones_tls_and_a_backup():
    spec = read("production.yaml", SequencerCluster)
    world = World(spec)
    settle(world)
    assert ("StatefulSet", "main-backup") in world.objects
    identity = world.facts().identity
    for member in identity.members:
        pod = member_set(world.owner, spec, identity, member)["spec"]["template"]["spec"]
        assert pod["hostNetwork"]
        assert "SEQUENCER_NODE_TLS_DIR" in [one["name"] for one in pod["containers"][0]["env"]]
        # The kubelet reserves whole cores, and only if the requests of all containers equal their limits.
        for amounts in (one["resources"] for one in pod.get("initContainers", []) + pod["containers"]):
            assert amounts["requests"] == amounts["limits"]
            assert amounts["limits"].keys() == {"cpu", "memory"}
            assert amounts["limits"]["cpu"].isdigit()

    zones = {one.name: f"zone-{index // 2}" for index, one in enumerate(machines(6))}
    nodes = tuple(
        replace(one, labels={"topology.kubernetes.io/zone": zones[one.name]}) for one in machines(6)
    )
    world = World(spec)
    world.do(*world.plan())
    world.step()
    placed = judge_cluster(replace(world.facts(), kube_nodes=nodes)).members
    assert len({zones[one.kube_node] for one in placed}) == 3


def test_the_canary_asks_its_gate_and_waits_for_an_approval():
    spec = read("canary.yaml", StateMachineService)
    facts = versions.trying(**spec.model_dump(exclude_unset=True))
    words = service_set(facts)["spec"]["template"]["spec"]["containers"][0]["command"]
    (gate,) = spec.canary.gates
    assert read_outside_gate(words[words.index("--gate") + 1]) == OutsideGate(**gate.model_dump())
    assert (judge_service(facts).canary.phase, versions.switches(facts)) == ("AwaitingApproval", [])
    assert versions.switches(versions.approved(facts))
