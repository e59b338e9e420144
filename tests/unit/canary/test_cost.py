"""The cost of comparing a message does not grow with the number of versions. It is counted in calls, not in time."""

import sys

from life.planting import NOTES, planted
from sequencer.canary import Trial, read_expectation
from sequencer.state_machine import Kernel
from support.machines.bank import SERVICE, Bank, Till, WrongTill

MESSAGES = 20


def calls(bank, start, versions):
    """Return the calls of Python functions with which a canary compares the log behind `start`."""
    previous = {number: [type("Till", (Till,), {}, name="Till")] for number in range(1, versions + 1)}
    observer = Kernel([WrongTill], service=SERVICE, version=versions + 1, previous=previous, guard=False)
    machines = [WrongTill, *(one for (one,) in previous.values())]
    trial = Trial(SERVICE, machines, [read_expectation("Balance=it is doubled")], clock=lambda: 0.0)
    # Only the planted fault reads this.
    NOTES["machines"] = machines
    count = 0

    def note(_frame, event, _argument):
        nonlocal count
        count += event == "call"

    for at, frames in (0, bank.log.data[:start]), (start, bank.log.data[start:]):
        observer.apply_frames(frames, at)
        sys.setprofile(note if at else None)
        try:
            trial.read(observer, frames, at)
        finally:
            sys.setprofile(None)
    assert sum(one.expected for one in trial.messages.values()) >= MESSAGES - 1
    return count


def test_a_message_costs_the_same_with_thirty_previous_versions(tmp_path):
    bank = Bank(tmp_path)
    with bank.replica(Till, 1) as host:
        bank.run(host)
        start = len(bank.log.data)
        for _ in range(MESSAGES):
            bank.deposit(5)
        bank.run(host)
    one = calls(bank, start, 1)
    assert calls(bank, start, 30) <= 1.1 * one
    with planted("each-message-scans-all-classes"):
        assert calls(bank, start, 30) > 1.1 * calls(bank, start, 1)
