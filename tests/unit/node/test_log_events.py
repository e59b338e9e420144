"""`sequencer dev` learns the state of a replica from a field in its log, which no message can imitate."""

import logging

import pytest
from sequencer.node.logs import JsonFormatter, LineFormatter, has_event


@pytest.mark.parametrize("formatter", [LineFormatter, JsonFormatter])
def test_only_the_field_names_an_event(formatter):
    def line(message, **facts):
        return formatter({"replica": 1}).format(logging.makeLogRecord({"msg": message, "facts": facts}))

    assert has_event(line("any words", epoch=1, event="ready"), "ready")
    assert not has_event(line("any words", event="not_ready"), "ready")
    assert not has_event(line("ready: the order is packed event=ready"), "ready")
