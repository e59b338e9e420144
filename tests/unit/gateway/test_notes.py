"""A gateway gets the notes of its group's active gateways, and no note that anybody else has written.

Input: a log that the test writes, with grants and notes. Host, native reader and snapshots are real.
"""

import asyncio
import contextlib
import struct

from sequencer.client import Batch
from sequencer.gateway import Gateway, GatewayHost, GatewaySettings, Note
from sequencer.gateway._decoding import encode_for_group
from sequencer.gateway._settings import group_id
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.types import FrameKind
from support.logs.builder import LogBuilder

SETTINGS = GatewaySettings(cluster="c", addresses=("a:1",), group="doors", name="east")
EAST, WEST, STRANGER, NEIGHBOUR = 11, 12, 13, 14
"""Sessions: two of the group, one of a client, and one that holds the role of another group."""


class Diary(Gateway):
    messages = (Note,)

    def __init__(self):
        super().__init__()
        self.notes = []

    def on_log_message(self, message):
        self.notes.append(message.value.data)

    def snapshot(self):
        return b"state"


class Log(LogBuilder):
    """It is also the client from which a host reads again."""

    def grant(self, session, group="doors"):
        self.add(
            FrameKind.ROLE_GRANTED, struct.pack("<II", group_id(group), 1), source=session, epoch=session
        )

    def note(self, session, data, group="doors", kind=FrameKind.MESSAGE):
        self.add(kind, encode_for_group(Note(data), group_id(group))[2], source=session, epoch=session)

    def forge(self):
        self.note(STRANGER, b"of a client")
        self.note(NEIGHBOUR, b"of another group", "windows")
        self.note(NEIGHBOUR, b"of another group, in our name")
        self.note(EAST, b"for another group", "windows")
        self.note(EAST, b"of a service with the holder's id", kind=FrameKind.OUTPUT)

    def batch(self, at):
        return Batch(at, min(at, 1), self.end, self.data[at:])

    async def _follow(self, begin, **_):
        yield self.batch(begin)


def two_holders():
    log = Log()
    log.grant(NEIGHBOUR, "windows")
    for session, data in ((EAST, b"first"), (WEST, b"")):
        log.grant(session)
        log.forge()
        log.note(session, data)
    return log


def start(log, gateway, directory=None):
    return GatewayHost(SETTINGS, gateway, GatewaySnapshots(SETTINGS, gateway, directory), log)


async def read_again(host):
    async with contextlib.aclosing(host.read_log(0, host.position)) as messages:
        return [one.value.data async for one in messages]


def test_forged_notes_are_skipped_when_the_log_is_followed_and_read_again():
    async def story():
        log = two_holders()
        host = start(log, Diary())
        host._on_batch(log.batch(0))
        assert host.gateway.notes == await read_again(host) == [b"first", b""]

    asyncio.run(story())


def test_a_gateway_that_does_not_list_notes_gets_none():
    async def story():
        log = two_holders()
        host = start(log, type("Deaf", (Diary,), {"messages": ()})())
        host._on_batch(log.batch(0))
        assert host.gateway.notes == await read_again(host) == []

    asyncio.run(story())


def test_a_snapshot_knows_all_earlier_holders(tmp_path):
    async def story(directory):
        log = two_holders()
        before = start(log, Diary(), directory)
        before._on_batch(log.batch(0))
        at = log.end
        await before._save()
        await before._snapshots.finish()
        log.forge()
        log.note(WEST, b"later")

        host = start(log, Diary(), directory)
        found, _ = await host._snapshots.find(can_read=None, is_lost=lambda _: asyncio.sleep(0, False))
        assert host._snapshots.begin(found, host._role) == at
        host._on_batch(log.batch(at))
        assert host.gateway.notes == [b"later"]
        assert await read_again(host) == [b"first", b"", b"later"]

    with SnapshotDirectory(tmp_path) as directory:
        asyncio.run(story(directory))
