"""When the session layer asks for a proof of delivery, and which answers it accepts. It runs alone."""

import time

import pytest
from sequencer._native import FixSession
from sequencer.fix._connection import SessionSettings
from sequencer.fix._dictionary import pack, unpack
from support.fix.fussy import DICTIONARY
from support.fix.wire import frame, timestamp

REPORT = b"8", b"58=%01000d\x01" % 0


class Line:
    """A session whose steps enter the log at once. With `earlier`, a report from before lacks its proof."""

    def __init__(self, heartbeat_s=10, *, earlier=False):
        self.stored, self.counted = [REPORT] * earlier, 1
        self._began_ns, self._now_ns, self._next_in = time.time_ns(), 0, 1
        settings = SessionSettings(
            ("FIX.4.4", "DESK", "ACME"), "", 4096, 0, 10**13, False, True, 0, 0, 10**10
        )
        self.session = FixSession(settings, unpack(pack([DICTIONARY]).data), 1, 1 + earlier, self.clocks)
        self.receive("A", f"98=0|108={heartbeat_s}|")
        self.session.open(1 + earlier, 1 if earlier else None)
        self.work()

    @property
    def clocks(self):
        return self._began_ns + self._now_ns, self._now_ns

    @property
    def questions(self):
        return [body.decode() for code, body in self.stored if code == b"1"]

    def receive(self, kind, fields="", *, is_last=True):
        header = f"35={kind}|34={self._next_in}|49=ACME|56=DESK|52={timestamp()}|"
        self._next_in += 1
        self.session.feed(frame("FIX.4.4", header + fields))
        if is_last:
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
            if event[0] == "message":
                self.counted = event[1] + 1
                self.stored.append(REPORT)
            else:
                self.counted = event[3] or self.counted
                self.stored += event[5]
        while number := self.session.wanted(len(self.stored) + 1):
            assert self.session.write((number, 1, self._began_ns, *self.stored[number - 1]), self.clocks)
        self.session.take_output()


@pytest.mark.parametrize("heartbeat_s", [1, 600, 0])
def test_only_a_report_without_a_proof_causes_a_test_request(heartbeat_s):
    line = Line(heartbeat_s)
    line.wait(100)
    number = line.report()
    line.wait(9.9)
    assert not line.questions
    line.wait(0.1)
    line.receive("0", "112=another|")
    assert line.session.delivered_below == 0
    line.receive("0", *line.questions)
    line.wait(100)
    assert line.session.delivered_below > number and len(line.questions) == 1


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


@pytest.mark.parametrize("is_crossing", [False, True])
def test_a_logout_proves_nothing_but_the_answer_behind_it_does(is_crossing):
    line = Line()
    number = line.report()
    if is_crossing:
        line.session.log_out("Bye.", line.clocks)
    line.receive("5")
    assert [code for code, _ in line.stored[number:]] == [b"1", b"5"]
    assert (line.session.delivered_below, line.session.ending) == (0, None)
    line.receive("0", *line.questions)
    assert (line.session.delivered_below, line.counted) == (number + 1, 4)
    assert line.session.ending


def test_a_report_that_overtakes_the_answer_to_a_logout_is_asked_for():
    line = Line()
    line.receive("D", "11=a|54=1|", is_last=False)
    line.receive("5")
    assert [code for code, _ in line.stored] == [b"A", b"8", b"1", b"5"]


def test_no_order_counts_behind_a_logout_and_the_wait_for_the_answer_ends():
    line = Line()
    line.report()
    line.receive("5")
    line.receive("D", "11=a|54=1|")
    line.wait(5)
    assert (line.counted, line.session.delivered_below) == (3, 0)
    assert line.session.ending


def test_each_answer_behind_a_logout_counts():
    line = Line()
    line.report()
    line.wait(10)
    line.wait(1)
    line.receive("5")
    before = line.counted
    for question in line.questions:
        line.receive("0", question)
    assert line.counted == before + 2 and line.session.ending
