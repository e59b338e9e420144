"""The fixture runs all services of pyproject.toml on a log in memory."""

from messages import Confirmed, Order, Refused
from sequencer.testing import MemoryLog


def test_an_order_passes_all_services(project_log: MemoryLog) -> None:
    project_log.publish(Order("cups", 3))
    assert project_log.service("orders").take()[-1] == Confirmed(1, 2700)
    project_log.publish(Order("cups", 3))
    assert project_log.service("orders").take()[-1] == Refused("sold out")
