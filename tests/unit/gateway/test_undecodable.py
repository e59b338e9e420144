"""A gateway logs why it cannot decode a message, once for each class and version, with a step that helps."""

import msgspec
import pytest
from sequencer.gateway._decoding import Decoder
from sequencer.state_machine import message, upcast
from sequencer.testing import MemoryLog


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


@pytest.mark.parametrize(
    ("version", "why"),
    [(1, "Done, from_version=1)"), (2, "missing required field `venue`"), (3, "Deploy the newer class")],
)
def test_the_cause_is_logged_once(caplog, version, why):
    assert decode(done(), version) == [None, None]
    (line,) = caplog.messages
    assert f"Done of version {version} at position" in line and why in line


def test_the_advised_upcast_helps():
    struct = done()

    @upcast(struct, from_version=1)
    def convert(old: DoneV1) -> struct:
        return struct(old.number, "")

    assert decode(struct, 1) == [struct(7, "")] * 2
