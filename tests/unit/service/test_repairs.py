"""A repair changes values and never decisions, and shows them first.

Input: a broker through wrong versions, rollbacks and halts. Checked: the state, the answers of keys, and the refusals.
The node, the replicas and `Admin` are real. `make life-repairs` has the combinations with faults.
"""

import json
import shutil
from pathlib import Path

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer._records._switch_records import Exported, ExportPlace, SwitchRecord, VoidReason
from sequencer.admin import SwitchVoidError, UnmetConditionsError
from sequencer.service._switching import _export_chain
from sequencer.state_machine import Context, Request, StateMachine, handles, invariant, migrates
from sequencer.state_machine.exports import parent_of
from sequencer.state_machine.notices import read_notice
from sequencer.verdict.service_facts import read_replicas
from support.machines.bank import Balance, Deposit
from support.machines.broker import (
    BOOKED,
    FAILING,
    HALTING,
    REBATED,
    TRADE,
    UNLUCKY,
    Account,
    Bill,
    Booked,
    Brokerage,
    Trade,
    broker,
)
from support.stepped.cluster import SteppedCluster


@pytest.fixture
def site(tmp_path):
    made = Brokerage(tmp_path, SteppedCluster())
    yield made
    made.kill()


def go_wrong(site, fault=""):
    site.release(1, broker(100))
    site.trade("ann", 10_000)
    site.release(2, broker(400, fault))


def refusal(site, **options):
    shown, switches = [], site.records(SwitchRecord)
    with pytest.raises(UnmetConditionsError) as raised:
        site.service.repair(on_progress=shown.append, **options)
    assert site.records(SwitchRecord) == switches
    return problem_of(raised.value), shown[0].report if shown else None


def repair(site, **options):
    problem, _ = refusal(site, **options)
    assert set(problem.facts["reasons"]) == {"would_lose"}, problem.text
    return site.service.repair(accept=problem.facts["lost"], **options)


def test_a_repair_shows_what_it_changes_and_keeps_the_answers_of_keys(site):
    go_wrong(site)
    first = site.answers(site.trade("ann", 2000, "once"), BOOKED)
    site.trade("bob", REBATED)
    site.send(Bill())
    site.cluster.run(1)
    site.transfer(1)
    site.trade("cy", 500)
    problem, report = refusal(site)
    assert "ann" not in problem.text
    assert [one.report.repair for one in read_replicas(site.service._routes.view())] == [None] * 4
    assert problem.steps[0].words == "service repair till --epoch 2 --version 1 --accept epoch-2"
    shown = {
        one.name: (one.count, [msgspec.structs.astuple(it) for it in one.sums]) for one in report.attributes
    }
    assert shown == {
        "Broker.accounts": (2, [("balance", "«11550»", "«12600»")]),
        "Broker.fees": (1, [("", "«1600»", "«550»")]),
    }
    assert {one.name: one.count for one in report.outputs} == {"Booked": 2, "Rebate": 1, "Charged": 2}
    lines = [json.loads(line) for line in Path(report.file).read_text().splitlines()]
    assert [
        (one["logged"]["fee"], one["computed"]["fee"]) for one in lines if one["message"] == "Booked"
    ] == [(400, 100)] * 2

    assert site.service.repair(accept=["epoch-2"]).switch.is_answering
    right = [("ann", Account(11_700, 2)), ("bob", Account(900, 1)), ("cy", Account(400, 1))]
    assert msgspec.structs.astuple(site.audit()) == (right, 550)
    for number in (10, 11):
        site.restart(number, loses_disk=number == 10)
    (reply,) = site.answers(site.trade("ann", 2000, "once"), 0)
    assert [read_notice(0, 0, reply).answer[2]] == first
    assert site.audit().accounts == right
    assert site.service.repair().switch is None
    assert [one.kind for one in site.service.history()] == ["promotion", "rollback", "repair"]


def test_a_field_that_the_code_ignores_needs_a_consent_of_its_own(site):
    go_wrong(site)
    trade = msgspec.to_builtins(Trade(Request("tipped"), "ann", 1000)) | {"tip": 5000}
    site.answers(site.publish(msgspec.msgpack.encode(trade), TRADE), BOOKED)
    site.transfer(1)
    assert refusal(site, accept=["epoch-2"])[0].facts["lost"] == ["epoch-2", "Trade"]
    assert site.service.repair(accept=["epoch-2", "Trade"]).switch.is_answering


def test_the_replicas_that_have_registered_a_service_can_repair_its_first_epoch(site):
    site.release(1, broker(100))
    site.answers(site.trade("ann", 1000), BOOKED)
    assert site.service.repair(epoch=1).switch is None


@pytest.mark.parametrize("version", [1, 3])
def test_previous_or_corrected_code_takes_over_from_a_version_that_has_halted(site, version):
    go_wrong(site, "halts")
    site.trade("ann", FAILING)
    site.trade("ann", HALTING)
    if version == 3:
        site.start_version(broker(100), 3, standby=True)
    site.cluster.run_until(lambda: site.service.health().state == "halted")
    assert repair(site, version=version).switch.version == version
    assert site.audit().accounts == [("ann", Account(10_000 + FAILING + HALTING - 300, 3))]


def test_a_version_whose_replicas_are_gone_is_left_only_with_a_consent(site):
    go_wrong(site)
    site.answers(site.trade("ann", 1000), BOOKED)
    site.kill(20, 21)
    waiting = site.trade("ann", 1000)
    assert refusal(site, version=1)[0].facts["lost"] == ["epoch-2", "uncompared"]
    repair(site, version=1)
    assert msgspec.msgpack.decode(site.answers(waiting, BOOKED)[0], type=Booked).balance == 11_700


