"""Tests upgrades for many minutes: `make soak` runs them.

The inputs are good and faulty images, and failures in the middle of an upgrade, while the exchange decides 1,000
commands per second; and the releases, the latest one with its operator. The tests check how each operation ends, and
audit every command. The report has the longest wait of a client for each case.
"""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from typing import Any

import pytest
from released.build import FIRST, LATEST
from released.mixed_cluster import CLUSTER_VERSIONS
from sequencer import _native
from sequencer.errors import FailedError, RefusedError
from support.operator.bank_code import AUDIT
from support.processes.cluster import show
from support.processes.load import Load

from bench.client_waits import Events
from e2e.bank import SMALL, Bank, bank_image, load_banks
from e2e.cluster import ClusterError, Provider, until
from e2e.exchange import READY_S, Exchange, Trading
from e2e.faulty_nodes import load_faulty, load_released, released_operator
from e2e.images import image_named
from e2e.installation import Installation
from e2e.namespaces import Namespace
from e2e.operated_cluster import OperatedCluster, Resource, new_cluster
from e2e.plugin import run_plugin
from e2e.soak import trade_and_audit

pytestmark = pytest.mark.soak

NODE, SERVICE = image_named("sequencer-node"), image_named("sequencer-exchange")
FAULTS = {
    "crashing": "this build cannot run",
    "isolated": "it has no leader",
    "diverging": "digest 0bad instead of",
}
"""Faulty images, and how the status names their faults."""


def wait(cluster: OperatedCluster, what: str, holds: Callable[[dict[str, Any]], object]) -> None:
    until(
        what,
        lambda: bool(holds(cluster.resource.status())),
        limit_s=READY_S,
        look="See `kubectl describe seq`.",
    )


def causes(status: dict[str, Any]) -> dict[int, str | None]:
    return {one["id"]: one.get("cause") or None for one in status["members"]}


def begin(cluster: OperatedCluster, image: str) -> None:
    """Start an upgrade, and return when the first member has the image."""
    cluster.resource.patch({"image": image})
    wait(cluster, "one member is upgraded", lambda status: status.get("operation", {}).get("updated"))


def ends_with(cluster: OperatedCluster, image: str) -> list[dict[str, Any]]:
    """Wait for the end of the operation, check the image of all members, and return the history."""
    cluster.resource.wait_for("Ready", limit_s=2 * READY_S)
    selected = ("--selector=sequencer.dev/part=member", "--output=jsonpath={..spec.containers[0].image}")
    assert cluster.resource.namespace.run("get", "pods", *selected).split() == [image] * 3
    return list(cluster.resource.status()["history"])


@contextmanager
def case(exchange: Exchange, trading: Trading, name: str) -> Iterator[None]:
    trading.wait_for_more()
    trading.restart_clocks()
    yield
    exchange.wait_until_whole()
    trading.wait_for_more()
    show(name, longest_wait_ms=trading.longest_gap_ms)


def test_members_and_services_are_upgraded_alone_and_together(exchange: Exchange) -> None:
    cluster = exchange.members()

    def disturb(trading: Trading) -> None:
        with case(exchange, trading, "upgrade of the members"):
            begin(cluster, NODE.next_reference)
            show("in the status", longest_gap_ms=ends_with(cluster, NODE.next_reference)[0]["longestGapMs"])
        for service in exchange.services:
            with case(exchange, trading, f"upgrade of {service.name}"):
                service.patch({"image": SERVICE.next_reference})
        with case(exchange, trading, "upgrade of everything at once"):
            begin(cluster, NODE.reference)
            for service in exchange.services:
                service.patch({"image": SERVICE.reference})
            ends_with(cluster, NODE.reference)

    trade_and_audit(exchange, disturb)


def test_a_faulty_image_reaches_one_member_at_most(exchange: Exchange, provider: Provider) -> None:
    cluster = exchange.members()
    images = {fault: load_faulty(provider, fault) for fault in FAULTS}

    def disturb(trading: Trading) -> None:
        with case(exchange, trading, "missing image"):
            before = cluster.uids()
            cluster.resource.patch({"image": "localhost/no-such-image:1"})
            assert cluster.resource.wait_for_condition("UpgradeBlocked", "True")["reason"] == "ImageFailed"
            cluster.resource.patch({"image": NODE.reference})
            assert ends_with(cluster, NODE.reference)[0]["result"] == "Stopped"
            assert cluster.uids() == before
        for fault, named in FAULTS.items():
            with case(exchange, trading, f"{fault} image"):
                before = cluster.uids()
                cluster.resource.patch({"image": images[fault], "upgrade": {"memberTimeoutSeconds": 45}})
                assert [past["result"] for past in ends_with(cluster, NODE.reference)[:2]] == [
                    "Succeeded",
                    "Returned",
                ]
                assert named in cluster.resource.status()["rejected"]["reason"]
                assert len(before.items() - cluster.uids().items()) == 1

    trade_and_audit(exchange, disturb)


