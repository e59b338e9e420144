"""The lifecycle of a node process: causes of its end, its last messages, and its calls to the native node.

Input: a fake native node. The event loop, the signals, the admin endpoint on a free loopback port and the log lines are
real.
"""

import asyncio
import contextlib
import http.client
import json
import logging
import os
import signal
import socket
import threading
from collections.abc import Callable

import msgspec
import pytest
from sequencer.admin import ClusterStatus, NodeReport
from sequencer.admin.endpoint import AdminClient
from sequencer.errors import StartError, StorageError, UnavailableError
from sequencer.node.config_file import parse_config
from sequencer.node.evidence import Evidence
from sequencer.node.health_log import SILENCE_S_MAX, Watch, changes
from sequencer.node.logs import LineFormatter
from sequencer.node.process import NodeEndedError, bind_admin, serve
from sequencer.node.status import Clock, NodeStatus, decode_status
from support.expected import expect, expect_error
from support.fakes.node import CLUSTER, DATA, FakeNode, status_tree
from support.processes.dev_cluster import wait_for

CONFIG = parse_config(
    f'cluster = "{CLUSTER}"\nnode = 1\ndata = "{DATA[0]}"\n'
    'directory = "absent"\nlisten = "127.0.0.1:0"\ninsecure = true\n'
)


def live(node: FakeNode, *steps: Callable[[str], None], stop_at_end_of: int | None = None) -> None:
    """Run a node process; each step gets the URL of the admin endpoint, and runs in its own thread."""

    async def do() -> None:
        bound = bind_admin("127.0.0.1:0")
        host, port = bound.getsockname()
        served = asyncio.create_task(
            serve(lambda: node, CONFIG, token=None, admin_socket=bound, stop_at_end_of=stop_at_end_of)
        )
        await asyncio.sleep(0)
        for step in steps:
            await asyncio.to_thread(step, f"http://{host}:{port}")
        await asyncio.wait_for(served, 20)

    asyncio.run(do())


def wait_until_served(url: str) -> None:
    """Wait until the admin endpoint returns the node's status."""

    def look() -> NodeStatus | None:
        try:
            return AdminClient(url).status()
        except UnavailableError:
            return None

    wait_for(look, f"an answer of {url}")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_hands_over_and_ends_cleanly(number: signal.Signals) -> None:
    node = FakeNode()
    live(node, wait_until_served, lambda _: os.kill(os.getpid(), number))
    assert node.stops == [True]


def test_a_second_signal_does_not_wait_for_a_hand_over() -> None:
    class Slow(FakeNode):
        def stop(self, hand_over: bool) -> None:
            """End only on a request without a hand-over."""
            self.stops.append(hand_over)
            if not hand_over:
                self.end("")

    node = Slow()

    def send(_: str) -> None:
        os.kill(os.getpid(), signal.SIGTERM)
        while not node.stops:
            os.sched_yield()
        os.kill(os.getpid(), signal.SIGTERM)

    live(node, wait_until_served, send)
    assert node.stops == [True, False]


def test_the_end_of_its_input_stops_it() -> None:
    node = FakeNode()
    reader, writer = os.pipe()
    try:
        live(node, wait_until_served, lambda _: os.close(writer), stop_at_end_of=reader)
    finally:
        os.close(reader)
    assert node.stops == [True]


def test_a_node_that_ends_by_itself_is_a_failure() -> None:
    for why in ("the disk failed", ""):
        node = FakeNode()
        with expect_error(NodeEndedError):
            live(node, wait_until_served, lambda _, node=node, why=why: node.end(why))  # type: ignore[misc]  # defaults
        assert node.stops == []


def test_a_taken_admin_port_is_named() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with pytest.raises(StartError, match=address):
            bind_admin(address)


def test_the_watch_tells_silence_from_an_answer(caplog: pytest.LogCaptureFixture) -> None:
    now_s = [0.0]
    node = FakeNode()
    watch = Watch(node, clock=lambda: now_s[0])
    with caplog.at_level(logging.INFO):
        watch.look()
        node.tree = None
        now_s[0] = SILENCE_S_MAX
        watch.look()
        watch.look()
        assert not watch.is_alive()
        node.tree = status_tree()
        watch.look()
        assert watch.is_alive()
    expect("\n".join(caplog.messages))


def test_a_fault_in_the_evidence_leaves_the_node_alive_and_without_verdicts() -> None:
    node = FakeNode()
    node.taken = {}
    watch = Watch(node, evidence=Evidence(node, reserve_bytes=0))
    watch.look()
    assert watch.is_alive()
    assert watch.read_status().performance is None


