"""A service changes a dependency, returns, and comes back from its store alone.

Input: messages during each switch, and a state that is too large for the log. Both versions have the same module of
the state machine, and differ in a library. Nodes, replicas, their forks and the S3 server are real. Every wait is for a
condition, with a time limit.
"""

import contextlib
import shutil

import pytest
from sequencer.admin import Admin, Connection
from sequencer.canary import Gates
from support.machines.services import Answer
from support.processes.archiver import CopyProcess, wait_until_copied
from support.processes.cluster import Cluster
from support.processes.services import Asker, ReplicaProcess

pytestmark = pytest.mark.essential

MACHINE = """
import offsets
from support.machines.services import Answer, Echo

class Shifted(Echo, name="Echo"):
    ballast: bytes

    def __init__(self):
        self.count, self.ballast = 0, b""

    def answer(self, number, ctx):
        self.count += 1
        self.ballast = self.ballast or bytes(2 << 20)
        ctx.emit(Answer(number, self.count + offsets.OFFSET))
"""
OFFSETS = {1: 0, 2: 10**6}
GATES = Gates(min_messages=1, min_per_type=0, min_seconds=0)


def replica(cluster, images, number, *options):
    version = number // 10
    (images / f"library-{version}").mkdir(parents=True, exist_ok=True)
    (images / f"library-{version}" / "offsets.py").write_text(f"OFFSET = {OFFSETS[version]}")
    (images / "code").mkdir(exist_ok=True)
    (images / "code" / "shifted.py").write_text(MACHINE)
    wrap = ("env", f"PYTHONPATH={images}/code:{images}/library-{version}")
    options = ("--version", str(version), *options)
    return ReplicaProcess(cluster, "one", number, *options, machine="shifted:Shifted", wrap=wrap)


def check(asker, switches):
    asker.until(lambda: len(asker.answers) >= asker.asked, "all answers")
    versions = [
        [1, *(one.version for one in switches if one.start <= frame.cause)][-1] for _, frame in asker.answers
    ]
    expected = [Answer(number, number + OFFSETS[version]) for number, version in enumerate(versions, 1)]
    assert [answer for answer, _ in asker.answers] == expected


def test_each_version_runs_with_its_own_library_and_the_last_one_needs_only_the_store(tmp_path, s3):
    images, store = tmp_path / "images", ("--store", s3.url)
    with Cluster(tmp_path / "old") as old, contextlib.ExitStack() as running:
        old.finalize()
        asker, copy = Asker(old, "one"), CopyProcess(old, s3)
        running.callback(copy.kill)
        running.enter_context(replica(old, images, 10, *store))
        asker.begin()
        expected = ("--expect", "Answer.count=the library has changed")
        running.enter_context(replica(old, images, 20, *store, "--standby", *expected)).wait_until_ready()
        admin = Admin(Connection(admin_endpoints=[one.admin for one in old.configs.values()]))
        canary = admin.service("one").canary(2)

        def is_ready():
            asker.ask(5)
            return not canary.status(GATES).unmet

        asker.until(is_ready, "a verdict")
        asker.ask(500)
        switches = [canary.promote(GATES)]
        asker.ask(500)
        check(asker, switches)
        asker.ask(500)
        switches.append(admin.service("one").canary().rollback())
        asker.ask(500)
        check(asker, switches)
        assert [one.version for one in switches] == [2, 1]
        wait_until_copied(old, s3, asker.answers[-1][1].end)
    shutil.rmtree(tmp_path / "old")
    # The export at the last switch is then the only state from which a replica can start.
    for path in s3.objects("*.json"):
        if "/snapshots/" in str(path) and "/services/" in str(path):
            path.unlink()

    options = ("--init", "--restore", "latest", "--restore-cluster", old.name, *store)
    with Cluster(tmp_path / "new", options=options) as new, replica(new, images, 10, *store):
        again = Asker(new, "one", asker)
        again.ask(100)
        check(again, switches)
