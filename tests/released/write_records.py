"""Writes `records.tar.xz`, the data of a release with typed records; `write_data` calls it."""

import contextlib
import dataclasses
import json
import re
import subprocess
import tarfile
from pathlib import Path
from typing import Any, Final

import msgspec
from released.bank import FEE
from released.books import Books
from released.build import Build
from released.mixed_cluster import SERVICE, MixedCluster, run, start_replica
from released.old_data import new_cluster, pack, stop
from released.rollout import Rollout, promote_standby, stop_replicas
from released.scene import service_command
from released.shop import FATAL_CENTS, MEMO_MAX, Alarm, Sell, SetAlarms
from released.shop_floor import ACCOUNTANT, COUNTERPARTY, CUSTOMER, TILL, ShopFloor, log_out, order
from released.stores import Store
from sequencer.cli.exits import ExitCode
from support.processes.dev_cluster import wait_for
from support.processes.services import ReplicaProcess

_NODES: Final = ("node-?.toml", "node-?")
_SHOP: Final = ("store", "till-?", "accountant-?", "outbox", "receipts", "revenue", "fix-a")
# Merges with smaller bounds than those of the archiver, which would need MiB of log, and an hour before it sweeps.
_MERGE: Final = """
import sys
from sequencer.backup import Merger, _merging, log_archives
from sequencer.object_store import ObjectStore

_merging.PART_BYTES_MAX, _merging.GRACE_S = 8000, -60
(archive,) = log_archives(ObjectStore(sys.argv[1]))
merger = Merger(archive)
while merger.merge(archive.end() // 2) or merger.sweep():
    pass
while merger.merge(archive.end()):
    pass
"""


def write_records(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write `switched` and `shop`."""
    write_switched(released, directory / "switched", archive)
    write_shop(released, directory / "shop", archive)


def write_switched(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write `switched`."""
    books = Books()
    with new_cluster(released, directory) as cluster, contextlib.ExitStack() as stack:
        cluster.wait_until_all_agree()
        run(released, "finalize", "--to-version", "3", *cluster.admin_access)
        rollout = Rollout(cluster, stack, [released])
        rollout.start_old()
        rollout.start_new()
        books.pay(cluster)
        rollout.promote(released)
        books.pay(cluster, fee=FEE)
        wait_for(lambda: cluster.admin(cluster.leader()).status().services[0].base, "a base")
        standby = start_replica(cluster, released, 21, "--version", "3", "--standby", machine="FeeBank")
        stack.enter_context(standby).wait_until_ready()
        promote_standby(cluster, released, SERVICE, lambda: books.pay(cluster, fee=FEE))
        stop_replicas(rollout.new)
        books.pay(cluster, fee=FEE)
        service_command(cluster, released, "snapshot", SERVICE)
        stop_replicas([standby])
        history = json.loads(service_command(cluster, released, "history", SERVICE, *cluster.admin_access))
        facts = {"end": stop(cluster), "books": dataclasses.asdict(books), "history": history}
        pack(archive, "switched", directory, [*_NODES, "bank-21"], **facts)


def write_shop(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write `shop`."""
    with new_cluster(released, directory) as cluster:
        cluster.wait_until_all_agree()
        run(released, "finalize", "--to-version", "4", *cluster.admin_access)
        store = Store(directory / "store")
        with store.copying(cluster, released), contextlib.ExitStack() as stack:
            facts = fill_shop(cluster, released, ShopFloor(cluster, stack, *store.option), store)
        facts["end"] = stop(cluster)
    subprocess.run([released.python, "-I", "-c", _MERGE, store.option[1]], check=True)
    log = ("--log", str(directory / "node-1"), "-o", "json")
    facts["catalogue"] = json.loads(run(released, "schema", "list", *log))
    pack(archive, "shop", directory, [*_NODES, *_SHOP], cluster=cluster.name, **facts)


def fill_shop(cluster: MixedCluster, released: Build, shop: ShopFloor, store: Store) -> dict[str, Any]:
    """Run the shop, and return what a test must find."""
    till, accountant = shop.start(TILL, released, 1), shop.start(ACCOUNTANT, released, 1)
    for replica in (till, accountant):
        replica.wait_until_ready()
    gateway = shop.start_gateway(released, "a")
    with shop.reading(released):
        peer, _ = shop.log_on(1)
        reports = [order(peer, f"order-{number}") for number in (1, 2, 3)]
        logout = log_out(peer)
        shop.sell("first")
        skip_everything(cluster, released, shop, till)
        shop.sell("read")
        shop.wait_until_read(shop.wait_until_counted("read"))
    # The till stays lenient, and the next epoch of the accountant is strict.
    run(released, "finalize", *cluster.admin_access)
    standby = shop.start(ACCOUNTANT, released, 2, "--version", "2", "--standby")
    standby.wait_until_ready()
    promote_standby(cluster, released, ACCOUNTANT, lambda: shop.sell("compared"))
    stop_replicas([accountant])
    shop.publish(Sell(COUNTERPARTY, "missed", 100), SetAlarms((Alarm("pending"),), 10**18))
    shop.sell("last")
    counted = shop.wait_until_counted("last")
    for service in (TILL, ACCOUNTANT):
        service_command(cluster, released, "snapshot", service, *store.option)
    totals = {TILL: shop.total(TILL), ACCOUNTANT: counted}
    assert gateway.stop() == ExitCode.OK
    stop_replicas([till, standby])
    return {
        "totals": msgspec.to_builtins(totals),
        "reports": [report.raw.decode("latin-1") for report in reports],
        "next_in": peer.next_out,
        "missed_number": logout.number + 1,
    }


def skip_everything(cluster: MixedCluster, released: Build, shop: ShopFloor, till: ReplicaProcess) -> None:
    """Have the services skip each kind of input that they cannot handle."""
    skipped: set[str] = set()

    def skip() -> None:
        def look() -> set[str] | None:
            return set(re.findall(rf"service skip {TILL} (\d+)", till.text())) - skipped or None

        (position,) = wait_for(look, "a halt of the till")
        service_command(cluster, released, "skip", TILL, position)
        skipped.add(position)

    def alarms(name: str) -> tuple[Alarm, ...]:
        return Alarm(f"{name}-before"), Alarm(f"{name}-failing", fails=True), Alarm(f"{name}-after")

    shop.sell_undecodably()
    shop.sell("long-memo", memo="x" * (MEMO_MAX + 1))
    shop.sell("fatal", FATAL_CENTS)
    skip()
    shop.total(TILL)
    shop.publish(SetAlarms(alarms("tick"), 50_000_000))
    skip()
    shop.total(TILL)
    # These timers fall due at a message, and the skip names the position of both.
    position = shop.publish(SetAlarms(alarms("message"), 0), Sell(CUSTOMER, "with-timers", 100))
    skip()
    assert str(position) in skipped
