"""The fixture runs all services of pyproject.toml on a log in memory."""

from messages import Confirmed, Order, Refused
from sequencer.testing import MemoryLog


def test_an_order_passes_all_services(project_log: MemoryLog) -> None:
    orders = project_log.service("orders")
    others = [project_log.service("stock"), project_log.service("billing")]
    assert project_log.call(orders, Order("cups", 3), Confirmed, through=others) == Confirmed(1, 2700)
    assert project_log.call(orders, Order("cups", 3), Refused, through=others) == Refused("sold out")
