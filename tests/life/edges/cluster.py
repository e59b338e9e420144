"""A real stepped node in the time of a `Ground`, and what a history does to it: elections, trims and restores."""

import asyncio
import json
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from uuid import UUID

import msgspec
from life.edges.lines import STORE
from life.search import _MEMORY
from sequencer import _native
from sequencer._records._bodies import stored_body
from sequencer.backup import LogArchive
from sequencer.backup._origin import Origin, create_origin
from sequencer.client import Restore
from sequencer.node.config import Founder, NodeConfig, Timing
from sequencer.node.config_file import config_to_json
from sequencer.node.native import init_restored_node
from sequencer.types import FrameKind
from support.fakes.memory_store import MemoryStore
from support.stepped.cluster import ADDRESS, SMALL_LIMITS
from support.stepped.requester import Requester

PAYLOAD_BYTES_MAX = 8192
_LIMITS = msgspec.structs.replace(SMALL_LIMITS, sessions=200, payload_bytes=PAYLOAD_BYTES_MAX)
_TIMING = Timing(election_timeout_ms=600, heartbeat_ms=200, run_ahead_us=0)
"""As slow as the timeouts of the roles allow, because idle traffic is most of the cost."""
_HOUSEKEEPING_S = 0.0201
"""Within this time, a node looks at its disk."""


