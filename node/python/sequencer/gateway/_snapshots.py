"""Snapshots of a gateway's state at a position, so that it need not read the log from the beginning.

The state and the holder of the role depend on the log up to this position alone. A gateway can therefore restore the
snapshot of another process, and one stored snapshot is sufficient for the whole group.

A new version that is compared starts from an older snapshot, or from the beginning of the log. The newest snapshot is
then its *reference*: on its way there, it must compute the same state.

All work on the disk happens on one executor, so that a slow disk never blocks the event loop. A state that takes long
to encode is encoded and written in a copy of the process, so that clients do not wait for it. A failed snapshot is
repeated after a pause; see `hosting.failed_saves`.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from sequencer._records._anchors import Anchor
from sequencer._records._starts import FENCE_CLUSTER_VERSION
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import SequencerError, StorageError
from sequencer.gateway._evidence import state_digest, state_digests
from sequencer.gateway._gateway import Gateway, typed_state
from sequencer.gateway._restored_state import find_loss
from sequencer.gateway._role import Grant, RoleView
from sequencer.gateway._settings import GatewaySettings, group_id
from sequencer.gateway._versions import RELEASED, Versions, code_of
from sequencer.hosting.failed_saves import SNAPSHOT, FailedSaves, reason_of
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.hosting.saved_state import SavedState, StateOwner
from sequencer.hosting.snapshots import Snapshot, SnapshotDirectory, SnapshotHead
from sequencer.hosting.uploads import Uploads
from sequencer.state_machine._errors import UnfitSnapshotError
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_ACTIVE_FACTOR: Final = 8
"""An active gateway reads this many times as much log between two snapshots as a warm one."""
_UPLOADS_EVERY_S: Final = 0.1
_STORES_EVERY_S: Final = 10.0
_COPY_EVERY_S: Final = 0.02
_FETCHES: Final = 10
_STATELESS: Final = 0
"""`state_version` of a snapshot without state. So a class with state skips it, in every release."""
_LAST_DIGEST_BYTES_MAX: Final = 4 << 20
"""A larger state gets no digest in the last snapshot, because the process must end in time."""
FINISH_S = 10.0
"""Longest wait for the stores at the end. Kubernetes kills a process 30 s after its stop request by default."""


class _Content(msgspec.Struct, frozen=True, array_like=True):
    """Content of a snapshot. Releases up to 0.2.0 write the first three fields, and ignore the others."""

    grant: Grant | None
    address: str
    state: bytes
    code: str = RELEASED
    """Version that has computed the state."""
    versions: Versions | None = None
    has_routes: bool = False
    holders: tuple[int, ...] = ()
    cluster_version: int = 1
    exact_from: int | None = None


class Start(NamedTuple):
    """Snapshot that this gateway can restore."""

    position: Position
    content: _Content
    anchor: Anchor | None

    @property
    def exact_from(self) -> int | None:
        """As in `RoleView`. Release 0.4.0 has rounded up to its snapshot, also behind the finalization."""
        is_late = self.content.exact_from is None and self.content.cluster_version >= FENCE_CLUSTER_VERSION
        return self.position if is_late else self.content.exact_from


class _Encoded(NamedTuple):
    """Snapshot that is to be written, and the gateway's part of its data."""

    head: SnapshotHead
    data: bytes
    state: bytes


class Reference(NamedTuple):
    """Snapshot of other code, whose state a new version must compute too."""

    position: Position
    state: bytes
    code: str
    has_routes: bool
    """Whether that code records routes. Then an equal state alone is no proof."""


