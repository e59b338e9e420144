"""The commands that read the log give the same result from a cluster as from a node's disk, also after a trim.

Nodes, a replica, the archiver and the store are real. The commands know only the admin endpoints.
"""

import json
import re
from dataclasses import replace

import msgspec
import pyarrow.parquet
import pytest
from sequencer._problems import problem_of
from sequencer._project import ServiceEntry
from sequencer.admin import Admin, Connection
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.cli.web import messages
from sequencer.errors import UnavailableError
from sequencer.replay import ClusterLog
from sequencer.state_machine.log_time import to_datetime
from support.console import serving
from support.expected import expect
from support.processes.archiver import CopyProcess
from support.processes.cluster import SMALL, Cluster
from support.processes.dev_cluster import problem_in, sequencer_here, wait_for
from support.processes.services import TESTS, Asker, ReplicaProcess

MACHINES = "support.machines.services"


def test_the_log_is_read_without_access_to_a_disk(tmp_path, capsys, monkeypatch):
    def printed(*arguments, code=ExitCode.OK):
        assert run([*map(str, arguments), "-o", "json"]) == code, capsys.readouterr().err
        out, err = capsys.readouterr()
        return [json.loads(line) for line in out.splitlines()] if code == ExitCode.OK else err

    def problem(*arguments):
        done = sequencer_here(*arguments, "-o", "json")
        assert done.returncode == ExitCode.FAILED, done
        return problem_in(done)

    url = (tmp_path / "store").as_uri()
    with Cluster(tmp_path, limits=msgspec.structs.replace(SMALL, snapshot_every_bytes=1 << 16)) as cluster:
        connection = Connection(admin_endpoints=[config.admin for config in cluster.configs.values()])
        nodes = ("--node", ",".join(connection.admin_endpoints))
        asker = Asker(cluster, "echo")
        with ReplicaProcess(cluster, "echo", 1, "--store", url):
            asker.begin()
            asker.ask(2400)
            asker.until_answered()
            covered = snapshots_beyond_a_segment(cluster)
            asker.ask(1600)
            asker.until_answered()
            printed("service", "snapshot", "echo", *nodes, "--store", url)
        last = asker.answers[-1][1]
        disk = ("--log", cluster.log_directory(cluster.leader()))
        whole = printed("log", "dump", *disk, "--to", last.end)
        assert printed("log", "dump", *nodes, "--to", last.end) == whole
        tail = printed("log", "tail", *nodes, "-n", 6000)
        assert tail == printed("log", "dump", *disk, "--from", tail[0]["position"], "-n", 6000)
        assert tail[-1]["end"] >= last.end
        assert problem("log", "dump", *nodes, "--from", last.at + 8)["code"] == "no_frame"
        assert problem("log", "dump", *nodes, "--from", 1 << 40)["code"] == "beyond_log"

        follow = ("subscribe", *nodes, "--no-follow", "--kind", "output", "--service")
        unknown = problem(*follow, "ehco")
        assert (unknown["code"], "ehco" in unknown["text"], "echo" in unknown["text"]) == (
            "no_such_service",
            True,
            True,
        )
        assert len(printed(*follow, last.source_id)) == asker.asked
        assert run(["log", "dump", *nodes, "--service", "ehco"]) == ExitCode.OK
        expect(note := capsys.readouterr().err.splitlines()[-1])
        assert "ehco" in note

        (replayed,) = printed("replay", f"{MACHINES}:Echo", *nodes, "--show")
        (loaded,) = printed("replay", f"{MACHINES}:Echo", *nodes, "--show", "--store", url)
        assert replayed["state"] == loaded["state"] != {"Echo": {}}
        assert replayed["replayed_from"] == 0 < last.end <= loaded["replayed_from"]

        archiver = CopyProcess(cluster, None, url=url)
        try:
            trim(cluster, replace(connection, stores=(url,)), covered)
        finally:
            archiver.stop()
        assert "--store" in printed("log", "dump", *nodes, code=ExitCode.FAILED)
        stored = (*nodes, "--store", url)
        assert printed("log", "dump", *stored, "--to", last.end) == whole
        for time_ns in (whole[50]["timestamp_ns"] // 1000 * 1000, last.timestamp_ns // 1000 * 1000):
            since = ("--since", to_datetime(time_ns).isoformat())
            later = [one for one in whole if one["timestamp_ns"] >= time_ns]
            for way in ("--follow", "--no-follow"):
                assert printed("subscribe", *stored, *since, way, "-n", len(later)) == later
        monkeypatch.setenv("PYTHONPATH", str(TESTS))
        check_console(connection, url, whole, asker.answers[0][1], monkeypatch)
        log = ClusterLog(connection)
        assert max(log._hints(2**62)) >= log.start and not list(log._hints(1))
        (report,) = printed("replay", f"{MACHINES}:Echo", *stored)
        assert (report["is_equal"], report["begin"], report["outputs"]) == (True, 0, asker.asked)
        printed("replay", f"{MACHINES}:Wrong", "--service", "echo", *stored, code=ExitCode.DIFFERENT)
        table = tmp_path / "answers.parquet"
        printed("log", "export", table, "--types", f"{MACHINES}:Answer", *stored, "--to", last.at)
        positions = pyarrow.parquet.read_table(table)["position"].to_pylist()
        assert positions == [frame.at for _, frame in asker.answers[:-1]]
        (analysis,) = printed("analyze", tmp_path / "report.html", *stored)
        assert (analysis["start"], analysis["services"][0]["total"]["measured"]) == (0, asker.asked)
        # Without the store, the registration is trimmed, and the nodes tell the name.
        (analysis,) = printed("analyze", tmp_path / "report.html", *nodes)
        assert (analysis["start"] > 0, analysis["services"][0]["name"]) == (True, "echo")
        assert ClusterLog(connection).frame_at(last.at) == cluster_frame(connection, last)

        resolved = Admin(connection).resolved()
        cluster.close()
        with pytest.raises(UnavailableError, match="--log") as silence:
            ClusterLog(resolved, timeout_s=0.1)
        assert problem_of(silence.value).code == "log_not_sent"


def check_console(connection, url, whole, answer, monkeypatch):
    """The console reads what only the store has, and says so where it has no store."""
    code = {"echo": ServiceEntry(name="echo", entrypoints=(f"{MACHINES}:Echo",))}
    with serving(replace(connection, stores=[url]), code) as console:
        assert console.search("all=1&from=0")[0] == [one["position"] for one in whole[:100]]
        assert f"position {answer.at}" in console.text(f"/messages/{answer.at}")
        assert replayed_from(console, answer.cause) == 0
        assert replayed_from(console, ClusterLog(connection).committed) > answer.at
        (_, restorable) = console.texts("/parts/backup", "p")[:2]
        expect(restorable)
    monkeypatch.setattr(messages, "_RECENT_BYTES", 0)
    with serving(connection) as console:
        assert "/messages/" in console.html("/parts/live?all=1")
        expect(console.texts("/parts/search?from=0", "div", "notice")[0])
        assert "--store" in console.text(f"/messages/{answer.at}", status=409)


def replayed_from(console, position):
    """Return the first number in the notice about a past state."""
    notice = console.texts(f"/parts/state?service=echo&at={position}", "div", "notice")[0]
    return int(re.search(r"\d+", notice)[0])


def snapshots_beyond_a_segment(cluster):
    """Return a floor at which every node can trim.

    A node trims only up to a snapshot of its own, and one that catches up leaves some out.
    """

    def look():
        found = [
            status.positions.snapshot if (status := cluster.status(node)) else 0 for node in cluster.configs
        ]
        return max(found) if min(found) > SMALL.segment_bytes else None

    return wait_for(look, "a snapshot beyond the first segment on each node")


def trim(cluster, connection, least):
    """Trim at least up to a position, as soon as the leader has a snapshot and the store has the log up to there."""
    admin = Admin(connection)

    def floor():
        leader = admin.leader()
        found = min(leader.positions.snapshot, leader.retention.archived or 0)
        return found if found >= least else None

    admin.trim(wait_for(floor, "a position to trim to"))
    # The console reads from a follower.
    wait_for(
        lambda: (
            all((one := cluster.status(node)) and one.positions.start for node in cluster.configs) or None
        ),
        "a trimmed log on each node",
    )


def cluster_frame(connection, frame):
    with connection.client() as client, client.subscribe_batches(frame.at, live=False) as batches:
        return next(batches).bytes[: frame.end - frame.at]
