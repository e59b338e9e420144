"""The commands of `sequencer reader`, with a real node, a real reader, and a store in a directory."""

import dataclasses
import json
import re
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace
from sequencer._records._bodies import OwnerKind, schema_body
from sequencer.admin import Admin, Connection
from sequencer.client.blocking import Client
from sequencer.node.config import Limits, Timing
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.services import ASK, Ask
from support.processes.archiver import CopyProcess
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, problem_in, sequencer_here, wait_for


class Stage:
    def __init__(self, cluster):
        self.cluster, self.state = cluster, cluster.directory / "reader"
        self.state.mkdir()
        endpoints = [config.admin for config in cluster.configs.values()]
        self.access = ["--node", ",".join(endpoints)]
        self.admin = Admin(Connection(admin_endpoints=tuple(endpoints)))

    def say(self, *words, code=0, stdin=""):
        """Run a command, and return all that it has printed."""
        done = sequencer_here(*words, *self.access, stdin=stdin)
        assert done.returncode == code, done
        return done.stdout + done.stderr

    def refusal(self, *words, code=1):
        """Run a command that must fail, and return its problem."""
        done = sequencer_here(*words, *self.access, "-o", "json")
        assert done.returncode == code, done
        return problem_in(done)

    def publish(self, *numbers):
        addresses = list(self.cluster.addresses.values())
        with Client(addresses, cluster=self.cluster.name) as client, client.open_session("test") as session:
            return [session.publish(Ask(number)) for number in numbers]

    @contextmanager
    def reading(self, *options, takeover_after=30):
        words = [
            "reader",
            "run",
            "support.readers.journal:Journal",
            "--name",
            "journal",
            "--state",
            self.state,
        ]
        command = [sys.executable, "-m", "sequencer.cli", *words, "--stop-with-stdin", *self.access, *options]
        # A pause of the host must not end the turn, since the reader would repeat lines.
        command += [f"--takeover-after={takeover_after}"] if takeover_after else []
        with subprocess.Popen(command, stdin=subprocess.PIPE, cwd=Path(__file__).parents[2]) as process:
            yield
            process.communicate(timeout=WAIT_S)

    def wait_for_state(self, state):
        return wait_for(
            lambda: next((one for one in self.admin.readers() if one.state == state), None), state
        )

    def wait_for_lines(self, *numbers):
        path, wanted = self.state / "lines", list(map(str, numbers))
        wait_for(
            lambda: (path.exists() and path.read_text().split() == wanted) or None, f"the lines {wanted}"
        )
        path.unlink()


@pytest.fixture
def stage(tmp_path):
    with Cluster(tmp_path, nodes=1, limits=Limits(reserve_bytes=0, snapshot_every_bytes=1 << 16)) as cluster:
        cluster.finalize()
        stage = Stage(cluster)
        schema = schema_body(schema_id=ASK, version=1, owner_kind=OwnerKind.CLASS, owner=0)
        stage.admin.log.send(FrameKind.SCHEMA_REGISTRATION, schema)
        yield stage


def test_the_default_takeover_timeout_rises_to_what_the_cluster_admits(tmp_path):
    with Cluster(
        tmp_path, nodes=1, change=lambda one: replace(one, timing=Timing(election_timeout_ms=800))
    ) as cluster:
        cluster.finalize()
        stage = Stage(cluster)
        with stage.reading(takeover_after=None):
            wait_for(lambda: any(one.holder_name for one in stage.admin.leader().readers), "an active reader")


def test_a_reader_forgets_a_skip_only_with_consent(stage):
    *skipped, last = stage.publish(*range(1, 66))
    reader = stage.admin.reader("journal")
    (stage.state / "broken-1").touch()
    (stage.state / "broken-65").touch()
    with stage.reading():
        stage.wait_for_state("reader_stopped")
        for position in reversed(skipped):
            reader.skip(position, force=True, wait_s=0)
        wait_for(lambda: reader.status().status.problem_at == last or None, "the next stop")
        for words in ((last,), (last + 1, "--force")):
            problem = stage.refusal("reader", "skip", "journal", *words)
            assert (problem["code"], problem["facts"]["oldest"]) == ("too_many_skips", skipped[-1])
        assert list(reader.status().status.skips) == skipped[::-1]
        assert reader.skip(last, force=True).outcome == "running"
        assert list(reader.status().status.skips) == [*skipped[-2::-1], last]


