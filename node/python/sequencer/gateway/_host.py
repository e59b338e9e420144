"""Runs one gateway of a group: follows the log, and reports messages and role changes to the gateway.

1. The host restores a snapshot and reads the existing log. Then it waits for the role (see _member.py). A new
   version must first prove that it behaves like the active gateway (see _admission.py).
2. The native reader calls the gateway's handlers, as soon as a batch is received. The host sees only the frames about
   roles and restores. If much is to be read, batches wait in a queue, and other tasks run between two of them, so that
   heartbeats and timers are on time.
3. On a stop request the host hands over the role and saves a snapshot.

Invariant: the gateway's code computes decimals exactly behind the finalization of cluster version 6, and with the
process's own precision in front of it. So old log gives the state and the messages that it has always given.
"""

import asyncio
import contextlib
import decimal
import logging
import socket
import time
from collections.abc import AsyncGenerator, Coroutine
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from sequencer._native import DECIMAL_PRECISION, GatewayReader
from sequencer._problems import Problem
from sequencer._records._anchors import Anchor
from sequencer._records._starts import FENCE_CLUSTER_VERSION, STRICT_CLUSTER_VERSION
from sequencer.client import Batch, Client
from sequencer.client._replaced import is_lossless
from sequencer.client._restores import restore_in
from sequencer.client.continuity import ContinuousSubscription
from sequencer.errors import StartError
from sequencer.gateway._admission import Admission
from sequencer.gateway._canary import GatewayCanary
from sequencer.gateway._decoding import Decoder, HaltError
from sequencer.gateway._gateway import Gateway, LogMessage
from sequencer.gateway._group_start import begins_exact, find_group_start
from sequencer.gateway._hold import GroupHold
from sequencer.gateway._hours import Hours
from sequencer.gateway._leaving import Leaving
from sequencer.gateway._lifeline import Lifeline
from sequencer.gateway._member import SIGNS_PER_TIMEOUT, Member, RoleSession
from sequencer.gateway._past_log import PastLog
from sequencer.gateway._relay import Relay
from sequencer.gateway._requests import Requests
from sequencer.gateway._role import RoleView
from sequencer.gateway._services import LeaderServices
from sequencer.gateway._settings import GatewaySettings, group_id
from sequencer.gateway._snapshots import GatewaySnapshots, Reference, Start
from sequencer.gateway._states import GatewayState
from sequencer.hosting.gateway_reports import keep_reporting
from sequencer.hosting.intervals import AFTER_CHANGE_NS
from sequencer.hosting.uploads import Uploads
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import AT, EPOCH, KIND, PAYLOAD, SOURCE_ID, TIMESTAMP_NS
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer._native import GatewayShortcut

