"""The end of a log in an analysis. Logs with planned times go in, through the native scan. No node runs."""

import re

import pytest
from sequencer._native import encode_record
from sequencer._records._bodies import progress_body
from sequencer.analysis import analyze_log, render_report
from sequencer.replay import RecordedLog
from sequencer.types import FrameKind, service_id
from support.expected import expect
from support.logs.timed import TimedLog, ns


@pytest.fixture
def analyze(tmp_path):
    return lambda log: analyze_log(RecordedLog(log.write(tmp_path)))


def answering(times_s=range(20)):
    log = TimedLog("ledger")
    for time_s in times_s:
        log.call(time_s, "ledger")
    return log


def report_progress(log, time_s, applied):
    log.add(time_s, FrameKind.PROGRESS, progress_body(7), cause=applied, source_id=service_id("ledger"))


def test_inputs_that_lack_their_usual_answer_are_named_without_a_verdict(analyze):
    log = answering()
    log.ticks(0, 100)
    # The service never answers this schema, and the silence before its next input is no wait.
    log.message(30, schema=9)
    oldest, *_ = (log.message(time_s) for time_s in (60, 70, 99))
    report_progress(log, 61, oldest)
    found = analyze(log)
    (missed,) = found.unanswered
    assert (found.verdicts, missed.schemas, missed.position) == ([], {"schema 1": 3}, oldest.at)
    expect(missed.text, numbers=True)
    page = render_report(found)
    assert missed.text in page
    assert "verdict fine" not in page


@pytest.mark.parametrize("case", ["idle", "recent", "few", "picky", "progress", "later output", "deleted"])
def test_silence_alone_names_nothing(analyze, case):
    log = answering(range(9 if case == "few" else 20))
    ticks = log.ticks(0, 100)
    if case != "idle":
        log.message(96 if case == "recent" else 60)
    if case == "picky":
        log.message(1.5)
    elif case == "progress":
        report_progress(log, 70, ticks[69])
    elif case == "later output":
        log.output(70, "ledger", ticks[69])
    elif case == "deleted":
        settings = {"version": 1, "hold_bytes_max": 0, "tick_ns": 0, "agree": 1, "name": "ledger"}
        kind, _, body = encode_record("service_deleted", **settings)
        log.add(70, kind, body, source_id=service_id("ledger"))
    assert analyze(log).unanswered == []


def test_the_oldest_input_is_known_after_the_scan_has_forgotten_its_frame(analyze):
    log = answering()
    oldest = log.message(20)
    for _ in range(2**18):
        log.add(30, FrameKind.TICK)
    (missed,) = analyze(log).unanswered
    assert (missed.position, missed.time_ns) == (oldest.at, ns(20))


def test_a_log_without_outputs_is_not_called_fine(analyze):
    log = TimedLog("ledger")
    log.message(1)
    log.ticks(0, 100)
    page = render_report(analyze(log))
    assert "verdict fine" not in page
    expect(*re.findall('<div class="verdict"><p><b>.*?</b>(.*?)</p>', page))
