"""Replicas take their service through switches in which the state crosses as data.

Input: deposits, and `switch` records as an administrator appends them, with kills, lost disks, elections, halts and
faulty code. Checked: each deposit has one answer, by the rules of its epoch, and what the log decides. The node, hosts,
kernels, files and stores are real; nothing forks.
"""

import msgspec
import pytest
from sequencer._records._bodies import OwnerKind, read_schema, schema_body
from sequencer._records._switch_records import (
    Converted,
    Exported,
    ExportPart,
    ExportPlace,
    ExportPurpose,
    ExportWanted,
    Void,
    VoidReason,
)
from sequencer.hosting.exports import ExportReader
from sequencer.service import Mode, echo, native
from sequencer.service._divergence import DivergenceError
from sequencer.service._readiness import ReadyState
from sequencer.state_machine import Context, StateMachine, handles, message, on_timer
from sequencer.state_machine.exports import read_export
from sequencer.types import FrameKind
from support.environment import outage
from support.expected import expect
from support.machines.bank import SERVICE, Balance, Deposit
from support.machines.switching_bank import (
    POISON,
    CountingTill,
    FeeTill,
    FreeTill,
    GetBalance,
    HaltingTill,
    OtherwiseTill,
    SwitchingBank,
    UnconvertibleTill,
)

ASKED = msgspec.msgpack.encode(GetBalance())


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path)
    yield bank
    bank.kill()


def prepare(bank, new=FeeTill, **options):
    """Let version 1 book a deposit, and start standbys of version 2."""
    bank.start_version(FreeTill, 1, **options)
    bank.deposit(100)
    bank.check_books()
    bank.start_version(new, 2, standby=True, **options)


def halt(bank, **options):
    """Promote a version that halts, with a deposit before and behind the halting one."""
    prepare(bank, HaltingTill, **options)
    assert isinstance(bank.switch(2), Converted)
    bank.deposit(10)
    poison = bank.deposit(POISON)
    bank.deposit(20)
    bank.cluster.run_until(lambda: bank.modes()[20] is bank.modes()[21] is Mode.STOPPED)
    return poison


def exports(bank):
    reader = ExportReader()
    return [found for at, one in bank.records(object) if one and (found := reader.take(at, one))]


def ask(bank, **options):
    client = bank.requester.client
    client.query_service(SERVICE, ASKED, timeout_s=5, schema_id=403, schema_version=1, **options)
    return lambda: msgspec.msgpack.decode(bank.requester.next_event("query_answered")[-1], type=Balance).cents


@pytest.mark.parametrize("frames_per_event", [1, 2, 3, None])
def test_the_state_crosses_forth_and_back_while_deposits_arrive(bank, frames_per_event):
    bank.frames_per_event = frames_per_event
    prepare(bank)
    for version in (2, 1, 2, 1):
        bank.deposit(10)
        at = bank.begin_switch(version)
        bank.deposit(20)
        assert bank.decision(at).start == at
        bank.deposit(30)
        bank.check_books()
    assert bank.modes() == {10: Mode.RUNNING, 11: Mode.RUNNING, 20: Mode.STANDBY, 21: Mode.STANDBY}


def test_a_switch_waits_for_no_timer(bank):
    prepare(bank)
    at = bank.begin_switch(2)
    bank.deposit(1)
    bank.check_books()
    first, *_, last = bank.log.frames(at)
    assert last.timestamp_ns - first.timestamp_ns < 3e6, "in simulated time, in which a round takes 0.1 ms"


def test_a_state_machine_in_rust_switches_in_both_directions(bank):
    bank.start_version(native.Echo, 1)
    hosts = {2: bank.start_version(native.Echo, 2, standby=True)[0], 1: bank.replicas[10].host}
    for count, version in enumerate((2, 1, 2), 1):
        at = bank.begin_switch(version)
        bank.publish(b"%d" % count, echo.ECHO_MESSAGE)
        assert isinstance(bank.decision(at), Converted)
        bank.cluster.run_until(lambda: len(bank.outputs()) == count)  # noqa: B023
        answer = hosts[version].kernel.answer(echo.ECHO_COUNT, 1, b"")[-1]
        assert msgspec.msgpack.decode(answer) == [count]
    assert bank.outputs() == [b"1", b"2", b"3"]