class GatewaySnapshots:
    """Saves and restores the snapshots of one gateway. Does nothing without a directory.

    Args:
        directory: Snapshot directory, which the caller has locked; None for none.

    Attributes:
        position: Position of the newest snapshot.
        failures: Files of the directory that could not be saved.
        needs_history: Whether a start without a snapshot needs the log from before the group.
        is_uncompared: Whether `find` has chosen a snapshot of other code, and no reference.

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
        has_state = typed_state(gateway) is not None or type(gateway).snapshot is not Gateway.snapshot
        self._is_stateless = gateway.is_stateless and not has_state
        self._has_snapshots = has_state or self._is_stateless
        self._version = _STATELESS if self._is_stateless else gateway.state_version
        self.needs_history = gateway.needs_history and not self._is_stateless
        self._code = code_of(type(gateway))
        self._saved: SavedState | None = None
        if directory is not None:
            owner = StateOwner(group_id(settings.group), settings.group, self._version)
            self._saved = SavedState(settings, owner, directory, environment=environment)
            gateway._stores = [(one, settings.cluster, owner.id) for one in self._saved.stores]
        self.failures = FailedSaves(environment.clock) if self._saved is None else self._saved.failures
        self._executor = environment.executor("snapshots", 1)
        self._listings = environment.executor("listings", 1)
        self._writing = asyncio.Lock()
        self._forks = environment.forks
        self._copies = ProcessCopies()
        self._before_copy: Position | None = None
        """While a copy takes a snapshot, the position of the one before it."""
        self._is_required = self.is_uncompared = False
        self.position = Position(0)

    # Starting.

    async def find(
        self,
        can_read: Callable[[Position], Awaitable[bool]],
        is_lost: Callable[[Anchor], Awaitable[bool]],
        readable_from: int = 0,
    ) -> tuple[Start | None, Reference | None]:
        """Choose the snapshot to start from, in the directory or else in the stores, and the reference if there is one.

        Args:
            can_read: Returns whether the log from a position on is still available.
            is_lost: Returns whether the log lacks the last frame of a snapshot.
            readable_from: Position in front of which the log may have outputs that this code cannot decode.

        Raises:
            ConfigError: The directory belongs to another group or cluster.
        """
        if (saved := self._saved) is None:
            return None, None

        async def choose(search: Callable[[], Start | None]) -> Start | None:
            while (found := await self._unguarded(search)) and found.anchor and await is_lost(found.anchor):
                await self._on_executor(partial(saved.discard, found.anchor))
            return found

        if readable_from > next(iter(saved.directory.positions()), 0):
            await self._fetch(saved, Position(readable_from))
        if (newest := await choose(partial(saved.restore, self._decode))) is None:
            return None, None
        content = newest.content
        is_known = self._code == content.code or self._code in (content.versions or Versions()).equal
        is_compared = self._settings.is_compared(self._code, content.cluster_version)
        self.is_uncompared = is_compared and not (is_known or self._is_stateless)
        if not self.is_uncompared:
            return newest, None

        def decode_older(snapshot: Snapshot) -> Start | None:
            return self._decode(snapshot) if snapshot.head.position < newest.position else None

        def find_older() -> Start | None:
            local = [found for found in map(decode_older, saved.snapshots()) if found is not None]
            return local[-1] if local else saved.restore(decode_older, at_most=Position(newest.position - 1))

        older = await choose(find_older)
        begin = Position(0) if older is None else older.position
        if begin < readable_from <= newest.position or not await can_read(begin):
            return newest, None
        facts = {"begin": begin, "end": newest.position}
        _LOG.info("the code has changed, so its state is compared", extra={"facts": facts})
        self.position, self.is_uncompared = newest.position, False
        return older, Reference(newest.position, content.state, content.code, content.has_routes)

    async def _fetch(self, saved: SavedState, at_least: Position) -> None:
        """Wait a while for a stored snapshot. Running gateways store one whenever a sender changes its messages."""
        for _ in range(_FETCHES):
            if (
                await self._unguarded(lambda: next(saved.downloads.fetch(at_least=at_least), None))
                is not None
            ):
                return
            await asyncio.sleep(1.0)

    @property
    def are_shared(self) -> bool:
        """Whether the gateway can start from the snapshots of the others."""
        return self._has_snapshots and self.uploads is not None

    async def oldest(self) -> Position:
        """Return the position of the oldest snapshot in the directory; 0 without one."""
        if self._saved is not None:
            with suppress(OSError):
                return min(await self._unguarded(self._saved.directory.positions), default=Position(0))
        return Position(0)

    def begin(self, start: Start | None, role: RoleView) -> Position:
        """Restore the snapshot that `find` has chosen, and return its position; 0 without one.

        Args:
            role: Set to the role's holder and the versions at this position.
        """
        if start is None:
            return Position(0)
        if not self._is_stateless:
            self._gateway.restore(start.content.state)
        role.grant, role.address = start.content.grant, start.content.address
        holders = start.content.holders or (() if role.grant is None else (role.grant.session,))
        role.holders.update(dict.fromkeys(holders))
        role.cluster_version = start.content.cluster_version
        role.versions = start.content.versions or Versions(RELEASED, [RELEASED])
        self.position = max(self.position, start.position)
        # Tests that mix releases look for this text in the logs of both.
        _LOG.info("a snapshot was taken up", extra={"facts": {"position": start.position}})
        return start.position

    def confirm(self, start: Start | None) -> None:
        """Check that the gateway has all of the state that `begin` has given it. Its `on_start` must have run.

        Raises:
            MisuseError: A part is lost, and this version was not accepted.
        """
        if start is None or self._is_stateless:
            return
        position, content, _ = start
        problem = find_loss(self._gateway, content.state, position, code=self._code, saved_by=content.code)
        if problem is None:
            return
        if self._settings.accept_code != self._code:
            raise UnfitSnapshotError(problem, path=problem.facts["path"])
        _LOG.warning("this accepted version changes the state", extra={"facts": dict(problem.facts)})

    def _decode(self, snapshot: Snapshot) -> Start | None:
        if snapshot.head.version != self._version:
            return None
        try:
            content = msgspec.msgpack.decode(snapshot.kernel, type=_Content)
        except msgspec.MsgspecError as error:
            _LOG.warning("a snapshot is skipped", extra={"facts": {"path": snapshot.path, "why": str(error)}})
            return None
        return Start(Position(snapshot.head.position), content, snapshot.head.anchor)

    # Saving.

    def require(self) -> None:
        """Make a snapshot due, which the stores get however recent their newest one is."""
        self._is_required = self.uploads is not None

    def is_due(self, position: Position, *, is_busy: bool) -> bool:
        """Return whether a new snapshot is due. An active gateway waits longer, because even a fork delays it."""
        if self._saved is None or self._writing.locked() or self._before_copy is not None:
            return False
        if SNAPSHOT in self.failures:
            return self.failures.is_due(SNAPSHOT)
        if self._is_required:
            return True
        return position - self.position >= self._settings.snapshot_bytes * (_ACTIVE_FACTOR if is_busy else 1)

    def save(
        self,
        position: Position,
        role: RoleView,
        *,
        anchor: Anchor | None = None,
        has_routes: bool = False,
        is_last: bool = False,
    ) -> Coroutine[Any, Any, None]:
        """Take a snapshot of the current state, which is that of `position`.

        Awaiting the result writes it and begins its upload. The event loop continues meanwhile.

        Args:
            anchor: Last frame that the state includes.
            is_last: Whether the gateway is about to end.
        """
        if (saved := self._saved) is None or position <= self.position:
            return self._write(None, self.position)

        def encode() -> _Encoded | None:
            if (state := b"" if self._is_stateless else self._gateway.snapshot()) is None:
                return None
            # No digest blocks a gateway that ends: slow clients may still wait for their connections to close.
            digest = None if is_last else state_digest(state)
            content = _Content(
                role.grant,
                role.address,
                state,
                self._code,
                role.versions,
                has_routes,
                tuple(role.holders),
                role.cluster_version,
                role.exact_from,
            )
            head = msgspec.structs.replace(saved.head(position).anchored(anchor), digest=digest)
            return _Encoded(head, msgspec.msgpack.encode(content), state)

        def work(outcome: CopyOutcome) -> None:
            if (found := encode()) is not None:
                outcome.bytes = saved.directory.save(found.head, found.data)

        is_required, self._is_required = self._is_required, False
        if self._forks and self._copies.is_worth_it and not is_last and self._copies.run(position, work):
            self._before_copy, self.position = self.position, position
            return self._await_copy(saved, position, is_required=is_required)
        before, encoded = self.position, None
        try:
            with self._copies.measuring():
                encoded = encode()
        except Exception as error:  # noqa: BLE001  # the application's own `snapshot` may raise anything
            self._note_failed(reason_of(error), before, is_required=is_required)
        if encoded is not None:
            self.position = position
        return self._write(encoded, before, is_required=is_required)

    def end_copy(self) -> None:
        """Give up the snapshot that a copy of the process is taking, if there is one."""
        if self._before_copy is not None:
            self._copies.kill()
            self._copies.wait()
            self.position, self._before_copy = self._before_copy, None

    @property
    def uploads(self) -> Uploads | None:
        """Snapshots on their way to the stores; None without stores."""
        return None if self._saved is None else self._saved.uploads

    async def keep_uploading(self) -> None:
        """Repeat failed uploads, and continue those of the previous process, until this task is cancelled."""
        while (uploads := self.uploads) is not None:
            if uploads.is_pending:
                await self._on_executor(uploads.turn)
            await asyncio.sleep(_UPLOADS_EVERY_S)

    async def keep_stored(self, can_read: Callable[[Position], Awaitable[bool]]) -> None:
        """Make a snapshot due whenever a store has none and the beginning of the log is gone. Runs until cancelled.

        A snapshot without state is due at once: only it shows a restore that the group needs no old log.
        """
        if (saved := self._saved) is None or not self._has_snapshots:
            return
        while saved.uploads is not None:
            # The uploads report a store that fails.
            with suppress(SequencerError):
                is_missing = await asyncio.wrap_future(self._listings.submit(saved.is_missing_in_a_store))
                if (
                    is_missing
                    and not saved.uploads.is_pending
                    and (self._is_stateless or not await can_read(Position(0)))
                ):
                    self.require()
            await asyncio.sleep(_STORES_EVERY_S)

    async def finish(self) -> None:
        """Wait a while for the upload of the last snapshot. The next process in this directory repeats it if needed."""
        if self._saved is not None and self._saved.uploads is not None:
            try:
                async with asyncio.timeout(FINISH_S):
                    await self._unguarded(self._saved.uploads.finish)
            except TimeoutError:
                _LOG.warning(
                    "the last snapshot was not stored in time", extra={"facts": {"seconds": FINISH_S}}
                )

    async def _await_copy(self, saved: SavedState, position: Position, *, is_required: bool) -> None:
        async with self._writing:
            outcomes: list[CopyOutcome] = []
            while self._copies.works_up_to(position):
                await asyncio.sleep(_COPY_EVERY_S)
                outcomes += self._copies.turn()
            if (before := self._before_copy) is None:
                return
            (outcome,), self._before_copy = outcomes, None
            if outcome.bytes > 0:
                self.failures.clear(SNAPSHOT)
                path = saved.directory.marked_path(position)
                await self._on_executor(partial(self._upload, path, position, is_required=is_required))
            elif outcome.error:
                facts = {"position": position, "why": outcome.error}
                _LOG.error("a copy of the process has failed", extra={"facts": facts})
                # The gateway encodes the next state itself, at once.
                self._copies.note(0.0)
                self.position, self._is_required = before, self._is_required or is_required
            elif outcome.failure:
                self._note_failed(outcome.failure, before, is_required=is_required)

    async def _write(self, encoded: _Encoded | None, before: Position, *, is_required: bool = False) -> None:
        def write(directory: SnapshotDirectory, head: SnapshotHead, data: bytes) -> None:
            directory.save(head, data)
            position = Position(head.position)
            path = directory.path_of(position) if head.digest is None else directory.marked_path(position)
            self._upload(path, position, is_required=is_required)

        # Without data, this still waits for the snapshot before.
        async with self._writing:
            if self._saved is None or encoded is None:
                return
            head, data, state = encoded
            try:
                if head.digest is None and len(state) <= _LAST_DIGEST_BYTES_MAX:
                    head = msgspec.structs.replace(
                        head, digest=(await state_digests(state, depth=0))["state"]
                    )
                await self._on_executor(partial(write, self._saved.directory, head, data))
            except (StorageError, MemoryError) as error:
                self._note_failed(reason_of(error), before, is_required=is_required)
            else:
                self.failures.clear(SNAPSHOT)

    def _note_failed(self, why: str, before: Position, *, is_required: bool) -> None:
        self.position, self._is_required = before, self._is_required or is_required
        self.failures.note(SNAPSHOT, why)

    def _upload(self, path: Path, position: Position, *, is_required: bool) -> None:
        if (uploads := self.uploads) is not None:
            uploads.add(path, position, version=self._version, is_required=is_required)
            uploads.turn()

    async def _unguarded[T](self, work: Callable[[], T]) -> T:
        """Run work that waits for a store. If the caller is cancelled, the work is left to itself."""
        return await asyncio.wrap_future(self._executor.submit(work))

    async def _on_executor(self, work: Callable[[], None]) -> None:
        running = asyncio.wrap_future(self._executor.submit(work))
        try:
            await asyncio.shield(running)
        except asyncio.CancelledError:
            # The canceller releases the directory next, so the work must finish first.
            await running
            raise
