"""A replica stops at a handler that does not return, and that decision changes no output.

Real: the core, replicas and the command line, on a stepped cluster. The handlers call the watch where its signal would
arrive, so no time passes. tests/process/service/test_endless_handler.py has the signal.
"""

import select
import sys
from dataclasses import replace

import msgspec
import pytest
from sequencer.service import Mode
from sequencer.service._handler_watch import LIMIT_S, TICK_S
from sequencer.state_machine import Context, Reject, answers, handles, schema_of, validates
from support.machines.bank import SERVICE, Balance, Deposit
from support.machines.switching_bank import FeeTill, FreeTill, GetBalance
from support.stepped.cluster import SteppedCluster
from support.stepped.desk import open_desk

ODD = 13
WATCHED = []


def spend(seconds):
    for _ in range(round(seconds / TICK_S)):
        WATCHED[-1].watch.tick(sys._getframe())


def forever():
    """Stand for an endless loop; the bound only lets a test fail."""
    spend(1000 * LIMIT_S)


def plain(_ctx):
    forever()


def catches(ctx):
    try:
        forever()
    except BaseException:  # noqa: BLE001  # as a careless handler does
        ctx.emit(Balance(-1))


def retries(_ctx):
    for _ in range(100):
        try:  # noqa: SIM105
            forever()
        except BaseException:  # noqa: BLE001, S110  # as above
            pass
    WATCHED.clear()


def till(at_odd):
    class OddTill(FeeTill, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit: Deposit, ctx: Context) -> None:
            super().deposit(deposit, ctx)
            if deposit.cents == ODD:
                at_odd(ctx)

    return OddTill


class RejectingTill(FeeTill, name="Till"):
    @validates(Deposit)
    def check(self, deposit: Deposit, _moment) -> None:
        try:
            if deposit.cents == ODD:
                forever()
        except BaseException:  # noqa: BLE001  # as above
            raise Reject(Balance(-1)) from None


@pytest.fixture
def desk(tmp_path, monkeypatch, capsys):
    with open_desk(tmp_path, monkeypatch, capsys) as found:
        yield found
    WATCHED.clear()


def promote(desk, machine):
    desk.start(FreeTill, 1, 1)
    desk.deposit(100)
    WATCHED.append(host := desk.start(machine, 2, 2))
    desk.run("force-promote till --version 2")
    return host


def hang(desk, machine):
    """Send a deposit at which version 2 hangs, between two others; return the steps that the status advises."""
    host = promote(desk, machine)
    desk.programs[2].is_paused = True
    desk.bank.deposit(10)
    position = desk.bank.deposit(ODD)
    desk.programs[2].is_paused = False
    desk.deposit(20)
    assert (host.mode, desk.bank.balances()) == (Mode.STOPPED, [100, 109]) and WATCHED
    problem = desk.service.health().problem
    assert (problem.code, problem.facts["position"]) == ("service_halted", position)
    status = desk.service.status()
    code = "input_failed" if status.is_strict else "handler_hangs"
    assert [one.halt.code for one in status.connected if one.is_active] == [code]
    return {one.command: one for one in problem.steps}


@pytest.mark.parametrize("machine", [till(plain), till(catches), till(retries), RejectingTill])
def test_a_rollback_answers_the_message_whatever_the_handler_catches(desk, machine):
    desk.follow(hang(desk, machine)["service rollback"])
    desk.deposit(1)
    assert desk.bank.balances() == [100, 109, 122, 142, 143]


@pytest.mark.parametrize("body", [plain, retries])
def test_an_endless_query_fails_and_the_service_goes_on(desk, body):
    class CuriousTill(FeeTill, name="Till"):
        @answers(GetBalance)
        def balance(self, _query, _moment):
            self.cents = 0
            body(None)
            return Balance(-1)

    host = promote(desk, CuriousTill)
    schema = schema_of(GetBalance, "").schema_id
    query = msgspec.msgpack.encode(GetBalance())
    desk.bank.requester.client.query_service(SERVICE, query, timeout_s=3, schema_id=schema, schema_version=1)
    desk.bank.requester.next_event("query_answered", "query_refused", "query_timed_out")
    assert (host.queries.outcomes["query_failed"], desk.deposit(10)) == (1, 109)


def test_corrected_code_answers_the_message(desk):
    steps = hang(desk, till(plain))
    assert "--version 3" in steps["service canary start"].words
    desk.start(FeeTill, 3, 3)
    desk.follow(steps["service promote"])
    desk.deposit(1)
    assert desk.bank.balances() == [100, 109, 121, 140, 140]


def test_a_skip_ends_the_halt_and_the_handler_never_runs_again(desk):
    calls = []
    machine = till(lambda ctx: calls.append(1) or plain(ctx))
    desk.follow(hang(desk, machine)["service skip"])
    desk.stop(2)
    WATCHED.append(desk.start(machine, 2, 3))
    desk.bank.deposit(1)
    desk.cluster.run(1)
    assert (WATCHED[-1].kernel.machine(machine).cents, len(calls)) == (128, 1)


def test_a_service_that_is_not_strict_gets_no_advice_to_skip_and_stays_halted_after_one(
    tmp_path, monkeypatch, capsys
):
    calls = []
    with open_desk(tmp_path, monkeypatch, capsys, SteppedCluster(cluster_version=4)) as desk:
        steps = hang(desk, till(lambda ctx: calls.append(1) or plain(ctx)))
        assert "service skip" not in steps
        desk.service.skip(desk.service.health().problem.facts["position"])
        desk.cluster.run(1)
        assert len(calls) == 2
        desk.follow(steps["service rollback"])
        assert desk.deposit(1) == 143


def test_many_slow_calls_are_no_endless_one(desk):
    promote(desk, till(lambda _: spend(LIMIT_S - 1)))
    desk.programs[2].is_paused = True
    for _ in range(3):
        desk.bank.deposit(ODD)
    desk.programs[2].is_paused = False
    desk.cluster.run(1)
    assert desk.bank.balances() == [100, 112, 124, 136]


def test_a_handler_that_is_slower_than_the_limit_answers_in_the_end(desk):
    host = promote(desk, till(lambda _: spend(3 * LIMIT_S)))
    desk.bank.deposit(ODD)
    desk.bank.deposit(20)
    desk.cluster.run_until(lambda: host.mode is Mode.STOPPED)
    # Only the watch forks.
    host.watch._environment = replace(host.environment, forks=True)
    for _ in range(20):
        desk.cluster.run(0.2)
        for copy in host.watch._copies._running:
            assert select.select([copy.reader], [], [], 120)[0]
    assert desk.deposit(1) == 131
    assert (desk.bank.balances(), desk.service.health().state) == ([100, 112, 131, 131], "up")
