"""Writes `two_codes.tar.xz`; `write_data` calls it."""

import contextlib
import dataclasses
import tarfile
from pathlib import Path

from released.bank import FATAL_CENTS, FEE
from released.books import Books
from released.build import Build
from released.mixed_cluster import SERVICE, run
from released.old_data import new_cluster, pack
from released.rollout import Rollout
from released.scene import service_command
from released.stores import Store


def write_two_codes(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write stores of cluster version 2, which has no bases. Only version 1 has stored a snapshot."""
    for shape in ("continued", "taken_over", "returned"):
        with new_cluster(released, directory / shape) as cluster:
            cluster.wait_until_all_agree()
            run(released, "finalize", "--to-version", "2", *cluster.admin_access)
            store, books = Store(cluster.directory / "store"), Books()
            with store.copying(cluster, released), contextlib.ExitStack() as stack:
                first = "FragileBank" if shape == "taken_over" else "Bank"
                rollout = Rollout(cluster, stack, [released], first=first)
                rollout.options = {released: store.option}
                rollout.start_old()
                books.pay(cluster)
                store.snapshot(cluster, released)
                rollout.options = {}
                rollout.start_new()
                books.pay(cluster)
                if shape == "taken_over":
                    books.publish(cluster, [FATAL_CENTS], fee=FEE)
                    rollout.old[0].wait_until_halted()
                    rollout.old[0].kill()
                    forced = ("--version", "2", "--wait", "0", "--allow-unseen")
                    service_command(cluster, released, "force-promote", SERVICE, *forced)
                    service_command(cluster, released, "take-over", SERVICE)
                else:
                    rollout.promote(released)
                books.pay(cluster, fee=FEE)
                if shape == "returned":
                    assert rollout.roll_back(released) == ""
                    books.pay(cluster)
        facts = {"clusters": [cluster.name], "books": dataclasses.asdict(books)}
        pack(archive, shape, cluster.directory, ["store"], fee=0 if shape == "returned" else FEE, **facts)
