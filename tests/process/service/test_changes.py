"""Commands that change a service, off the straight path, with a real node, replicas and commands.

Input: rewinds, take-overs, skips and promotions that cannot work. Checked: each is refused or reports its failure,
`service status` does not say "up" meanwhile, and the step that it advises makes the service answer with its state.
"""

import contextlib
import json
from functools import partial

import pytest
from sequencer._records._bodies import STANDBYS_CHECKED, continue_body, promote_body, take_over_sequence
from sequencer.admin import Admin, Connection
from sequencer.cli.exits import ExitCode
from sequencer.local import LocalCluster, LocalNode
from sequencer.local.cluster import write_cluster
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind
from support.processes.cluster import Cluster
from support.processes.dev_cluster import commands_of, problem_in, sequencer_here, wait_for
from support.processes.services import TESTS, Asker, ReplicaProcess, change_service_here

PREVIOUS = ("--previous", "1=support.machines.services:Echo")


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, nodes=1) as cluster:
        nodes = tuple(
            LocalNode(id=one.node, address=one.listen, admin=one.admin) for one in cluster.configs.values()
        )
        write_cluster(cluster.directory, LocalCluster(cluster=cluster.name, insecure=True, nodes=nodes))
        yield cluster


def run(cluster, code, *words):
    done = change_service_here(cluster, *words)
    assert done.returncode == code, done.stderr
    return problem_in(done) if code else None


def remedies(cluster, state):
    """Wait until the service has a state, and return the commands that `service status` advises."""

    def look():
        (found,) = json.loads(
            sequencer_here("service", "status", "--dir", cluster.directory, "-o", "json").stdout
        )
        return found if found["state"] == state else None

    return "\n".join(wait_for(look, f"the state {state}")["remedies"].values())


def test_switches_that_cannot_work_are_refused_or_reported_and_the_advice_works(cluster, monkeypatch):
    monkeypatch.chdir(TESTS)
    asker = Asker(cluster, "till")
    send = partial(Admin(Connection.from_directory(cluster.directory)).log.send, source_id=asker.service)

    def answers():
        asker.ask(1)
        asker.until(lambda: len(asker.answers) == asker.asked, "all answers")
        assert asker.answers[-1][0].count == asker.asked

    with contextlib.ExitStack() as stack:

        def start(number, *options):
            return stack.enter_context(ReplicaProcess(cluster, "till", number, *options))

        old, new = start(1), start(2, "--version", "2", *PREVIOUS)
        asker.begin()
        send(FrameKind.PROMOTE, continue_body(version=2, at=0, seen=1))
        answers()
        assert "service rollback till" in commands_of(run(cluster, ExitCode.FAILED, "rewind", "till"))
        assert run(cluster, ExitCode.FAILED, "skip", "till", "8")["code"] == "no_frame"
        answers()
        assert not asker.of(FrameKind.ROLLBACK) + asker.of(FrameKind.SKIP)

        # A return while all replicas are down.
        old.kill()
        new.wait_until_ready()
        assert new.stop() == ExitCode.OK
        send(FrameKind.PROMOTE, continue_body(version=LogVersion(1, 2).number, at=0, seen=2))
        assert run(cluster, ExitCode.REFUSED, "take-over", "till")["code"] == "nothing_to_take_over"
        assert "take-over" not in remedies(cluster, "down")
        lacking = start(2, "--version", "2")
        advice = remedies(cluster, "halted")
        assert ("skip" in advice, "take-over" in advice, "--replica 2" in advice) == (False, False, True)
        lacking.kill()
        new.again()
        answers()

        # A version without replicas is promoted. It has not run, so the rewind is harmless.
        forced = ("force-promote", "till", "--version", "7", "--wait", "2")
        problem = run(cluster, ExitCode.UNAVAILABLE, *forced, "--discard-state")
        asker.until(lambda: len(asker.of(FrameKind.OUTPUT_END)) == 3, "the end of the third epoch")
        assert problem["code"] in {"change_unconfirmed", "silent_after_switch"}
        run(cluster, ExitCode.OK, "rewind", "till", "--wait", "0")
        assert "take-over till" in remedies(cluster, "down")
        run(cluster, ExitCode.OK, "take-over", "till")
        answers()
        assert remedies(cluster, "up") == ""

        # After a take-over, connected replicas of the replaced version no longer count.
        new.pause()
        send(FrameKind.PROMOTE, promote_body(version=8, at=0), epoch=STANDBYS_CHECKED)
        send(FrameKind.OUTPUT_END, b"", sequence=take_over_sequence())
        new.resume()
        assert "--version 8 --replica 3" in remedies(cluster, "down")
        start(3, "--version", "8")
        answers()
