"""Tests upgrades for many minutes: `make soak` runs them.

The inputs are good and faulty images, and failures in the middle of an upgrade, while the exchange decides 1,000
commands per second; and the way back to the latest release. The tests check how each operation ends, and
audit every command. The report has the longest wait of a client for each case.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pytest
from support.processes.cluster import show
from support.processes.load import Load

from bench.client_waits import Events
from e2e.bank import Bank, load_banks
from e2e.cluster import ClusterError, Provider, until
from e2e.exchange import READY_S, Exchange, Trading
from e2e.faulty_nodes import load_faulty, load_released
from e2e.images import image_named
from e2e.installation import Installation
from e2e.namespaces import Namespace
from e2e.operated_cluster import OperatedCluster, new_cluster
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


def test_the_latest_release_can_come_back_until_the_upgrade_is_finalized(namespace, provider):
    released = load_released(provider)
    load_banks(provider, 1, is_released=True)
    cluster = new_cluster(namespace, image=released, upgrade={"finalizeAfterSeconds": 3600})
    bank = Bank(cluster)
    bank.apply(1, is_released=True)
    bank.answers(1, is_released=True)
    with Load(cluster, rate_per_s=340, client=cluster.client) as load, bank.paying(1):
        for image in (NODE.reference, released, NODE.reference):
            cluster.resource.patch({"image": image})
            ends_with(cluster, image)
        load.finish("upgrade from the latest release, back, and again", with_others=True)
    bank.answers(1, is_released=True)
