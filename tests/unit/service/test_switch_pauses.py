"""Replicas keep other work out of the pause of a switch.

Input: deposits during a transfer. Checked: the books, and the order and number of the replicas' steps. The parts are as
real as in `test_switches`.
"""

import pytest
from sequencer._records._switch_records import Converted, Exported
from sequencer.service._switching import _pending_switch
from support.machines.switching_bank import FeeTill, FreeTill, SwitchingBank


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path)
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.check_books()
    bank.start_version(FeeTill, 2, standby=True)
    yield bank
    bank.kill()


def begin_slow_switch(bank):
    """Begin a switch that waits for the vote of replica 21."""
    bank.pause(21)
    at = bank.begin_switch(2)
    bank.cluster.run_until(lambda: bank.records(Exported, at))
    return at


@pytest.mark.parametrize("frames_per_event", [1, None])
@pytest.mark.parametrize(("size", "again"), [(10, 0), (5000, 1)])
def test_the_next_version_reads_the_log_again_only_if_it_could_not_keep_it(
    bank, monkeypatch, frames_per_event, size, again
):
    monkeypatch.setattr(_pending_switch, "_KEPT_BYTES_MAX", 4000)
    bank.replicas[20].program.frames_per_event = frames_per_event
    reader = bank.replicas[20].host.reader
    before, at = reader.subscriptions, begin_slow_switch(bank)
    bank.deposit(10)
    bank.publish(b"x" * size, 403)
    # This one would fit again.
    bank.deposit(20)
    bank.pause(21, is_paused=False)
    assert isinstance(bank.decision(at), Converted)
    bank.pause(21)
    bank.deposit(30)
    bank.check_books()
    assert reader.subscriptions - before == again


def test_the_first_answers_are_in_the_log_before_the_canary_ends_its_rounds(bank, monkeypatch):
    trial, answers = bank.replicas[20].host.canary.trial, []
    bank.cluster.run_until(lambda: trial.has_rounds)
    at = begin_slow_switch(bank)
    bank.deposit(10)
    restart = trial.restart
    monkeypatch.setattr(trial, "restart", lambda: (answers.append(len(bank.outputs())), restart()))
    bank.pause(21, is_paused=False)
    bank.decision(at)
    bank.cluster.run_until(lambda: not trial.has_rounds)
    assert answers[0] == 2


def test_the_oldest_messages_are_answered_before_all_that_have_waited_are_applied(bank, monkeypatch):
    host, applied = bank.replicas[20].host, []
    at = begin_slow_switch(bank)
    for _ in range(100):
        bank.deposit(1)
    listener = host._follower._listener
    noting = listener._replace(on_awaited=lambda: (listener.on_awaited(), applied.append(host.outputs)))
    monkeypatch.setattr(host._follower, "_listener", noting)
    bank.pause(21, is_paused=False)
    assert isinstance(bank.decision(at), Converted)
    bank.check_books()
    assert 0 < applied[0] < applied[-1] == 100


def count_duties(host, monkeypatch):
    """Return a list that gets the epoch of the host's kernel at each look at its duties."""
    epochs, do = [], host._duties.turn
    monkeypatch.setattr(host._duties, "turn", lambda now_s: (epochs.append(host.kernel.epoch), do(now_s)))
    return epochs


def test_the_first_answers_leave_before_the_duties_of_the_new_epoch(bank, monkeypatch):
    host = bank.replicas[20].host
    begin_slow_switch(bank)
    bank.deposit(10)
    epochs = count_duties(host, monkeypatch)
    bank.pause(21, is_paused=False)
    bank.cluster.run_until(lambda: host.outputs)
    assert 2 not in epochs and host._wait_s() == 0
    bank.cluster.run_until(lambda: 2 in epochs, timeout_s=0.001)


@pytest.mark.parametrize("number", [10, 20])
def test_messages_that_wait_for_a_switch_cause_few_duties(bank, monkeypatch, number):
    host = bank.replicas[number].host
    begin_slow_switch(bank)
    epochs = count_duties(host, monkeypatch)
    for _ in range(20):
        bank.deposit(1)
    assert len(epochs) < 10
