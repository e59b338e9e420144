"""Figures, chains, events and the command of an analysis.

Logs with planned times go in, through files, stores and the native scan; one comes from the stepped cluster. No browser
runs: tests/process/analysis opens the page.
"""

import json
import math
import random
import re

import msgspec
import pytest
from sequencer._native import LogWriter, encode_frame, encode_new_term, encode_record
from sequencer._records._bodies import promote_body, rollback_body
from sequencer._records._switch_records import (
    Converted,
    SwitchKind,
    SwitchMethod,
    SwitchRecord,
    Void,
    VoidReason,
    encode,
)
from sequencer.analysis import analyze_log, render_report
from sequencer.backup import LogArchive, restore_cluster
from sequencer.cli.app import run
from sequencer.object_store import ObjectStore
from sequencer.replay import RecordedLog
from sequencer.state_machine import message
from sequencer.types import FrameKind, service_id
from support.expected import expect
from support.logs import files
from support.logs.timed import CLUSTER, TimedLog, ns

RESTORED = "0e0f1c4b-7ff5-4b2c-a2a2-0a51ad1d2b4e"


@message(schema=1)
class Order(msgspec.Struct, frozen=True):
    note: str


@pytest.fixture(autouse=True)
def _in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def analyze(tmp_path):
    return lambda log, **options: analyze_log(RecordedLog(log.write(tmp_path)), **options)


def printed(capsys, *words):
    assert run(["analyze", *words, "-ojson"]) == 0, capsys.readouterr().err
    return json.loads(capsys.readouterr().out)


def notes_in(page, element):
    """Return the explanations in one element of a report."""
    return re.findall('<p class="dim">(.*?)</p>', re.search(f"(?s)<{element}>.*</{element}>", page)[0])


