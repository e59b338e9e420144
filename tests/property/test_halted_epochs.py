"""After a version has halted, the outputs of its epoch match a list computed from the deposits alone.

Input: deposits; a version that emits any number of wrong replies to each, and halts after any of them; then the next
version, which reads the log in events of any size and is restarted at any time. Checked: the wrong replies stay in the
log, and after the last of them each deposit has exactly the replies of the next version, in the correct epoch.
"""

import itertools
import tempfile
from pathlib import Path

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer._records._bodies import OwnerKind, schema_body
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, TAKE_OVER_S, Balance, Bank, Till

TURNS_MAX = 80
"""More turns than a replica needs to read the log, wait for the previous version, and take over."""
CENTS = st.sampled_from([10, 100])


def right_answers(deposits: list[int]) -> list[list[int]]:
    """Return the replies of `Till` to each deposit."""
    sums = itertools.accumulate(deposits)
    return [[total, -total] if cents >= 100 else [total] for cents, total in zip(deposits, sums, strict=True)]


def send_outputs(bank: Bank, records: list[tuple[int, int, int, bytes]]) -> None:
    """Send outputs in the name of a replica of version 1."""
    requester = bank.requester
    body = schema_body(schema_id=402, version=1, owner_kind=OwnerKind.SERVICE, owner=SERVICE)
    requester.command(FrameKind.SCHEMA_REGISTRATION, body)
    requester.client.open_outputs(SERVICE, replica=1)
    requester.next_event("outputs_wanted")
    requester.client.send_outputs(1, 1, records)
    requester.client.poll(0.01)
    assert len(bank.outputs()) == len(records)


@settings(max_examples=40)
@given(
    before=st.lists(st.tuples(CENTS, st.integers(0, 3)), min_size=1, max_size=6),
    after=st.lists(CENTS, max_size=3),
    halted_behind=st.integers(0, 12),
    is_reported=st.booleans(),
    at_once=st.sampled_from([1, 2, 5, 100]),
    runs=st.lists(st.integers(1, TURNS_MAX), max_size=3),
)
def test_each_deposit_is_answered_by_one_version(
    before: list[tuple[int, int]],
    after: list[int],
    halted_behind: int,
    is_reported: bool,
    at_once: int,
    runs: list[int],
) -> None:
    with tempfile.TemporaryDirectory() as directory:
        bank = Bank(Path(directory))
        places = [bank.deposit(cents) for cents, _ in before]
        wrong = [(index, -index) for index, (_, count) in enumerate(before) for _ in range(count)]
        wrong = wrong[:halted_behind]
        records = [(402, 1, places[index], msgspec.msgpack.encode(Balance(value))) for index, value in wrong]
        send_outputs(bank, records)
        if is_reported and records:
            bank.report(1, records[0][2])
        bank.promote(2)
        later = [bank.deposit(cents) for cents in after]
        if not (is_reported and records):
            bank.take_over(epoch=1)
        bank.frames_per_event = at_once
        for turns in runs:
            with bank.replica(Till, 3, version=2) as host:
                bank.turn(host, turns)
                host.save()
        with bank.replica(Till, 3, version=2) as host:
            bank.run(host, seconds=TAKE_OVER_S)

        answers = right_answers([cents for cents, _ in before] + after)
        # For the last deposit with a reply, each wrong reply replaces one correct reply.
        last = wrong[-1][0] if wrong else 0
        answered = sum(index == last for index, _ in wrong)
        left = [(places[last], value) for value in answers[last][answered:]]
        left += [
            (place, value)
            for place, own in zip((places + later)[last + 1 :], answers[last + 1 :], strict=True)
            for value in own
        ]
        expected = [(places[index], value) for index, value in wrong] + left
        outputs = [frame for frame in bank.log.frames() if frame.kind == FrameKind.OUTPUT]
        found = [(it.cause, msgspec.msgpack.decode(it.payload, type=Balance).cents) for it in outputs]
        assert found == expected
        assert [it.epoch for it in outputs] == [2 if place in later else 1 for place, _ in expected]
        ends = [frame for frame in bank.log.frames() if frame.kind == FrameKind.OUTPUT_END]
        assert [it.source_sequence for it in ends] == [1 + sum(it.epoch == 1 for it in outputs)]