def test_a_person_finds_a_stopped_reader_and_repairs_rebuilds_and_deletes_it(stage):
    expect(stage.say("reader", "list"))
    assert stage.refusal("reader", "retry", "journal")["code"] == "no_such_reader"
    (stage.state / "broken-2").touch()
    # The reader reports its state while it handles the message behind the skip.
    (stage.state / "broken-3").write_text("1")
    _, second, third, fourth = stage.publish(1, 2, 3, 4)

    with stage.reading():
        stop = stage.wait_for_state("reader_stopped").verdict.text
        assert f" {second}" in stop
        expect(stop)
        for command, code in (
            ("status", 0),
            ("top --once --every 0.1", 0),
            ("doctor", 1),
            ("reader list", 0),
            ("reader status journal", 0),
        ):
            text = stage.say(*command.split(), code=code)
            assert stop in text
            assert f"`sequencer reader skip journal {second} {' '.join(stage.access)}`" in text
        leader = stage.admin.leader_endpoint()
        assert 'sequencer_reader_verdict{kind="reader_stopped",reader="journal"} 2.0' in leader.metrics()

        said = stage.say("reader", "skip", "journal", third, code=1)
        expect(said)
        assert re.search(rf"\b{second}\b.*\b{third}\b", said)
        assert stop in stage.say("reader", "retry", "journal", code=1)
        said = stage.say("reader", "skip", "journal", second, code=1)
        expect(said)
        assert re.search(rf"\b{second}\b.*\b{third}\b", said, re.DOTALL)
        again = json.loads(stage.say("reader", "skip", "journal", second, "--force", "-o", "json", code=1))
        assert (again["ok"], again["is_skipped"], again["outcome"]) == (False, True, "stopped")
        (stage.state / "broken-3").unlink()
        expect(stage.say("reader", "retry", "journal"))
        stage.wait_for_lines(1, 3, 4)
        expect(stage.say("reader", "skip", "journal", fourth, code=1))
        assert (
            json.loads(stage.say("reader", "skip", "journal", fourth, "--force", "-o", "json"))["outcome"]
            == "running"
        )

        expect(stage.say("reader", "rebuild", "journal", code=1, stdin="n\n"))
        for position, code in ((third + 8, "no_frame"), (1 << 40, "beyond_log")):
            assert stage.refusal("reader", "rebuild", "journal", "--from", position, "-y")["code"] == code
        assert not stage.admin.reader("journal").status().status.rewind
        expect(stage.say("reader", "rebuild", "journal", stdin="y\n").splitlines()[0], numbers=True)
        stage.wait_for_lines(1, 3)
        assert stage.refusal("reader", "delete", "journal", code=5)["facts"]["kind"] == "reader_active"

    assert json.loads(stage.say("reader", "retry", "journal", "-o", "json"))["outcome"] == "inactive"
    expect(stage.wait_for_state("reader_absent").verdict.text)
    expect(stage.say("reader", "delete", "journal"))
    assert stage.admin.leader().retention.holder is None


def test_a_rebuild_is_ordered_only_if_the_reader_can_get_the_log(stage, tmp_path):
    rebuild = ("reader", "rebuild", "journal", "--yes")
    (tmp_path / "empty").mkdir()
    store, empty = (f"file://{tmp_path}/{name}" for name in ("store", "empty"))
    _, second = stage.publish(1, 2)
    with stage.reading():
        stage.wait_for_lines(1, 2)
        archiver = CopyProcess(stage.cluster, None, url=store)
        try:
            with Client(list(stage.cluster.addresses.values()), cluster=stage.cluster.name) as client:
                client.open_session("filler").publish(bytes(1 << 16))
            wait_for(lambda: (stage.admin.leader().retention.archived or 0) > second or None, "the copy")
        finally:
            archiver.stop()
        wait_for(lambda: stage.admin.readers()[0].status.cursor > second or None, "the cursor")
        wait_for(lambda: stage.admin.leader().positions.snapshot > second or None, "a snapshot")
        Admin(dataclasses.replace(stage.admin.connection, stores=(store,))).trim(second - 8)
        text = stage.say(*rebuild, "--store", store, code=1)
        expect(text)
        assert f"rebuild journal --from {second} " in text
        assert stage.admin.reader("journal").check_rebuild(second - 8) == second

    with stage.reading("--store", store):
        wait_for(lambda: stage.admin.readers()[0].status.held_from is None or None, "the end of its hold")
        expect(stage.say(*rebuild, code=1))
        expect(stage.say(*rebuild, "--store", empty, code=1))
        # As in a restored cluster without an archiver, the store has the log but no hold.
        stage.admin.backup.release_hold()
        stage.say(*rebuild, "--store", store)
        stage.wait_for_lines(1, 2)
        stage.say(*rebuild, "--from", second)
        stage.wait_for_lines(2)


def test_a_wait_for_the_stop_of_a_reader_without_an_instance_says_what_to_do(stage):
    (stage.state / "broken-1").touch()
    stage.publish(1)
    words = ("wait", "reader", "journal", "--stopped", "-o", "json")
    with stage.reading():
        assert json.loads(stage.say(*words)) == {"ok": True, "state": "stopped"}
    stage.wait_for_state("reader_absent")
    problem = json.loads(stage.say(*words, "--timeout", 2, code=4).splitlines()[0])["problem"]
    assert (problem["code"], problem["steps"][-1]["command"]) == ("reader_absent", "reader delete")
    expect(problem["text"])
