"""The operator builds the same templates as the first release, so upgrading the operator restarts no pods.

Input: specs. Output: hashes of templates, which decide on restarts, and parts of pods. The expected hashes are those
that the first release computed for the same specs.
"""

import tomllib
from dataclasses import replace
from functools import partial
from typing import Any

import pytest
from sequencer_operator.api.cluster import Consensus, SequencerClusterSpec, Storage
from sequencer_operator.api.service import StateMachineServiceSpec
from sequencer_operator.plan.cluster.identity import found_identity, identity_manifest, learnt, parse_identity
from sequencer_operator.plan.cluster.member_set import member_set, template_hash
from sequencer_operator.plan.facts import Identity, Owner
from sequencer_operator.plan.node_config import node_config
from sequencer_operator.plan.service.lanes import _SHARED
from sequencer_operator.plan.service.stateful_set import service_set, service_template_hash
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.template_fields import _NOT_OF_MEMBERS, _NOT_OF_REPLICAS
from support.operator.world import World, machines, settled, spec

MACHINE = {"clusterRef": "main", "image": "exchange:1", "entrypoints": ["exchange.risk:Risk"]}
GATEWAY = {**MACHINE, "kind": "Gateway", "config": "port = 8080\n", "network": {"port": 8080}}
TOLERATION = {"key": "a", "value": "b", "effect": "NoSchedule"}


def identity_of(world: World) -> Identity:
    found = found_identity(world.facts())
    assert not isinstance(found, str)
    return found


def service(fields: dict[str, Any], *, is_ipv6: bool = False) -> ServiceFacts:
    from datetime import UTC, datetime

    from sequencer_operator.api.service import StateMachineServiceStatus

    return ServiceFacts(
        owner=Owner(kind="StateMachineService", name="risk", namespace="trading", uid="u", generation=1),
        spec=StateMachineServiceSpec.model_validate(fields),
        status=StateMachineServiceStatus(),
        now=datetime(2026, 1, 1, tzinfo=UTC),
        identity=Identity(cluster="c", members=(), is_ipv6=is_ipv6),
        election_timeout_ms=500,
    )


@pytest.mark.parametrize(
    ("fields", "released"),
    [
        ({}, "b796657a3f"),
        ({"placement": {"tolerations": [TOLERATION]}, "resources": {"cpu": "2"}}, "39af8270da"),
        ({"placement": {"tolerations": [TOLERATION]}, "resources": {"cpu": 2}}, "39af8270da"),
        ({"network": {"mode": "Pod"}}, "138354158e"),
    ],
)
def test_members_of_existing_clusters_are_not_restarted(fields: dict[str, Any], released: str) -> None:
    world = World(spec(**fields))
    assert template_hash(world.spec, identity_of(world)) == released


@pytest.mark.parametrize(
    ("fields", "released"),
    [
        (MACHINE, "d322fb3800"),
        ({**MACHINE, "env": [{"name": "DEBUG"}]}, "c7fc090eb3"),
        (GATEWAY, "d1c1696510"),
    ],
)
def test_replicas_of_existing_services_are_not_restarted(fields: dict[str, Any], released: str) -> None:
    assert service_template_hash(service(fields)) == released


def test_secrets_for_a_private_registry_are_in_every_pod() -> None:
    secrets = [{"name": "registry"}]
    world = settled(imagePullSecrets=secrets)
    found = identity_of(world)
    built = member_set(world.owner, world.spec, found, found.members[0])
    assert built["spec"]["template"]["spec"]["imagePullSecrets"] == secrets
    assert template_hash(world.spec, found) != template_hash(spec(), found)
    facts = service({**MACHINE, "imagePullSecrets": secrets})
    assert service_set(facts)["spec"]["template"]["spec"]["imagePullSecrets"] == secrets
    assert service_template_hash(facts) != service_template_hash(service(MACHINE))


@pytest.mark.parametrize("wait_us", [0, 100, 10_000])
def test_the_wait_for_a_runner_reaches_members_only_if_it_is_set(wait_us: int) -> None:
    unset, changed = spec(), spec(consensus={"runAheadUs": wait_us})
    found = identity_of(World(unset))
    before, after = (
        tomllib.loads(node_config(one, found, found.members[0]))["timing"] for one in (unset, changed)
    )
    assert before.keys() == {"heartbeat_ms", "election_timeout_ms"}
    assert after == before | {"run_ahead_us": wait_us}
    assert template_hash(changed, found) != template_hash(unset, found)


class LaterConsensus(Consensus):
    pre_vote: bool = True


class LaterStorage(Storage):
    scratch: str = ""


class LaterClusterSpec(SequencerClusterSpec):
    storage: LaterStorage = LaterStorage()
    consensus: LaterConsensus = LaterConsensus()
    priority: str = ""


