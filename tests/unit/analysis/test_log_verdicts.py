"""Verdicts of an analysis. Logs with planned times go in, through files and the native scan. No node runs."""

import re

import pytest
from sequencer._records._bodies import progress_body, promote_body
from sequencer._records._switch_records import Converted, SwitchKind, SwitchMethod, SwitchRecord, encode
from sequencer.analysis import analyze_log
from sequencer.cli.app import run
from sequencer.replay import RecordedLog
from sequencer.types import FrameKind, service_id
from support.expected import expect
from support.logs.timed import TimedLog, ns


@pytest.fixture
def judge(tmp_path):
    return lambda log: analyze_log(RecordedLog(log.write(tmp_path))).verdicts


def periods(verdicts):
    """Return kind, service, and the seconds at which each period begins and ends."""
    return [
        (
            one.kind,
            one.service,
            *((round((p.from_ns - ns(0)) / 1e9), round((p.until_ns - ns(0)) / 1e9)) for p in one.periods),
        )
        for one in verdicts
    ]


def serve(log, service, arrivals, cost_s, free_s=0.0):
    """Plan messages, and the answers of a service that takes them one by one."""
    for time_s in arrivals:
        free_s = max(free_s, time_s) + cost_s
        log.output(free_s, service, log.message(time_s))


def test_a_healthy_log_gives_no_verdict(judge):
    log = TimedLog("bursts", "idle", "picky", "timers", "far", "switching")
    ticks = log.ticks(0, 300) + log.ticks(330, 600)
    # Bursts that take 4 s to drain, one of them across an election.
    serve(log, "bursts", [start for start in range(10, 290, 20) for _ in range(100)], 0.04)
    log.election(52)
    # No leader for 30 s, while an input waits.
    log.election(329.9)
    log.call(299.9, "bursts", 30.5)
    log.call(1, "idle")
    log.call(599, "idle")
    for time_s in range(340, 600):
        if time_s % 50:
            log.message(time_s)
        else:
            log.call(time_s, "picky")
        log.call(time_s, "far", 0.3 + time_s % 3 / 10)
    for time_s in range(60, 300, 60):
        log.output(time_s + 0.001, "timers", ticks[time_s])
    # Progress is late after a restart of the replicas, but no input of the service has waited.
    log.add(200, FrameKind.PROGRESS, progress_body(7), cause=ticks[100], source_id=service_id("idle"))
    switch = SwitchRecord(
        seen=1, version=2, continues=1, kind=SwitchKind.PROMOTION, method=SwitchMethod.TRANSFER
    )
    for time_s, record in ((400, switch), (420, Converted(request=8, epoch=2, version=2, start=8, digest=0))):
        log.add(time_s, FrameKind.CLUSTER_VERSION, encode(record), source_id=service_id("switching"))
    serve(log, "switching", range(401, 420), 0.01, free_s=420)
    assert judge(log) == []


def test_a_stall_begins_with_the_input_and_not_with_the_silence(judge):
    log = TimedLog("ledger", "other")
    log.ticks(0, 200)
    log.call(1, "ledger")
    waiting = log.call(100, "ledger", 42)
    log.call(150, "ledger", 6)
    log.call(160, "ledger", 4.9)
    serve(log, "other", range(200), 0.001)
    (verdict,) = judge(log)
    assert periods([verdict]) == [("stuck", "ledger", (100, 142), (150, 156))]
    expect(verdict.text, numbers=True)
    assert verdict.periods[0].position == waiting.at
    expect(verdict.advice)


def test_the_advised_trace_shows_both_ends_of_a_long_wait(judge, tmp_path, capsys):
    log = TimedLog("ledger")
    log.ticks(0, 100)
    first = log.message(10)
    late = log.output(50, "ledger", first)
    serve(log, "ledger", range(20, 40), 1, free_s=50)
    verdicts = judge(log)
    assert [one.kind for one in verdicts] == ["stuck", "lagging"]
    for one in verdicts:
        (command,) = re.findall(r"`sequencer (trace .*?)`", one.advice)
        assert run([*command.split(), f"--log={tmp_path}"]) == 0
        assert {str(first.at), str(late.at)} <= set(re.findall(r"\d+", capsys.readouterr().out))


@pytest.mark.parametrize("end", ["election", "promotion"])
def test_a_window_ends_a_stall_but_does_not_hide_it(judge, end):
    log = TimedLog("ledger")
    log.ticks(0, 100)
    log.call(10, "ledger", 62)
    if end == "election":
        log.election(70)
    else:
        log.add(70, FrameKind.PROMOTE, promote_body(version=2, at=0), source_id=service_id("ledger"), epoch=2)
    assert periods(judge(log)) == [("stuck", "ledger", (10, 70))]


