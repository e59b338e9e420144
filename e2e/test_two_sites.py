"""The payments example moves between two Kubernetes clusters, each with its own operator. They share only two buckets.

Everything is real. Under load, the example gets a release, switches over and back, loses its primary together with its
bucket, fails over, and returns. The books, the SQL report and the list of lost messages must agree to the cent.
"""

import asyncio
import json
import time

import pytest
from support.processes.cluster import show

from e2e.cluster import ClusterError, until
from e2e.cluster.local.provider import LocalProvider
from e2e.images.variants import load_variant
from e2e.namespaces import new_namespace
from e2e.operated_cluster import OperatedCluster
from e2e.two_sites import STEP_S, Buckets, Customer, Site, example_messages, second_cluster, write_project

pytestmark = [pytest.mark.soak, pytest.mark.alone]

FIRST, SECOND = "localhost/payments:1", "localhost/payments:2"
CANARY = {"approval": "Automatic", "minMessages": 5, "minSeconds": 1}
SWITCHOVER = {"prepareOnly": False, "replace": True}
OPENING_CENTS = 100_000


def test_the_payments_move_between_two_sites_and_survive_the_loss_of_one(
    namespace, provider, operator, tmp_path
):
    if not isinstance(provider, LocalProvider):
        pytest.skip("only simulated hosts can be wired to common buckets: set E2E_PROVIDER=local")
    project, customer = write_project(tmp_path / "project"), Customer()
    with (
        second_cluster() as (other, kubectl),
        new_namespace(kubectl) as far,
        Buckets(tmp_path, provider, other) as buckets,
    ):
        for cluster, image in ((provider, FIRST), (provider, SECOND), (other, FIRST)):
            load_variant(cluster, "sequencer-node", image, project)
        east, west = Site(namespace, buckets, 3), Site(far, buckets, 1)
        namespace.apply(east.manifest())
        east.deploy(FIRST)
        east.wait_until_serving()
        customer.cluster = OperatedCluster(namespace, "main")
        with customer.paying():
            customer.wait_for(10)
            far.apply(west.manifest(cluster=(first := east.uuid), prepareOnly=True))
            west.deploy(FIRST)
            west.wait_until("a ready secondary", west.resource, "Secondary")
            assert west.resource.status()["secondary"]["takeoverSeconds"] > 0
            with pytest.raises(ClusterError, match="takes over with replace"):
                far.apply(west.manifest(cluster=first))

            # The secondary lacks the image of a release, so the switchover waits for it.
            east.deploy(SECOND, "risk", version=2, canary=CANARY)
            west.wait_until("the missing image", west.program("risk"), "SecondaryNotReady", SECOND)
            far.apply(west.manifest(cluster=first, **SWITCHOVER))
            west.wait_until("the switchover waits", west.resource, "SwitchoverWaits", "risk")
            customer.wait_for(10)
            load_variant(other, "sequencer-node", SECOND, project)
            west.deploy(SECOND, "risk", version=2, canary=CANARY)
            replica = far.pod_uid("accounts-0")
            move(customer, west)
            assert far.pod_uid("accounts-0") == replica, "a replica has lost its copy of the snapshot"
            assert east.resource.wait_for_condition("Available", "False")["reason"] == "Replaced"

            make_secondary(east, west)
            began_s = time.monotonic()
            namespace.apply(east.manifest(cluster=west.uuid, **SWITCHOVER))
            move(customer, east)
            show("a switchover, from apply to ready", seconds=round(time.monotonic() - began_s))

            make_secondary(west, east)
            nodes = range(1, len(provider.nodes()) + 1)
            old = east.uuid
            # The last payments reach no store.
            for name in buckets.urls:
                buckets.stop(name)
            customer.wait_for(5)
            for node in nodes:
                provider.kill_node(node)
            try:
                buckets.start("west")
                failover = SWITCHOVER | {"assumeDead": True, "skipStores": [buckets.urls["east"]]}
                far.apply(west.manifest(cluster=old, **failover))
                move(customer, west)
            finally:
                for node in nodes:
                    provider.start_node(node)
            buckets.start("east")
        lost = list_lost(west)
        check_books(west, customer, lost)

        make_secondary(east, west)
        with customer.paying():
            namespace.apply(east.manifest(cluster=west.uuid, **SWITCHOVER))
            move(customer, east)
        check_books(east, customer, lost)


def move(customer, site):
    site.wait_until("the members serve", site.resource, "MembersWell")
    customer.cluster = OperatedCluster(site.namespace, "main")
    site.wait_until_serving()
    customer.wait_for(10)


def make_secondary(site, primary):
    manifest = site.manifest(cluster=primary.uuid, prepareOnly=True)
    site.namespace.run(
        "replace", "--force", "--save-config", "--cascade=foreground", "--filename=-", stdin=manifest
    )
    site.wait_until("a ready secondary", site.resource, "Secondary")


def list_lost(site):
    """Return the cents of the lost payments by their key, once the list is complete."""
    words, said = ("sequencer", "backup", "lost", "--cluster", site.uuid, "--output=json"), []

    def look():
        try:
            said.append(site.namespace.run("exec", "main-backup-0", "--", *words))
        except ClusterError:
            return False
        return True

    until("the old cluster has closed", look, limit_s=STEP_S, look="See the log of its archiver.")
    payments = (one["message"] for one in map(json.loads, said[0].splitlines()) if one.get("type") == "Pay")
    return {one["request"]["key"]: one["cents"] for one in payments}


def check_books(site, customer, lost):
    """The customer has repeated the payment that was under way at the loss, and no other."""
    messages = example_messages()
    *gone, last = sorted(lost, key=lambda key: int(key.removeprefix("key-")))
    assert len(gone) >= 3 and all(customer.cents[key] == cents for key, cents in lost.items())

    async def balances():
        async with customer.cluster.client() as client:
            queries = (messages.GetBalance(f"acct-{number}") for number in range(3))
            return [(await client.query("accounts", one, messages.Balance)).value.cents for one in queries]

    def is_settled():
        rows, (fees, payer, payee) = site.rows(), asyncio.run(balances())
        paid = sum(cents for cents, _, _ in rows)
        is_same = (fees, payer, payee + fees) == (
            sum(fee or 0 for _, _, fee in rows),
            OPENING_CENTS - paid,
            paid,
        )
        return is_same and all(status == "settled" for _, status, _ in rows)

    until("the report and the books agree", is_settled, limit_s=STEP_S, look="See the log of the report.")
    paid = sum(cents for cents, _, _ in site.rows())
    unanswered = sum(cents for key, cents in customer.cents.items() if key not in customer.authorized)
    missing = sum(customer.cents[key] for key in customer.authorized) - paid - sum(map(lost.get, gone))
    assert missing in {0, lost[last], -unanswered, lost[last] - unanswered}, (missing, lost, unanswered)
    show(
        "two sites", payments=len(customer.authorized), lost_payments=len(lost), lost_cents=sum(lost.values())
    )
