"""Runs `sequencer backup archiver` for a cluster."""

import subprocess

from sequencer.backup import LogArchive
from sequencer.object_store import ObjectStore
from sequencer.types import Position
from support.processes.cluster import Cluster
from support.processes.dev_cluster import sequencer_here, wait_for
from support.processes.program import Program
from support.processes.s3_server import S3Server


class CopyProcess(Program):
    """A process that copies the log of a cluster to a store."""

    def __init__(self, cluster: Cluster, s3: S3Server | None, *options: str, url: str = "") -> None:
        command = ["backup", "archiver", "--delay", "0.1", "--report-mib", "0.05"]
        command += ["--store", url or (s3.url if s3 else ""), *options]
        command += ["--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name]
        command += ["--node", ",".join(config.admin for config in cluster.configs.values())]
        super().__init__(command, cluster.directory / "copy.log")

    def stop(self) -> int:
        """Close the standard input, which also stops a process that is still starting, and return the exit code."""
        if self.process.stdin is not None:
            self.process.stdin.close()
        return self.wait()


def run_backup(cluster: Cluster, command: str, *options: str) -> subprocess.CompletedProcess[str]:
    """Run `sequencer backup COMMAND` for a cluster, in this process."""
    access = ["--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name]
    return sequencer_here("backup", command, *access, *options)


def wait_until_copied(cluster: Cluster, s3: S3Server, end: Position) -> None:
    """Wait until the store has the log of a cluster up to a position."""
    archive = LogArchive(ObjectStore(s3.url), cluster=cluster.name)
    wait_for(lambda: any(part.end >= end for part in archive.parts()) or None, f"the log up to {end}")
