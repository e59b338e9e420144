"""Writes the data of the latest release to tests/data/released/VERSION; run it once per release.

`PYTHONPATH=.:tests .venv/bin/python -m released.write_data` runs members, replicas, gateways and commands of that
release, and writes the archives that are missing. Each folder of an archive has a `facts.json` with what a test must
find in it. docs/internals/compatibility.md lists the archives and their folders.
"""

import contextlib
import dataclasses
import os
import sys
import tarfile
import tempfile
from hashlib import blake2b
from pathlib import Path
from typing import Final

from released.bank import FEE
from released.books import Books, balance_of
from released.build import Build, released_build
from released.late_member import trim_past
from released.mixed_cluster import SERVICE, MixedCluster, run, start_replica
from released.old_data import archive_path, new_cluster, pack, stop
from released.rollout import Rollout, stop_replicas
from released.scene import Scene, service_command
from released.stores import KEY_VARIABLE, Store
from released.tellers import GROUP, Tellers
from released.write_programs import write_programs
from released.write_records import write_records
from released.write_switches import write_sites, write_switches
from released.write_two_codes import write_two_codes
from sequencer.cli.exits import ExitCode
from support.processes.dev_cluster import wait_for
from support.processes.probes import free_address

_KEPT: Final = ("node-?.toml", "node-?", "bank-?", "bank-1?", "tellers-?", "payer-?.told")


def main() -> None:
    """Write the archives that are missing."""
    released = released_build()
    for write in (
        write_cluster,
        write_canary,
        write_stores,
        write_records,
        write_switches,
        write_sites,
        write_two_codes,
        write_programs,
    ):
        path = archive_path(released.name, write.__name__.removeprefix("write_"))
        if path.exists():
            continue
        path.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory() as folder, tempfile.NamedTemporaryFile() as file:
            with tarfile.open(file.name, "w:xz", preset=9) as archive:
                write(released, Path(folder), archive)
            path.write_bytes(file.read())
        sys.stdout.write(f"{path}: {path.stat().st_size} bytes\n")


def write_cluster(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write `whole` and `trimmed`."""
    with new_cluster(released, directory) as cluster:
        fill(cluster, released)
        end = stop(cluster)
        log = cluster.read_from_disk(1, end)[:end]
        pack(archive, "whole", directory, _KEPT, begin=0, end=end, log=blake2b(log).hexdigest())
        cluster.start(1, 2, 3)
        begin = trim(cluster, released)
        pack(archive, "trimmed", directory, _KEPT, begin=begin, end=stop(cluster))


def write_canary(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write `observing`."""
    books = Books()
    with new_cluster(released, directory) as cluster, contextlib.ExitStack() as stack:
        finalize(cluster, released)
        rollout = Rollout(cluster, stack, (released, released))
        rollout.start_old()
        books.pay(cluster)
        rollout.start_new()
        books.pay(cluster)
        stop_replicas([*rollout.new, *rollout.old])
        stop(cluster)
        pack(archive, "observing", directory, _KEPT, books=dataclasses.asdict(books))


def write_stores(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write `plain` and `encrypted`."""
    for name, key in (("plain", ""), ("encrypted", run(released, "backup", "new-key").strip())):
        os.environ[KEY_VARIABLE] = key
        place = directory / name
        place.mkdir()
        store, books = Store(place / "store"), Books()
        fee = FEE if key else 0
        with new_cluster(released, place / "lost") as lost, store.copying(lost, released):
            fill_store(lost, released, store, books, is_rolled_back=not fee)
        with store.restored(released, lost.name, place / "new", books) as new, store.copying(new, released):
            for _ in range(2):
                books.pay(new, fee=fee)
                store.snapshot(new, released)
            books.pay(new, fee=fee)
            teller_payments = balance_of(new, GROUP).payments
        pack(
            *(archive, name, place, ["store"]),
            key=key,
            clusters=[lost.name, new.name],
            books=dataclasses.asdict(books),
            fee=fee,
            teller_payments=teller_payments,
        )
        del os.environ[KEY_VARIABLE]


def fill_store(
    cluster: MixedCluster, released: Build, store: Store, books: Books, *, is_rolled_back: bool
) -> None:
    """Promote version 2, and store snapshots on both sides of each switch."""
    finalize(cluster, released)
    with contextlib.ExitStack() as stack:
        rollout = Rollout(cluster, stack, [released], options={released: store.option})
        rollout.start_old()
        books.pay(cluster)
        store.snapshot(cluster, released)
        assert "snapshot stored" in store.run_teller(cluster, released)
        rollout.start_new()
        books.pay(cluster)
        rollout.promote(released)
        books.pay(cluster, fee=FEE)
        store.snapshot(cluster, released)
        books.pay(cluster, fee=FEE)
        if is_rolled_back:
            assert rollout.roll_back(released) == ""
            books.pay(cluster)
        store.snapshot(cluster, released)
        books.pay(cluster, fee=0 if is_rolled_back else FEE)
        stop_replicas(rollout.new)


def finalize(cluster: MixedCluster, released: Build) -> None:
    """Finalize the newest cluster version of the release."""
    cluster.wait_until_all_agree()
    run(released, "finalize", *cluster.admin_access)


def fill(cluster: MixedCluster, released: Build) -> None:
    """Create every kind of event that the log must contain."""
    with contextlib.ExitStack() as stack:
        scene = Scene(cluster, stack, (released, released), pause_s=0.4)
        tellers = Tellers(cluster)
        teller = stack.enter_context(tellers.start(released, "1"))
        tellers.wait_until_active(teller)
        assert teller.stop() == ExitCode.OK
        with start_replica(
            cluster, released, 3, "--version", "2", "--metrics", free_address()
        ) as next_version:
            next_version.wait_until_ready()
            service_command(
                cluster, released, "force-promote", SERVICE, "--version", "2", *cluster.admin_access
            )
            scene.wait_for_more()
            service_command(cluster, released, "rewind", SERVICE, *cluster.admin_access)
        finalize(cluster, released)
        run(released, "member", "add", "4", *cluster.admin_access)
        run(released, "member", "remove", "4", *cluster.admin_access)
        cluster.kill(leader := cluster.leader())
        scene.wait_for_more()
        cluster.start(leader)
        cluster.wait_until_caught_up(leader)
        scene.stop()


def trim(cluster: MixedCluster, released: Build) -> int:
    """Trim the log, and return its new start."""
    # The leader retains the whole log of a service.
    service_command(cluster, released, "delete", SERVICE)
    trim_past(cluster, 0)

    def look() -> int | None:
        starts = {status.positions.start if (status := cluster.status(node)) else 0 for node in (1, 2, 3)}
        return starts.pop() if len(starts) == 1 and 0 not in starts else None

    return wait_for(look, "a trimmed log of each member")


if __name__ == "__main__":
    main()
