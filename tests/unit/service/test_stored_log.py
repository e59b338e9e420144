"""A replica without state starts in a trimmed log, whose beginning is in an object store.

Input: the log of a stepped cluster, and parts of it in a directory. Checked: the replica needs only the parts from the
registration of its service on, and reads them without a pause.
"""

import pytest
from sequencer._problems import problem_of
from sequencer.backup import LogArchive
from sequencer.errors import SubscriptionEndedError
from sequencer.object_store import ObjectStore
from sequencer.service._host import WAIT_S_MAX
from sequencer.types import Term
from support.machines.bank import Bank, FragileTill, Till


@pytest.fixture
def bank(tmp_path):
    """A cluster with three messages, in which the service is not registered yet."""
    bank = Bank(tmp_path, is_registered=False)
    for _ in range(3):
        bank.requester.publish(b"unrelated")
    return bank


def store_and_trim(bank, start):
    """Store each frame from a position on as a part, trim the log, and return the URL of the store."""
    store, trimmed_to = str(bank.directory / "store"), bank.cluster.trim()
    archive, data = LogArchive(ObjectStore(store), cluster=bank.cluster.connection.cluster), bank.log.data
    for frame in bank.log.frames(start):
        if frame.at < trimmed_to:
            archive.save(data[frame.at : frame.end], frame.at, Term(min(frame.at, 1)))
    return store


def test_the_stored_log_is_read_from_the_registration_on_without_a_pause(bank):
    registered_at, clock = bank.register(), bank.cluster.environment.clock
    for _ in range(30):
        bank.deposit(1)
    with bank.replica(Till, 1, stores=(store_and_trim(bank, registered_at),)) as host:
        began_s = clock.monotonic()
        while host.inputs < 30:
            host.turn()
            assert clock.monotonic() - began_s < WAIT_S_MAX
            assert not bank.connected(), "it has not caught up"
        bank.deposit(1)
        bank.run(host)
        assert len(bank.connected()) == 1
    assert bank.balances() == list(range(1, 32))


def test_a_new_service_reads_no_stored_log(bank):
    store = store_and_trim(bank, 0)
    for path in (bank.directory / "store").rglob("*"):
        if path.is_file():
            path.write_bytes(bytes(path.stat().st_size))
    bank.register()
    bank.deposit(1)
    with bank.replica(Till, 1, stores=(store,)) as host:
        bank.run(host)
    assert bank.balances() == [1]


def test_a_replica_that_has_registered_its_service_does_not_restart_behind_the_registration(bank):
    bank.cluster.trim()
    with bank.replica(FragileTill, 1) as host:
        bank.run(host)
        bank.deposit(10)
        floor = bank.cluster.end_segment()
        poison = bank.deposit(13)
        bank.run(host)
        assert bank.balances() == [10]
        bank.cluster.trim(floor)
        bank.skip(poison)
        with pytest.raises(SubscriptionEndedError) as raised:
            bank.run(host)
        assert problem_of(raised.value).code == "log_is_gone"