@pytest.mark.parametrize("fault", ["old", "new", "old disks", "new disks", "election"])
def test_a_switch_survives_a_fault_at_every_step(tmp_path, fault):
    bank = SwitchingBank(tmp_path)
    prepare(bank)
    for step, (old, new) in enumerate([(1, 2), (2, 1)] * 4):
        bank.deposit(10)
        at = bank.begin_switch(new)
        for _ in range(2 * step):
            bank.cluster.run(0)
        if fault == "election":
            bank.cluster.start_node()
        for index in range(0 if fault == "election" else 2):
            bank.restart(10 * (old if "old" in fault else new) + index, loses_disk="disks" in fault)
        bank.deposit(20)
        assert isinstance(bank.decision(at), Converted)
        bank.check_books()
    bank.kill()


@pytest.mark.parametrize(
    ("machines", "reason"),
    [
        pytest.param((UnconvertibleTill, UnconvertibleTill), VoidReason.FAILED, id="failed"),
        pytest.param((FeeTill, OtherwiseTill), VoidReason.DIFFERS, id="differs"),
        pytest.param((FeeTill,), VoidReason.DEADLINE, id="deadline"),
    ],
)
def test_the_old_version_goes_on_after_a_conversion_that_fails(bank, machines, reason):
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    for index, machine in enumerate(machines):
        bank.start(machine, 20 + index, standby=True)
    at = bank.begin_switch(2, timeout_ns=10**8)
    bank.deposit(10)
    void = bank.decision(at)
    assert void.reason is reason
    expect(void.text)
    bank.check_books()
    assert bank.modes()[20] is Mode.STANDBY
    bank.kill(*range(20, 20 + len(machines)))
    bank.start_version(FeeTill, 2, standby=True)
    assert isinstance(bank.switch(2), Converted), "corrected code keeps its number"
    bank.deposit(20)
    bank.check_books()


def test_a_rollback_drops_an_attribute_only_with_consent(bank):
    prepare(bank, CountingTill)
    bank.switch(2)
    bank.deposit(10)
    assert "Till.fees" in bank.switch(1).text
    assert isinstance(bank.switch(1, may_lose=("Till.other",)), Void)
    assert isinstance(bank.switch(1, may_lose=("Till.fees",)), Converted)
    bank.deposit(20)
    bank.check_books()


def test_only_the_approved_code_converts(bank):
    prepare(bank)
    expect(bank.switch(2, code="0123").text)
    assert isinstance(bank.switch(2, code=bank.replicas[20].host.identity.code), Converted)


def test_a_replica_whose_conversion_differs_from_the_log_ends(bank):
    prepare(bank)
    bank.switch(2)
    bank.start(OtherwiseTill, 22, may_fail=True)
    bank.deposit(10)
    bank.cluster.run_until(lambda: bank.replicas[22].program.error)
    assert isinstance(bank.replicas[22].program.error, DivergenceError)
    bank.check_books()


def test_a_replica_whose_last_output_differs_from_the_log_exports_nothing(bank):
    bank.start(FreeTill, 10, replicas=3)
    bank.start(FeeTill, 11, replicas=3, may_fail=True)
    bank.start_version(FeeTill, 2, standby=True)
    bank.pause(10, 11)
    bank.deposit(100)
    at = bank.begin_switch(2, timeout_ns=10**8)
    bank.pause(10, is_paused=False)
    bank.cluster.run_until(bank.outputs)
    bank.kill(10)
    bank.pause(11, is_paused=False)
    assert bank.decision(at).reason is VoidReason.DEADLINE
    assert not bank.records(Exported)


class DriftedTill(FreeTill, name="Till"):
    def __init__(self) -> None:
        super().__init__()
        self.ballast = b"shows in no output"


def test_old_replicas_with_different_states_make_the_switch_void(bank):
    bank.options = {"progress_idle_s": 3600}
    hosts = [bank.start(FreeTill, 10), bank.start(DriftedTill, 11)]
    bank.cluster.run_until(lambda: all(host.ready_state is ReadyState.READY for host in hosts))
    void = bank.switch(2, timeout_ns=10**9)
    assert void.reason is VoidReason.DIFFERS
    expect(void.text)


@pytest.mark.parametrize("other", [FreeTill, None])
def test_with_two_matching_outputs_one_replica_alone_gives_nobody_its_state(tmp_path, other):
    bank = SwitchingBank(tmp_path, agree=2)
    prepare(bank)
    bank.deposit(3 * 10**6)
    bank.check_books()
    if other is None:
        bank.kill(11)
    decision = bank.switch(2, timeout_ns=10**8)
    assert isinstance(decision, Void if other is None else Converted)
    bank.kill()


