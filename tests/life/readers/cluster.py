"""Model of a cluster as a reader sees it: a log of real frames, sessions, one role, the cursor, trims and restores."""

import asyncio
from typing import NamedTuple

import msgspec
from sequencer._native import encode_frame
from sequencer.client import Batch
from sequencer.client._facts import Descent, ReaderFacts
from sequencer.errors import NotActiveError, RejectedError, SubscriptionEndedError
from sequencer.types import FrameKind

NAME = "report"
TIMEOUT_S = 3.0
_GAP = 1 << 30


class Entry(NamedTuple):
    """A frame, the message that a reader must get for it, and the reader's part of the ledger behind it."""

    at: int
    end: int
    time_ns: int
    frame: bytes
    message: object
    ledger: ReaderFacts


UNKNOWN = ReaderFacts(
    **dict.fromkeys(
        ("cursor", "rewind", "rewind_to", "ordered", "problem_at", "waiting_ns", "reported_ns"), 0
    ),
    **dict.fromkeys(("holder", "holder_epoch", "role_epoch", "floor", "end", "now_ns"), 0),
    **{"name": NAME, "is_known": False, "data": b"", "skips": (), "state": "running", "problem": ""},
    **{"holder_name": "", "is_off": False, "cluster_version": 4, "restores": ()},
)


class Cluster:
    """One cluster. Every frame is committed at once; the delays are in `Connection`."""

    def __init__(self, ground, uuid, entries=(), ledger=UNKNOWN, end=0):
        self.ground, self.uuid, self.entries, self.ledger, self.end = ground, uuid, list(entries), ledger, end
        self.sessions = []
        self.silent_until_s, self.is_inactive_copy = 0.0, False
        self.grown = asyncio.Event()
        self.append(FrameKind.TICK)
        ground.every(0.5, self._look_at_sessions)

    def append(self, kind, payload=b"", message=None, **fields):
        """Append a frame, and return its position."""
        # Two logs never have the same time at the same position.
        at, time_ns = self.end, self.ground.now_ns() + self.ground.dice.randrange(1000)
        frame = encode_frame(kind, payload, at=at, term=1, timestamp_ns=time_ns, **fields)
        self.end += len(frame)
        self.entries.append(Entry(at, self.end, time_ns, frame, message, self.ledger))
        self.grown.set()
        return at

    def record(self, **changes):
        """Change the ledger by a frame."""
        self.ledger = msgspec.structs.replace(self.ledger, **changes)
        return self.append(FrameKind.TICK)

    def order(self, kind, position=0):
        """Append an order of an administrator."""
        changes = {
            "retry": {},
            "skip": {"skips": (*self.ledger.skips, position)},
            "rewind": {"cursor": position, "rewind_to": position, "rewind": self.end, "data": b""},
        }
        self.record(ordered=self.end, **changes[kind])

    def trim(self):
        """Trim as much as the reader's hold allows."""
        if self.ledger.is_known:
            self.record(floor=max(self.ledger.floor, self.ledger.cursor))

    def elect(self, seconds):
        """Have no leader for a while. That ends the role."""
        self.silent_until_s = self.ground.time() + seconds
        for session in self.sessions:
            session.epoch += 1
        self.record(holder=0)

    def restore(self, uuid, count, start, mode):
        """Return the cluster that continues the first frames of this log."""
        kept = self.entries[:count]
        descent = Descent(self.uuid, kept[-1].end, start * _GAP, mode)
        ledger = msgspec.structs.replace(
            kept[-1].ledger,
            holder=0,
            floor=descent.start,
            is_off=mode == "copy",
            restores=(*kept[-1].ledger.restores, descent),
        )
        return Cluster(self.ground, uuid, kept, ledger, descent.start)

    def _look_at_sessions(self):
        now_s, ledger = self.ground.time(), self.ledger
        for session in self.sessions:
            if not session.process.is_frozen:
                session.heard_s = now_s
        if now_s < self.silent_until_s:
            return
        alive = [one for one in self.sessions if one.end is None and now_s - one.heard_s < TIMEOUT_S]
        if ledger.holder and (ledger.is_off or all(one.id != ledger.holder for one in alive)):
            self.record(holder=0)
        elif not ledger.holder and alive and not ledger.is_off:
            chosen = self.ground.dice.choice(alive)
            self.record(holder=chosen.id, holder_epoch=chosen.epoch, role_epoch=ledger.role_epoch + 1)


