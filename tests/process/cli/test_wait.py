"""`sequencer wait` with real nodes and replicas."""

import contextlib
import signal
import subprocess
import sys
from pathlib import Path

from sequencer._native import CLUSTER_VERSION
from sequencer.cli.exits import ExitCode
from support.expected import expect
from support.processes.dev_cluster import WAIT_S, problem_in, running, sequencer_here, wait_for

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
    early = sequencer_here("wait", "cluster", *place, "--timeout", "2")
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
            other = cluster.run_here("wait", "service", "accounts", "--replica", "7", "--timeout", "2")
            assert (other.returncode, other.stdout) == (ExitCode.UNAVAILABLE, "")
            replica.send_signal(signal.SIGSTOP)
            stopped = cluster.run_here("wait", "service", "accounts", "--timeout", "2")
            assert stopped.returncode == ExitCode.UNAVAILABLE
            replica.kill()
            replica.wait()
        assert (
            cluster.run_here("wait", "service", "accounts", "--timeout", "2").returncode
            == ExitCode.UNAVAILABLE
        )


def test_a_service_is_ready_with_as_many_replicas_as_must_agree_and_a_failed_canary_never(tmp_path):
    place = ("--dir", str(folder := tmp_path / "cluster"))
    words = ("service", "accounts:Accounts", "--client-schema", 101, "--replicas", 2, "--agree", 2, *place)
    failing = """
    @migrates(from_version=1)
    def convert(self, before):
        raise KeyError
"""
    code = "import accounts\nfrom sequencer import migrates\nclass Accounts(accounts.Accounts):"
    (tmp_path / "accounts.py").write_text((EXAMPLE / "accounts.py").read_text())
    (tmp_path / "failing.py").write_text(code + failing)
    with running(folder, "--durability", "memory", "--nodes", "1") as cluster:

        def waits(*options):
            return cluster.run_here("wait", "service", "accounts", *options)

        assert cluster.run_here("wait", "cluster").returncode == 0
        with started(*words, "--replica", 1, cwd=tmp_path):
            assert waits("--replica", "1").returncode == 0
            expect(problem_in(waits("--timeout", "2", "-o", "json"))["text"], numbers=True)
            canary = (
                "service",
                "canary",
                "start",
                "failing:Accounts",
                "--version",
                2,
                "--replica",
                3,
                *place,
            )
            with started(*words, "--replica", 2, cwd=tmp_path), started(*canary, cwd=tmp_path):
                assert waits().returncode == 0
                status = ("service", "canary", "status", "accounts")
                wait_for(lambda: "KeyError" in cluster.run_here(*status).stdout, "the failure of the canary")
                assert waits("--replica", "3", "--timeout", "2").returncode == ExitCode.UNAVAILABLE


def test_a_backup_is_ready_once_each_store_can_restore_this_cluster(tmp_path):
    place = ("--dir", folder := tmp_path / "cluster")
    (empty := tmp_path / "empty").mkdir()
    with started("wait", "backup", *place) as early, running(folder, "--nodes", "1") as cluster:
        assert cluster.run_here("wait", "cluster").returncode == 0
        assert cluster.run_here("wait", "backup", "--timeout", "2").returncode == ExitCode.UNAVAILABLE
        assert early.poll() is None
        with started("backup", "archiver", *place):
            assert early.wait(WAIT_S) == 0
        assert cluster.run("backup", "verify").returncode == 0
        both = cluster.run_here(
            "wait", "backup", "--store", folder / "store", "--store", empty, "--timeout", "2"
        )
        assert (both.returncode, str(empty) in both.stderr) == (ExitCode.UNAVAILABLE, True)
        assert cluster.run_here("publish", "unstored").returncode == 0
        stale = cluster.run_here("wait", "backup", "--timeout", "2")
        assert stale.returncode == ExitCode.UNAVAILABLE
        expect(stale.stderr)
        with started("backup", "archiver", *place):
            assert cluster.run_here("wait", "backup").returncode == 0
