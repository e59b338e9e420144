"""How long the publisher remembers a refused class of commands. That outlasts a history of `make life-fix`."""

from concurrent.futures import Future
from types import SimpleNamespace

import pytest
from life.fix.desk import PLACE, Place
from sequencer.errors import RejectedError
from sequencer.fix._publisher import Publisher
from sequencer.fix._records import Mark

ORDER = Place("1", "A-1", "X")
SECOND = 10**9


@pytest.fixture
def publisher():
    def publish(message):
        future = Future()
        future.set_exception(RejectedError("no such schema")) if message is ORDER else future.set_result(64)
        return future

    found = Publisher(SimpleNamespace(publish=publish, may_speak=True), lambda: None)
    found.publish(Mark("acme", PLACE, 2, b""), ORDER)
    found.tick(100 * SECOND)
    return found


def test_resent_orders_are_refused_for_a_second(publisher):
    found = [publisher.refusal_of(ORDER, int(at_s * SECOND)) for at_s in (105, 105.9, 106.1)]
    assert found == ["no such schema", "no such schema", ""]


def test_an_order_long_after_the_refusal_is_tried(publisher):
    assert publisher.refusal_of(ORDER, 3600 * SECOND) == ""