def test_changes_are_told_once() -> None:
    def status(**more: object) -> bytes:
        return json.dumps(status_tree(**more)).encode()

    before = decode_status(status())
    assert list(changes(before, decode_status(status()))) == []
    for more in (
        {"term": 4},
        {"disk": {"free_bytes": 1, "is_low": True}},
        {"disk": {"free_bytes": 1, "is_filling": True}},
        {"claim": {"term": 1, "position": 64, "damaged": False}},
        {"members": status_tree()["members"][:2]},
    ):
        after = decode_status(status(**more))
        (change,) = changes(before, after)
        expect(change.message)
        assert list(changes(after, after)) == []


@pytest.mark.parametrize("field", ["held_back_ns", "ahead_ns"])
def test_a_clock_that_is_off_is_logged_once_and_so_is_its_return(field, caplog):
    node, now_s = FakeNode(), 0.0
    evidence = Evidence(node, reserve_bytes=0, clock=lambda: now_s)
    right = decode_status(node.status())
    near, off = (
        msgspec.structs.replace(right, clock=Clock(**{field: seconds * 10**9})) for seconds in (1, 8 * 3600)
    )
    with caplog.at_level(logging.INFO):
        for status in (right, near, off, off, near, near):
            now_s += 10
            evidence.add(status)
    begins, ends = caplog.records
    assert (begins.levelno, ends.facts["kind"]) == (logging.WARNING, "clock_off")
    expect(ends.message)
    expect(f"{begins.facts['text']} {begins.facts['advice']}", numbers=True)
    (shown,) = ClusterStatus((NodeReport("http://node-1:7401", off),)).verdicts()
    assert shown.text == begins.facts["text"]


def test_a_log_record_is_one_line_of_pairs() -> None:
    record = logging.LogRecord("sequencer.node", logging.WARNING, "", 0, "it %s", ("went\nwrong",), None)
    record.created, record.msecs = 0.25, 250.0
    record.facts = {"term": 3, "why": 'a "b"', "nothing": ""}
    line = LineFormatter({"node": 2}).format(record)
    assert line == (
        "time=1970-01-01T00:00:00.250Z level=warning node=2 from=sequencer.node "
        r'message="it went\nwrong" term=3 why="a \"b\"" nothing=""'
    )


def test_a_node_is_alive_and_not_ready_while_it_opens_its_log(caplog: pytest.LogCaptureFixture) -> None:
    node = FakeNode()
    is_opening, may_open, tries = threading.Event(), threading.Event(), 0

    def start() -> FakeNode:
        nonlocal tries
        tries += 1
        if tries < 3:
            raise UnavailableError("no room for the new file", retry_after_s=1.0)
        is_opening.set()
        assert may_open.wait(20)
        return node

    def look(url: str) -> None:
        connection = http.client.HTTPConnection(url.removeprefix("http://"), timeout=20)
        while connection.sock is None:
            # Retry until the port is open.
            with contextlib.suppress(ConnectionRefusedError):
                connection.connect()
        # Once a try has failed, the answers give its reason.
        for why in ("", "no room for the new file"):
            for path, status, said in (("healthz", 200, "ok"), ("readyz", 503, why), ("v1/status", 503, why)):
                connection.request("GET", f"/{path}")
                answer = connection.getresponse()
                text = answer.read().decode()
                assert (answer.status, said in text) == (status, True), text
            assert is_opening.wait(20)
        connection.close()
        may_open.set()

    async def do() -> None:
        bound = bind_admin("127.0.0.1:0")
        host, port = bound.getsockname()
        url = f"http://{host}:{port}"
        served = asyncio.create_task(
            serve(start, CONFIG, token=None, admin_socket=bound, stop_at_end_of=None)
        )
        await asyncio.to_thread(look, url)
        await asyncio.to_thread(wait_until_served, url)
        node.end("the end")
        with pytest.raises(NodeEndedError, match="the end"):
            await asyncio.wait_for(served, 20)

    asyncio.run(do())
    reasons = [getattr(record, "facts", {}).get("why") for record in caplog.records]
    assert reasons.count("no room for the new file") == 1


def test_what_opening_refuses_for_good_ends_the_process() -> None:
    def start() -> FakeNode:
        raise StorageError("the log failed")

    async def do() -> None:
        await serve(start, CONFIG, token=None, admin_socket=None, stop_at_end_of=None)

    with pytest.raises(StorageError, match="the log failed"):
        asyncio.run(do())
