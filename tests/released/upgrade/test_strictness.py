"""A service that the latest release runs in a lenient epoch keeps its rules until its next switch.

Input: sales that the till or the accountant cannot decode. Processes, loopback sockets and files are real. The test
checks which inputs get a notice, and the current build replays the log.
"""

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from released.build import CURRENT, Build
from released.log_audit import read_outputs
from released.mixed_cluster import MixedCluster, run
from released.rollout import promote_standby
from released.scene import compare_snapshots, service_command
from released.shop import MEMO_MAX
from released.shop_floor import ACCOUNTANT, TILL, ShopFloor
from sequencer.local.cluster import data_path
from sequencer.node.status import ServiceStatus
from sequencer.state_machine.notices import read_notice
from support.processes.dev_cluster import wait_for


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[MixedCluster]:
    """Run three members of the current build."""
    with MixedCluster(tmp_path, dict.fromkeys((1, 2, 3), CURRENT)) as cluster:
        cluster.wait_until_all_agree()
        yield cluster


@pytest.fixture
def shop(cluster: MixedCluster) -> Iterator[ShopFloor]:
    """Provide the shop, without any program."""
    with contextlib.ExitStack() as stack:
        yield ShopFloor(cluster, stack)


def test_a_service_of_the_release_is_strict_from_its_next_switch_on(
    cluster: MixedCluster, shop: ShopFloor, released: Build
) -> None:
    run(CURRENT, "finalize", "--to-version", "4", *cluster.admin_access)
    old, accountant = shop.start(TILL, released, 1), shop.start(ACCOUNTANT, released, 1)
    for replica in (old, accountant):
        replica.wait_until_ready()
    cluster.finalize()
    new = shop.start(TILL, CURRENT, 2)
    new.wait_until_ready()

    # The new replica keeps the old rules too, also while it answers alone.
    old.pause()
    shop.sell_undecodably()
    shop.sell("long-memo", memo="x" * (MEMO_MAX + 1))
    shop.sell("lenient")
    wait_for(lambda: status_of(cluster, TILL).k >= 2 or None, "the outputs of the new replica")
    old.resume()
    assert shop.wait_until_counted("lenient").keys == ["lenient"]
    compare_snapshots(cluster, CURRENT, TILL, (old, new))
    assert not_strict(cluster) == [ACCOUNTANT, TILL]
    new.kill()

    shop.start(TILL, CURRENT, 11, "--version", "2", "--standby").wait_until_ready()
    promote_standby(cluster, CURRENT, TILL, lambda: shop.sell("compared"))
    noticed = [shop.sell_undecodably()]
    shop.sell("strict")
    shop.wait_until_counted("strict")
    assert not_strict(cluster) == [ACCOUNTANT]

    service_command(cluster, CURRENT, "rollback", TILL, *cluster.admin_access)
    noticed.append(shop.sell_undecodably())
    shop.sell("returned")
    counted = shop.wait_until_counted("returned")
    assert shop.total(TILL).keys == ["long-memo", *counted.keys]
    assert not_strict(cluster) == [ACCOUNTANT]
    assert notices(cluster) == noticed
    for version in "12":
        options = ("--service", TILL, "--version", version, *cluster.access, *cluster.admin_access)
        report = json.loads(run(CURRENT, "replay", "released.shop:Till", *options, "-o", "json"))
        assert report["is_equal"] and report["outputs"], report


def status_of(cluster: MixedCluster, service: str) -> ServiceStatus:
    return next(one for one in cluster.admin(cluster.leader()).status().services if one.name == service)


def not_strict(cluster: MixedCluster) -> list[str]:
    """Return the services that `sequencer status` names as not strict. The leader must name the same ones."""
    lines = run(CURRENT, "status", *cluster.admin_access).splitlines()
    named = [name for name in (ACCOUNTANT, TILL) if any(name in one and "not strict" in one for one in lines)]
    assert named == [name for name in (ACCOUNTANT, TILL) if not status_of(cluster, name).is_strict]
    return named


def notices(cluster: MixedCluster) -> list[int]:
    """Return the inputs that have a notice."""
    cluster.wait_until_all_agree()
    outputs = read_outputs(data_path(cluster.directory, 1))
    return [one.cause for one in outputs if read_notice(one.schema_id, one.schema_version, one.payload)]
