"""Start, timers, calls, digests and error texts of state machines, on logs in memory."""

import io
import itertools
import json
import logging
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import assert_type

import msgspec
import pytest
from ledger import DAILY_LIMIT, NEW_YORK, Balance, Booked, GetBalance, Ledger, Refused, Transfer
from sequencer import Request
from sequencer.cli.app import run
from sequencer.errors import NoAnswerError
from sequencer.node.logs import JsonFormatter, LineFormatter
from sequencer.service.machine_loader import client_schemas_of
from sequencer.state_machine import Context, Kernel, PoisonError, StateMachine, handles, on_start, on_timer
from sequencer.state_machine.log_time import to_ns
from sequencer.testing import MemoryLog, ReplayMismatchError
from sequencer.types import FrameKind
from support.expected import expect_error
from support.logs.builder import LogBuilder

OUTSIDE = itertools.count()
PING = GetBalance("ann")


class Plain(StateMachine, name="one"):
    starts: int = 0


class Starting(Plain, name="one"):
    @on_start
    def start(self, ctx: Context) -> None:
        self.starts += 1


class Drifting(StateMachine):
    seen: dict[str, int]

    def __init__(self) -> None:
        self.seen = {}

    @handles(GetBalance)
    def note(self, ping: GetBalance, ctx: Context) -> None:
        self.seen[ping.account] = next(OUTSIDE)


@pytest.mark.parametrize("first", [Plain, Starting])
def test_on_start_runs_once_across_restarts_and_versions(first: type[StateMachine]) -> None:
    log = MemoryLog()
    service = log.start(first)
    for _ in range(2):
        service.snapshot()
        service.restart()
        service = log.upgrade(service, Starting)
        log.advance(1)
        assert service.machine(Starting).starts == 1
    log.check()


@pytest.mark.parametrize(("month", "day", "hours"), [(3, 8, 23), (6, 1, 24), (11, 1, 25)])
def test_midnight_follows_daylight_saving_time(month: int, day: int, hours: int) -> None:
    log = MemoryLog(start_ns=to_ns(datetime(2026, month, day, tzinfo=NEW_YORK)))
    service = log.start(Ledger)
    log.publish(Transfer(Request("a"), "ann", "bob", DAILY_LIMIT))
    log.advance(hours * 3600, ns=-1)
    with pytest.raises(NoAnswerError, match=r"ledger.*Transfer.*Booked"):
        log.call(service, Transfer(Request("b"), "ann", "bob", 1), Booked)
    log.advance(ns=1)
    answer = log.call(service, Transfer(Request("c"), "ann", "bob", 1), Booked | Refused)
    assert assert_type(answer, Booked | Refused) == Booked("c", "ann", 8999)
    log.check()


def test_a_due_time_needs_a_time_zone() -> None:
    class Naive(StateMachine):
        @on_start
        @on_timer("again")
        def again(self, ctx: Context) -> None:
            assert ctx.time.tzinfo is UTC
            ctx.schedule("again", at=ctx.time.replace(tzinfo=None))

    with expect_error(PoisonError):
        MemoryLog().start(Naive)


def test_a_mismatch_names_the_attribute_and_both_values() -> None:
    log = MemoryLog()
    service = log.start(Drifting)
    log.publish(PING)
    first = service.machine(Drifting).seen["ann"]
    with pytest.raises(ReplayMismatchError, match=rf"Drifting.seen\['ann'\]\D+{first + 2}\D+{first}\b"):
        log.check()


def test_a_mismatch_shows_both_outputs() -> None:
    class Guessing(StateMachine):
        @handles(GetBalance)
        def guess(self, ping: GetBalance, ctx: Context) -> None:
            ctx.emit(Balance(next(OUTSIDE)))

        @handles(Balance)
        def hear(self, own: Balance, ctx: Context) -> None:
            pass

    assert client_schemas_of([Guessing]) == [104], "its own output is no message of clients"
    log = MemoryLog()
    log.start(Guessing)
    with pytest.raises(ReplayMismatchError, match=r"Balance\(cents=\d+\).*Balance\(cents=\d+\)"):
        log.publish(PING)


def test_a_breakpoint_stops_once_per_message(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    class Stopping(StateMachine):
        @handles(GetBalance)
        def stop(self, ping: GetBalance, ctx: Context) -> None:
            breakpoint()

    import pdb

    typed = io.StringIO("p ping\nc\n" * 9)
    monkeypatch.setattr(
        sys, "breakpointhook", pdb.Pdb(stdin=typed, stdout=sys.stdout, nosigint=True).set_trace
    )
    log = MemoryLog()
    log.start(Stopping)
    log.publish(PING)
    log.check()
    assert capsys.readouterr().out.count(repr(PING)) == 1


@pytest.mark.parametrize(("machine", "differs"), [(Drifting, True), (Ledger, False)])
def test_states_are_compared_each_minute_under_light_load(machine: type[StateMachine], differs: bool) -> None:
    log, digests = LogBuilder(), 0
    log.registration(7, "light")
    one, other = (Kernel([machine], service=7, version=1, progress_bytes=16 << 20) for _ in range(2))
    for second in range(62):
        log.add(FrameKind.MESSAGE, msgspec.msgpack.encode(PING), schema=(104, 1), after_us=1_000_000)
        at, frames = log.take()
        for kernel in (one, other):
            kernel.apply_frames(frames, at)
        if second == 5:
            other = other.copy()
        if (found := one.progress()) is not None:
            digests += 1
            log.add(
                FrameKind.PROGRESS, found.digest.to_bytes(8, "little"), source=7, epoch=1, cause=found.applied
            )
    assert (digests, other.divergence is not None) == (2, differs)


def test_tracebacks_suit_their_reader() -> None:
    with pytest.raises(KeyError) as raised:
        raise KeyError("cy") from OSError("first")
    record = logging.makeLogRecord({"levelname": "ERROR", "exc_info": (KeyError, raised.value, raised.tb)})
    assert "\n" not in LineFormatter({}).format(record)
    assert LineFormatter({}, is_terminal=True).format(record).endswith("\n  KeyError: 'cy'")
    found = json.loads(JsonFormatter({}).format(record))["exception"]
    assert (found["type"], found["frames"][0]["file"], found["cause"]["message"]) == (
        "KeyError",
        __file__,
        "first",
    )


def test_a_new_project_passes_its_tests_and_is_not_overwritten(tmp_path: Path) -> None:
    project = tmp_path / "Order-Book"
    assert run(["new", str(project)]) == 0
    for words in (["pytest", "-q"], ["sequencer.cli", "lint", "order_book:OrderBook"]):
        subprocess.run([sys.executable, "-m", *words], cwd=project, check=True)
    assert run(["new", str(project)]) == 1


@pytest.mark.parametrize("name", ["queue", "2fast", "transfer", "context", "class", "none", "a b"])
def test_a_name_that_would_break_the_project_is_refused(tmp_path: Path, name: str) -> None:
    assert run(["new", str(tmp_path / name)]) == 1
    assert not any(tmp_path.iterdir())
