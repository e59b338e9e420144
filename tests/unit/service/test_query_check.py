"""A new build must answer the recent queries of a running replica alike, while the state keeps changing.

Input: real replicas on a stepped cluster. Checked: who passes, and that no answer enters the log.
"""

import itertools
from pathlib import Path

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer._records._switch_records import ExportWanted
from sequencer.service import Mode
from sequencer.service._switching._exporter import Exporter
from sequencer.state_machine import answers, message
from sequencer.state_machine.exports import SampledQuery
from support.machines.bank import SERVICE, Balance
from support.machines.code_checks import is_refused, outcome
from support.machines.switching_bank import FreeTill, SwitchingBank

OFFSET = 0x1122334455


@message(schema=404)
class Quote(msgspec.Struct, frozen=True):
    number: int


class Quoting(FreeTill, name="Till"):
    @answers(Quote)
    def quote(self, quote, moment):
        return Balance(self.price(quote.number))

    def price(self, number):
        return OFFSET + self.cents + 100 // number


class SameQuoting(Quoting, name="Till"):
    def price(self, number):
        """Also answers what the running build fails at."""
        return super().price(number or 1)


class OtherQuoting(Quoting, name="Till"):
    def price(self, number):
        return super().price(number) + (number % 4 == 3)


class FailingQuoting(Quoting, name="Till"):
    def price(self, number):
        return super().price(number % 4)


@pytest.fixture
def bank(tmp_path):
    """Two running replicas, and a client that deposits and asks ever new queries."""
    bank = SwitchingBank(tmp_path)
    bank.pause_s = 0.01
    bank.start_version(Quoting, 1)
    bank.deposit(1)
    program, numbers = bank.cluster.program(), itertools.count()
    client = program.environment.transport.connect(
        bank.cluster.connection.cluster, bank.cluster.connection.addresses
    )
    client.open_session("busy", timeout_s=60, window_messages=1000, window_bytes=1 << 20)

    def work():
        for number in itertools.islice(numbers, 20):
            payload = msgspec.msgpack.encode(Quote(number // 2))
            client.query_service(SERVICE, payload, timeout_s=1, schema_id=404, schema_version=1)
        client.poll(0)
        program.environment.clock.sleep(bank.pause_s)
        client.poll(0)
        client.publish(msgspec.msgpack.encode({"cents": 1}), schema_id=401, schema_version=1)

    program.run(work)
    bank.cluster.run(0.1)
    yield bank
    program.kill()
    bank.kill()


def test_a_build_with_equal_answers_passes_and_the_log_gets_only_digests(bank, caplog):
    assert outcome(bank, SameQuoting, 12) is None
    assert len(bank.records(ExportWanted)) >= 2 and len(bank.outputs()) > 5
    assert not [one for one in caplog.records if one.name.endswith("_query_check")]
    assert OFFSET.to_bytes(5)[:3] not in bytes(bank.log.data)


@pytest.mark.parametrize("machine", [OtherQuoting, FailingQuoting])
def test_a_build_with_another_answer_ends(bank, machine):
    error = outcome(bank, machine, 12)
    assert is_refused(error) and problem_of(error).facts == {"query": 404}


def test_a_replica_of_an_earlier_release_holds_no_build_back(bank, monkeypatch):
    monkeypatch.setattr(
        Exporter, "_answered", lambda _, __, recent: [SampledQuery(one, None) for one in recent]
    )
    assert outcome(bank, SameQuoting, 12) is None
    assert len(bank.records(ExportWanted)) == 1


def start_waiting(bank, machine):
    """Start a build, and return it some time after an attempt to compare its queries has failed."""
    bank.pause_s = 0.5
    host = bank.start(machine, 12, may_fail=True)
    bank.cluster.run_until(lambda: host.obstacle or host.mode is Mode.RUNNING)
    bank.cluster.run(3)
    assert host.mode is Mode.CHECKING and host.obstacle
    return host


@pytest.mark.parametrize(
    ("name", "method"),
    [("want", lambda *_: None), ("_paths", itertools.repeat(Path("/dev/null/export")))],
    ids=["silent", "without a disk"],
)
def test_a_build_waits_for_the_answers_of_a_running_replica(bank, monkeypatch, name, method):
    with monkeypatch.context() as patch:
        for one in bank.replicas.values():
            patch.setattr(one.host.exporter, name, method)
        start_waiting(bank, OtherQuoting)
    program = bank.replicas[12].program
    bank.cluster.run_until(lambda: program.error)
    assert is_refused(program.error)


def test_a_waiting_build_passes_once_the_silent_replicas_have_ended(bank, monkeypatch):
    monkeypatch.setattr(Exporter, "want", lambda *_: None)
    host = start_waiting(bank, SameQuoting)
    bank.kill(10)
    bank.kill(11)
    bank.cluster.run_until(lambda: host.mode is Mode.RUNNING)
    assert not host.obstacle
