"""Which services answer a command, according to the catalogue."""

import pytest
from sequencer.catalogue.values import Use
from sequencer.gateway._services import Traffic, answering, traffic_in

ORDER, CHECKED, REPORT, ALERT = 1, 2, 3, 4


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        ([], set()),
        ([({ORDER}, set())], {0}),
        ([({ORDER}, {ALERT}), ({ORDER}, {REPORT})], {1}),
        ([({ORDER}, {ALERT}), ({ORDER, ALERT}, {REPORT})], {1}),
        ([({ORDER}, {CHECKED}), ({CHECKED}, {REPORT}), ({ORDER, REPORT}, {ALERT})], {0}),
        ([({ORDER}, {REPORT}), ({ORDER}, {REPORT})], {0, 1}),
        ([({ORDER}, {ALERT}), ({ORDER}, set()), ({REPORT}, {REPORT})], {0, 1}),
    ],
)
def test_the_handlers_that_are_nearest_to_an_answer_count(services, expected):
    traffic = {number: Traffic(*map(frozenset, one)) for number, one in enumerate(services)}
    assert answering(traffic, ORDER, [REPORT]) == expected


def test_a_service_that_has_declared_nothing_may_answer_any_client():
    entries = [[ORDER, 1, Use.HANDLES, ""], [REPORT, 1, Use.EMITS | Use.PAST, ""]]
    page = {
        "schemas": [[ORDER, 1, None], [REPORT, 1, 8]],
        "services": [[7, "watcher"], [8, "desk"]],
        "parts": [{"kind": "service", "name": "watcher", "is_current": True, "entries": entries}],
    }
    assert answering(traffic_in([page]), ORDER, [REPORT]) == {8}
