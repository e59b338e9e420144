"""Switches and snapshots that cannot work, as commands on a stepped cluster that was never finalized."""

import json

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.hosting.snapshots import read_snapshot
from support.expected import expect
from support.machines.bank import SERVICE, Till
from support.processes.dev_cluster import problem_in, sequencer_here
from support.stepped.cluster import ADDRESS, SteppedCluster
from support.stepped.desk import open_desk

TILL = f"till --service-id {SERVICE}"


@pytest.fixture
def desk(tmp_path, monkeypatch, capsys):
    with open_desk(tmp_path, monkeypatch, capsys, SteppedCluster(cluster_version=1)) as desk:
        desk.start(Till, 1, 1)
        assert desk.deposit(5) == 5
        yield desk


def run(desk, line):
    """Run `sequencer service ...` without an admin endpoint."""
    cluster = desk.cluster.connection.cluster
    return sequencer_here("service", *line.split(), "--connect", ADDRESS, "--cluster", cluster, "-o", "json")


@pytest.mark.parametrize(
    ("line", "kind", "value"),
    [
        pytest.param("force-promote nobody --version 2", "unknown_service", "nobody", id="promote-unknown"),
        pytest.param("snapshot nobody", "unknown_service", "nobody", id="snapshot-unknown"),
        pytest.param(f"force-promote {TILL} --version 2 --at 8", "position_passed", " 8", id="promote-late"),
        pytest.param(f"rewind {TILL}", "nothing_to_roll_back", "till", id="rollback"),
    ],
)
def test_what_cannot_be_done_is_refused(desk, line, kind, value):
    done = run(desk, line)
    assert (done.returncode, json.loads(done.stdout)["kind"]) == (ExitCode.REFUSED, kind)
    expect(text := problem_in(done)["text"])
    assert value in text


def test_a_marker_that_nobody_follows_is_reported_and_applies_later(desk, tmp_path):
    desk.stop(1)
    done = run(desk, f"snapshot {TILL} --wait 1")
    told, problem = json.loads(done.stdout), problem_in(done)
    assert (done.returncode, problem["code"], told["digest"]) == (
        ExitCode.UNAVAILABLE,
        "change_unconfirmed",
        None,
    )
    expect(done.stderr)
    desk.start(Till, 1, 1, standby=False)
    assert read_snapshot(tmp_path / "1" / f"snapshot-{told['snapshot']:020d}-marker").head.digest is not None
