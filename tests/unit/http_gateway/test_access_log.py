"""The access log at a real pipe."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

from sequencer.http_gateway.access_log import AccessLog


def test_no_request_waits_for_a_reader_and_each_line_is_written_or_counted(caplog):
    reading, writing = os.pipe()
    log, count = AccessLog("api", writing), 60_000
    for position in range(count):
        log.note('a"\n', "POST /transfers", 201, "answered", 0.001, position)
    with open(reading, "rb") as pipe, ThreadPoolExecutor(1) as threads:  # noqa: PTH123  # a descriptor
        text = threads.submit(pipe.read)
        log.close(timeout_s=60)
        os.close(writing)
        positions = [json.loads(one)["position"] for one in text.result().splitlines()]
    assert positions == sorted(set(positions))
    assert 0 < sum(one.facts["dropped"] for one in caplog.records) == count - len(positions)
