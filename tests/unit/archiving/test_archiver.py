"""How the archiver continues a store that is not whole, and when it calls that store restorable.

The store is a directory. The client is a script, so that frames can arrive without any pause.
"""

import copy
import threading
import time

import pytest
from sequencer._native import CoreState
from sequencer.archiving import Archiver
from sequencer.archiving._restore_check import RestoreCheck
from sequencer.archiving._state_search import StateSearch
from sequencer.archiving._write_gate import WriteGate
from sequencer.backup import CoreStates, LogPoint, StoredCluster
from sequencer.errors import UnavailableError
from support.expected import expect
from support.logs.stored import OLD, PARTS, StoredLog, damage
from support.processes.dev_cluster import WAIT_S


class BusyNodes:
    """Client of nodes that append a message for each poll. A poll takes a second on the archiver's clock."""

    def __init__(self, stored, start=0):
        self.log, self.start, self.now_s = stored.log, start, 0.0

    def subscribe(self, position, **_):
        self.position = position

    def poll(self, _wait_s):
        self.now_s += 1
        if self.position < self.start:
            return [("subscription_ended", "trimmed", self.start)]
        if self.now_s > 1:
            self.log.message()
        at, self.position = self.position, self.log.end
        return [("frames", at, 1, self.log.end, self.log.data[at:])]

    def saved_state(self):
        """Return the newest state, which is ahead of the stored log. There is none at first."""
        if self.now_s < 5:
            return None
        state = CoreState()
        state.follow(self.log.data)
        return state.encode()


def archive(stored, nodes, is_done):
    archiver = Archiver(
        nodes, [], stored.archive, delay_s=3, saved_state=nodes.saved_state, clock=lambda: nodes.now_s
    )
    until_s = time.monotonic() + WAIT_S
    archiver.run(lambda: is_done(archiver) or time.monotonic() > until_s)
    assert is_done(archiver)
    assert archiver.position == stored.log.end


@pytest.mark.parametrize("harm", ["trimmed", "damaged"])
def test_a_store_becomes_restorable_although_the_archiver_is_never_idle(tmp_path, harm):
    stored = StoredLog(tmp_path / "store", registered_in=None)
    if harm == "damaged":
        damage(stored.path(3))
    for part in range(PARTS) if harm == "trimmed" else ():
        stored.path(part).unlink()
    archive(stored, BusyNodes(stored, start=stored.at[2]), lambda archiver: archiver.is_restorable)
    assert StoredCluster([stored.store], OLD).state_at(LogPoint()).position == stored.log.end


@pytest.mark.parametrize("recent_bytes", [1 << 20, 200, 0])
@pytest.mark.parametrize("slow", ["the node", "the store"])
def test_the_copy_goes_on_during_the_search_for_a_state(tmp_path, monkeypatch, slow, recent_bytes):
    monkeypatch.setattr("sequencer.archiving._followed_state.RECENT_BYTES", recent_bytes, raising=False)
    stored = StoredLog(tmp_path / "store", registered_in=None)
    nodes, asked_at, may_answer = BusyNodes(stored), [], threading.Event()
    state, fetch = stored.state(PARTS).encode(), CoreStates.fetch

    def answer(*_):
        asked_at.append(stored.log.end)
        may_answer.wait(WAIT_S)
        return state

    def is_done(archiver):
        if asked_at and archiver.position > asked_at[0] + 1000 and not may_answer.is_set():
            assert not archiver.is_restorable
            monkeypatch.setattr(CoreStates, "fetch", fetch)
            may_answer.set()
        return may_answer.is_set() and archiver.is_restorable

    if slow == "the node":
        damage(stored.path(3))
        nodes.saved_state = answer
    else:
        stored.save_state(PARTS)
        monkeypatch.setattr(CoreStates, "fetch", answer)
    archive(stored, nodes, is_done)
    # The state that was found has followed the log that came during the search.
    assert len(asked_at) == 1


@pytest.mark.parametrize("then", ["the same log", "a clock ahead", "a later frame", "a longer frame"])
def test_the_snapshot_of_a_node_is_stored_only_with_its_log(tmp_path, then):
    stored = StoredLog(tmp_path / "store", registered_in=None)
    damage(stored.path(3))
    end, ahead = stored.log.end, copy.deepcopy(stored.log)
    ahead.time_ns += 1000 * (then == "a clock ahead")
    ahead.message()
    state = CoreState()
    state.follow(ahead.data)
    search = StateSearch(stored.archive, state.encode, lambda _: None, WriteGate())
    states = CoreStates(stored.store, cluster=OLD)
    search.attempt(end, 0)
    assert (states.all(), search.found, search.has_offer_at(end)) == ([], None, False)

    stored.log.time_ns += then == "a later frame"
    stored.log.message(*[bytes(500)] * (then == "a longer frame"))
    stored.archive.save(stored.log.data[end:], end, 1)
    assert search.has_offer_at(stored.log.end)
    search.attempt(stored.log.end, 0)
    is_same = then in {"the same log", "a clock ahead"}
    assert (len(states.all()), search.found is not None) == (is_same, is_same)


@pytest.mark.parametrize("polls", [1, 5])
def test_an_empty_last_part_is_stored_again(tmp_path, polls):
    stored = StoredLog(tmp_path / "store")
    stored.path(PARTS - 1).write_bytes(b"")
    nodes = BusyNodes(stored)
    archive(stored, nodes, lambda _: nodes.now_s >= polls)
    assert stored.archive.empty_objects() == []
    assert StoredCluster([stored.store], OLD).state_at(LogPoint()).position == stored.log.end


def test_the_status_says_why_the_store_has_not_been_read(tmp_path, monkeypatch):
    def time_out(*_):
        raise UnavailableError("The request timed out.", retry_after_s=1)

    stored = StoredLog(tmp_path / "store")
    stored.save_state(2)
    monkeypatch.setattr(CoreStates, "fetch", time_out)
    archive(stored, BusyNodes(stored), lambda archiver: "timed out" in archiver.obstacle)


def test_a_damaged_object_is_not_taken_for_the_part_that_is_being_stored(tmp_path):
    stored = StoredLog(tmp_path / "store")
    frames = stored.path(2).read_bytes()
    damage(stored.path(2))
    assert stored.archive.fetch(stored.archive.save(frames, stored.at[2], 1)) == frames


def test_the_status_follows_the_store(tmp_path):
    stored = StoredLog(tmp_path / "store")
    state = stored.state(PARTS)
    check = RestoreCheck(stored.archive, lambda: state)

    def obstacle():
        check.check()
        return check.obstacle

    assert check.checked_at is None
    expect(check.obstacle)
    assert obstacle() == ""
    assert check.checked_at is not None
    stored.path(2).unlink()
    assert "bank" in obstacle()
    expect(check.obstacle)
    stored.save_snapshot(4)
    assert obstacle() == ""
    assert StoredCluster([stored.store], OLD).state_at(LogPoint()).position == stored.log.end
    stored.path(PARTS - 1).unlink()
    expect(obstacle())
    (stored.directory / "clusters").rename(tmp_path / "away")
    (stored.directory / "clusters").touch()
    assert "Not a directory" in obstacle()
