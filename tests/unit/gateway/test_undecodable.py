"""A gateway logs why it cannot decode a message, once for each class and version, with a step that helps."""

import msgspec
import pytest
from sequencer.gateway._decoding import Decoder
from sequencer.state_machine import message, upcast
from sequencer.testing import MemoryLog
from support.expected import expect


class DoneV1(msgspec.Struct, frozen=True):
    number: int


def done():
    @message(schema=702, version=2)
    class Done(msgspec.Struct, frozen=True):
        number: int
        venue: str

    return Done


def decode(struct, version):
    log, decoder = MemoryLog(), Decoder([struct])
    for _ in range(2):
        log.publish_raw(msgspec.msgpack.encode(DoneV1(7)), schema=(702, version))
    return [one.value for one in map(decoder.message, log.inputs) if one]


@pytest.mark.parametrize("version", [1, 2, 3])
def test_the_cause_is_logged_once(caplog, version):
    assert decode(done(), version) == [None, None]
    (line,) = caplog.messages
    expect(line, numbers=True)


def test_the_advised_upcast_helps():
    struct = done()

    @upcast(struct, from_version=1)
    def convert(old: DoneV1) -> struct:
        return struct(old.number, "")

    assert decode(struct, 1) == [struct(7, "")] * 2
