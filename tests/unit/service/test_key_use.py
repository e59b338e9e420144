"""What the keys of requests cost a replica, and the warning before `keys_max`. Node, hosts and files are real."""

import subprocess
import sys
from datetime import timedelta

import msgspec
import pytest
from sequencer import Request, Requests, StateMachine, handles, message
from sequencer._text._quotes import without_values
from sequencer.local._manifest_sizes import KEY_BYTES
from sequencer.monitoring.doctor import Check, Verdict, diagnose
from sequencer.service._sampler import _switch_bytes
from sequencer.service.metrics import ServiceCollector
from sequencer.state_machine.onlooker import request_bytes
from support.machines.bank import Balance
from support.machines.strict_till import admin_of
from support.machines.switching_bank import SwitchingBank

LIFETIME_S = 20


@message(schema=450)
class Pay(msgspec.Struct, frozen=True):
    request: Request


class Till(StateMachine, name="Till", atomic=True):
    requests: Requests[Balance]

    @handles(Pay, once=timedelta(seconds=LIFETIME_S), keys_max=10)
    def pay(self, pay, ctx):
        self.requests.answer(pay.request, Balance(0), ctx)


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path)
    yield bank
    bank.kill()


def pay(bank, caller, keys):
    for key in keys:
        bank.publish(msgspec.msgpack.encode(Pay(Request(str(key), caller))), 450)


def ratio(host):
    samples = [one for family in ServiceCollector(host).collect() for one in family.samples]
    assert "zoe" not in str(samples)
    return next(one.value for one in samples if one.name == "sequencer_service_keys_used_ratio")


def warnings(bank):
    admin, _ = admin_of(bank)
    found = diagnose(admin.connection, checks=[Check.SERVICES], environment=admin.environment)
    return [one for one in found.findings if one.code == "keys_run_out"]


def test_a_caller_near_its_limit_is_reported_until_its_count_begins_again(bank, monkeypatch):
    monkeypatch.setattr("sequencer.service._key_watch._CALLERS_IN_TURN", 2)
    host, _ = bank.start_version(Till, 1)
    for caller in ("ann", "bob", "cyd", "dan"):
        pay(bank, caller, range(1))
    pay(bank, "", range(12))
    pay(bank, "zoe", range(7))
    bank.cluster.run_until(lambda: ratio(host) == 0.7)
    assert not warnings(bank)
    pay(bank, "zoe", [7])
    bank.cluster.run_until(lambda: ratio(host) == 0.8)
    bank.kill(11)
    host = bank.restart(10)
    bank.cluster.run_until(lambda: ratio(host) == 0.8)
    bank.cluster.run(1)
    (found,) = warnings(bank)
    assert found.verdict is Verdict.WARNING and "«zoe»" in found.text
    assert "zoe" not in str(without_values(msgspec.to_builtins([found, host.key_watch.fullest])))
    bank.cluster.run(LIFETIME_S)
    assert (ratio(host), warnings(bank)) == (0, [])


def test_the_forecast_counts_at_most_one_copy_of_the_keys_in_memory(bank, monkeypatch):
    host, _ = bank.start_version(Till, 1)
    pay(bank, "ann", range(5))
    bank.cluster.run(1)
    saved = request_bytes(host.kernel)
    assert saved > 0
    assert [_switch_bytes(host.kernel, memory) for memory in (saved // 2, 9 * saved)] == [saved // 2, saved]
    monkeypatch.setattr("sequencer.service._sampler.KEYS_COPIED_S", LIFETIME_S / 4)
    assert _switch_bytes(host.kernel, 9 * saved) == saved / 4


STEADY = """
import random, uuid, msgspec, psutil
from sequencer.local.template.ledger import Booked, Ledger
from sequencer.state_machine import Kernel

ALIVE = 30_000
table, numbers = Kernel([Ledger], service=1, version=1).machine(Ledger).requests, random.Random(1)
before = psutil.Process().memory_info().rss
for number in range(5 * ALIVE):
    key, caller = str(uuid.UUID(bytes=numbers.randbytes(16))), f"user-{number % 10}"
    answer = b"\\1f\\0\\1\\0" + msgspec.msgpack.encode(Booked(key, caller, number))
    now_ns = 1_800_000_000 * 10**9 + number * 6 * 10**9
    table._put_until((0, caller, key), numbers.randbytes(16) + answer, now_ns + ALIVE * 6 * 10**9, now_ns)
    if (number + 1) % ALIVE == 0:
        print((psutil.Process().memory_info().rss - before) / ALIVE)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="the figures are those of glibc's allocator")
def test_keys_at_a_steady_rate_level_off_within_the_memory_of_the_manifests():
    # A new process has no free memory from other tests.
    done = subprocess.run([sys.executable, "-c", STEADY], capture_output=True, text=True, check=True)
    first, *_, before, last = map(float, done.stdout.split())
    assert first < 110, "a row has 157 bytes unless it is packed"
    assert last < min(1.08 * before, 170, KEY_BYTES)