def test_a_crash_loop_does_not_spread_a_diverging_image(namespace: Namespace, provider: Provider) -> None:
    cluster, image = (
        new_cluster(namespace, upgrade={"onFailure": "Pause"}),
        load_faulty(provider, "diverging"),
    )
    before = cluster.uids()
    cluster.resource.patch({"image": image})
    wait(cluster, "a state differs", lambda status: "StateDiffers" in causes(status).values())
    during = cluster.uids()
    crashing = min(one for one, _ in before.items() & during.items() if one != cluster.leader())

    def backs_off(status: dict[str, Any]) -> bool:
        if causes(status)[crashing] == "PodFails":
            return True
        # Between two starts, there is no container.
        with suppress(ClusterError):
            namespace.run("exec", cluster.pod(crashing), "--", "sh", "-c", "kill 1")
        return False

    wait(cluster, "the operator sees a crash loop", backs_off)
    wait(cluster, "the member runs again", lambda status: causes(status)[crashing] in (None, "StateDiffers"))
    assert cluster.uids() == during
    blocked = cluster.resource.wait_for_condition("UpgradeBlocked", "True")
    assert blocked["reason"] == "ImageFailed"
    assert NODE.reference in blocked["message"]
    cluster.resource.patch({"image": NODE.reference})
    ends_with(cluster, NODE.reference)


def test_an_upgrade_ends_well_whatever_happens_midway(
    exchange: Exchange, provider: Provider, operator: Installation
) -> None:
    cluster = exchange.members()
    killed_in: set[str] = set()

    def next_state() -> str:
        """Wait for a state in which no operator was killed yet; empty at the end of the upgrade."""
        state = ""

        def is_new(status: dict[str, Any]) -> bool:
            nonlocal state
            state = status.get("operation", {}).get("state", "")
            return state not in killed_in if state else bool(killed_in)

        wait(cluster, "the upgrade goes on", is_new)
        return state

    def disturb(trading: Trading) -> None:
        with case(exchange, trading, "operator killed"):
            cluster.resource.patch({"image": NODE.next_reference})
            while state := next_state():
                killed_in.add(state)
                operator.wait_for_another(operator.kill())
            assert [past["result"] for past in ends_with(cluster, NODE.next_reference)] == ["Succeeded"]
            show(f"operator killed in {', '.join(sorted(killed_in))}", states=len(killed_in))
        with case(exchange, trading, "changed back"):
            begin(cluster, NODE.reference)
            cluster.resource.patch({"image": NODE.next_reference})
            assert ends_with(cluster, NODE.next_reference)[1]["result"] == "Stopped"
        with case(exchange, trading, "node drained"):
            begin(cluster, NODE.reference)
            Events(exchange, images=[]).drain_active()
            ends_with(cluster, NODE.reference)
        for count, image in ((1, NODE.next_reference), (2, NODE.reference)):
            with case(exchange, trading, f"{count} of 3 nodes without power"):
                # The node of the operator stays, so that the operator sees the failure.
                kept = operator.namespace.run(
                    "get", "pod", operator.holder(), "--output=jsonpath={.spec.nodeName}"
                )
                away = [node.number for node in provider.nodes() if node.name != kept][:count]
                begin(cluster, image)
                for node in away:
                    provider.kill_node(node)
                try:
                    wait(
                        cluster,
                        "the loss is reported",
                        lambda status: any(one["cause"] == "KubeNodeNotReady" for one in status["members"]),
                    )
                    assert count == 1 or cluster.resource.status()["phase"] == "QuorumLost"
                finally:
                    for node in away:
                        provider.start_node(node)
                assert ends_with(cluster, image)[0]["result"] == "Succeeded"

    trade_and_audit(exchange, disturb)