_LOG = logging.getLogger(__name__)
_STARTING_TURN_S: Final = 0.1
_RECORDS_RESTORES: Final = 4
now_s: Final = partial(time.clock_gettime, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
"""Returns seconds, which also advance while the process is stopped or the host sleeps.

The event loop's own clock is not sufficient: it may return the time at which the current turn began, which is wrong
after a stop.
"""


class GatewayHost:
    """See the module's description. The host is the `Link` of its gateway.

    Args:
        settings: Checked settings.
        keeper: Snapshots of the gateway.

    Attributes:
        member: Membership in the group.
        relay: Accepts clients while this gateway is warm.
    """

    def __init__(
        self,
        settings: GatewaySettings,
        gateway: Gateway,
        keeper: GatewaySnapshots,
        client: Client | None = None,
    ) -> None:
        self.settings = settings
        self.gateway = gateway
        self._snapshots = keeper
        self._role = RoleView(group_id(settings.group))
        self._decoder = decoder = Decoder(
            gateway.messages,
            group_id(settings.group),
            self._role.holders,
            lambda: self._role.cluster_version >= STRICT_CLUSTER_VERSION,
        )
        self._reader = reader = GatewayReader(
            gateway, decoder, on_frame=self._on_frame, on_hour=self._on_hour, hour_ns=AFTER_CHANGE_NS
        )
        self._hours = Hours()
        self._is_live = False
        self._turned_s = now_s()
        self._tasks: dict[asyncio.Task[None], None] = {}
        self._ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._client = client or Client(
            settings.addresses,
            cluster=settings.cluster,
            identity=settings.identity,
            secret=settings.secret,
            stores=settings.stores,
            tls=settings.tls,
        )
        self._past = PastLog(settings, self._client, decoder, read_to=lambda: reader.position)
        self._services = LeaderServices(self._client)
        self.member = Member(
            settings, gateway, self._role, open_session=self._open_session, spawn=self.spawn, clock=now_s
        )
        self._leaving = Leaving(settings, self.member, self._ended, spawn=self.spawn, clock=now_s)
        self._canary = GatewayCanary(
            settings,
            gateway,
            self._role,
            self.member,
            messages=lambda: reader.messages,
            spawn=self.spawn,
            clock=now_s,
        )
        self._admission: Admission = Admission(
            settings,
            gateway,
            self._role,
            self.member,
            canary=self._canary,
            client=self._client,
            spawn=self.spawn,
            step_back=lambda: self._leaving.step_back(self._admission.prove),
        )
        self._requests = Requests(settings.group, settings.name, gateway, self.member, self.spawn)
        self._hold = GroupHold(
            settings.group, self._client, self.member, self._role, keeper, spawn=self.spawn
        )
        self._lifeline, self._is_stopping = Lifeline(settings), False
        self.relay = Relay(settings, self._role, self.member, spawn=self.spawn, clock=now_s)
        self._start: Anchor | None = None
        self._began_with_group = False
        self._decimals = decimal.getcontext().copy()
        """The context that all tasks and callbacks of `run` share."""
        self._old_precision = self._decimals.prec

    @property
    def commit(self) -> Position:
        """Last known commit position."""
        return self._reader.commit

    # Methods for the gateway; see `Link`.

    @property
    def state(self) -> GatewayState:
        """State of the gateway."""
        return self.member.state

    @property
    def position(self) -> Position:
        """Position up to which the log was read."""
        return self._reader.position

    @property
    def sees_restores(self) -> bool:
        """Whether the log records restores."""
        return self._role.cluster_version >= _RECORDS_RESTORES

    @property
    def _cluster_version(self) -> int:
        return self._role.cluster_version

    @property
    def directory(self) -> Path | None:
        """Place for files of the gateway."""
        return None if self.settings.state is None else self.settings.state / "files"

    @property
    def uploads(self) -> Uploads | None:
        """Snapshots on their way to the stores; None without stores."""
        return self._snapshots.uploads

    @property
    def save_failure(self) -> str:
        """Why a file of the state directory cannot be saved; empty if all can. May be read in any thread."""
        return self._snapshots.failures.why

    @property
    def may_speak(self) -> bool:
        """Whether the gateway is active at this moment."""
        return self.member.may_speak

    @property
    def role_epoch(self) -> int:
        """Epoch of the role while this gateway holds it, otherwise 0."""
        return self.member.role_epoch

    @property
    def active_address(self) -> str:
        """Public address of the active gateway."""
        return self.member.active_address

    @property
    def other_acts(self) -> bool:
        """Whether another gateway of the group holds the role."""
        return self.member.other_acts

    @property
    def waits_for(self) -> str:
        """What new code still needs before it may get the role; empty once it may."""
        return self._wait[1]

    @property
    def _wait(self) -> tuple[str, str]:
        return (
            self._admission.wait if self.state in (GatewayState.STARTING, GatewayState.CANARY) else ("", "")
        )

    @property
    def still_s(self) -> float:
        """Seconds since the event loop last ran. May be read in any thread."""
        return now_s() - self._turned_s

    def publish(self, message: msgspec.Struct, *, cause: Position | None = None) -> asyncio.Future[Position]:
        """Publish a message under the role."""
        return self.member.publish(message, cause=cause)

    def listen(self, host: str, port: int, *, active_only: bool = False) -> socket.socket:
        """Open a port for clients."""
        return self.relay.listen(host, port, active_only=active_only)

    async def read_log(self, begin: Position, end: Position) -> AsyncGenerator[LogMessage]:
        """Read a part of the log again. The caller handles each message with the precision of its position."""
        async with contextlib.aclosing(self._past.messages(begin, end)) as messages:
            async for message in messages:
                if message.position < (self._role.exact_from or 0):
                    with decimal.localcontext(prec=self._old_precision):
                        yield message
                else:
                    yield message

    def record_route(self, recipient: int | str, number: int = 0, content: object = None) -> None:
        """Record a route of the current message, for the comparison with a canary."""
        self._canary.routes.add(self._reader.position, recipient, number, content)

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a coroutine as a background task."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._on_done)
        return task

    def hand_over(self, *, stays_back: bool = False) -> None:
        """Hand over the role to the next gateway of the group, and continue as a warm one."""
        self._leaving.hand_over(stays_back=stays_back)

    # Main loop.

    async def run(self, stopping: asyncio.Event) -> None:
        """Run until a stop request. Then hand over the role and save a snapshot.

        Raises:
            StartError: The gateway cannot start, for example because its port is in use.
            ChangedStateError: This version differs from the active one.
            ConfigError: The cluster does not admit `timeout_s`.
            FencedError: Another process has opened the session's name.
            RejectedError: The cluster refuses the session or the credentials, or hides a part of the log.
            SubscriptionEndedError: The log no longer contains the part that this gateway needs.
            MisuseError: The code does not reproduce the state in its snapshot.
        """
        with decimal.localcontext() as self._decimals:
            await self._run(stopping)

    async def _run(self, stopping: asyncio.Event) -> None:
        self.gateway.link = self
        self.gateway.metric_labels = {"group": self.settings.group, "name": self.settings.name}
        finding = asyncio.ensure_future(self._find_start())
        try:
            # A store or cluster that does not answer must not delay a stop request.
            if not await self._ends_before(finding, stopping):
                await self._client.close()
                return
            start, reference = finding.result()
        except BaseException:
            await self._client.close()
            raise
        if start is not None and start.exact_from is not None:
            self._compute_exactly(start.exact_from)
        self._reader.position = self._snapshots.begin(start, self._role)
        self._canary.needs_holder = self._snapshots.is_uncompared
        self._start = None if start is None else start.anchor
        try:
            await self.gateway.on_start()
        except OSError as error:
            raise StartError(
                f"Gateway {self.settings.session} cannot start: {error.strerror or error}."
            ) from error
        try:
            self._snapshots.confirm(start)
            work = [
                self.spawn(self._follow_until_halt(reference)),
                self.spawn(self._keep_time()),
                self.spawn(self._lifeline.keep()),
                self.spawn(self._snapshots.keep_uploading()),
                self.spawn(
                    keep_reporting(self._client, self.settings.group, self.settings.name, self._trouble)
                ),
            ]
            stop = self.spawn(self._await_stop(stopping))
            await self._ended
            stop.cancel()
            self._admission.cancel()
            await self._leaving.finish(self.relay.close)
            self._lifeline.tell(*self.member.session)
            for task in work:
                task.cancel()
            self._snapshots.end_copy()
            if self._may_save():
                await self._save(is_last=True)
            await self._snapshots.finish()
        finally:
            self.member.cease()
            for task in tuple(self._tasks):
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            self._snapshots.end_copy()
            self.relay.close()
            await self.gateway.on_stop()
            await self._client.close()

    async def _find_start(self) -> tuple[Start | None, Reference | None]:
        """Choose a snapshot, if possible behind the last output that this code cannot decode, as after a revert."""
        readable = await self._admission.readable_from() if self._snapshots.are_shared else 0
        return await self._snapshots.find(self._past.can_read, self._past.is_lost, readable)

    def _trouble(self) -> tuple[Problem | None, str] | None:
        found = self.member.problem, f"{self.save_failure} {self.gateway._save_failure()}".strip()
        return found if any(found) or self.member.state is not GatewayState.STARTING else None

    async def _await_stop(self, stopping: asyncio.Event) -> None:
        self._is_stopping = await stopping.wait()
        if self.settings.linger_s and self.relay.is_open:
            _LOG.info("stopping soon", extra={"facts": {"seconds": self.settings.linger_s}})
            await asyncio.sleep(self.settings.linger_s)
        if not self._ended.done():
            self._ended.set_result(None)

    def _subscribe(self, position: Position, after: Anchor | None, *, live: bool) -> AsyncGenerator[Batch]:
        at = self.settings.read_at if live else None
        return self._client._follow(
            position, after, live=live, at=at, shortcut=self._shortcut if live else None
        )

    def _shortcut(self, subscription: ContinuousSubscription) -> GatewayShortcut:
        subscription.bypassed = lambda: self._reader.position
        return self._reader.shortcut(subscription, self._look)

    @property
    def _anchor(self) -> Anchor | None:
        """The last frame that the state includes."""
        found = self._start if self._reader.last is None else Anchor(*self._reader.last)
        return found if found is not None and found.end == self.position else None

    async def _ends_before(self, task: asyncio.Future[Any], stopping: asyncio.Event) -> bool:
        """Wait for a task; cancel it and return False if a stop request comes first."""
        try:
            while not task.done() and not stopping.is_set():
                self._turned_s = now_s()
                await asyncio.wait((task,), timeout=_STARTING_TURN_S)
        finally:
            if task.cancel():
                await asyncio.wait((task,))
        return not task.cancelled()

    async def _start_with_group(self) -> None:
        if (start := await find_group_start(self._client, self.settings.group)) is not None:
            if await begins_exact(self._client, self.settings.group, start):
                self._compute_exactly(start.position)
            self._reader.position, self._role.cluster_version = start.position, start.cluster_version
            self._began_with_group, self._hold.beginning = True, start.position
            _LOG.info("starting where the group was created", extra={"facts": {"position": self.position}})

    def _compute_exactly(self, position: int) -> None:
        self._role.exact_from, self._decimals.prec = position, DECIMAL_PRECISION

    async def _catch_up(self, reference: Reference | None) -> None:
        async with contextlib.aclosing(self._subscribe(self.position, self._anchor, live=False)) as batches:
            async for batch in batches:
                if reference is not None and batch.end >= reference.position:
                    self._read(batch, end=reference.position)
                    await self._canary.compare_with(reference)
                    reference = None
                self._on_batch(batch)
                await asyncio.sleep(0)

    async def _follow_until_halt(self, reference: Reference | None) -> None:
        try:
            await self._follow(reference)
        except HaltError as error:
            # Invariant: the process stays, reads nothing more and saves no snapshot. So its successor misses nothing.
            self.gateway.on_batch_end()
            self._admission.cancel()
            await self.member.halt(error.problem)

    async def _follow(self, reference: Reference | None) -> None:
        if self.position == 0 and reference is None and not self._snapshots.needs_history:
            await self._start_with_group()
        await self._catch_up(reference)
        self._is_live = True
        self.spawn(self._snapshots.keep_stored(self._past.can_read))
        _LOG.info("caught up with the log", extra={"facts": {"position": self.position}})
        await self._admission.enter()
        async with contextlib.aclosing(self._subscribe(self.position, self._anchor, live=True)) as batches:
            async for batch in batches:
                self._on_batch(batch)
                await asyncio.sleep(0)

    async def _keep_time(self) -> None:
        loop = asyncio.get_running_loop()
        step_s = min(self.settings.tick_s, self.settings.timeout_s / SIGNS_PER_TIMEOUT / 2)
        due_s = loop.time()
        while True:
            self._turned_s = now_s()
            # Poll the cluster connections first, because thousands of client sockets may be ready before them.
            self._client.wake()
            self._look()
            self._lifeline.tell(*self.member.session)
            if self._is_live:
                self._save_if_due()
            self._admission.look()
            self.gateway.on_tick()
            due_s = max(due_s + step_s, loop.time())
            await asyncio.sleep(max(0.0, due_s - loop.time()))

    def _on_batch(self, batch: Batch) -> None:
        self._read(batch)
        self._save_if_due()
        self._look()

    def _read(self, batch: Batch, *, end: Position | None = None) -> None:
        self._reader.read(batch.bytes, at=batch.position, commit=batch.commit, end=end)

    def _look(self) -> None:
        self.member.look()
        self.relay.look()
        self._hold.look()

    def _on_frame(self, found: Input) -> None:
        """Process a message of a gateway's host, a record, or a frame about sessions and roles."""
        role, kind, source, epoch = self._role, found[KIND], found[SOURCE_ID], found[EPOCH]
        if kind == FrameKind.MESSAGE:
            if (sign := role.read_message(source, epoch, found[PAYLOAD])) is not None:
                self.member.on_sign(sign)
            else:
                self._canary.read(found[AT], found[PAYLOAD], is_of_holder=role.is_holder(source, epoch))
                self._requests.read(source, epoch, found[PAYLOAD])
        elif kind == FrameKind.CLUSTER_VERSION:
            role.cluster_version = max(role.cluster_version, epoch)
            if epoch >= FENCE_CLUSTER_VERSION and role.exact_from is None:
                self._compute_exactly(found[AT])
            if self._is_live:
                self.member.on_record(found[PAYLOAD], epoch)
            if (restore := restore_in(found[AT], found[PAYLOAD], found[TIMESTAMP_NS])) is not None:
                self.gateway.on_cluster_restored(restore)
                self.gateway._on_restore(partial(is_lossless, self._client, restore))
            elif self._is_live and self._admission.changes_sender(found[PAYLOAD], epoch):
                self._snapshots.require()
        else:
            # Handle role changes at their position in the log, before the frames after them.
            role.read(kind, source, epoch, found[PAYLOAD])
            self._requests.role.read(kind, source, epoch, found[PAYLOAD])
            self._look()

    def _on_hour(self, time_ns: int) -> None:
        """Take a snapshot for the stores in front of a frame, if one is due. The hours of old log get none."""
        if self._is_live and self._hours.take_due(time_ns, self._reader.messages):
            self._snapshots.require()
            self._save_if_due()

    def _save_if_due(self) -> None:
        if (
            self._snapshots.is_due(self.position, is_busy=self.state is GatewayState.ACTIVE)
            and self._may_save()
        ):
            self.spawn(self._save())

    def _may_save(self) -> bool:
        """Invariant: neither unproved code nor a failed handler leaves a snapshot for the group to start from."""
        # Until the gateway has caught up, the cluster version of a group's start may be newer than its position.
        if self._reader.has_failed or (self._began_with_group and not self._is_live):
            return False
        code, versions = self.member.code, self._role.versions
        if self.settings.is_checked(code):
            return code in versions.equal and self._canary.is_admitted
        is_new = self.settings.is_compared(code, self._role.cluster_version) and versions.holder is not None
        is_trusted = not is_new or code in versions.equal or self._admission.has_passed
        return is_trusted and self.state is not GatewayState.CANARY

    def _save(self, *, is_last: bool = False) -> Coroutine[Any, Any, None]:
        return self._snapshots.save(
            self.position,
            self._role,
            anchor=self._anchor,
            has_routes=self._canary.routes.is_used,
            is_last=is_last,
        )

    async def _open_session(self, timeout_s: float) -> RoleSession:
        settings = self.settings
        session = await self._client.open_session(
            settings.session,
            idle_timeout_s=timeout_s,
            window_messages=settings.window_messages,
            group=group_id(settings.group),
        )
        # After an election, the grant may arrive before the session knows its new epoch.
        session._standing.on_reopened = self.member.look_soon
        return session

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.pop(task, None)
        if task.cancelled():
            return
        error = task.exception()
        if error is not None and not self._ended.done():
            self._ended.set_exception(error)
