"""A replica without state starts in a trimmed log, whose beginning is in an object store.

Input: a log on a fake leader, and parts of it in a directory. Checked: the replica needs only the parts from the
registration of its service on, and reads them without a pause.
"""

import pytest
from sequencer.backup import ArchivedLog, LogArchive
from sequencer.errors import SubscriptionEndedError
from sequencer.object_store import ObjectStore
from sequencer.types import Term
from support.logs.builder import LogBuilder
from support.machines.bank import SERVICE, Bank, FragileTill, Till

CLUSTER = "5b69402d-9d4e-44c9-ab83-0aa5b559c043"


@pytest.fixture
def bank(tmp_path):
    """A cluster with three messages, in which the service is not registered yet."""
    bank = Bank(tmp_path)
    bank.log = bank.leader.log = LogBuilder()
    for _ in range(3):
        bank.log.message()
    bank.leader.registered_at = 2**64 - 1
    return bank


def register(bank):
    bank.leader.registered_at = bank.log.registration(SERVICE, "till")


def store_and_trim(bank, start):
    """Store each frame from a position on as a part, and trim them all."""
    archive = LogArchive(ObjectStore(str(bank.directory / "store")), cluster=CLUSTER)
    for frame in bank.log.frames(start):
        archive.save(bank.log.data[frame.at : frame.end], frame.at, Term(min(frame.at, 1)))
    bank.leader.start = bank.log.end
    return ArchivedLog([archive])


def test_the_stored_log_is_read_from_the_registration_on_without_a_pause(bank):
    register(bank)
    for _ in range(30):
        bank.deposit(1)
    archived = store_and_trim(bank, bank.leader.registered_at)
    with bank.replica(Till, 1, version=1, archived=archived) as host:
        bank.turn(host, 5)
        bank.leader.waited_s = 0
        bank.turn(host, 20)
        assert (bank.leader.waited_s, bank.leader.offered) == (0, None), "it has not caught up"
        bank.deposit(1)
        bank.turn(host, 20)
    assert bank.balances() == list(range(1, 32))
    assert bank.leader.offered == 1


def test_a_new_service_reads_no_stored_log(bank):
    archived = store_and_trim(bank, 0)
    for path in (bank.directory / "store").rglob("*"):
        if path.is_file():
            path.write_bytes(bytes(path.stat().st_size))
    register(bank)
    bank.deposit(1)
    with bank.replica(Till, 1, version=1, archived=archived) as host:
        bank.turn(host, 10)
    assert bank.balances() == [1]


def test_a_replica_that_has_registered_its_service_does_not_restart_behind_the_registration(bank):
    bank.leader.start = bank.log.end
    with bank.replica(FragileTill, 1, version=1) as host:
        bank.turn(host, 5)
        register(bank)
        bank.deposit(10)
        poison = bank.deposit(13)
        bank.turn(host, 5)
        bank.leader.start = poison
        bank.skip(poison)
        with pytest.raises(SubscriptionEndedError, match="after the registration"):
            bank.turn(host, 10)
