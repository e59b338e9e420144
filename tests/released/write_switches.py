"""Writes `switches.tar.xz` and `sites.tar.xz`; `write_data` calls it."""

import contextlib
import dataclasses
import tarfile
from pathlib import Path
from typing import Final

import msgspec
from released.bank import FATAL_CENTS, FEE
from released.books import Books
from released.build import Build
from released.mixed_cluster import SERVICE, MixedCluster, run, run_command, start_replica
from released.old_data import LIMITS, new_cluster, pack, stop
from released.rollout import Rollout, promote_standby, stop_replicas
from released.scene import service_command
from released.stores import Store
from released.wallet_office import WALLETS, Office, start_wallets
from released.wallets import CENTURY, DEPOSIT
from support.processes.dev_cluster import wait_for
from support.processes.probes import free_address, read_json
from support.processes.services import UNDECODABLE

_KEPT: Final = ("node-?.toml", "node-?", "store", "bank-1", "bank-11", "wallets-?")
_DUE_S: Final = 15
"""Time after which a timer falls due. The cluster stops before that."""


def write_switches(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write a cluster with its store for each method that may have begun the active epoch, except a transfer."""
    for method in ("in_process", "recompute", "rewind", "take_over"):
        with new_cluster(released, directory / method) as cluster:
            cluster.finalize()
            store = Store(cluster.directory / "store")
            with store.copying(cluster, released), contextlib.ExitStack() as stack:
                first = "FragileBank" if method == "take_over" else "Bank"
                rollout = Rollout(cluster, stack, [released], first=first, options={released: store.option})
                books, fee = switch(cluster, released, rollout, stack, store, method)
                books.pay(cluster, fee=fee)
                store.snapshot(cluster, released)
                books.pay(cluster, fee=fee)
            facts = {
                "end": stop(cluster),
                "cluster": cluster.name,
                "books": dataclasses.asdict(books),
                "fee": fee,
            }
        pack(archive, method, cluster.directory, _KEPT, **facts)


def switch(
    cluster: MixedCluster,
    released: Build,
    rollout: Rollout,
    stack: contextlib.ExitStack,
    store: Store,
    method: str,
) -> tuple[Books, int]:
    """Pay with version 1, and switch. Return the books, and the fee of the version that answers now."""

    def order(*words: str) -> None:
        service_command(cluster, released, *words, *cluster.admin_access, *store.option)

    books = Books()
    rollout.start_old()
    books.pay(cluster)
    if method in {"in_process", "take_over"}:
        rollout.start_new()
        books.pay(cluster)
        if method == "in_process":
            rollout.promote(released)
        else:
            books.publish(cluster, [FATAL_CENTS], fee=FEE)
            rollout.old[0].wait_until_halted()
            rollout.old[0].kill()
            order("force-promote", SERVICE, "--version", "2", "--wait", "0", "--allow-unseen")
            order("take-over", SERVICE)
        return books, FEE
    options = ("--version", "2", "--recompute", *store.option)
    new = stack.enter_context(start_replica(cluster, released, 11, *options, machine="FeeBank"))
    new.wait_until_ready()
    promote_standby(cluster, released, SERVICE, lambda: books.pay(cluster), "--max-differences", "1000")
    # Each version books all payments by its own rules.
    books.cents -= FEE * books.payments
    books.pay(cluster, fee=FEE)
    if method == "recompute":
        stop_replicas(rollout.old)
        return books, FEE
    order("rewind", SERVICE)
    stop_replicas([new])
    books.cents += FEE * books.payments
    return books, 0


def write_sites(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write `east`, a primary that is closed, and `west`, the secondary site that has taken over, with the store."""
    (directory / "west").mkdir()
    store, office = Store(directory / "west/store"), Office()
    with new_cluster(released, directory / "east") as east, contextlib.ExitStack() as stack:
        with store.copying(east, released):
            fill_wallets(east, released, stack, store, office)
            waits = ("--secondary-of", east.name, *store.option)
            members = dict.fromkeys((1, 2, 3), released)
            west = stack.enter_context(
                MixedCluster(directory / "west", members, limits=LIMITS, options=waits)
            )
            address = free_address()
            options = (*waits, "--metrics", address, *west.admin_access)
            replica = stack.enter_context(start_wallets(west, released, 2, 2, *options))
            wait_for(lambda: read_json(address, "/secondary").get("obstacle") == "" or None, "the drill")
            ready = (*west.admin_access, *store.option, "--replica-address", address)
            wait_for(
                lambda: run_command(released, ["secondary", "status", *ready]).returncode == 0 or None,
                "ready",
            )
            run(released, "secondary", "switchover", *ready)
        pack(archive, "east", east.directory, _KEPT, end=stop(east))
        with store.copying(west, released):
            replica.wait_until_ready()
            office.deposit(west)
            office.hold(west, "due", _DUE_S)
            service_command(west, released, "snapshot", WALLETS, *store.option)
            office.deposit(west)
            office.check(west)
            stop_replicas([replica])
        facts = {"end": stop(west), "clusters": [east.name, west.name], "office": msgspec.to_builtins(office)}
    pack(archive, "west", west.directory, _KEPT, **facts)


def fill_wallets(
    cluster: MixedCluster, released: Build, stack: contextlib.ExitStack, store: Store, office: Office
) -> None:
    """Begin with a lenient epoch. Then promote, roll back and promote again, each time by a transfer."""

    def work() -> None:
        office.deposit(cluster)
        with cluster.client() as client, client.open_session("garbage") as session:
            session.publish(UNDECODABLE, schema_id=DEPOSIT, schema_version=1)
        service_command(cluster, released, "snapshot", WALLETS, *store.option)
        office.check(cluster)

    cluster.wait_until_all_agree()
    wait_for(lambda: cluster.admin(cluster.leader()).status().retention.archived, "the archiver's report")
    run(released, "finalize", "--to-version", "4", *cluster.admin_access)
    first = stack.enter_context(start_wallets(cluster, released, 1, 1, *store.option))
    first.wait_until_ready()
    office.hold(cluster, "waiting", int(CENTURY.total_seconds()))
    work()
    run(released, "finalize", *cluster.admin_access)
    expected = ("--expect", "Deposited=a fee", "--expect", "Books=a fee")
    second = stack.enter_context(
        start_wallets(cluster, released, 2, 2, "--standby", *expected, *store.option)
    )
    second.wait_until_ready()
    for flags in ((), None, ("--reinstate",)):
        if flags is None:
            service_command(cluster, released, "canary", "rollback", WALLETS, *cluster.admin_access)
        else:
            promote_standby(cluster, released, WALLETS, lambda: office.deposit(cluster), *flags)
        office.version = 1 if flags is None else 2
        work()
    stop_replicas([first])
    office.deposit(cluster)
