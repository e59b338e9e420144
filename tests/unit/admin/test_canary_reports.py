"""When the reports of a canary count as complete. Input: reports, and the evidence on other replicas."""

import dataclasses
import shlex
from pathlib import Path

import msgspec
import pytest
import typer
from sequencer.admin._frame_switch._canary_reports import Found, Reports, Unread
from sequencer.canary import CanaryReport, CanaryState, Gates
from sequencer.cli.service.canary import CanaryOptions, GateOptions, app
from sequencer.errors import FailedError, UnavailableError
from sequencer.node.status import ConnectedReplica
from sequencer.state_machine.versions import LogVersion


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
    ("reports", "evidence", "words"),
    [
        ([found(2)], {"connected": connected(1, 2)}, None),
        ([found(2)], {"connected": connected(1, 2, 3)}, None),
        ([found(2)], {"connected": connected(1, 2, 2)}, "which are connected: 3"),
        ([found(2)], {"connected": connected(1, 2, LogVersion(1, 2).number)}, "which are connected: 3"),
        ([found(2)], {"connected": connected(1, 2, 2), "is_listed": True}, "which are connected: 3"),
        ([found(2)], {"connected": connected(1)}, "replica 2 is not connected"),
        ([found(2, replicas=2)], {"connected": connected(1, 2)}, "only 1 of 2"),
        ([found(2, age_s=60)], {"connected": connected(1, 2)}, "60 s ago"),
        ([found(2)], {"connected": connected(None, None)}, None),
        ([found(2)], {"connected": connected(None, None, None)}, "which are connected: 3"),
        ([found(2), found(3, version=3)], {"connected": connected(None, None, None)}, None),
        ([found(2)], {"connected": connected(None, None, None), "directories": ["till-3-3"]}, None),
        ([found(2)], {"connected": connected(None, None, None), "directories": ["till-2-3"]}, "connected: 3"),
        ([found(2)], {}, "unknown whether there are further replicas"),
        ([found(2)], {"is_listed": True}, None),
        ([found(2, replicas=1)], {}, None),
        ([found(2)], {"is_listed": True, "unread": [Unread(None, "Silence.")]}, "Silence"),
        ([found(2)], {"connected": connected(1, 2), "unread": [Unread(1, "Silence.")]}, None),
        (
            [found(2, replicas=1)],
            {"leader_error": UnavailableError("No leader.", retry_after_s=1)},
            "No leader",
        ),
    ],
)
def test_reports_are_complete_only_if_they_agree_with_all_evidence(reports, evidence, words):
    reports = Reports("till", reports, **evidence)
    missing = reports.missing(2, is_active=False, allow_unseen=False)
    assert [words in one for one in missing] == [True] if words else missing == []
    is_stale = reports.found[0].is_stale
    assert reports.missing(2, is_active=False, allow_unseen=True) == (missing if is_stale else [])


def test_the_default_version_is_the_newest_one_that_still_reports():
    reports = Reports("till", [found(2), found(3, version=3, age_s=60)], [Unread(None, "Silence.")])
    assert [one.report.replica for one in reports.of(None)] == [2]
    with pytest.raises(FailedError, match=r"No replica of version 4 of till was found\. Silence\. Start"):
        reports.of(4)


def test_the_command_line_has_every_condition_with_its_default():
    assert dataclasses.asdict(GateOptions()) == msgspec.structs.asdict(Gates())


def test_a_connected_replica_without_a_report_is_named():
    with pytest.raises(FailedError, match=r"connected and not active: 2\. .* --replica-address"):
        Reports("till", [], connected=connected(None, None)).of(None)


def test_the_advised_promotion_has_the_same_conditions_and_replicas():
    conditions = GateOptions(2, 3, 4.5, 5, 6.5, 7, 8, needs_way_back=False, readers_know=True)
    options = CanaryOptions(service_id=9, replica_address=["a:1", "b:2"], version=3, state=[Path("my state")])
    promote = typer.main.get_command(app).commands["promote"]
    words = shlex.split(f"till{options.replica_flags()}{conditions.flags()}")
    parsed = promote.make_context("promote", words).params
    assert parsed.items() >= (dataclasses.asdict(conditions) | {"service_id": 9, "version": 3}).items()
    assert (list(parsed["replica_address"]), list(map(str, parsed["state"]))) == (["a:1,b:2"], ["my state"])
    assert GateOptions().flags() == CanaryOptions().replica_flags() == ""