@pytest.mark.parametrize("loses_disks", [False, True])
def test_a_halted_version_is_rolled_back_in_front_of_its_halt_any_number_of_times(bank, loses_disks):
    bank.options = {"check_code": True}
    poison = halt(bank)
    if loses_disks:
        for number in (20, 21):
            bank.restart(number, loses_disk=True)
    bank.start_version(HaltingTill, 3, standby=True)
    assert bank.switch(3).start == poison
    assert bank.switch(1).start == poison
    bank.check_books()
    host = bank.restart(10, loses_disk=True)
    bank.kill(11)
    bank.deposit(POISON)
    bank.check_books()
    assert (host.epoch, bank.modes()[20], bank.modes()[30]) == (4, Mode.STANDBY, Mode.STANDBY)
    bank.cluster.run_until(lambda: not any(one.halted_at for one in bank.connected()))


def test_a_halted_version_stays_halted_after_void_and_takes_a_skip(bank):
    poison = halt(bank)
    bank.kill(10, 11)
    assert bank.switch(1, timeout_ns=10**8).reason is VoidReason.DEADLINE
    assert bank.replicas[20].host.ready_state is ReadyState.STOPPED
    bank.skip(poison)
    bank.cluster.run_until(lambda: bank.balances() == [100, 109, 128])


def test_corrected_code_that_passes_the_halt_during_a_rollback_answers_nothing(bank):
    poison = halt(bank)
    bank.pause(10, 11)
    at = bank.begin_switch(1)
    bank.cluster.run_until(lambda: [one for _, one in bank.records(Exported, at) if one.request == at])
    bank.frames_per_event = 1
    host = bank.start(FeeTill, 22)
    bank.cluster.run_until(lambda: host.mode is Mode.HOLDING and host.outputs)
    bank.cluster.run(0.1)
    bank.pause(10, 11, is_paused=False)
    assert bank.decision(at).start == poison
    bank.check_books()
    assert host.mode is Mode.STANDBY


def test_replicas_with_the_role_of_a_client_switch_too(bank):
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.check_books()
    bank.kill()
    bank.start_version(FreeTill, 1, role="client")
    bank.start_version(FeeTill, 2, standby=True, role="client")
    assert isinstance(bank.switch(2, timeout_ns=10**9), Converted)


def test_a_halted_version_is_not_rolled_back_over_a_message_that_the_older_one_cannot_read(bank):
    halt(bank)
    bank.undeclare()
    at = bank.publish(msgspec.msgpack.encode(Deposit(5)), 401, 2)
    expect(text := bank.switch(1, schemas=((401, 1),)).text)
    assert {str(at), "2"} <= set(text.split())


def test_a_rehearsal_gets_the_current_state_and_recent_queries_or_the_state_in_front_of_a_halt(bank):
    prepare(bank, HaltingTill)
    bank.switch(2)
    assert ask(bank)() == 100
    at = bank.rehearse(3)
    bank.cluster.run_until(lambda: [one for one in exports(bank) if one.record.request == at])
    poison = bank.deposit(POISON)
    later = bank.rehearse(1)
    bank.cluster.run_until(lambda: exports(bank)[-1].record.request == later)
    found = {one.record.request: read_export(one.load()) for one in exports(bank)}
    assert found[at].position == at and (found[later].position, found[later].for_version) == (poison, 1)
    assert found[at].digest == found[later].digest
    assert bank.modes()[20] is Mode.STOPPED


def test_a_request_for_samples_gets_queries_without_the_state(bank):
    bank.start(FreeTill, 10)
    bank.deposit(2 * 10**6)
    assert ask(bank, latest=True)() == 2 * 10**6
    bank.append(ExportWanted(purpose=ExportPurpose.SAMPLES, version=2))
    bank.cluster.run_until(lambda: exports(bank))
    (export,) = exports(bank)
    assert export.record.size < 1000
    assert [one.query for one in read_export(export.load()).queries] == [(403, 1, ASKED)]


def test_a_query_behind_a_switch_waits_for_the_version_that_answers_there(bank):
    prepare(bank)
    bank.pause(20, 21)
    at = bank.begin_switch(2)
    answer = ask(bank, at_least=bank.deposit(10))
    bank.requester.client.poll(0)
    bank.cluster.run(0.3)
    assert bank.modes()[10] is Mode.HOLDING and bank.replicas[10].host.ready_state is ReadyState.READY
    bank.pause(20, 21, is_paused=False)
    assert answer() == 109
    assert isinstance(bank.decision(at), Converted)


@message(schema=401, version=2)
class NotedDeposit(msgspec.Struct, frozen=True):
    cents: int
    note: str = ""


class NotingTill(StateMachine, name="Till"):
    def __init__(self) -> None:
        self.cents = 0
        self.ballast = b""

    @handles(NotedDeposit)
    def deposit(self, deposit: NotedDeposit, ctx: Context) -> None:
        self.cents += deposit.cents


