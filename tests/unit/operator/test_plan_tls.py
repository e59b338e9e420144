"""Certificates over time. The operator's own code reads and plans them; a verifier judges who accepts whom."""

import asyncio
import base64
import random
from dataclasses import replace
from datetime import timedelta
from typing import Any, cast

import pytest
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store, VerificationError
from sequencer.node.access import parse_rules
from sequencer_operator.certificates import KeyPair, issue, new_authority
from sequencer_operator.channel import Channel
from sequencer_operator.kube import KubeApi
from sequencer_operator.observe.tls import observe_tls, tls_secret
from sequencer_operator.plan.actions import ApplyObject, DeleteObject
from sequencer_operator.plan.cluster import tls as plan
from sequencer_operator.plan.cluster.external import external_claims, plan_closing, plan_opening
from sequencer_operator.plan.cluster.finalization import plan_finalization
from sequencer_operator.plan.cluster.health import judge_health
from sequencer_operator.plan.cluster.planner import plan_cluster
from sequencer_operator.plan.cluster.tls_status import tls_claims
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.facts import ClusterFacts
from sequencer_operator.plan.permissions import next_state, write_rules
from sequencer_operator.plan.template_fields import member_fields
from support.expected import expect
from support.operator.world import settled, spec

IDENTITIES = ("members", "operator", "monitor", "clients")
Object = dict[str, Any]
Objects = list[Object]


class Secrets:
    """The Secrets of a cluster, and a clock."""

    def __init__(self, **tls: object) -> None:
        self.base = replace(settled().facts(), spec=spec(tls=tls))
        assert self.base.identity is not None
        self.identity = replace(self.base.identity, tls="Encrypted")
        self.now = self.base.now
        self.objects: dict[tuple[str, str], Object] = {}
        self.credentials = {"metadata": {"uid": "u"}}

    async def read(self, kind: str, namespace: str, name: str) -> Object | None:
        """Answer like the API."""
        return self.objects.get((kind, name))

    async def list(self, kind: str, namespace: str, labels: str = "") -> Objects:
        """Answer like the API."""
        return [one for key, one in self.objects.items() if key[0] == kind]

    def facts(self) -> ClusterFacts:
        """Observe."""
        found = observe_tls(
            cast("KubeApi", self), self.base.owner, self.base.spec, self.identity, self.credentials
        )
        return replace(self.base, now=self.now, tls=asyncio.run(found))

    def reconcile(self, dies_after: int | None = None) -> int:
        """Run one round, and return the number of its actions."""
        actions = plan.plan_tls(self.facts(), self.identity)[:dies_after]
        for action in actions:
            if isinstance(action, ApplyObject):
                action.manifest["metadata"]["uid"] = "v"
                self.objects[action.manifest["kind"], action.manifest["metadata"]["name"]] = action.manifest
            else:
                assert isinstance(action, DeleteObject)
                del self.objects[action.kind, action.name]
        return len(actions)

    def put(self, name: str, pair: KeyPair) -> None:
        """Create a Secret as a user."""
        data = {file: base64.b64encode(text.encode()).decode() for file, text in pair.files.items()}
        self.objects["Secret", name] = {"metadata": {"name": name}, "data": data}

    def provide(self, authority: KeyPair, *identities: str) -> None:
        """Create the sources of identities, by default of all."""
        for name in identities or IDENTITIES:
            self.put(f"main-source-{name}", issue(authority, plan.dns_names(self.base, name), self.now, 30))

    def pair(self, identity: str) -> KeyPair:
        """Return what the programs of an identity get."""
        return tls_secret(self.objects["Secret", f"main-tls-{identity}"]).pair

    def claim(self) -> Claim:
        """Return the condition `CertificatesValid`."""
        return next(tls_claims(self.facts(), self.identity))


def live_a_year(mode: str) -> None:
    """Programs read their Secrets up to two days late, and the operator dies in some rounds."""
    world, chance = (
        Secrets(mode=mode, certificateDays=30, caDays=180, caOverlapSeconds=2 * 86400),
        random.Random(1),  # noqa: S311
    )
    history: list[set[KeyPair]] = []
    authority = new_authority(world.now, 400)
    for day in range(365):
        if day % 130 == 0:
            authority = new_authority(world.now, 400)
        for index, name in enumerate(IDENTITIES):
            if day == 0 or day % 15 == index:
                world.provide(authority, name)
        if day == 200:
            world.objects.pop(("Secret", "main-ca"), None)
        world.reconcile(chance.randrange(4) if day % 3 == 1 else None)
        history.append({world.pair(name) for name in IDENTITIES})
        in_use = set().union(*history[-3:])
        for trusted in {one.trusted for one in in_use}:
            store = Store(x509.load_pem_x509_certificates(trusted.encode()))
            verifier = PolicyBuilder().store(store).time(world.now).build_client_verifier()
            for one in in_use:
                verifier.verify(x509.load_pem_x509_certificate(one.chain.encode()), [])
        assert world.claim().holds, day
        world.now += timedelta(1)
    assert len({one.trusted for pairs in history for one in pairs if one.trusted.count("BEGIN") == 1}) >= 3
    assert world.pair("members").trusted.count("BEGIN") == 1


