"""A gateway's way through the log: it needs no Python but the handlers, and gives them each message once.

The node, the subscription and the host are real. The test polls in place of the event loop.
"""

import asyncio
import sys
from unittest.mock import ANY

import msgspec
import pytest
from sequencer._records._anchors import OTHER_HISTORY
from sequencer._records._bodies import encode_body
from sequencer.client import Batch
from sequencer.client.continuity import ContinuousSubscription
from sequencer.client.refusals import ConnectionErrors
from sequencer.gateway import Gateway, GatewayHost, GatewaySettings, Notice
from sequencer.gateway._decoding import Decoder, HaltError
from sequencer.gateway._role import Sign, encode_sign
from sequencer.gateway._settings import group_id
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.state_machine.notices import TimerNotice
from sequencer.types import FrameKind
from support.logs.builder import LogBuilder
from support.machines.bank import Bank, Deposit
from support.machines.gateways import WORD, Word

SETTINGS = GatewaySettings(cluster="c", addresses=("a:1",), group="doors", name="east")


class Teller(Gateway):
    messages = (Deposit, Word)

    def __init__(self):
        super().__init__()
        self.read, self.ends = [], []

    def on_log_message(self, message):
        self.read.append(message)
        if message.value == Deposit(13):
            raise ZeroDivisionError

    def on_batch_end(self):
        self.ends.append(len(self.read))

    @property
    def cents(self):
        return [one.value.cents for one in self.read]


def host_of(gateway):
    async def make():
        return GatewayHost(SETTINGS, gateway, GatewaySnapshots(SETTINGS, gateway, None), object())

    return asyncio.run(make())


class Following:
    """A gateway at the end of the log.

    Attributes:
        queue: Events that the shortcut has passed on.
    """

    def __init__(self, directory):
        self.bank, self.gateway, self.queue = Bank(directory), Teller(), []
        self.host, self.native = host_of(self.gateway), self.bank.cluster.connect()
        subscription = ContinuousSubscription(
            self.native, ConnectionErrors(self.bank.cluster.connection.addresses), at="any"
        )
        subscription.subscribe(0)
        self.shortcut = self.host._shortcut(subscription)
        self.bank.deposit(1)
        self.follow()

    def poll(self):
        self.queue += self.shortcut(self.native.poll(0.1))

    def follow(self):
        """Read to the end of the log, also through the queue. Return the other events."""
        for _ in range(20):
            self.poll()
        events, self.queue = self.queue, []
        for kind, *fields in events:
            if kind == "frames":
                self.host._on_batch(Batch(*fields))
        return events


def python_calls(work):
    """Return the names of the Python functions that some work calls."""
    names = []
    sys.setprofile(lambda frame, event, _: event == "call" and names.append(frame.f_code.co_name))
    try:
        work()
    finally:
        sys.setprofile(None)
    return names[1:]


@pytest.mark.parametrize("count", [1, 20])
def test_a_batch_costs_no_python_but_its_handlers(tmp_path, count):
    one = Following(tmp_path)
    for _ in range(count):
        one.bank.deposit(2)
        one.bank.publish(b"of another class", 77)
    events = one.native.poll(0.1)
    calls = python_calls(lambda: one.queue.extend(one.shortcut(events)))
    assert (set(calls), calls.count("on_log_message")) == ({"on_log_message", "on_batch_end"}, count)
    assert (one.queue, one.host.position) == ([], one.bank.log.end)
    assert one.host._anchor.at == one.bank.log.frames()[-1].at


def test_a_lost_connection_neither_repeats_nor_skips_a_message(tmp_path):
    one = Following(tmp_path)
    for cents in (2, 3):
        one.bank.deposit(cents)
        one.poll()
    one.bank.cluster.cut_connections()
    one.bank.deposit(4)
    one.follow()
    one.bank.deposit(5)
    one.poll()
    assert one.gateway.cents == [1, 2, 3, 4, 5]


def test_the_subscription_looks_for_the_frames_that_the_shortcut_has_read(tmp_path):
    one = Following(tmp_path)
    cluster = one.bank.cluster
    image = cluster.disk_image()
    one.bank.deposit(2)
    one.poll()
    cluster.put_disk(image)
    cluster.start_node()
    del cluster.requester
    for _ in range(5):
        cluster.requester.publish(msgspec.msgpack.encode(Deposit(3)), schema=(401, 1))
    assert ("subscription_ended", OTHER_HISTORY) in [event[:2] for event in one.follow()]
    assert one.gateway.cents == [1, 2]


def test_a_failed_handler_gets_no_more_messages_and_leaves_no_snapshot(tmp_path):
    one = Following(tmp_path)
    assert one.host._may_save()
    for cents in (13, 2):
        one.bank.deposit(cents)
        one.poll()
    assert not one.host._may_save()
    with pytest.raises(ZeroDivisionError):
        one.follow()
    assert one.gateway.cents == [1, 13]


