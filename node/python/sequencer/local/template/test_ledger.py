"""Tests on a log in memory. The fixture runs two replicas, and replays the log at the end."""

from ledger import DAILY_LIMIT, AlreadyBooked, Balance, Booked, GetBalance, Ledger, Refused, Transfer
from sequencer.testing import MemoryLog


def test_a_repeated_transfer_is_booked_once(memory_log: MemoryLog) -> None:
    service = memory_log.start(Ledger)
    first = memory_log.call(service, Transfer("a", "ann", "bob", 300), Booked)
    repeat = memory_log.call(service, Transfer("a", "ann", "bob", 300), AlreadyBooked)
    assert repeat.balance_after == first.balance
    assert memory_log.call(service, Transfer("a", "bob", "cy", 99), Refused).reason == "key already used"
    assert [output for output in service.outputs if isinstance(output, Booked)] == [first]
    assert memory_log.query(service, GetBalance("bob"), Balance).value == Balance(300)


def test_the_limit_ends_at_midnight(memory_log: MemoryLog) -> None:
    service = memory_log.start(Ledger)
    memory_log.publish(Transfer("a", "ann", "bob", DAILY_LIMIT))
    assert memory_log.call(service, Transfer("b", "ann", "bob", 1), Refused).reason == "daily limit"
    memory_log.advance(24 * 3600)
    assert memory_log.call(service, Transfer("c", "ann", "bob", 1), Booked).key == "c"
