"""Snapshots of a gateway's state at a position, so that it need not read the log from the beginning.

The state and the holder of the role depend on the log up to this position alone. A gateway can therefore restore the
snapshot of another process, and one stored snapshot is sufficient for the whole group.

Once the gateway runs, all work on the disk happens on one executor, so that a slow disk never blocks the event loop.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from sequencer.environment import SYSTEM, Environment
from sequencer.gateway._code_check import check_same_state
from sequencer.gateway._gateway import Gateway
from sequencer.gateway._role import Grant, RoleView
from sequencer.gateway._settings import GatewaySettings, group_id
from sequencer.hosting.saved_state import SavedState, StateOwner
from sequencer.hosting.snapshots import Snapshot, SnapshotDirectory
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_ACTIVE_FACTOR: Final = 8
"""An active gateway reads this many times as much log between two snapshots as a warm one."""
_UPLOADS_EVERY_S: Final = 0.1


class _Content(msgspec.Struct, frozen=True, array_like=True):
    """Content of a snapshot."""

    grant: Grant | None
    address: str
    state: bytes


class _Decoded(NamedTuple):
    """Snapshot that this gateway can restore."""

    position: Position
    content: _Content


class GatewaySnapshots:
    """Saves and restores the snapshots of one gateway. Does nothing without a directory.

    Args:
        directory: Snapshot directory, which the caller has locked; None for none.

    Attributes:
        position: Position of the newest snapshot.
        expected: Snapshot ahead of the gateway, whose state changed code must compute too; None without a check.

    Raises:
        ConfigError: A URL names no store.
    """

    def __init__(
        self,
        settings: GatewaySettings,
        gateway: Gateway,
        directory: SnapshotDirectory | None,
        *,
        environment: Environment = SYSTEM,
    ) -> None:
        self._settings = settings
        self._gateway = gateway
        self._saved: SavedState | None = None
        if directory is not None:
            owner = StateOwner(group_id(settings.group), settings.group, gateway.state_version)
            self._saved = SavedState(settings, owner, directory, [type(gateway)], environment=environment)
        self._executor = environment.executor("snapshots", 1)
        self._writing = asyncio.Lock()
        self.position = Position(0)
        self.expected: _Decoded | None = None

    # Starting.

    def begin(self, role: RoleView) -> Position:
        """Restore the newest intact snapshot of this version, and return its position; 0 without one.

        Changed code restores the oldest one instead, and `expected` is then the newest. With fewer than two snapshots
        there is nothing to compare, and the code is accepted.

        Args:
            role: Set to the role's holder at this position.

        Raises:
            ConfigError: The directory belongs to another group or cluster.
        """
        if (saved := self._saved) is None:
            return Position(0)
        if saved.code.is_new:
            usable = [found for found in map(self._decode, saved.snapshots()) if found is not None]
            if len(usable) >= 2:
                self.expected, self.position = usable[0], usable[0].position
                facts = {"begin": usable[-1].position, "end": self.position}
                _LOG.info("the code has changed, so its state is compared", extra={"facts": facts})
                return self._restore(usable[-1], role)
            self._accept_code()
        if (newest := saved.restore(self._decode)) is not None:
            self.position = self._restore(newest, role)
            # Tests that mix releases look for this text in the logs of both.
            _LOG.info("a snapshot was taken up", extra={"facts": {"position": self.position}})
        return self.position

    def begin_unchecked(self, role: RoleView) -> Position:
        """As `begin`, after the log no longer reached back to the older snapshot."""
        self._accept_code()
        return self.begin(role)

    def compare(self) -> None:
        """Compare the state of the gateway, which has reached the position of `expected`, and accept its code.

        Raises:
            ChangedStateError: The states differ.
        """
        if (expected := self.expected) is not None:
            check_same_state(self._gateway, expected.content.state, expected.position)
            self._accept_code()

    def _accept_code(self) -> None:
        self.expected = None
        if self._saved is not None:
            self._saved.code.accept()

    def _decode(self, snapshot: Snapshot) -> _Decoded | None:
        if snapshot.head.version != self._gateway.state_version:
            return None
        try:
            content = msgspec.msgpack.decode(snapshot.kernel, type=_Content)
        except msgspec.MsgspecError as error:
            _LOG.warning("a snapshot is skipped", extra={"facts": {"path": snapshot.path, "why": str(error)}})
            return None
        return _Decoded(Position(snapshot.head.position), content)

    def _restore(self, snapshot: _Decoded, role: RoleView) -> Position:
        self._gateway.restore(snapshot.content.state)
        role.grant, role.address = snapshot.content.grant, snapshot.content.address
        return snapshot.position

    # Saving.

    def is_due(self, position: Position, *, is_busy: bool) -> bool:
        """Return whether a new snapshot is due. An active gateway waits longer, because a snapshot blocks it."""
        if self._saved is None or self._writing.locked():
            return False
        return position - self.position >= self._settings.snapshot_bytes * (_ACTIVE_FACTOR if is_busy else 1)

    def save(self, position: Position, role: RoleView) -> Coroutine[Any, Any, None]:
        """Take a snapshot of the current state, which is that of `position`.

        Awaiting the result writes it and begins its upload. The event loop continues meanwhile.

        Raises:
            StorageError: The snapshot cannot be written.
        """
        is_new = self._saved is not None and position != self.position and self.expected is None
        if not is_new or (state := self._gateway.snapshot()) is None:
            return self._write(position, None)
        self.position = position
        return self._write(position, msgspec.msgpack.encode(_Content(role.grant, role.address, state)))

    async def keep_uploading(self) -> None:
        """Repeat failed uploads, and continue those of the previous process, until this task is cancelled."""
        while self._saved is not None and (uploads := self._saved.uploads) is not None:
            if uploads.is_pending:
                await self._on_executor(uploads.turn)
            await asyncio.sleep(_UPLOADS_EVERY_S)

    async def finish(self) -> None:
        """Wait for the upload of the last snapshot. If it fails, the next process in this directory repeats it."""
        if self._saved is not None and self._saved.uploads is not None:
            await self._on_executor(self._saved.uploads.finish)

    async def _write(self, position: Position, data: bytes | None) -> None:
        def write(saved: SavedState, data: bytes) -> None:
            head = saved.head(position)
            saved.directory.save(head, data)
            if saved.uploads is not None:
                saved.uploads.add(saved.directory.path_of(position), position, version=head.version)
                saved.uploads.turn()

        # Without data, this still waits for the snapshot before.
        async with self._writing:
            if self._saved is not None and data is not None:
                await self._on_executor(partial(write, self._saved, data))

    async def _on_executor(self, work: Callable[[], None]) -> None:
        running = asyncio.wrap_future(self._executor.submit(work))
        try:
            await asyncio.shield(running)
        except asyncio.CancelledError:
            # The canceller releases the directory next, so the work must finish first.
            await running
            raise