def test_much_log_waits_in_the_queue_so_that_timers_run(tmp_path):
    one = Following(tmp_path)
    events = []
    for _ in range(3):
        one.bank.publish(bytes(20_000), 77)
        one.bank.deposit(2)
        events += one.native.poll(0.1)
    one.queue += one.shortcut(events)
    assert len(one.gateway.read) <= 2
    one.follow()
    assert one.gateway.cents == [1, 2, 2, 2]


def test_native_messages_equal_those_of_the_general_decoder_and_end_before_a_change_of_roles():
    log, gateway = LogBuilder(), Teller()
    word = msgspec.msgpack.encode(Word("somebody", 1))
    log.add(FrameKind.MESSAGE, word, source=5, epoch=2, sequence=3, schema=(WORD, 1))
    log.add(FrameKind.OUTPUT, word, source=6, epoch=1, sequence=4, cause=72, schema=(WORD, 1))
    log.add(FrameKind.SESSION_CLOSE, b"", source=5, epoch=2)
    log.add(FrameKind.MESSAGE, b"\xc1", source=7, epoch=1, schema=(WORD, 1))
    log.add(FrameKind.MESSAGE, word, source=7, epoch=1, schema=(WORD, 2))
    batch = Batch(0, 0, log.end, log.data)
    host_of(gateway)._on_batch(batch)
    assert repr(gateway.read) == repr(list(Decoder(gateway.messages).messages(batch)))
    assert [one.value for one in gateway.read] == [Word("somebody", 1)] * 2 + [None] * 2
    assert gateway.ends == [2, 4]


class Attentive(Teller):
    messages = (*Teller.messages, Notice)


@pytest.mark.parametrize("gateway_class", [Teller, Attentive])
def test_only_a_gateway_that_lists_notices_gets_them_and_nothing_else_changes(gateway_class):
    log, gateway, notice = LogBuilder(), gateway_class(), Notice("skipped", WORD, 1)
    word = msgspec.msgpack.encode(Word("somebody", 1))
    granted = encode_body(FrameKind.ROLE_GRANTED, group=group_id("doors"), session_epoch=1)
    log.add(FrameKind.ROLE_GRANTED, granted, source=5, epoch=2)
    log.add(FrameKind.MESSAGE, word, source=5, epoch=2, schema=(WORD, 1))
    log.add(FrameKind.MESSAGE, encode_sign(Sign(1, 1, "door://west", "code")), source=5, epoch=2)
    log.add(FrameKind.MESSAGE, msgspec.msgpack.encode(notice), source=7, epoch=1)
    for output in (TimerNotice(3), {"type": "query_failed", "method": "m", "error": "e"}, notice):
        log.add(FrameKind.OUTPUT, msgspec.msgpack.encode(output), source=6, epoch=1, cause=72)
    log.add(FrameKind.MESSAGE, word, source=5, epoch=2, schema=(WORD, 1))
    batch, host = Batch(0, 0, log.end, log.data), host_of(gateway)
    host._on_batch(batch)
    notices = [(6, 72, notice)] * (gateway_class is Attentive)
    assert [(one.source_id, one.cause, one.value) for one in gateway.read[1:-1]] == notices
    assert gateway.read == list(Decoder(gateway.messages).messages(batch))
    assert (gateway.ends, host._reader.messages) == ([1, len(gateway.read)], len(gateway.read))
    assert host.active_address == "door://west"


def test_from_cluster_version_5_on_no_output_is_passed_without_being_decoded():
    log, gateway = LogBuilder(), Teller()
    log.add(FrameKind.OUTPUT, b"\xc1", source=6, epoch=1, schema=(WORD, 1))
    log.add(FrameKind.CLUSTER_VERSION, b"", epoch=5)
    log.add(FrameKind.MESSAGE, b"\xc1", source=7, epoch=1, schema=(WORD, 1))
    position = log.end
    log.add(FrameKind.OUTPUT, b"\xc1", source=6, epoch=1, schema=(WORD, 1))
    log.add(
        FrameKind.OUTPUT, msgspec.msgpack.encode(Word("somebody", 1)), source=6, epoch=1, schema=(WORD, 1)
    )
    host = host_of(gateway)
    for _ in range(2):
        with pytest.raises(HaltError) as raised:
            host._on_batch(Batch(0, 0, log.end, log.data))
    assert raised.value.problem.facts == {"position": position, "schema_id": WORD, "why": ANY}
    assert ([one.value for one in gateway.read], host.position, host._may_save()) == (
        [None] * 2,
        position,
        False,
    )
