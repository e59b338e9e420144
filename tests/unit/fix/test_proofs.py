"""When the session layer asks for a proof of delivery, and which answers it accepts. It runs alone."""

import socket
import time
from types import SimpleNamespace

import pytest
from sequencer._native import FixSession
from sequencer.fix._connection import SessionSettings, _is_acknowledged
from sequencer.fix._dictionary import session_dictionary
from support.fix.wire import frame, timestamp

REPORT = b"8", b"58=%01000d\x01" % 0


class Line:
    """A session whose steps enter the log at once. With `earlier`, a report from before lacks its proof."""

    def __init__(self, heartbeat_s=10, *, earlier=False):
        self.stored, self.counted = [REPORT] * earlier, 1
        self._began_ns, self._now_ns, self._next_in = time.time_ns(), 0, 1
        settings = SessionSettings(("FIX.4.4", "DESK", "ACME"), "", 4096, 0, 10**13, False, True, 0, 0)
        self.session = FixSession(settings, session_dictionary(), 1, 1 + earlier, self.clocks)
        self.receive("A", f"98=0|108={heartbeat_s}|")
        self.session.open(1 + earlier, 1 if earlier else None)
        self.work()

    @property
    def clocks(self):
        return self._began_ns + self._now_ns, self._now_ns

    @property
    def questions(self):
        return [body.decode() for code, body in self.stored if code == b"1"]

    def receive(self, kind, fields=""):
        header = f"35={kind}|34={self._next_in}|49=ACME|56=DESK|52={timestamp()}|"
        self._next_in += 1
        self.session.feed(frame("FIX.4.4", header + fields))
        self.work()

    def report(self, count=1):
        """Send reports, and return the number of the last one."""
        self.stored += [REPORT] * count
        self.work()
        return len(self.stored)

    def wait(self, seconds):
        """Let time pass, with a counterparty that sends its heartbeats."""
        self._now_ns += int(seconds * 1e9)
        self.receive("0")
        self.session.tick(len(self.stored) + 1, self.clocks)
        self.work()

    def work(self):
        while event := self.session.poll(self.clocks):
            self.counted = event[3] or self.counted
            self.stored += event[5]
        while number := self.session.wanted(len(self.stored) + 1):
            assert self.session.write((number, 1, self._began_ns, *self.stored[number - 1]), self.clocks)
        self.session.take_output()


@pytest.mark.parametrize(("heartbeat_s", "after_s"), [(10, 10), (600, 30), (0, 30)])
def test_only_a_report_without_a_proof_causes_a_test_request(heartbeat_s, after_s):
    line = Line(heartbeat_s)
    line.wait(100)
    number = line.report()
    line.wait(after_s - 0.1)
    assert not line.questions
    line.wait(0.1)
    line.receive("0", "112=another|")
    assert line.session.delivered_below == 0
    line.receive("0", *line.questions)
    line.wait(100)
    assert (line.session.delivered_below, len(line.questions)) == (number + 1, 1)


def test_a_slow_reader_of_a_flood_proves_one_part_after_the_other():
    line, ends = Line(), []
    for _ in range(3):
        ends.append(line.report(300) + 1)
        line.wait(0.01)
    for question, end in zip(line.questions, ends, strict=True):
        line.receive("0", question)
        assert line.session.delivered_below == end


def test_an_answer_from_behind_a_gap_proves_nothing():
    line = Line(earlier=True)
    line.wait(10)
    line.receive("2", "7=1|16=0|")
    line.receive("0", line.questions[0])
    assert line.session.delivered_below == 0
    line.wait(10)
    line.receive("0", line.questions[1])
    assert line.session.delivered_below > 1


def test_a_logout_that_crosses_ours_proves_nothing():
    line = Line()
    line.report()
    line.session.log_out("Bye.", line.clocks)
    line.receive("5")
    line.session.on_end(has_taken_all=True)
    assert line.session.delivered_below == 0


@pytest.mark.parametrize("fault", ["", "unread", "has not asked", "asks too late"])
def test_a_counterparty_that_logs_out_proves_what_it_has_read(fault):
    line = Line(earlier=True)
    if fault != "has not asked":
        line.receive("2", "7=1|16=0|")
    number = line.report()
    line.receive("5")
    if fault == "asks too late":
        line.receive("2", f"7={number}|16=0|")
    line.session.on_end(has_taken_all=fault != "unread")
    assert (line.session.delivered_below, line.questions) == (0 if fault else number + 1, [])


def test_an_order_that_crosses_a_handover_stays_for_the_next_gateway():
    line = Line()
    number = line.report()
    line.session.pass_on("Bye.", line.clocks)
    line.receive("D", "11=a|")
    line.receive("0", *line.questions)
    assert line.session.ending is None
    line.receive("5")
    assert (line.counted, line.session.delivered_below, line.session.ending) == (2, number + 1, "Bye.")


def test_an_end_that_overtakes_our_bytes_is_no_proof():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        ours, _ = server.accept()
        with ours:
            transport = SimpleNamespace(get_extra_info={"socket": ours}.get, get_write_buffer_size=int)
            assert _is_acknowledged(transport)
            ours.send(bytes(64 << 20), socket.MSG_DONTWAIT)
            assert not _is_acknowledged(transport)
