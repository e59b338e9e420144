"""A new version omits an output whose class only the active version has. The stepped cluster and replicas are real."""

import msgspec
import pytest
from sequencer.canary import read_expectation
from sequencer.state_machine import Context, handles, message
from support.machines.bank import Deposit, Till
from support.stepped.desk import open_desk


@message(schema=409, version=2)
class Voucher(msgspec.Struct, frozen=True):
    cents: int


class GenerousTill(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        ctx.emit(Voucher(deposit.cents))
        super().deposit(deposit, ctx)


@pytest.fixture
def desk(tmp_path, monkeypatch, capsys):
    with open_desk(tmp_path, monkeypatch, capsys) as found:
        yield found


def counts(canary):
    """Return whether any message has differed unexpectedly, and whether any has as declared."""
    report = canary.canary.report
    return report.differing > 0, report.expected > 0


@pytest.mark.parametrize("how", ["standby", "recomputes"])
@pytest.mark.parametrize(
    ("name", "is_expected"), [("Voucher", True), ("409", True), ("Voucher.cents", False), ("Balance", False)]
)
def test_an_expectation_names_an_output_that_the_new_code_has_no_class_for(desk, how, name, is_expected):
    desk.start(GenerousTill, 1, 1)
    desk.deposit(5)
    canary = desk.start(
        Till, 2, 2, expectations=[read_expectation(f"{name}=no more vouchers")], **{how: True}
    )
    desk.deposit(7)
    assert counts(canary) == (not is_expected, is_expected)
    assert {one.logged.name for one in canary.canary.report.differences} <= {"Voucher"}


def test_a_canary_learns_the_outputs_of_a_version_that_becomes_active_after_its_start(desk):
    desk.start(Till, 1, 1)
    desk.start(GenerousTill, 2, 2)
    canary = desk.start(Till, 3, 3, standby=True, expectations=[read_expectation("Voucher=no vouchers")])
    desk.run("force-promote till --version 2")
    desk.cluster.run(10)
    desk.deposit(7)
    assert counts(canary) == (False, True)