def test_a_service_that_reports_progress_is_not_stuck(judge):
    log = TimedLog("ledger")
    ticks = log.ticks(0, 30)
    log.call(10, "ledger", 12)
    for time_s in (14, 18):
        log.add(
            time_s,
            FrameKind.PROGRESS,
            progress_body(7),
            cause=ticks[time_s // 2],
            source_id=service_id("ledger"),
        )
    assert judge(log) == []


def test_a_pause_of_the_whole_log_is_not_blamed_on_a_service(judge):
    log = TimedLog("ledger")
    log.ticks(0, 10)
    log.ticks(30, 40)
    log.call(9.5, "ledger", 21)
    assert judge(log) == []


def test_an_overloaded_service_has_a_growing_backlog_and_then_lags(judge):
    log = TimedLog("ledger")
    log.ticks(0, 300)
    # For 100 s, each second brings 1.1 s of work. The wait reaches 2 s after 20 s, and 10 s at the end.
    serve(log, "ledger", [100 + one / 10 for one in range(1000)], 0.11)
    lagging, growing = judge(log)
    assert periods([lagging]) == [("lagging", "ledger", (121, 210))]
    expect(lagging.text, numbers=True)
    assert (growing.kind, growing.is_critical) == ("growing_backlog", False)
    assert ns(100) <= growing.periods[0].from_ns < ns(101) < ns(195) < growing.periods[0].until_ns <= ns(200)


def test_a_burst_that_drains_is_no_growing_backlog(judge):
    log = TimedLog("ledger")
    log.ticks(0, 100)
    serve(log, "ledger", [10 + one / 100 for one in range(600)], 0.1)
    assert [one.kind for one in judge(log)] == ["lagging"]


def test_a_wait_across_windows_is_not_stated_as_its_part(judge):
    log = TimedLog("ledger")
    log.ticks(0, 600)
    for time_s in (200, 350, 500):
        log.election(time_s)
    # The service returns at 510, and catches up: each input has waited less than the one before.
    serve(log, "ledger", range(10, 500), 0.1, free_s=510)
    verdicts = judge(log)
    assert [one.kind for one in verdicts] == ["stuck", "lagging"]
    for one in verdicts:
        expect(one.text, numbers=True)


@pytest.mark.parametrize(
    ("wait_s", "expected"),
    [
        (lambda time_s: 0.2 + time_s / 100, ["growing_backlog"]),
        (lambda time_s: 0.2 + time_s / 1000, []),
        (lambda time_s: 0.2 if time_s < 50 else 1.5, []),
        (lambda time_s: 0.2 + max(0, time_s - 85) / 10, []),
        (lambda time_s: 0.2 + time_s / 100 + (time_s == 3) * 0.9, ["growing_backlog"]),
    ],
    ids=["steady", "too little", "one step", "too short", "an outlier"],
)
def test_a_growing_backlog_needs_a_steady_rise_with_an_effect_and_a_duration(judge, wait_s, expected):
    log = TimedLog("ledger")
    for time_s in range(100):
        log.call(time_s, "ledger", wait_s(time_s))
    assert [one.kind for one in judge(log)] == expected


def test_no_trend_crosses_an_election(judge):
    log = TimedLog("ledger")
    for time_s in range(100):
        log.call(time_s, "ledger", 0.2 + time_s / 100)
    for time_s in (25, 50, 75):
        log.election(time_s)
    assert judge(log) == []


@pytest.mark.parametrize("has_ticks", [True, False])
def test_a_jump_of_the_clock_needs_ticks_that_were_due(judge, has_ticks):
    log = TimedLog("ledger")
    serve(log, "ledger", range(10), 0.001)
    if has_ticks:
        log.ticks(0, 10)
    log.election(3610)
    assert periods(judge(log)) == ([("clock_off", "", (10, 3610))] if has_ticks else [])


def test_an_input_before_the_range_waits_only_from_its_start(tmp_path):
    log = TimedLog("ledger")
    ticks = log.ticks(0, 100)
    log.call(10, "ledger", 80)
    found = analyze_log(RecordedLog(log.write(tmp_path)), begin=ticks[50].at)
    assert periods(found.verdicts) == [("stuck", f"service {service_id('ledger')}", (50, 90))]
    assert (found.services[0].total.measured, found.chains) == (0, [])
    expect(*found.notes, numbers=True)