@pytest.mark.parametrize("mode", ["Operator", "Secret"])
def test_all_accept_each_other_through_a_year_with_changes_of_the_ca(
    mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    live_a_year(mode)
    monkeypatch.setattr(plan, "_has_spread", lambda *_: True)
    with pytest.raises(VerificationError):
        live_a_year(mode)


def test_a_missed_renewal_is_reported_early_and_repaired_in_one_round() -> None:
    world = Secrets()
    assert (world.reconcile(), world.reconcile()) == (5, 0)
    for days, reason in ((70, "Current"), (5, "Expiring"), (4000, "Expired")):
        world.now += timedelta(days)
        assert world.claim().reason == reason
    world.reconcile()
    assert world.claim().holds


def test_a_wrong_source_is_named_and_reaches_no_pod() -> None:
    world = Secrets(mode="Secret")
    expect(world.claim().message)
    world.provide(authority := new_authority(world.now, 100))
    world.reconcile()
    good = world.pair("members")
    for wrong in (
        world.pair("clients"),
        replace(good, key=authority.key),
        replace(good, key="?"),
        replace(good, trusted=""),
        replace(good, trusted=new_authority(world.now, 9).chain),
        issue(authority, plan.dns_names(world.base, "members"), world.now + timedelta(1), 9),
    ):
        world.put("main-source-members", wrong)
        assert world.reconcile() == 0
        expect(world.claim().message)


@pytest.mark.parametrize("name", ["main-ca", "main-tls-clients"])
def test_a_secret_of_somebody_else_stays(name: str) -> None:
    world = Secrets()
    world.put(name, theirs := new_authority(world.now, 1))
    world.reconcile()
    assert tls_secret(world.objects["Secret", name]).pair == theirs
    assert world.claim().reason == "NameTaken"


def test_what_cert_manager_is_asked_for_is_accepted() -> None:
    world = Secrets(mode="CertManager", issuerRef={"name": "company"})
    assert (world.reconcile(), world.reconcile()) == (4, 0)
    authority = new_authority(world.now, 400)
    for request in list(world.objects.values()):
        world.put(request["spec"]["secretName"], issue(authority, request["spec"]["dnsNames"], world.now, 90))
    assert (world.reconcile(), world.reconcile(), world.claim().holds) == (4, 0, True)


def test_nodes_understand_the_rules_and_a_deleted_service_loses_its_certificate() -> None:
    world = Secrets()
    world.base = replace(
        world.base, spec=spec(identities=[{"name": "clients", "read": ["risk"], "ask": ["*"]}])
    )
    fields = {
        "clusterRef": "main",
        "image": "i",
        "entrypoints": ["a:A"],
        "publish": [7],
        "args": ['--name=r"ü\x7f'],
    }
    world.objects["StateMachineService", "risk"] = {"metadata": {"name": "risk"}, "spec": fields}
    world.reconcile()
    rules = parse_rules(tls_secret(world.objects["Secret", "main-tls-members"]).rules)
    clients, risk = rules.identities["clients"], rules.identities["service-risk"]
    assert (rules.plain_members, rules.plain_programs) == ((), False)
    assert (clients.publish, clients.read, clients.ask) == ((), ("risk",), "all")
    assert (risk.publish, risk.run, risk.administer) == ((0, 7), 'r"ü\x7f', False)
    del world.objects["StateMachineService", "risk"]
    world.reconcile()
    assert ("Secret", "main-tls-service-risk") not in world.objects


def test_plain_members_are_accepted_until_all_have_switched_and_never_again() -> None:
    world = Secrets()
    world.reconcile()
    facts, plain = world.facts(), replace(world.identity, tls="Plain")
    nodes = {member: replace(node, tls_digest="d", cluster_version=2) for member, node in facts.nodes.items()}
    assert parse_rules(write_rules(facts, plain, {})).plain_members == (1, 2, 3)
    assert next_state(replace(facts, nodes=nodes), plain) == "Upgraded"
    third = nodes.pop(3)
    assert next_state(replace(facts, nodes=nodes), plain) == "Plain"
    for late in (
        replace(third, tls_digest=""),
        replace(third, cluster_version=1),
        replace(third, plain_members=1),
    ):
        assert next_state(replace(facts, nodes=nodes | {3: late}), plain) == "Plain"
    upgraded = replace(plain, tls="Upgraded")
    assert next_state(facts, upgraded) == "Upgraded"
    rules = parse_rules(write_rules(facts, upgraded, {}))
    assert (rules.plain_members, rules.plain_programs) == ((), True)
    channel = Channel(
        "main", "trading", facts.spec.tls, upgraded, tls_secret(world.objects["Secret", "main-tls-operator"])
    )
    assert [scheme for scheme, _ in channel.ways_to("members")] == ["https"]


def test_one_answer_without_tls_does_not_open_a_new_cluster() -> None:
    world = Secrets()
    facts, new = world.facts(), replace(world.identity, tls="Starting")
    assert next_state(facts, new) == "Plain"
    forged = {member: replace(node, data="guessed") for member, node in facts.nodes.items()}
    assert next_state(replace(facts, nodes=forged), new) == "Starting"
    assert next_state(replace(facts, pods={}), new) == "Starting"
    assert next_state(replace(facts, nodes={1: facts.nodes[1]}), new) == "Starting"
    assert (
        next_state(replace(facts, nodes=facts.nodes | {1: replace(facts.nodes[1], tls_digest="d")}), new)
        == "Encrypted"
    )


def test_a_cluster_that_began_with_tls_is_finalized_at_once() -> None:
    world = Secrets()
    facts, health = world.facts(), judge_health(world.facts(), world.identity)
    assert len(plan_finalization(facts, world.identity, health)) == 1
    assert plan_finalization(facts, replace(world.identity, tls="Plain"), health) == []


def test_certificates_survive_the_loss_of_one_owner_and_end_with_both():
    world = Secrets()
    world.reconcile()
    before = {key: one["data"] for key, one in world.objects.items()}

    def collect_garbage(*alive):
        for key, one in list(world.objects.items()):
            if not {owner["uid"] for owner in one["metadata"]["ownerReferences"]} & set(alive):
                del world.objects[key]

    collect_garbage(world.base.owner.uid)
    world.credentials = {"metadata": {"uid": "new"}}
    world.reconcile()
    assert world.reconcile() == 0
    collect_garbage("new")
    assert {key: one["data"] for key, one in world.objects.items()} == before
    collect_garbage()
    assert not world.objects


def test_the_secret_of_a_program_follows_the_members():
    world = Secrets()
    world.reconcile()
    pair = world.pair("clients")
    moved = replace(world.identity.members[0], host="192.0.2.9")
    world.identity = replace(world.identity, members=(moved,))
    assert world.reconcile() == 1
    found = tls_secret(world.objects["Secret", "main-tls-clients"])
    service = f"main.{world.base.owner.namespace}.svc:20000"
    assert (found.pair, found.cluster) == (pair, world.identity.cluster)
    assert found.addresses == f"192.0.2.9:20000,{service}"


def exposed(world, held=None, **external):
    """Return the facts of a cluster with an external service, which may exist already."""
    facts = world.facts()
    objects = facts.objects | ({("Service", "main-external"): held} if held else {})
    return replace(facts, spec=spec(network={"external": external}), identity=world.identity, objects=objects)


def test_the_external_service_follows_the_resource_and_names_its_address():
    world = Secrets()
    world.reconcile()
    assert plan_opening(world.facts(), world.identity) == []
    facts = exposed(world, sourceRanges=["192.0.2.0/24"])
    assert member_fields(facts.spec) == member_fields(spec())
    held = plan_cluster(facts)[-1].manifest
    assert [port["targetPort"] for port in held["spec"]["ports"]] == ["link"]
    assert held["spec"]["selector"]["sequencer.dev/part"] == "member"
    assert next(external_claims(facts, world.identity)).reason == "NotApplied"
    facts = exposed(world, held, sourceRanges=["192.0.2.0/24"])
    assert plan_closing(facts, world.identity) + plan_opening(facts, world.identity) == []
    assert next(external_claims(facts, world.identity)).reason == "NoAddress"
    held["status"] = {"loadBalancer": {"ingress": [{"ip": "2001:db8::1"}]}}
    assert next(external_claims(facts, world.identity)).message.endswith("=via:[2001:db8::1]:20000")
    (change,) = plan_opening(exposed(world, held), world.identity)
    assert "loadBalancerSourceRanges" not in change.manifest["spec"]
    (removal,) = plan_closing(replace(facts, spec=spec()), world.identity)
    assert (type(removal), removal.name) == (DeleteObject, "main-external")


@pytest.mark.parametrize(
    ("state", "plain_pods"), [("Plain", False), ("Upgraded", False), ("Encrypted", True)]
)
def test_the_external_service_closes_before_members_admit_plain_programs(state, plain_pods):
    world = Secrets()
    world.reconcile()
    held = plan_opening(exposed(world), world.identity)[0].manifest
    world.identity = replace(world.identity, tls=state)
    facts = exposed(world, held)
    facts = replace(facts, tls=replace(facts.tls, has_plain_pods=plain_pods))
    actions = plan_cluster(facts)
    names = [
        one.manifest["metadata"]["name"] if isinstance(one, ApplyObject) else getattr(one, "name", "")
        for one in actions
    ]
    closing = names.index("main-external")
    assert closing < names.index("main-tls-members")
    assert actions[closing].body["spec"]["selector"] == {"sequencer.dev/part": "nobody"}
    assert actions[-1].manifest["spec"]["selector"]["sequencer.dev/part"] == "nobody"
    assert next(external_claims(facts, world.identity))[1:3] == (False, "NotEncrypted")
