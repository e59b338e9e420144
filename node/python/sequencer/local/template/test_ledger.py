"""Tests on a log in memory. Each fixture runs two replicas, and replays the log at the end."""

from ledger import DAILY_LIMIT, Balance, Booked, GetBalance, Ledger, Refused, Transfer
from sequencer import MemoryLog, Request


def transfer(key: str, cents: int) -> Transfer:
    return Transfer(Request(key), "ann", "bob", cents)


def test_a_repeated_transfer_is_booked_once(memory_log: MemoryLog) -> None:
    service = memory_log.start(Ledger)
    first = memory_log.call(service, transfer("a", 300), Booked)
    assert memory_log.call(service, transfer("a", 300), Booked) == first
    assert service.outputs == [first]
    assert memory_log.query(service, GetBalance("bob"), Balance).value == Balance(300)


def test_the_limit_ends_at_midnight(memory_log: MemoryLog) -> None:
    service = memory_log.start(Ledger)
    memory_log.publish(transfer("a", DAILY_LIMIT))
    assert memory_log.call(service, transfer("b", 1), Refused).reason == "daily limit"
    memory_log.advance(24 * 3600)
    assert memory_log.call(service, transfer("c", 1), Booked).key == "c"


def test_extreme_values_halt_no_service_of_the_project(project_log: MemoryLog) -> None:
    assert project_log.publish_extremes(transfer("a", 1))
    project_log.advance(24 * 3600)
