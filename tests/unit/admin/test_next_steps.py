"""A refused switch has a next step, also where the leader names none. Real: all parts, on a stepped cluster."""

import json

import pytest
from sequencer.cli.exits import ExitCode
from support.machines.bank import Till
from support.stepped.desk import advised, open_desk


@pytest.fixture
def desk(tmp_path, monkeypatch, capsys):
    with open_desk(tmp_path, monkeypatch, capsys) as found:
        found.start(Till, 1, 1)
        found.deposit(1)
        yield found


def test_a_promotion_right_behind_a_rollback_says_what_to_wait_for(desk):
    desk.start(Till, 2, 2)
    desk.start(Till, 2, 3)
    desk.deposit(2)
    desk.run("promote till")
    desk.deposit(3)
    # This replica reads the rollback late.
    desk.programs[3].is_paused = True
    desk.run("rollback till")
    (status,) = advised(desk.refused("promote till --accept withdrawn"))
    desk.programs[3].is_paused = False
    desk.cluster.run(3)
    desk.deposit(4)
    problems = json.loads(desk.run(f"{status} -o json"))["problems"]
    assert "version_withdrawn" not in [one["code"] for one in problems]
    desk.run("promote till --accept withdrawn")
    assert [one[:2] for one in desk.switches()] == [(1, 2), (2, 1), (1, 2)]


def test_a_rewind_of_the_first_version_advises_a_higher_one(desk):
    assert advised(desk.run("rewind till", ExitCode.REFUSED))[0].startswith("sequencer service canary start")