def test_figures_equal_those_of_a_plain_computation(analyze):
    rng, log = random.Random(1), TimedLog("ledger", "idle")  # noqa: S311
    calls = [(round(rng.uniform(0, 600), 6), round(rng.lognormvariate(-6, 1), 6)) for _ in range(5000)]
    for time_s, after_s in calls:
        log.call(time_s, "ledger", after_s)
    log.message(1, b"seqgw", schema=0)
    found = analyze(log)
    ledger, idle = found.services
    assert (found.frames, found.bin_ns, found.total.messages, found.total.outputs) == (
        10_004,
        4 * 10**9,
        5000,
        5000,
    )
    assert (idle.name, idle.total.outputs, idle.last_output_ns) == ("idle", 0, None)
    assert [(one.name, one.count) for one in found.schemas] == [("schema 1", 5000), ("schema 2", 5000)]

    def check(figures, waits, error):
        waits = sorted(round(one * 1e9) for one in waits)
        assert (figures.outputs, figures.measured, figures.max_ns) == (len(waits), len(waits), waits[-1])
        for share, value in ((0.5, figures.p50_ns), (0.99, figures.p99_ns), (0.999, figures.p999_ns)):
            assert 1 <= value / waits[math.ceil(share * len(waits)) - 1] <= 1 + error

    check(ledger.total, [after_s for _, after_s in calls], 0.01)
    for number in range(150):
        check(
            ledger.timeline[number],
            [after_s for time_s, after_s in calls if (time_s + after_s) // 4 == number],
            0.07,
        )
        assert found.timeline[number].messages == sum(time_s // 4 == number for time_s, _ in calls)


def test_chains_name_each_hop_and_one_incident_counts_once(analyze):
    log = TimedLog("shop", "ledger")
    log.session(0, "web")
    for number in range(200):
        order = log.message(10 + number / 100, msgspec.msgpack.encode(Order(f"order {number}")))
        sold = log.output(13 + number / 1000, "shop", order)
        log.output(13.5 + number / 1000, "ledger", sold)
    log.call(100, "ledger", 0.25)
    # Causes that a client has invented: within a frame, and in the future.
    log.message(200, cause=80)
    log.message(200, cause=2**40)
    first, second = analyze(log, types=[Order]).chains
    assert [(hop.source, hop.kind, hop.after_cause_ns, hop.content) for hop in first.hops] == [
        ("web", "message", 0, "Order(note='order 0')"),
        ("shop", "output", 3 * 10**9, "schema 2, 1 B"),
        ("ledger", "output", 5 * 10**8, "schema 2, 1 B"),
    ]
    assert (first.total_ns, second.total_ns, first.has_earlier_causes) == (35 * 10**8, 25 * 10**7, False)
    assert second.hops[0].content == "Order, 1 B"


def test_an_endless_exchange_gives_bounded_chains(analyze):
    log = TimedLog("ping", "pong")
    frame = log.message(0)
    for number in range(1, 1000):
        frame = log.output(number / 100, ("ping", "pong")[number % 2], frame)
    chains = analyze(log).chains
    assert [(len(one.hops), one.total_ns) for one in chains] == [(13, 12 * 10**7)] * 10
    assert chains[-1].has_earlier_causes


def test_a_cause_far_back_in_the_log_keeps_its_time(tmp_path):
    log = TimedLog("ledger")
    waiting = log.message(1, msgspec.msgpack.encode(Order("old")))
    data = bytearray(log.encode())
    for number in range(300_000):
        data += encode_frame(FrameKind.TICK, b"", at=len(data), term=1, timestamp_ns=ns(1) + number * 100_000)
    header = {"source_id": service_id("ledger"), "cause": waiting.at, "timestamp_ns": ns(31)}
    data += encode_frame(FrameKind.OUTPUT, b"", at=len(data), term=1, **header)
    writer = LogWriter(tmp_path / "log", CLUSTER, 0, 0)
    writer.append(bytes(data))
    writer.finish()
    found = analyze_log(RecordedLog(tmp_path), types=[Order])
    assert 0.999 * 30e9 <= found.services[0].total.max_ns <= 30e9
    assert [(one.total_ns, one.hops[0].content) for one in found.chains] == [
        (30 * 10**9, "Order(note='old')")
    ]


def test_a_trim_behind_the_scan_costs_only_the_chains(tmp_path):
    log = TimedLog("ledger")
    log.call(1, "ledger")
    (segment,) = log.write(tmp_path).rglob("*.segment")
    found = analyze_log(
        RecordedLog(tmp_path), until=len(log.encode()), on_progress=lambda _: segment.unlink()
    )
    assert (found.total.outputs, found.chains) == (1, [])
    expect(found.notes[0])


def test_events_are_those_that_took_effect(analyze):
    log, ledger = TimedLog("ledger"), service_id("ledger")

    def switch(time_s, kind, version, *then):
        record = SwitchRecord(
            seen=1, version=version, continues=1, kind=kind, method=SwitchMethod.TRANSFER, image="l:2"
        )
        for one in (record, *then):
            log.add(time_s, FrameKind.CLUSTER_VERSION, encode(one), source_id=ledger)

    for time_s, version in ((1, 1), (2, 3), (3, 3)):
        log.add(time_s, FrameKind.CLUSTER_VERSION, epoch=version)
    log.add(4, FrameKind.PROMOTE, promote_body(version=9, at=2**30), source_id=ledger, epoch=2)
    log.add(5, FrameKind.CANCEL, source_id=ledger, epoch=2)
    log.add(6, FrameKind.PROMOTE, promote_body(version=2, at=0), source_id=ledger, epoch=3)
    log.add(7, FrameKind.ROLLBACK, rollback_body(at=0), source_id=ledger, epoch=4)
    switch(8, SwitchKind.PROMOTION, 3, Void(request=8, reason=VoidReason.DEADLINE))
    switch(9, SwitchKind.PROMOTION, 4, Converted(request=8, epoch=6, version=4, start=8, digest=0))
    switch(10, SwitchKind.ROLLBACK, 1, Converted(request=8, epoch=7, version=1, start=8, digest=0))
    log.election(11)
    found = analyze(log)
    assert [((one.time_ns - ns(0)) // 10**9, one.kind) for one in found.events] == [
        (0, "election"),
        (2, "upgrade"),
        (6, "promotion"),
        (7, "rollback"),
        (8, "void"),
        (9, "promotion"),
        (10, "rollback"),
        (11, "election"),
    ]
    expect("\n".join(one.text for one in found.events), numbers=True)
    assert found.event_counts == {"election": 2, "upgrade": 1, "promotion": 2, "rollback": 2, "void": 1}
    letters = re.findall(r">([A-Z]+)</text></g>", render_report(found))
    assert letters == ["E", "U", "P", "B", "V", "P", "B", "E"]


@pytest.mark.parametrize("has_record", [True, False])
def test_a_restore_is_marked_once_and_is_neither_a_stall_nor_a_jump(tmp_path, capsys, has_record):
    log = TimedLog("ledger")
    log.ticks(0, 10)
    waiting, store = log.message(10), ObjectStore(str(tmp_path / "store"))
    old = log.encode()
    LogArchive(store, cluster=CLUSTER).save(old, 0, 0)
    start = restore_cluster([store], cluster=RESTORED).origin.start
    new = encode_new_term(at=start, term=2, previous_term=1, leader=1, timestamp_ns=ns(9000))
    frames = [(FrameKind.OUTPUT, b"", {"source_id": service_id("ledger"), "cause": waiting.at})]
    if has_record:
        kind, _, body = encode_record(
            "restored", position=len(old), start=start, mode="copy", ancestor=CLUSTER
        )
        frames.insert(0, (kind, body, {}))
    for kind, body, header in frames:
        new += encode_frame(kind, body, at=start + len(new), term=2, timestamp_ns=ns(9001), **header)
    writer = LogWriter(tmp_path / "log", RESTORED, start, 1)
    writer.append(new)
    writer.finish()

    whole = printed(capsys, "--log=.", "--store=store")
    assert (whole["start"], whole["verdicts"], whole["notes"]) == (0, [], [])
    assert whole["event_counts"] == {"election": 2, "restore": 1}
    assert [hop["position"] for hop in whole["chains"][0]["hops"]] == [waiting.at, start + len(new) - 48]
    stored = printed(capsys, "--stored", "--store=store", f"--cluster={CLUSTER}")
    assert (stored["end"], stored["total"]) == (len(old), {"messages": 1, "outputs": 0})
    # Without the store, only the default range may begin later.
    part = printed(capsys, "--log=.")
    assert part["start"] == start
    assert str(start) in part["notes"][0]
    expect(part["notes"][0])
    for option in ("--from=0", f"--to={len(old)}"):
        assert run(["analyze", "--log=.", option]) != 0
        expect(capsys.readouterr().err)


def test_a_timer_behind_a_late_output_is_not_blamed_for_its_wait(analyze):
    log = TimedLog("book", "clock")
    log.ticks(0, 100)
    first, _ = (log.output(60 + one, "book", log.message(10 + 5 * one)) for one in range(2))
    log.output(60.5, "clock", first)
    found = analyze(log)
    assert [one.slowest.position for one in found.chains] == [first.at]
    (summary,) = re.findall("<summary>(.*?)</summary>", render_report(found))
    expect(re.sub("<.*?>", "", summary), numbers=True)


def test_damage_is_an_error_whose_advice_works(tmp_path, capsys):
    writer = files.LogWriter(tmp_path / "log")
    writer.new_term(1)
    places = [writer.message(number, b"x" * 1000) for number in range(40)]
    writer.write()
    writer.flip(places[30] + 60)
    assert run(["analyze", "--log=."]) != 0
    assert f"--to {places[30]}" in capsys.readouterr().err
    assert not (tmp_path / "report.html").exists()
    assert printed(capsys, "--log=.", f"--to={places[30]}")["total"]["messages"] == 30


def test_an_empty_range_gives_an_empty_report(tmp_path, capsys):
    TimedLog().write(tmp_path)
    assert run(["analyze", "--log=.", "--to=0"]) == 0
    expect(capsys.readouterr().out)
    expect(*notes_in((tmp_path / "report.html").read_text(), "header"), numbers=True)
    assert printed(capsys, "--log=.", "--to=0")["frames"] == 0
    assert printed(capsys, "--log=.")["frames"] == 1


def test_a_service_whose_causes_lie_before_the_range_has_its_row(tmp_path, capsys):
    log = TimedLog("ledger")
    late = log.output(2, "ledger", log.message(1))
    log.write(tmp_path)
    assert run(["analyze", "--log=.", f"--from={late.at}"]) == 0
    assert ["1", "-", "-", "-"] in [line.split()[-4:] for line in capsys.readouterr().out.splitlines()]


def test_without_a_cluster_the_error_names_the_ways_to_one(capsys):
    assert run(["analyze"]) != 0
    error = capsys.readouterr().err
    assert "--node" in error and "node-1" not in error


def test_only_a_report_is_replaced(tmp_path, capsys):
    TimedLog().write(tmp_path)
    (tmp_path / "index.html").write_text("<!doctype html>mine")
    for name in ("index.html", "log", "missing/report.html"):
        assert run(["analyze", name, "--log=."]) != 0
        expect(capsys.readouterr().err)
    assert (tmp_path / "index.html").read_text() == "<!doctype html>mine"
    assert [run(["analyze", "--log=."]) for _ in range(2)] == [0, 0]
    assert sorted(one.name for one in tmp_path.iterdir()) == ["index.html", "log", "report.html"]


def test_payloads_can_be_left_out_and_names_do_not_control_the_terminal(tmp_path, capsys):
    name = "a\x1b[2J\nb"
    log = TimedLog(name)
    log.ticks(0, 20)
    log.output(10, name, log.message(1, msgspec.msgpack.encode(Order("secret"))))
    log.write(tmp_path)
    for option, is_shown in (("--payloads", True), ("--no-payloads", False)):
        assert run(["analyze", "--log=.", f"--types={__name__}:Order", option]) == 0
        assert ("secret" in (tmp_path / "report.html").read_text()) == is_shown
        out = capsys.readouterr().out
        expect("\n".join(one for one in out.splitlines() if "a\\u001b[2J\\nb" in one), numbers=True)
        assert "\x1b" not in out


def test_a_year_with_thousands_of_services_and_schemas_gives_a_bounded_report(analyze):
    names = [f"{number:'>64}" for number in range(4200)]
    log = TimedLog(*names)
    log.ticks(0, 20)
    order = log.message(1, msgspec.msgpack.encode(Order("<" * 100_000)))
    for number, name in enumerate(names):
        log.output(20, name, order, schema=number + 1)
    for day in range(1, 366):
        log.election(day * 86_400)
        for name in names[:20]:
            log.call(day * 86_400 + 1, name, day % 7 / 100)
    found = analyze(log, types=[Order])
    assert (len(found.services), len(found.schemas), len(found.events)) == (4096, 20, 100)
    expect(*found.notes, numbers=True)
    assert 128 <= len(found.timeline) <= 256
    page = render_report(found)
    assert len(page.encode()) < 1 << 20
    for total in ("4,097", "366"):
        expect(*(one for one in notes_in(page, "main") if total in one), numbers=True)


def test_the_last_timestamp_is_a_date(analyze):
    log = TimedLog("ledger")
    log.ticks(0, 2)
    log.call(1, "ledger", (2**64 - ns(2)) // 10**9)
    assert "2554-07-21" in render_report(analyze(log))
