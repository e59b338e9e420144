"""Fills an object store with one build, and checks that another build can verify, drill and restore it.

The store is a directory. Processes of all builds take its key from `SEQUENCER_STORE_KEY`.
"""

import contextlib
import json
import re
from collections.abc import Iterator
from pathlib import Path

from released.books import Books, balance_of
from released.build import Build
from released.mixed_cluster import SERVICE, MixedCluster, run, run_command, running
from released.old_data import cluster_of
from released.rollout import Rollout, second_version, stop_replicas
from released.scene import service_command
from released.tellers import GROUP, Tellers
from sequencer.backup import LogArchive
from sequencer.cli.exits import ExitCode
from sequencer.object_store import ObjectStore
from support.processes.dev_cluster import wait_for

KEY_VARIABLE = "SEQUENCER_STORE_KEY"


class Store:
    """One store.

    Attributes:
        option: The command-line option that names the store.
    """

    def __init__(self, directory: Path) -> None:
        directory.mkdir(exist_ok=True)
        self._directory = directory
        self.option = ("--store", directory.as_uri())

    @contextlib.contextmanager
    def copying(self, cluster: MixedCluster, build: Build) -> Iterator[None]:
        """Run the archiver during the body, and then until the store has the committed log."""
        options = (
            "--stop-with-stdin",
            "--delay",
            "0.1",
            *cluster.access,
            *cluster.admin_access,
            *self.option,
        )
        with running(build, cluster.directory / "copy.log", "backup", "archiver", *options):
            yield
            end = cluster.wait_until_all_agree()
            archive = LogArchive(ObjectStore(self.option[1]), cluster=cluster.name)
            wait_for(lambda: any(part.end >= end for part in archive.parts()) or None, f"the log up to {end}")

    def snapshot(self, cluster: MixedCluster, build: Build) -> None:
        """Store a snapshot of the bank."""
        # If a replica without the store reports the digest first, the others store the snapshot only after 30 s.
        service_command(cluster, build, "snapshot", SERVICE, "--wait", "50", *self.option)

    def run_teller(self, cluster: MixedCluster, build: Build) -> str:
        """Run a gateway with the store, check that it continues the numbering, and return its log output."""
        tellers = Tellers(cluster)
        before = balance_of(cluster, GROUP).payments
        earlier = len(tellers.lines("paid"))
        with tellers.start(build, "1", *self.option) as teller:
            tellers.wait_until_active(teller, answers=5)
            assert teller.stop() == ExitCode.OK
        assert tellers.lines("paid")[earlier]["number"] == before + 1
        return teller.text()

    def is_encrypted(self) -> bool:
        """Return whether all objects are encrypted."""
        files = [path for path in self._directory.rglob("*") if path.is_file()]
        return bool(files) and all(path.read_bytes().startswith(b"SQSEALED") for path in files)

    def verify(self, build: Build, clusters: list[str]) -> None:
        """Check that a build finds everything intact, and that its drill of each cluster reproduces the log."""
        assert SERVICE in run(build, "backup", "verify", *self.option)
        found = json.loads(run(build, "backup", "status", *self.option, "-o", "json"))
        ranges = sorted(one["cluster"] for one in found for _ in one["stored"])
        assert ranges == sorted(clusters), "one range for each cluster"
        for cluster in clusters:
            options = (
                "--service",
                SERVICE,
                "--cluster",
                cluster,
                *second_version(),
                *self.option,
                "-o",
                "json",
            )
            drill = json.loads(run(build, "backup", "drill", "released.bank:FeeBank", *options))
            assert drill["is_equal"] and drill["outputs"] and drill["digests"], drill

    def restore(self, build: Build, source: str, directory: Path) -> None:
        """Write the members of a cluster that replaces the cluster `source`."""
        replace = ("--replace", "--assume-dead", "--wait", "0")
        words = ["backup", "restore", "--cluster", source, "--into", str(directory), *replace, *self.option]
        if (done := run_command(build, words)).returncode != ExitCode.OK:
            # Since cluster version 4, the log names the store. An unpacked one is a copy, so the advice applies.
            advice = re.search(r"--skip-store (file:\S*\w)", done.stderr)
            assert advice and advice[1] != self.option[1], done.stderr
            run(build, *words, "--skip-store", advice[1])

    @contextlib.contextmanager
    def restored(self, build: Build, source: str, directory: Path, books: Books) -> Iterator[MixedCluster]:
        """Replace a cluster, and check the books with a new replica, which must start from a stored snapshot."""
        self.restore(build, source, directory)
        with (
            cluster_of(directory, dict.fromkeys((1, 2, 3), build)) as cluster,
            contextlib.ExitStack() as stack,
        ):
            rollout = Rollout(cluster, stack, [build], options={build: self.option})
            rollout.start_new()
            assert "snapshot loaded" in rollout.new[0].text()
            books.check(cluster)
            yield cluster
            stop_replicas(rollout.new)
