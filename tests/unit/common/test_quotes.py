"""Sentences that reach a status or a condition have the values of messages between marks."""

import asyncio

import msgspec
import pytest
from sequencer._text._quotes import without_values
from sequencer.errors import RejectedError
from sequencer.gateway import Gateway
from sequencer.gateway._evidence import state_difference, state_digests
from sequencer.gateway._restored_state import find_loss
from sequencer.reading._remedies import Work, poisoned, repeated
from sequencer.state_machine._changes import find_changes
from sequencer.state_machine._errors import UnfitSnapshotError

MARK = "DE89370400440532013000"
encode = msgspec.msgpack.encode


def hidden(text):
    """Return what a monitor gets of a text that has the value."""
    found = without_values(str(text))
    assert MARK in str(text) and MARK not in found
    return found


def test_a_call_that_fails_in_the_handler_of_a_reader():
    error, work = (
        RejectedError(f"Bank.get failed with KeyError: {MARK}", kind="query_failed"),
        Work(1, 80, "Paid"),
    )
    assert "Paid" in hidden(poisoned("mail", error, work).text)
    assert "80" in hidden(repeated("mail", error, work).text)


def test_a_key_in_the_state_of_a_gateway_that_differs():
    own, other = (asyncio.run(state_digests(encode({"seen": {MARK: one}}))) for one in (1, 2))
    assert "80" in hidden(state_difference(own, other, 80))


class Forgetting(Gateway):
    def snapshot(self):
        return encode({})

    def restore(self, state):
        pass


@pytest.mark.parametrize("key", [MARK, f"{MARK} a.b"])
def test_a_key_in_a_snapshot_that_is_refused(key):
    problem = find_loss(Forgetting(), encode({key: 1}), 80, code="new", saved_by="old")
    assert "Forgetting" in hidden(UnfitSnapshotError(problem, path=problem.facts["path"]))
    (change,) = find_changes(encode({key: {"limit": 1}}), encode({key: {}}), "Bank.accounts")
    assert "Bank.accounts" in hidden(UnfitSnapshotError(problem, path=change.path))