class LaterServiceSpec(StateMachineServiceSpec):
    priority: str = ""


def test_a_field_that_is_added_later_reaches_the_pods_where_it_is_set() -> None:
    released, found = spec(), identity_of(World(spec()))
    fields = released.model_dump(by_alias=True)
    now = template_hash(released, found)
    assert template_hash(LaterClusterSpec.model_validate(fields), found) == now
    nested = {**fields["consensus"], "preVote": False}
    for added in ({"priority": "high"}, {"consensus": nested}, {"storage": {"scratch": "1Gi"}}):
        assert template_hash(LaterClusterSpec.model_validate(fields | added), found) != now
    facts = service(MACHINE)
    later = [LaterServiceSpec.model_validate({**MACHINE, "priority": one}) for one in ("", "high")]
    hashes = [service_template_hash(replace(facts, spec=one)) for one in later]
    assert hashes[0] == service_template_hash(facts) != hashes[1]


def spoiled(given, fields):
    """Yield the path of each of these fields, and a spec in which its value is of no known type."""
    for name, inner in fields.items():
        values = [("", object())] if inner is True else spoiled(getattr(given, name), inner)
        for path, value in values:
            yield f"{name}.{path}".rstrip("."), given.model_copy(update={name: value})


def read_fields(build, given, fields):
    """Return the paths of those fields on which a manifest depends."""
    found = set()
    for path, changed in spoiled(given, fields):
        try:
            if build(changed) != build(given):
                found.add(path)
        except (AttributeError, LookupError, TypeError):
            found.add(path)
    return found


def test_a_stateful_set_depends_on_no_field_whose_change_would_never_reach_it() -> None:
    """The operator applies a StatefulSet when its hash changes, so the hash must cover each field that it reads.

    The test lists the exceptions: fields that count only at the creation, or for which the planner has an action.
    """
    restored = {
        "storage": {"type": "Claim", "className": "fast"},
        "backup": {"stores": ["s3://one"]},
        "bootstrap": {"restore": {"cluster": "00000000-0000-0000-0000-000000000001"}},
    }
    of_members, of_replicas = set(), set()
    for fields in ({"bootstrap": {}}, restored):
        world = World(spec(**fields))
        found = identity_of(world)
        build = partial(member_set, world.owner, identity=found, member=found.members[0])
        of_members |= read_fields(build, world.spec, _NOT_OF_MEMBERS)
    for facts in service(GATEWAY), service({**GATEWAY, "state": {"type": "Claim", "className": "fast"}}):
        of_replicas |= read_fields(
            lambda one, facts=facts: service_set(replace(facts, spec=one)), facts.spec, _NOT_OF_REPLICAS
        )
    advice = "Take a new field out of its list in plan/template_fields.py. A released one needs an action of its own."
    storage = {"storage.class_name", "storage.path", "storage.size", "storage.type"}
    assert of_members == storage | {"backup", "bootstrap.restore"}, advice
    state = {"state.class_name", "state.size", "state.type"}
    assert of_replicas == state | {"cluster_ref", "deletion_policy", "kind"}, advice


def test_versions_share_only_whole_fields() -> None:
    assert not _SHARED - StateMachineServiceSpec.model_fields.keys(), "A nested field cannot be shared alone."


@pytest.mark.parametrize(
    ("address", "listen"),
    [("10.0.0.1", "0.0.0.0"), ("fd00::1", "[::]")],  # noqa: S104  # what pods listen on
)
def test_pods_listen_where_probes_come_from(address: str, listen: str) -> None:
    world = World(spec(network={"mode": "Pod"}))
    facts = replace(world.facts(), kube_nodes=tuple(replace(one, address=address) for one in machines(3)))
    found = found_identity(facts)
    assert not isinstance(found, str)
    found = learnt(facts, found)
    assert f'admin = "{listen}:20001"' in node_config(world.spec, found, found.members[0])
    # Services read the address family from the record of the members.
    read = parse_identity(identity_manifest(facts, found)["data"])
    (container,) = service_set(service(MACHINE, is_ipv6=read.is_ipv6))["spec"]["template"]["spec"][
        "containers"
    ]
    command = container["command"]
    assert command[command.index("--metrics") + 1] == f"{listen}:9464"


def test_members_on_machines_with_ipv6_have_brackets() -> None:
    world = World(spec())
    facts = replace(
        world.facts(), kube_nodes=tuple(replace(one, address=f"fd00::{one.name[-1]}") for one in machines(3))
    )
    found = found_identity(facts)
    assert not isinstance(found, str)
    text = node_config(world.spec, found, found.members[0])
    assert 'listen = "[fd00::1]:20000"' in text
    assert 'address = "[fd00::3]:20000"' in text
