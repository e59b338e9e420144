"""Writes the fixture with data of the released build; run it once per release.

`PYTHONPATH=.:tests .venv/bin/python -m released.write_data` writes `FIXTURE` with two copies of one cluster:

- `whole`: three members with logs from the start, one of them killed; snapshots of the core, of two replicas and of a
  gateway; the records of the clients. The log contains added and removed members, a promotion with its rollback, and
  several terms.
- `trimmed`: the same cluster a little later, after the members had trimmed their logs.

`facts.json` in each copy holds the start and the commit position of the log, and for `whole` also the log's digest.
"""

import contextlib
import json
import sys
import tarfile
import tempfile
from hashlib import blake2b
from pathlib import Path
from typing import Final

import msgspec
from dev_cluster import wait_for
from process.harness import SMALL
from released.build import Build, released_build
from released.mixed_cluster import SERVICE, MixedCluster, run_command, start_replica
from released.scene import Scene, service_command
from released.tellers import Tellers
from sequencer.cli.exits import ExitCode
from sequencer.node.config import MIB

FIXTURE: Final = Path(__file__).parents[1] / "data/released/0.1.0/cluster.tar.xz"
LIMITS: Final = msgspec.structs.replace(SMALL, snapshot_every_bytes=32 * 1024)
HELD_MIB: Final = 0.03
_KEPT: Final = ("facts.json", "node-?.toml", "node-?", "bank-?", "tellers-?", "payer-?.told")


def main() -> None:
    """Write the fixture."""
    released = released_build()
    with tempfile.TemporaryDirectory() as folder:
        cluster = MixedCluster(Path(folder), dict.fromkeys((1, 2, 3), released), limits=LIMITS)
        with cluster, tarfile.open(FIXTURE, "w:xz", preset=9) as archive:
            fill(cluster, released)
            end = stop(cluster)
            log = cluster.read_from_disk(1, end)[:end]
            keep(cluster, archive, "whole", begin=0, end=end, log=blake2b(log).hexdigest())
            cluster.start(1, 2, 3)
            begin = trim(cluster, released)
            keep(cluster, archive, "trimmed", begin=begin, end=stop(cluster))
    sys.stdout.write(f"{FIXTURE}: {FIXTURE.stat().st_size} bytes\n")


def fill(cluster: MixedCluster, released: Build) -> None:
    """Create every kind of event that the log must contain."""
    with contextlib.ExitStack() as stack:
        scene = Scene(
            cluster, stack, (released, released), pause_s=0.4, options=("--hold-mib", str(HELD_MIB))
        )
        tellers = Tellers(cluster)
        teller = stack.enter_context(tellers.start(released, "1"))
        tellers.wait_until_active(teller)
        assert teller.stop() == ExitCode.OK
        with start_replica(cluster, released, 3, "--version", "2") as next_version:
            next_version.wait_for_text("ready: ")
            service_command(cluster, released, "promote", SERVICE, "--version", "2")
            scene.wait_for_more()
            service_command(cluster, released, "rollback", SERVICE)
        admin_command(cluster, released, "member", "add", "4")
        admin_command(cluster, released, "member", "remove", "4")
        cluster.kill(leader := cluster.leader())
        scene.wait_for_more()
        cluster.start(leader)
        cluster.wait_until_caught_up(leader)
        scene.stop()


def trim(cluster: MixedCluster, released: Build) -> int:
    """Trim the log, and return its new start."""
    end = cluster.wait_until_all_agree()
    admin_command(cluster, released, "trim", str(end - round(HELD_MIB * MIB)))

    def look() -> int | None:
        starts = {status.positions.start if (status := cluster.status(node)) else 0 for node in (1, 2, 3)}
        return starts.pop() if len(starts) == 1 and 0 not in starts else None

    return wait_for(look, "a trimmed log of each member")


def stop(cluster: MixedCluster) -> int:
    """Stop the members, one of them by a kill, and return the commit position."""
    end = cluster.wait_until_all_agree()
    cluster.kill(3)
    assert (cluster.terminate(1), cluster.terminate(2)) == (0, 0)
    return end


def keep(cluster: MixedCluster, archive: tarfile.TarFile, name: str, **facts: int | str) -> None:
    """Add the data of all processes to the archive."""
    (cluster.directory / "facts.json").write_text(json.dumps(facts), encoding="utf-8")
    for pattern in _KEPT:
        for path in sorted(cluster.directory.glob(pattern)):
            archive.add(path, f"{name}/{path.name}")


def admin_command(cluster: MixedCluster, build: Build, *arguments: str) -> None:
    """Run a command that changes the cluster."""
    nodes = [word for config in cluster.configs.values() for word in ("--node", config.admin)]
    done = run_command(build, [*arguments, *nodes])
    assert done.returncode == ExitCode.OK, done.stderr


if __name__ == "__main__":
    main()
