"""`sequencer wait` with real nodes and replicas."""

import contextlib
import subprocess
import sys
from pathlib import Path

from sequencer._native import CLUSTER_VERSION
from sequencer.cli.exits import ExitCode
from support.processes.dev_cluster import WAIT_S, running, sequencer

EXAMPLE = Path(__file__).parents[3] / "examples" / "accounts"


@contextlib.contextmanager
def started(*words, cwd=None):
    command = [sys.executable, "-m", "sequencer.cli", *map(str, words)]
    with subprocess.Popen(command, cwd=cwd, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_wait_may_begin_before_the_cluster_and_the_service_exist(tmp_path):
    place = ("--dir", str(folder := tmp_path / "cluster"))
    early = sequencer("wait", "cluster", *place, "--timeout", "0")
    assert (early.returncode, str(folder) in early.stderr) == (ExitCode.UNAVAILABLE, True)
    with (
        started("wait", "cluster", *place) as for_cluster,
        started("wait", "service", "accounts", *place) as for_service,
        running(folder, "--durability", "memory") as cluster,
    ):
        assert for_cluster.wait(WAIT_S) == 0
        assert CLUSTER_VERSION in {one.cluster_version for one in cluster.statuses().values()}
        assert for_service.poll() is None
        with started("service", "accounts:Accounts", "--client-schema", 101, *place, cwd=EXAMPLE) as replica:
            assert for_service.wait(WAIT_S) == 0
            other = cluster.run("wait", "service", "accounts", "--replica", "7", "--timeout", "0")
            assert (other.returncode, other.stdout) == (ExitCode.UNAVAILABLE, "")
            replica.kill()
            replica.wait()
        assert cluster.run("wait", "service", "accounts", "--timeout", "0").returncode == ExitCode.UNAVAILABLE
