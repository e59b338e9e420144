"""An archive in memory that grows as that of a running cluster does, with a clock that jumps."""

import sys
from pathlib import Path
from typing import Any

import pytest
from sequencer._native import CoreState, encode_body, encode_record
from sequencer.backup import CoreStates, LogArchive, SnapshotFacts, SnapshotStore
from sequencer.gateway._settings import group_id
from sequencer.types import FrameKind, Position, Term, service_id
from support.fakes.memory_store import MemoryStore
from support.logs.builder import START_NS, LogBuilder
from support.logs.stored import OLD

HOUR_S, DAY_S = 3600, 86400


class AgedArchive:
    """The log of a cluster, and what its archiver and replicas have stored. Log time is that of the store's clock.

    Attributes:
        position: End of the stored log; `state` is the state of the core there.
    """

    def __init__(self, directory: Path, memory: MemoryStore | None = None) -> None:
        self.memory = memory or MemoryStore()
        self.clock = self.memory.clock
        self.clock.sleep(START_NS / 1e9 - self.clock.time())
        self.store = self.memory.open()
        self.archive = LogArchive(self.store, cluster=OLD)
        self.states = CoreStates(self.store, cluster=OLD)
        self.log, self.state, self.position = LogBuilder(), CoreState(), Position(0)
        self.log.data = bytearray(self.log.data)
        self._file = directory / "snapshot"
        self._file.write_bytes(b"state")

    def store_part(self, after_s: float = 2, size: int = 8) -> Any:
        """Let time pass, append a message, and store all new frames as one part."""
        self.clock.sleep(after_s)
        self.log.time_ns = round(self.clock.time() * 1e6) * 1000
        self.log.message(bytes(size))
        frames = bytes(self.log.data[self.position :])
        part = self.archive.save(frames, self.position, Term(min(self.position, 1)))
        self.state.follow(frames)
        self.position = part.end
        return part

    def live(self, hours, *names):
        """Store a part, a state and a snapshot of these services in each hour."""
        for _ in range(hours):
            self.store_part(HOUR_S)
            self.store_state()
            for name in names:
                self.store_snapshot(name)

    def store_state(self) -> Any:
        """Store the state of the core."""
        self.states.save(self.state.encode(), self.position)

    def register(self, name: str) -> Any:
        """Append the registration of a service."""
        self.log.registration(service_id(name), name)

    def pin(self, number, position):
        """Append the pin of a reader; None removes it."""
        what = "unpin" if position is None else "pin"
        body = encode_body(FrameKind.RETENTION, what=what, position=position or 0, bytes_max=2**40, id=number)
        self.log.add(FrameKind.RETENTION, body)

    def report(self, cursor):
        """Append a report of the named reader `mail`."""
        rest = ("session", "role_epoch", "rewind", "obeyed", "waiting_ns", "problem_at")
        fields = {"name": "mail", "state": "running", "problem": "", "reads_archive": 1, "data": b""}
        kind, _, body = encode_record("reader_cursor", cursor=cursor, **fields, **dict.fromkeys(rest, 0))
        self.log.add(kind, body, source=group_id("mail"))

    def snapshots(self, name, *, is_gateway=False):
        """Return the snapshots of a service or gateway group."""
        return SnapshotStore(self.store, cluster=OLD, service=service_id(name), is_gateway=is_gateway)

    def store_snapshot(self, name: str, version: int = 1, *, is_gateway: bool = False) -> Any:
        """Store a snapshot at the end of the stored log."""
        facts = SnapshotFacts(name, version, self.position, digest=0 if is_gateway else 9, replica=0)
        return self.snapshots(name, is_gateway=is_gateway).save(self._file, facts)

    def names(self, folder: str) -> list[str]:
        """Return the names of the objects in a folder of the cluster."""
        return sorted(name for name in self.memory.objects if name.startswith(f"clusters/{OLD}/{folder}/"))

    def forget_keys(self):
        """Remove the notes about keys, as if a release before 0.3.0 had written the encrypted objects."""
        self.memory.lose([name for name in self.memory.objects if name.startswith("encryption/")])

    def damage(self, name):
        """Flip one bit of an object."""
        data, time = self.memory.objects[name]
        self.memory.objects[name] = bytes([data[0] ^ 1]) + data[1:], time

    def read(self, position=0):
        """Return the stored log from a position on."""
        return b"".join(piece.frames for piece in self.archive.pieces(Position(position), self.position))


def shrink(monkeypatch: pytest.MonkeyPatch, memory: MemoryStore, *, page_names: int, part_bytes: int) -> None:
    """Scale pages of names and the largest part down, so that a small archive behaves as a large one."""
    memory.page_names = page_names
    for name, module in list(sys.modules.items()):
        for constant, value in (("PAGE_NAMES", page_names), ("PART_BYTES_MAX", part_bytes)):
            if name.startswith("sequencer.backup.") and hasattr(module, constant):
                monkeypatch.setattr(module, constant, value)