def admitted(bank):
    found = [read_schema(one.payload) for one in bank.log.frames(kind=FrameKind.SCHEMA_REGISTRATION)]
    return [(owner.version, owner.owner) for schema_id, owner in found if schema_id == 401][-1]


def test_clients_can_send_only_what_the_active_version_reads(bank):
    body = schema_body(schema_id=401, version=1, owner_kind=OwnerKind.CLASS, owner=7)
    bank.requester.command(FrameKind.SCHEMA_REGISTRATION, body)
    bank.options = {"client_schemas": (401,)}
    bank.start_version(FreeTill, 1)
    bank.start_version(NotingTill, 2, standby=True)
    for version, decided, expected in [(None, None, 1), (2, Converted, 2), (1, Void, 2), (1, Converted, 1)]:
        if version is not None:
            at = bank.begin_switch(
                version, schemas=((401, version),), votes=2 if decided is Converted else 3, timeout_ns=10**8
            )
            assert isinstance(bank.decision(at), decided)
        bank.cluster.run(1)
        assert admitted(bank) == (expected, 7), (
            "the owner stays, although a standby has not read its registration"
        )


@pytest.mark.parametrize("store", ["none", "up", "down"])
def test_a_large_state_crosses_in_a_store_if_one_works(bank, store):
    url = bank.directory / "store"
    url.mkdir()
    prepare(bank, stores=() if store == "none" else (str(url),))
    bank.deposit(2 * 10**6)
    if store == "down":
        with outage(url):
            decision = bank.switch(2)
    else:
        decision = bank.switch(2)
    (exported,) = (one for _, one in bank.records(Exported) if one.request == decision.request)
    assert exported.place is (ExportPlace.STORE if store == "up" else ExportPlace.LOG)
    bank.kill(10, 11, 21)
    bank.restart(20, loses_disk=True)
    bank.deposit(10)
    bank.check_books()


def test_a_store_keeps_the_export_of_a_switch_only_if_that_has_happened(bank):
    url = bank.directory / "store"
    url.mkdir()
    prepare(bank, stores=(str(url),))
    bank.deposit(2 * 10**6)
    assert isinstance(bank.switch(2, code="other code"), Void)
    converted = bank.switch(2)
    bank.cluster.run(1)
    assert [one.place for _, one in bank.records(Exported)][-2:] == [ExportPlace.STORE] * 2
    assert [int(one.name[:20]) for one in url.rglob("exports/*.data")] == [converted.request]


@pytest.mark.parametrize("fault", ["sender", "election"])
def test_the_parts_of_a_large_state_begin_again_after_a_fault(bank, fault):
    prepare(bank)
    bank.deposit(3 * 10**6)
    at = bank.begin_switch(2)
    bank.cluster.run_until(lambda: bank.records(ExportPart, at))
    if fault == "sender":
        bank.kill(bank.records(ExportPart, at)[0][1].replica)
    else:
        bank.cluster.start_node()
    assert isinstance(bank.decision(at), Converted)
    assert [one.offset for _, one in bank.records(ExportPart, at)].count(0) == 2


def test_a_new_version_without_the_store_says_so(bank):
    bank.start_version(FreeTill, 1, stores=(str(bank.directory / "store"),))
    bank.deposit(2 * 10**6)
    bank.start_version(FeeTill, 2, standby=True)
    assert "--store" in bank.switch(2).text


class AlarmingTill(FeeTill, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        super().deposit(deposit, ctx)
        ctx.schedule("alarm", at=ctx.time_ns + 1 + (deposit.cents - 1) * 10**8)

    @on_timer("alarm")
    def alarm(self, _: None, ctx: Context) -> None:
        raise ZeroDivisionError


@pytest.mark.parametrize(("cents", "kind"), [(1, FrameKind.OUTPUT), (2, FrameKind.MESSAGE)])
def test_a_version_that_halts_in_a_timer_is_rolled_back_whichever_frame_has_made_it_due(bank, cents, kind):
    prepare(bank, AlarmingTill)
    bank.switch(2)
    # The declaration of the new version would make the timer due, too.
    bank.cluster.run(0.1)
    bank.deposit(cents)
    bank.cluster.run(0.2)
    bank.requester.publish(b"unrelated")
    bank.cluster.run_until(lambda: bank.modes()[20] is Mode.STOPPED)
    halted_at = bank.replicas[20].host.halt.position
    assert bank.log.frames(halted_at)[0].kind == kind
    assert bank.switch(1, may_lose=("*",), timeout_ns=10**9).start == halted_at
    bank.deposit(10)
    bank.check_books()