class Cluster:
    """One cluster of one voter. It runs a hop after a client has used the network, and five times a second.

    Attributes:
        frames: The committed log, with that of its ancestors, and with all that is trimmed.
        readers: Functions that get each new frame, before any process does.
        family: All clusters of the history, oldest first. They share the `store`.
        start: Its first own position.
        refuses_in: Number of messages after which the log is full for a moment; negative for never.
    """

    def __init__(self, ground, ancestor=None, frames=(), snapshot=None):
        self.ground, self.frames, self.readers, self.lines = ground, list(frames), [], {}
        self.family, self.store = (ancestor.family, ancestor.store) if ancestor else ([], MemoryStore())
        self.family.append(self)
        self._snapshot, state = snapshot, _native.CoreState(snapshot)
        self.start = self.end = self._stored_to = state.position
        self._term, self._floor = state.term, ancestor.floor if ancestor else 0
        self.is_up = self._is_due = self._is_full = False
        self.refuses_in, self._full_until_s, self._elections, self._hands = -1, 0.0, 0, {}
        data, uuid = UUID(int=1), UUID(int=1 + len(self.family))
        fields = {"cluster": uuid, "node": 1, "data": data, "listen": ADDRESS, "insecure": True}
        fields |= {"founders": (Founder(id=1, data=data),), "limits": _LIMITS, "timing": _TIMING}
        config = config_to_json(NodeConfig(**fields, directory="/stepped"))
        self.uuid, self.node = str(uuid), _native.SteppedNode(config, ground.dice.getrandbits(32))
        if snapshot is not None:
            with tempfile.TemporaryDirectory(prefix="life-", dir=_MEMORY) as directory:
                init_restored_node(NodeConfig(**fields, directory=directory), snapshot)
                files = sorted(Path(directory, "log").iterdir())
                self.node.put_disk(config, [(one.name, one.read_bytes()) for one in files])
        self._start()
        if snapshot is None:
            self.node.command(json.dumps({"do": "finalize", "version": _native.CLUSTER_VERSION}).encode(), 1)
        ground.every(0.2, self.turn)
        ground.cleanup.callback(self._free)

    def _free(self):
        """The collector does not know how large a node and its clients are, and would come late."""
        for line in list(self.lines):
            line.close()
        self.node = self._hands = None

    # Running.

    def synced(self):
        """Return the node, whose clock then shows the time of the history."""
        self.node.jump(self.ground.now_ns() - self.node.wall_ns)
        return self.node

    def wake(self):
        """Run the node after a hop."""
        if not self._is_due:
            self._is_due = True
            self.ground.soon(self.turn)

    def turn(self):
        """Run the node now."""
        self._is_due, node = False, self.synced()
        traffic = node.traffic
        node.run(0)
        if node.traffic != traffic:
            self._wake_lines()
        if data := node.committed(self.end):
            for frame in _native.decode_frames(data, at=self.end, previous_term=self._term):
                self.frames.append(frame)
                self.end, self._term = frame.end, frame.term
                for reader in self.readers:
                    reader(frame)

    def _wake_lines(self):
        for line in self.lines:
            line.wake()

    def _keep_house(self):
        self.ground.spend(_HOUSEKEEPING_S)
        self.turn()

    def _status(self):
        return json.loads(self.node.status())

    def hand(self, name="history", prepare=lambda _: None):
        """Return a client of the history itself, whose requests take no time. Each leader gets a new one."""
        assert self.is_up
        if name not in self._hands:
            self._hands[name] = Requester(_Prompt(self), name)
            prepare(self._hands[name])
        return self._hands[name]

    # Elections.

    def stop(self):
        """Kill the node. Requests and replies on their way are lost."""
        self._floor, self.is_up, self._hands = self.floor, False, {}
        self._elections += 1
        self.node.cut_connections()
        self.node.kill()
        self._wake_lines()

    def elect(self, seconds):
        """Have no leader for a while, and then one of a new term."""
        self.stop()
        self.ground.after(seconds, lambda last=self._elections: last == self._elections and self._start())

    async def leader(self):
        """Wait for the end of an election."""
        while not self.is_up:  # noqa: ASYNC110  # virtual time
            await asyncio.sleep(0.02)

    def _start(self):
        self.synced().start()
        self.is_up = True
        self.turn()
        while not (status := self._status())["admits"]:
            self._keep_house()
        # The history plays the archiver.
        if fence := status["retention"]["fence"]:
            report = {"fence": fence["position"], "asked_ns": fence["time_ns"], "skipped": ""}
            self.hand().command(FrameKind.CLUSTER_VERSION, _native.encode_record("fence_lifted", **report)[2])

    # A full log.

    @property
    def has_room(self):
        """Whether a leader admits messages."""
        return self.is_up and not self._is_full

    def fill_disk(self, seconds):
        """Leave the node less than its reserve for a while."""
        self._set_full(is_full=True)
        self._full_until_s = max(self._full_until_s, self.ground.time() + seconds)
        self.ground.after(
            seconds, lambda: self.ground.time() >= self._full_until_s and self._set_full(is_full=False)
        )

    def refuse_next(self):
        """Admit what has been sent, and refuse what is sent in the next moment."""
        self.refuses_in = -1
        self.fill_disk(1e-5)

    def _set_full(self, *, is_full):
        self.turn()
        self._is_full = is_full
        self.node.set_free_bytes(_LIMITS.reserve_bytes // 4 if is_full else None)
        self._keep_house()

    # Trims and restores.

    @property
    def floor(self):
        """Position in front of which this cluster or an ancestor has trimmed the log."""
        if self.is_up and (start := self._status()["positions"]["start"]) > self.start:
            return start
        return self._floor

    def pad(self, size=_LIMITS.segment_bytes + _LIMITS.snapshot_every_bytes):
        """Publish messages that concern nobody; by default so many that a trim can remove all earlier ones."""
        for _ in range(size // PAYLOAD_BYTES_MAX):
            self.hand().publish(bytes(PAYLOAD_BYTES_MAX))

    def trim(self, floor):
        """Trim up to a position, or as far as the holds allow. A node removes only whole segments."""
        hand, kind, before = self.hand(), FrameKind.TRIM_FLOOR, self.floor
        # This ends the holds of all who say that they read stores.
        hand.ask(FrameKind.CLUSTER_VERSION, _native.encode_record("store_added", store=STORE)[2])
        hand.command(FrameKind.CLUSTER_VERSION, stored_body(STORE, 0, self.end))
        if "refusal" in (answer := hand.ask(kind, _native.encode_body(kind, floor=floor))):
            hand.ask(kind, _native.encode_body(kind, floor=answer["facts"]["limit"]))
        for _ in range(3):
            self._keep_house()
        self.ground.counts["trims that removed log"] += self.floor > before

    def archive(self, first=0):
        """Copy its own log to the store, but nothing in front of a position."""
        if (first := max(first, self._stored_to)) < self.end:
            term = max((one.term for one in self.frames if one.at < first), default=0)
            archive = LogArchive(self.store.open(STORE), cluster=self.uuid)
            archive.save(self.node.committed(first), first, term)
            self._stored_to = self.end

    def restore(self, count, mode="replacement"):
        """Return a new cluster that continues the first frames of this log. They may end within an ancestor's."""
        source = next(one for one in reversed(self.family) if one.start <= self.frames[count - 1].at)
        if source.start:
            # A first leader appends the record of the restore together with its first frame.
            own = (index for index, it in enumerate(self.frames, 1) if it.at >= source.start)
            count = max(count, next(one for one in own if Restore.from_frame(self.frames[one - 1])))
        state = _native.CoreState(source._snapshot)
        state.follow(source.node.committed(source.start)[: self.frames[count - 1].end - source.start])
        start = _native.CoreState.restored_start(self.family[-1].end)
        snapshot = state.restored_at(start, mode == "copy", ancestor=source.uuid)
        new = type(self)(self.ground, self, self.frames[:count], snapshot)
        last = {"position": state.position, "term": state.term, "time_ns": state.time_ns}
        now = datetime.fromtimestamp(self.ground.now_ns() // 10**9, UTC)
        origin = Origin(cluster=source.uuid, start=start, state="", restored_at=now, mode=mode, **last)
        create_origin(self.store.open(STORE), new.uuid, origin)
        return new


class _Prompt:
    """A native client whose `poll` runs the node, and nothing else."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._native = cluster.synced().connect(cluster.uuid, [ADDRESS], role="operator")

    def __getattr__(self, name):
        return getattr(self._native, name)

    def poll(self, timeout_s):
        cluster, ground = self._cluster, self._cluster.ground
        end_s = ground.time() + timeout_s
        while True:
            traffic, events = cluster.synced().traffic, self._native.poll(0)
            cluster.turn()
            is_quiet = cluster.node.traffic == traffic
            if events or (is_quiet and ground.time() >= end_s):
                return events
            ground.spend(1e-4 * is_quiet)
