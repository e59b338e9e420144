"""When the reports of a canary count as complete. Input: reports, and the evidence on other replicas."""

import dataclasses
import shlex
from pathlib import Path

import msgspec
import pytest
import typer
from sequencer._problems import problem_of
from sequencer.admin._frame_switch._canary_reports import Found, Reports, Unread
from sequencer.canary import CanaryReport, CanaryState, Gates
from sequencer.cli.service.canary import CanaryOptions, GateOptions, app
from sequencer.errors import FailedError, UnavailableError
from sequencer.node.status import ConnectedReplica
from sequencer.state_machine.versions import LogVersion
from support.expected import expect, expect_error


def found(replica, version=2, age_s=0.0, replicas=0):
    numbers = dict.fromkeys(("position", "lag_bytes", "since", "seconds", "starts", "continues", "epoch"), 1)
    report = CanaryReport(
        service="till",
        version=version,
        replica=replica,
        state=CanaryState.COMPARING,
        replicas=replicas,
        **numbers,
    )
    return Found(report, f"host-{replica}:9464", age_s)


def connected(*versions):
    """Return replicas 1, 2, ... of these versions; None stands for an older leader, which names no version."""
    return [
        ConnectedReplica(replica=number, is_active=number == 1, version=version)
        for number, version in enumerate(versions, 1)
    ]


@pytest.mark.parametrize(
    ("reports", "evidence", "is_complete"),
    [
        pytest.param([found(2)], {"connected": connected(1, 2)}, True, id="connected"),
        pytest.param([found(2)], {"connected": connected(1, 2, 3)}, True, id="other version"),
        pytest.param([found(2)], {"connected": connected(1, 2, 2)}, False, id="silent replica"),
        pytest.param(
            [found(2)],
            {"connected": connected(1, 2, LogVersion(1, 2).number)},
            False,
            id="silent returned replica",
        ),
        pytest.param(
            [found(2)],
            {"connected": connected(1, 2, 2), "is_listed": True},
            False,
            id="silent listed replica",
        ),
        pytest.param([found(2)], {"connected": connected(1)}, False, id="not connected"),
        pytest.param([found(2, replicas=2)], {"connected": connected(1, 2)}, False, id="too few"),
        pytest.param([found(2, age_s=60)], {"connected": connected(1, 2)}, False, id="stale"),
        pytest.param([found(2)], {"connected": connected(None, None)}, True, id="older leader"),
        pytest.param(
            [found(2)], {"connected": connected(None, None, None)}, False, id="older leader, silent replica"
        ),
        pytest.param(
            [found(2), found(3, version=3)],
            {"connected": connected(None, None, None)},
            True,
            id="older leader, other report",
        ),
        pytest.param(
            [found(2)],
            {"connected": connected(None, None, None), "directories": ["till-3-3"]},
            True,
            id="older leader, other directory",
        ),
        pytest.param(
            [found(2)],
            {"connected": connected(None, None, None), "directories": ["till-2-3"]},
            False,
            id="older leader, own directory",
        ),
        pytest.param([found(2)], {}, False, id="no evidence"),
        pytest.param([found(2)], {"is_listed": True}, True, id="listed"),
        pytest.param([found(2, replicas=1)], {}, True, id="counted"),
        pytest.param(
            [found(2)], {"is_listed": True, "unread": [Unread(None, "Silence.")]}, False, id="unread page"
        ),
        pytest.param(
            [found(2)],
            {"connected": connected(1, 2), "unread": [Unread(1, "Silence.")]},
            True,
            id="unread page of another version",
        ),
        pytest.param(
            [found(2, replicas=1)],
            {"leader_error": UnavailableError("No leader.", retry_after_s=1)},
            False,
            id="no leader",
        ),
    ],
)
def test_reports_are_complete_only_if_they_agree_with_all_evidence(reports, evidence, is_complete):
    reports = Reports("till", reports, **evidence)
    missing = reports.missing(2, is_active=False, allow_unseen=False)
    assert len(missing) == (not is_complete)
    for one in missing:
        expect(one, numbers=True)
    is_stale = reports.found[0].is_stale
    assert reports.missing(2, is_active=False, allow_unseen=True) == (missing if is_stale else [])


def test_the_default_version_is_the_newest_one_that_still_reports():
    reports = Reports("till", [found(2), found(3, version=3, age_s=60)], [Unread(None, "Silence.")])
    assert [one.report.replica for one in reports.of(None)] == [2]
    with expect_error(FailedError, numbers=True) as raised:
        reports.of(4)
    assert (problem_of(raised.value).code, problem_of(raised.value).facts["unseen"]) == ("no_replica", [])
    assert "Silence." in str(raised.value)


def test_the_command_line_has_every_condition_with_its_default():
    assert dataclasses.asdict(GateOptions()) == msgspec.structs.asdict(Gates())


def test_a_connected_replica_without_a_report_is_named():
    with pytest.raises(FailedError) as raised:
        Reports("till", [], connected=connected(None, None)).of(None)
    assert (problem_of(raised.value).code, problem_of(raised.value).facts["unseen"]) == ("no_replica", [2])
    assert "--replica-address" in str(raised.value)


def test_the_advised_promotion_has_the_same_conditions_and_replicas():
    conditions = GateOptions(2, 3, 4.5, 5, 6.5, 7, 8, needs_way_back=False, readers_know=True)
    options = CanaryOptions(service_id=9, replica_address=["a:1", "b:2"], version=3, state=[Path("my state")])
    promote = typer.main.get_command(app).commands["promote"]
    words = shlex.split(f"till{options.replica_flags()}{conditions.flags()}")
    parsed = promote.make_context("promote", words).params
    assert parsed.items() >= (dataclasses.asdict(conditions) | {"service_id": 9, "version": 3}).items()
    assert (list(parsed["replica_address"]), list(map(str, parsed["state"]))) == (["a:1,b:2"], ["my state"])
    assert GateOptions().flags() == CanaryOptions().replica_flags() == ""
