"""Replicas declare their messages.

In: restarts, standbys, switches, trims and an upgrade of the cluster. Checked: the records in the log, and the leader's
catalogue. The node, the hosts and `sequencer.admin` are real, on a stepped cluster.
"""

import msgspec
import pytest
from sequencer._native import CoreState
from sequencer._records._bodies import read_record
from sequencer._records._switch_records import Converted
from sequencer.admin import Admin
from sequencer.catalogue.values import Use
from sequencer.replay.catalogues import catalogue_in_stores
from sequencer.service.native import Echo
from sequencer.state_machine import Context, handles, message
from sequencer.types import FrameKind
from support.machines.bank import Balance, Deposit
from support.machines.switching_bank import FreeTill, SwitchingBank
from support.stepped.backup import Backup


@message(schema=410)
class Receipt(msgspec.Struct, frozen=True):
    cents: int


EXTRAS = {7: Receipt}


class ReceiptTill(FreeTill, name="Till"):
    """Only data selects its second output."""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        ctx.emit(EXTRAS.get(deposit.cents, Balance)(deposit.cents))


class ListeningTill(FreeTill, name="Till"):
    @handles(Receipt)
    def listen(self, _: Receipt, ctx: Context) -> None:
        pass


@pytest.fixture
def bank(tmp_path, request):
    bank = SwitchingBank(tmp_path, **getattr(request, "param", {}))
    yield bank
    bank.kill()


def admin(bank):
    return Admin(bank.cluster.connection, bank.cluster.environment)


def current(bank, uses):
    return {one.form.name for part in admin(bank).schemas.catalogue().parts for one in part.current(uses)}


def declarations(bank):
    """Return the positions of the records, after enough time for any repetition."""
    bank.cluster.run(1)
    frames = bank.log.frames(kind=FrameKind.CLUSTER_VERSION)
    return [one.at for one in frames if (record := read_record(one)) and record.name == "declared"]


def test_an_output_of_run_time_is_declared_before_its_frame_and_restarts_add_nothing(bank):
    bank.start_version(ReceiptTill, 1)
    assert (len(declarations(bank)), current(bank, Use.EMITS)) == (1, {"Balance"})
    bank.deposit(7)
    known = declarations(bank)
    (output,) = bank.log.frames(kind=FrameKind.OUTPUT)
    assert len(known) == 2
    assert known[1] < output.at
    bank.restart(10)
    bank.restart(11, loses_disk=True)
    bank.cluster.cut_connections()
    assert (declarations(bank), current(bank, Use.EMITS)) == (known, {"Balance", "Receipt"})


def test_only_the_active_version_declares(bank):
    bank.start_version(FreeTill, 1)
    bank.start_version(ListeningTill, 2, standby=True)
    assert (len(declarations(bank)), current(bank, Use.HANDLES)) == (1, {"Deposit"})
    assert isinstance(bank.switch(2), Converted)
    bank.restart(10)
    assert (len(declarations(bank)), current(bank, Use.HANDLES)) == (2, {"Deposit", "Receipt"})
    assert isinstance(bank.switch(1), Converted)
    bank.restart(20)
    assert (len(declarations(bank)), current(bank, Use.HANDLES)) == (3, {"Deposit"})
    assert admin(bank).schemas.catalogue().names()[410] == "Receipt"


def test_replicas_with_different_code_do_not_alternate(bank):
    bank.start(FreeTill, 10)
    bank.start(ListeningTill, 11)
    bank.cluster.run(3)
    assert len(declarations(bank)) == 2


@pytest.mark.parametrize("bank", [{"cluster_version": 3}], indirect=True)
def test_an_older_cluster_works_and_gets_the_catalogue_after_its_finalization(bank):
    bank.start_version(FreeTill, 1)
    bank.deposit(5)
    bank.check_books()
    assert declarations(bank) == []
    assert "sequencer finalize" in admin(bank).schemas.catalogue().why_empty()
    admin(bank).finalize()
    bank.cluster.run(10)
    assert current(bank, Use.HANDLES) == {"Deposit"}


@pytest.mark.parametrize("bank", [{"hold_bytes": 0}], indirect=True)
def test_the_catalogue_outlasts_a_trim_and_a_restart_of_the_node(bank):
    bank.start_version(FreeTill, 1)
    (declared,), before = declarations(bank), admin(bank).schemas.catalogue()
    bank.kill()
    assert bank.cluster.trim() > declared
    bank.cluster.kill_node()
    bank.cluster.start_node()
    assert admin(bank).schemas.catalogue() == before


def test_a_store_and_a_restored_state_have_the_catalogue(bank, tmp_path):
    bank.start_version(FreeTill, 1)
    backup = Backup(tmp_path)
    backup.cluster = bank.cluster
    backup.start("store")
    backup.publish()
    stored = catalogue_in_stores([backup.url("store")], backup.uuid)
    assert stored == admin(bank).schemas.catalogue()
    assert stored.names()[401] == "Deposit"
    state = CoreState()
    state.follow(bank.log.data)
    assert CoreState(state.restored_at(1 << 42, True)).catalogue(0) == state.catalogue(0)


def test_code_in_rust_declares_nothing(bank):
    bank.start(Echo, 10)
    assert [one.name for one in admin(bank).leader().services]
    assert declarations(bank) == []