@pytest.mark.parametrize("cancels", [True, False])
def test_a_repair_whose_replicas_hang_is_cancelled_or_ends_by_itself(site, cancels):
    go_wrong(site)
    site.trade("ann", 1000)

    def before_request(_method, path):
        if path.endswith("/switch"):
            site.pause(10, 11)

    site.cluster.before_request = before_request
    switch = site.service.repair(version=1, accept=["epoch-2"], wait_s=0).switch
    if cancels:
        site.service.cancel()
    void = site.decision(switch.request.position)
    assert void.reason is (VoidReason.CANCELLED if cancels else VoidReason.DEADLINE)
    assert site.audit().fees == 500


def test_replicas_that_must_agree_export_the_same_repair(tmp_path):
    site = Brokerage(tmp_path, SteppedCluster(), agree=2)
    site.release(1, broker(400))
    site.trade("ann", 1000)
    site.start_version(broker(100), 2, standby=True)
    repair(site, version=2)
    assert site.audit().fees == 100
    site.kill()


def test_inputs_with_a_notice_do_not_run(site):
    go_wrong(site, "fails")
    site.trade("ann", FAILING, "failed")
    site.trade("ann", 1000)
    repair(site, version=1)
    (reply,) = site.answers(site.trade("ann", FAILING, "failed"), 0)
    assert read_notice(*read_notice(0, 0, reply).answer).reason == "failed"
    assert site.audit().accounts == [("ann", Account(10_800, 2))]


def test_other_decisions_are_listed_and_no_consent_covers_them(site):
    go_wrong(site, "declines")
    site.trade("bob", 1000)
    declined = [site.trade("bob", -800), site.trade("cy", UNLUCKY)]
    problem, report = refusal(site, version=1, accept=["epoch-2", "*"])
    assert problem.facts["reasons"] == ["decisions_differ"]
    assert [one.position for one in report.decisions] == declined


def test_a_decision_that_differs_only_behind_the_report_makes_the_switch_void(site):
    go_wrong(site)
    site.trade("bob", 1000)

    def before_request(_method, path):
        if path.endswith("/switch"):
            site.trade("bob", -800)

    site.cluster.before_request = before_request
    with pytest.raises(SwitchVoidError):
        site.service.repair(version=1, accept=["epoch-2"])
    assert site.audit().accounts[1] == ("bob", Account(600, 1))


@pytest.mark.parametrize("later", [broker(50), broker(100, "drifts")])
def test_a_later_epoch_with_other_rules_needs_a_consent_of_its_own(site, later):
    go_wrong(site)
    site.trade("ann", 1000)
    site.release(3, later)
    site.trade("ann", 1000)
    site.release(4, broker(100))
    problem, _ = refusal(site, epoch=2, accept=["epoch-2"])
    assert problem.facts["lost"] == ["epoch-2", "epoch-3"]


def test_the_first_epoch_is_repaired_and_no_later_repair_undoes_that(site):
    site.release(1, broker(400))
    site.trade("ann", 1000)
    site.release(2, broker(100))
    repair(site)
    assert site.audit().fees == 100
    assert refusal(site, epoch=2)[0].facts["reasons"] == ["repair_failed"]
    assert refusal(site, epoch=9)[0].facts["reasons"] == ["no_base"]


def test_large_tables_cross_before_the_pause(tmp_path, monkeypatch):
    monkeypatch.setattr(_export_chain, "CHAINED_BYTES_MIN", 100)
    site = Brokerage(tmp_path, SteppedCluster(), stores=(str(tmp_path / "store"),))
    go_wrong(site)
    for number in range(20):
        site.trade(f"account-{number}", 1000)
    site.transfer(1)
    at = repair(site).switch.request.position
    (exported,) = (one for _, one in site.records(Exported, at) if one.request == at)
    assert exported.place is ExportPlace.LOG
    site.cluster.run(1)
    kept = [one for one in tmp_path.glob("store/**/exports/*.data") if not parent_of(one.read_bytes())]
    assert len(kept) == 1
    site.kill(loses_disk=True)
    for snapshot in tmp_path.glob("store/**/services/*/snapshots"):
        shutil.rmtree(snapshot)
    site.start_version(broker(100), 1)
    assert site.audit().fees == 2100
    site.kill()


class Till(StateMachine, name="Till"):
    cents: int = 0
    next_id: int = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.cents += deposit.cents
        self.next_id += 1
        ctx.emit(Balance(self.cents))


class Hasty(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.next_id += 1
        super().deposit(deposit, ctx)


class Capped(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        super().deposit(Deposit(2 * deposit.cents), ctx)

    @invariant
    def is_small(self) -> bool:
        return self.cents < 15


class Converting(Till, name="Till"):
    @migrates(from_version=2)
    def convert(self, before: Till) -> None:
        self.cents = 2 * before.cents


class Numbering(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        ctx.emit(Balance(ctx.new_id()))


class Renumbering(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        ctx.emit(Balance((ctx.new_id(), ctx.new_id())[1]))


@pytest.mark.parametrize(
    ("wrong", "right", "reason"),
    [
        (Hasty, Till, "repair_failed"),
        (Till, Capped, "repair_failed"),
        (Numbering, Renumbering, "decisions_differ"),
    ],
)
def test_no_counter_goes_back_no_invariant_breaks_and_no_id_changes(site, wrong, right, reason):
    site.release(1, Till)
    site.release(2, wrong)
    site.deposit(10)
    site.start_version(right, 3, standby=True)
    assert refusal(site, version=3, accept=["epoch-2"])[0].facts["reasons"] == [reason]


def test_a_migration_that_would_not_run_needs_a_consent(site):
    site.release(1, Till)
    site.release(2, Till)
    site.deposit(10)
    site.release(3, Converting)
    assert refusal(site)[0].facts["lost"] == ["epoch-2", "migrations"]