class Session:
    """A session in the reader's group."""

    def __init__(self, connection):
        self.process, self._connection = connection.process, connection
        self.id, self.epoch, self.end = len(connection.cluster.sessions) + 1, 1, None
        self.heard_s = connection.cluster.ground.time()
        connection.cluster.sessions.append(self)

    def set_role(self, role_epoch):
        """Only a source needs it."""

    async def close(self):
        """End the session."""
        await self._connection.ask(lambda: setattr(self, "end", RejectedError("closed")))


class Connection:
    """The part of a `Client` that a host uses."""

    def __init__(self, cluster, process, *, has_stores):
        self.cluster, self.process, self._has_stores = cluster, process, has_stores

    async def ask(self, act):
        """Let the leader act."""
        while self.cluster.ground.time() < self.cluster.silent_until_s:  # noqa: ASYNC110  # virtual time
            await asyncio.sleep(0.1)
        return await self.process.send(act)

    async def open_session(self, name, **_):
        """Open a new session."""
        return await self.ask(lambda: Session(self))

    async def close(self):
        """Disconnect."""

    def _facts(self):
        return self

    async def lookup(self, topic, key):
        """Answer as a leader without a catalogue: the readers of these histories keep their code."""

    async def command(self, body, *, source_id):
        """Refuse a declaration or a build, as such a leader does."""
        return {"refusal": "malformed", "message": "this leader has no catalogue"}

    async def reader(self, name):
        """Look up the reader."""
        cluster = self.cluster
        return await self.ask(lambda: msgspec.structs.replace(cluster.ledger, end=cluster.end))

    async def store_cursor(self, name, *, session, role_epoch, rewind, reads_archive, **progress):
        """Append a cursor record, by the rules of the leader."""

        def admit():
            ledger = self.cluster.ledger
            if ledger.is_off or (session, role_epoch) != (ledger.holder, ledger.role_epoch):
                raise NotActiveError("the role is lost")
            if rewind != ledger.rewind:
                raise RejectedError("rewound", kind="reader_rewound")
            self.cluster.ground.counts["cursor records"] += 1
            return self.cluster.record(is_known=True, **progress)

        return await self.ask(admit)

    async def _follow(self, position, after, *, live, at):
        cluster = self.cluster
        while True:
            entries = await self.process.send(
                lambda position=position, after=after: self._read(position, after)
            )
            after = None
            if entries:
                position = entries[-1].end
                yield Batch(entries[0].at, 1, position, b"".join(one.frame for one in entries))
            elif not live:
                return
            elif position >= cluster.end:
                cluster.grown.clear()
                await cluster.grown.wait()

    def _read(self, position, after):
        cluster = self.cluster
        for restore in cluster.ledger.restores:
            if restore.position < position < restore.start:
                raise SubscriptionEndedError("restored", reason="restored", position=restore.position)
        if position < cluster.ledger.floor and not self._has_stores:
            raise SubscriptionEndedError("trimmed", reason="trimmed", position=cluster.ledger.floor)
        if after is not None and all(one[:3] != after for one in cluster.entries):
            raise SubscriptionEndedError("other history", reason="other_history", position=after.at)
        entries = [one for one in cluster.entries if one.at >= position][: cluster.ground.dice.randint(1, 40)]
        # A batch does not span the gap of a restore.
        return [one for one in entries if one.at // _GAP == entries[0].at // _GAP]
