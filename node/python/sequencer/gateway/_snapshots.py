"""Snapshots of a gateway's state at a position, so that it need not read the log from the beginning.

The state and the holder of the role depend on the log up to this position alone. A gateway can therefore restore the
snapshot of another process.
"""

import asyncio
import logging
from collections.abc import Coroutine
from pathlib import Path
from typing import Any, Final

import msgspec

from sequencer.gateway._code_check import Expected, StateCheck
from sequencer.gateway._gateway import Gateway
from sequencer.gateway._role import Grant, RoleView
from sequencer.gateway._settings import GatewaySettings, group_id
from sequencer.gateway._stored_state import StoredState
from sequencer.hosting.code_check import CodeCheck, code_identity
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead, check_belongs
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_PATIENCE: Final = 8


class _Kept(msgspec.Struct, frozen=True, array_like=True):
    """Content of a snapshot."""

    grant: Grant | None
    address: str
    state: bytes


_decode = msgspec.msgpack.Decoder(_Kept).decode


class GatewaySnapshots:
    """Saves and restores the snapshots of one gateway. Does nothing without a directory.

    Args:
        snapshots: Snapshot directory, which the caller has locked; None for none.
        stored: Snapshots in object stores; None for none.

    Attributes:
        position: Position of the newest snapshot.
        check: Comparison after a change of the code.
    """

    def __init__(
        self,
        settings: GatewaySettings,
        gateway: Gateway,
        snapshots: SnapshotDirectory | None,
        stored: StoredState | None = None,
    ) -> None:
        self._settings = settings
        self._stored = stored
        self._gateway = gateway
        self._snapshots = snapshots
        self._writing = asyncio.Lock()
        self.position = Position(0)
        is_checked = settings.check_code and settings.state is not None
        self.check = StateCheck(
            CodeCheck(settings.state or Path(), code_identity([type(gateway)]) if is_checked else "")
        )
        if snapshots is not None and is_checked:
            snapshots.distance = settings.snapshot_bytes

    def begin(self, role: RoleView) -> Position:
        """Restore the newest intact snapshot of this version, and return its position; 0 without one.

        After a change of the code, an older one is restored, to compare the state at the newest one.

        Object stores are used only if the directory has no usable snapshot.

        Args:
            role: Set to the role's holder at this position.

        Raises:
            ConfigError: The directory belongs to another group or cluster.
        """
        if self._snapshots is None:
            return Position(0)
        if self.check.code.is_new and self.check.expected is None:
            older = self._begin_earlier(self._snapshots, role)
            if older is not None:
                return older
            self.check.accept()
        if not self._restore(self._snapshots, role) and self._stored is not None:
            for _ in self._stored.fetch(self._snapshots, self._gateway.state_version):
                if self._restore(self._snapshots, role):
                    break
        return self.position

    def begin_unchecked(self, role: RoleView) -> Position:
        """As `begin`, after the log no longer reached back to the older snapshot."""
        self.check.accept()
        return self.begin(role)

    def _begin_earlier(self, snapshots: SnapshotDirectory, role: RoleView) -> Position | None:
        """Restore the oldest snapshot of this version, and expect the state of the newest; None with fewer than two."""
        found = [one for one in snapshots.whole() if one.head.version == self._gateway.state_version]
        if len(found) < 2:
            return None
        for one in found:
            check_belongs(one, cluster=self._settings.cluster, service=group_id(self._settings.group))
        try:
            newest, oldest = _decode(found[0].kernel), _decode(found[-1].kernel)
        except msgspec.MsgspecError:
            return None
        self._gateway.restore(oldest.state)
        role.grant, role.address = oldest.grant, oldest.address
        self.position = Position(found[0].head.position)
        self.check.expected = Expected(self.position, newest.state)
        older = Position(found[-1].head.position)
        _LOG.info(
            "the code has changed, so its state is compared",
            extra={"facts": {"begin": older, "end": self.position}},
        )
        return older

    def _restore(self, snapshots: SnapshotDirectory, role: RoleView) -> bool:
        """Restore the newest usable snapshot in the directory; return False if there is none."""
        group = group_id(self._settings.group)
        for found in snapshots.whole():
            check_belongs(found, cluster=self._settings.cluster, service=group)
            if found.head.version != self._gateway.state_version:
                continue
            try:
                kept = _decode(found.kernel)
            except msgspec.MsgspecError as error:
                _LOG.warning(
                    "a snapshot is skipped", extra={"facts": {"path": found.path, "why": str(error)}}
                )
                continue
            self._gateway.restore(kept.state)
            role.grant, role.address = kept.grant, kept.address
            self.position = Position(found.head.position)
            # Tests that mix releases look for this text in the logs of both.
            _LOG.info("a snapshot was taken up", extra={"facts": {"position": self.position}})
            return True
        return False

    def is_due(self, position: Position, *, is_busy: bool) -> bool:
        """Return whether a new snapshot is due. An active gateway waits longer, because a snapshot blocks it."""
        if self._snapshots is None or self._writing.locked():
            return False
        wanted = self._settings.snapshot_bytes * (_PATIENCE if is_busy else 1)
        return position - self.position >= wanted

    def save(self, position: Position, role: RoleView) -> Coroutine[Any, Any, None]:
        """Take a snapshot of the current state, which is that of `position`. Awaiting the result writes it.

        The event loop continues meanwhile, however slow the disk is.

        Raises:
            StorageError: The snapshot cannot be written.
        """
        state = None
        if self._snapshots is not None and position != self.position and self.check.expected is None:
            state = self._gateway.snapshot()
        if state is None:
            return self._write(None, b"")
        self.position = position
        head = SnapshotHead(
            cluster=self._settings.cluster,
            service=group_id(self._settings.group),
            name=self._settings.group,
            version=self._gateway.state_version,
            position=position,
        )
        return self._write(head, msgspec.msgpack.encode(_Kept(role.grant, role.address, state)))

    async def _write(self, head: SnapshotHead | None, data: bytes) -> None:
        async with self._writing:
            if head is None or self._snapshots is None:
                return
            writing = asyncio.create_task(asyncio.to_thread(self._save, self._snapshots, head, data))
            try:
                await asyncio.shield(writing)
            except asyncio.CancelledError:
                # The canceller releases the directory next, so the write must finish first.
                await writing
                raise

    def _save(self, snapshots: SnapshotDirectory, head: SnapshotHead, data: bytes) -> None:
        snapshots.save(head, data)
        if self._stored is not None:
            position = Position(head.position)
            self._stored.save(snapshots.path_of(position), position, head.version)


def open_snapshots(directory: Path | None) -> SnapshotDirectory | None:
    """Return the snapshot directory as a context manager; None without a directory."""
    return None if directory is None else SnapshotDirectory(directory)