@pytest.mark.alone
@pytest.mark.parametrize("release", [FIRST, LATEST])
def test_a_release_can_come_back_until_the_upgrade_is_finalized(
    namespace: Namespace, provider: Provider, operator: Installation, release: str
) -> None:
    # Of the first release, only the members run. The latest one also provides the operator and the services.
    of_services = release if release == LATEST else None
    released = load_released(provider, release)
    load_banks(provider, 1, release=of_services)
    load_banks(provider, 2)
    with ExitStack() as traffic:
        with released_operator(provider, operator, release) if of_services else nullcontext():
            cluster = new_cluster(namespace, image=released, upgrade={"finalizeAfterSeconds": 3600})
            wait_for_version(cluster, "finalized", CLUSTER_VERSIONS[release])
            bank, audit = Bank(cluster), Resource(namespace, "statemachineservice", "audit")
            bank.apply(1, of_services)
            bank.answers(1, of_services)
            audit.apply(AUDIT | SMALL | {"image": bank_image(1, of_services), "replicas": 1})
            audit.wait_for("Ready")
            load = traffic.enter_context(Load(cluster, rate_per_s=340, client=cluster.client))
            traffic.enter_context(bank.paying(1, 2))
            pods = pod_uids(namespace)
        for service in (bank.resource, audit):
            wait_for_service(service, is_strict=False)
        load.wait_for_more()
        assert pod_uids(namespace) == pods, "the upgrade of the operator has restarted a pod"

        newest = _native.CLUSTER_VERSION
        for image in (NODE.reference, released, NODE.reference):
            cluster.resource.patch({"image": image})
            ends_with(cluster, image)
            wait_for_version(cluster, "supported", CLUSTER_VERSIONS[release] if image == released else newest)
        assert cluster.resource.status()["versions"]["finalized"] == CLUSTER_VERSIONS[release]
        cluster.resource.patch({"upgrade": {"finalizeAfterSeconds": 0}})
        wait_for_version(cluster, "finalized", newest)
        before = cluster.uids()
        cluster.resource.patch({"image": released})
        wait(cluster, "the refusal", lambda status: "its release is too old" in str(status["conditions"]))
        assert cluster.uids() == before
        cluster.resource.patch({"image": NODE.next_reference})
        ends_with(cluster, NODE.next_reference)

        # The advice of `status` is a new version with this release.
        assert not_strict(namespace) == ["audit", "bank"]
        bank.apply(2)
        bank.runs(2)
        wait_for_service(bank.resource, is_strict=True)
        assert not_strict(namespace) == ["audit"]
        load.finish(f"upgrade from {release}, back, and again", with_others=True)
    bank.answers(2)
    if release == FIRST:
        end_plain_connections(cluster, replicas=3)
    for service in (bank.resource, audit):
        service.wait_for("Ready")


def wait_for_version(cluster: OperatedCluster, which: str, version: int) -> None:
    wait(cluster, f"version {version} is {which}", lambda it: it.get("versions", {}).get(which) == version)


def wait_for_service(service: Resource, *, is_strict: bool) -> None:
    """Wait for a field of the status that the operators of the releases do not write."""
    until(
        f"{service.name} has strict={is_strict}",
        lambda: service.status().get("active", {}).get("strict") is is_strict,
        limit_s=READY_S,
        look="See `kubectl describe sms`.",
    )


def pod_uids(namespace: Namespace) -> set[str]:
    return set(namespace.run("get", "pods", "--output=jsonpath={.items[*].metadata.uid}").split())


def not_strict(namespace: Namespace) -> list[str]:
    """Return the services that `status` names as not strict. The leader must name the same ones."""
    named = re.findall(r"Service (\S+) is not strict", run_plugin(namespace, "status"))
    services = json.loads(run_plugin(namespace, "service", "status", "--output=json"))
    assert sorted(one["name"] for one in services if not one["is_strict"]) == named
    return named


def end_plain_connections(cluster: OperatedCluster, *, replicas: int) -> None:
    """Require TLS in a cluster that has begun without it."""
    assert cluster.resource.condition("Encrypted")["reason"] == "PlainPrograms"
    cluster.resource.patch({"tls": {"plainPrograms": False}})
    cluster.resource.wait_for_condition("Encrypted", "True")
    with pytest.raises((RefusedError, FailedError), match="requires TLS"):
        cluster.admin(1).status()
    OperatedCluster(cluster.namespace, "main").wait_until_all_agree()
    cluster.namespace.wait_for_pods("sequencer.dev/tls=required", replicas)
