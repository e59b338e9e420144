"""When outputs are sent, and when they are repeated: a real kernel on a stepped cluster, with given times."""

from pathlib import Path

import pytest
from sequencer._problems import problem_of
from sequencer._records._bodies import OwnerKind, schema_body, service_body
from sequencer.errors import RejectedError
from sequencer.service._output_sender import RETRY_S_MAX, RETRY_S_MIN, OutputSender
from sequencer.state_machine import Kernel
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.bank import SERVICE, Bank, Till

RESEND_S = 1.0


class Replica(Bank):
    """The sender of a replica. Its kernel reads only the part of the log that the test passes on."""

    def __init__(self, *, window_bytes=1 << 20, owner=(OwnerKind.SERVICE, SERVICE)):
        super().__init__(Path())
        body = schema_body(schema_id=402, version=1, owner_kind=owner[0], owner=owner[1])
        self.requester.command(FrameKind.SCHEMA_REGISTRATION, body)
        self.client = self.cluster.connect()
        self.client.open_outputs(SERVICE, window_bytes=window_bytes)
        self.kernel = Kernel([Till], service=SERVICE, version=1)
        self.sender = OutputSender(self.client, self.kernel, resend_s=RESEND_S)
        self.hear(0.0)

    def emit(self, count):
        """Have the kernel answer some deposits."""
        for _ in range(count):
            self.deposit(1)
        self.read(self.log.end)

    def read(self, end):
        """Apply the log up to a position."""
        self.kernel.apply_frames(self.log.data[self.kernel.position : end], self.kernel.position)

    def read_output(self, k):
        """Apply the log up to the end of an output."""
        self.read(self.log.frames(kind=FrameKind.OUTPUT)[k - 1].end)

    def hear(self, now_s):
        """Send the queued outputs, and pass on the leader's answers; return the error of a permanent refusal."""
        error = None
        while events := self.client.poll(0.1):
            for kind, *facts in events:
                if kind == "outputs_wanted":
                    self.sender.on_wanted(now_s)
                elif kind == "outputs_refused":
                    error = self.sender.on_refused(facts[1], now_s)
        return error

    def send(self, now_s):
        """Run a turn of the sender, and return the number of outputs that it has sent."""
        count = self.sender.turn(now_s)
        assert self.hear(now_s) is None
        return count

    def counted(self):
        """Return how many outputs the present leader has admitted, and how many it has dropped as repeats."""
        (share,) = self.cluster.status().services[0].replicas
        return share.admitted, share.repeated


def test_new_outputs_are_sent_once():
    replica = Replica()
    replica.emit(25)
    assert (replica.send(0.0), replica.send(0.5)) == (25, 0)
    replica.emit(1)
    assert replica.send(0.6) == 1
    assert (replica.counted(), replica.sender.resends) == ((26, 0), 0)


def test_outputs_that_do_not_fit_into_the_window_follow_later():
    replica = Replica(window_bytes=4096)
    replica.emit(300)
    first = replica.sender.turn(0.0)
    assert (0 < first < 300, replica.sender.turn(0.0)) == (True, 0)
    replica.hear(0.0)
    while replica.send(0.1):
        pass
    assert (replica.balances(), replica.counted()) == (list(range(1, 301)), (300, 0))


def test_a_new_leader_gets_all_outputs_that_were_not_read_back():
    replica = Replica()
    replica.emit(3)
    replica.send(0.0)
    replica.read_output(1)
    replica.cluster.start_node()
    replica.hear(0.5)
    assert replica.send(0.5) == 2
    assert (replica.counted(), replica.sender.resends) == ((0, 2), 0)


def test_outputs_are_repeated_only_if_none_is_read_back_for_a_time():
    replica = Replica()
    sender = replica.sender
    replica.send(50.0)
    assert sender.due_s(50.0) is None
    replica.emit(4)
    assert replica.send(100.0) == 4
    assert sender.due_s(100.25) == 0.75
    replica.read_output(2)
    assert replica.send(100.9) == 0
    assert sender.due_s(100.9) == RESEND_S
    assert (replica.send(101.8), replica.send(101.9)) == (0, 2)
    assert (replica.counted(), sender.resends) == ((4, 2), 1)
    replica.read_output(4)
    replica.send(102.0)
    assert sender.due_s(102.0) is None


def test_after_a_refusal_the_wait_doubles_until_an_output_is_read_back():
    """The kernel has read a longer log than the leader has committed."""
    replica, ahead = Replica(), Replica()
    ahead.emit(2)
    ahead.send(0.0)
    replica.log, sender, now_s, waits = ahead.log, replica.sender, 0.0, []
    replica.read(ahead.kernel.position)
    for _ in range(10):
        assert replica.send(now_s) == 2
        assert replica.send(now_s) == 0, "nothing is sent before the rewind"
        waits.append(sender.due_s(now_s))
        now_s += waits[-1]
    assert waits == sorted(waits)
    assert (waits[0], waits[-1]) == (RETRY_S_MIN, RETRY_S_MAX)
    assert replica.send(now_s) == 2
    replica.read_output(1)
    assert replica.send(now_s) == 1, "the output that was read back may be the one that the leader lacked"
    assert sender.due_s(now_s) == pytest.approx(RETRY_S_MIN)
    assert sender.refusals == {"not_committed": 11, "output_gap": 1}


def test_a_full_disk_is_waited_for_but_the_schema_of_another_owner_is_an_error():
    replica = Replica(owner=(OwnerKind.CLASS, 0))
    replica.emit(1)
    replica.sender.turn(0.0)
    error = replica.hear(0.0)
    assert isinstance(error, RejectedError)
    assert error.kind == "not_owner"
    assert (problem_of(error).code, error.facts["schema"]) == ("foreign_schema", 402)
    assert replica.sender.on_refused(("log_full", "The disks are full.", True, b"{}"), 0.0) is None


def test_the_same_code_under_a_new_name_learns_the_name_of_the_owner():
    replica = Replica()
    body = service_body(name="old-till", version=1, hold_bytes=0, tick_ns=0, agree=1)
    replica.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=SERVICE + 1)
    body = schema_body(schema_id=402, version=1, owner_kind=OwnerKind.SERVICE, owner=SERVICE + 1)
    replica.requester.command(FrameKind.SCHEMA_REGISTRATION, body)
    replica.emit(1)
    replica.sender.turn(0.0)
    error = replica.hear(0.0)
    assert (problem_of(error).code, error.facts["owner_name"]) == ("schema_taken", "old-till")
    expect(error, numbers=True)
    with pytest.raises(RejectedError, match="old-till") as raised:
        replica.requester.publish(b"", (402, 1))
    assert raised.value.kind == "not_owner"


def test_a_restored_kernel_sends_the_outputs_that_it_has_not_read_back():
    replica = Replica()
    replica.emit(4)
    replica.send(0.0)
    replica.kernel = Kernel([Till], service=SERVICE, version=1)
    replica.read_output(2)
    replica.sender.replace(replica.kernel)
    assert replica.send(0.1) == 2
    assert replica.counted() == (4, 2)
