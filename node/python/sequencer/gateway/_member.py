"""Membership of a gateway in its group: session, role and lease.

1. The gateway opens its session in the group and waits for the role.
2. After it has read its own grant, it publishes heartbeats under the role. When the first one is read back from the
   log, the gateway becomes active: `on_promote`. From then on it sends a heartbeat every eighth of the timeout.
3. The gateway stops being active when a frame ends its role, or when its lease expires: none of its heartbeats of the
   last half timeout was read back. Then `on_demote` is called. `may_speak` compares the lease with the clock on each
   call.
4. If the gateway holds the role for a whole timeout and cannot use it, it gives the role up: it opens its session
   again, behind the other gateways.

This module keeps invariants 1, 2, 3, 6 and 7 of docs/internals/gateways.md.
"""

import asyncio
import contextlib
import logging
import secrets
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, Protocol

import msgspec
from msgspec.structs import replace

from sequencer._native import decode_record
from sequencer._problems import Problem
from sequencer.client.refusals import next_takeover_timeout_s
from sequencer.errors import (
    FencedError,
    NotActiveError,
    RejectedError,
    RetryableError,
    SequencerError,
    SessionClosedError,
    WindowFullError,
)
from sequencer.gateway._decoding import encode_for_group
from sequencer.gateway._gateway import Gateway
from sequencer.gateway._role import Announcement, Lease, RoleView, Sign, encode_announcement, encode_sign
from sequencer.gateway._settings import TIMEOUT_S, GatewaySettings, group_id
from sequencer.gateway._states import DemoteReason, GatewayState
from sequencer.gateway._versions import code_of
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
SIGNS_PER_TIMEOUT: Final = 8
_SESSION_RETRY_S: Final = 0.2


class RoleSession(Protocol):
    """The part of a session in a role group that a gateway uses; see `sequencer.client.Session`."""

    @property
    def id(self) -> int:
        """Session id."""

    @property
    def epoch(self) -> int:
        """Session epoch."""

    @property
    def end(self) -> SequencerError | None:
        """Reason for the session's end; None while it is open."""

    def set_role(self, role_epoch: int) -> None:
        """Set the epoch in which the session holds the role, from the next turn of the event loop on."""

    def publish_nowait(
        self, payload: bytes, *, schema_id: int = 0, schema_version: int = 0, cause: Position | None = None
    ) -> asyncio.Future[Position]:
        """Publish a message without waiting."""

    def _watch_classes(self, *, has_changed: bool = False) -> None:
        """Keep the classes of the services fresh for `_check_values`; called periodically."""

    def _check_values(self, kind: type[msgspec.Struct], payload: bytes) -> None:
        """Raise `RejectedError` if no service would get some value of a message."""

    async def close(self) -> None:
        """Close the session after all messages are acknowledged."""

    def abandon(self) -> None:
        """Disconnect without closing the session."""


class Member:
    """See the module's description.

    Args:
        role: State of the role according to the log; the caller updates it.
        open_session: Opens the session of this gateway in its group.
        spawn: Runs a coroutine as a background task. If the task fails, the gateway stops with its error.
        clock: Returns seconds, which also advance while the process is stopped.

    Attributes:
        state: State of the gateway.
        problem: Why the gateway has halted; None if it has not.
        code: Version of the gateway.
        role_epoch: Epoch of the role while this gateway holds it, otherwise 0.
        on_granted: Is called with that epoch at a grant. If it returns True, the gateway does nothing under the role
            until `begin` is called.
        on_active: Is called with that epoch when the gateway becomes active.
        counts: Event counters by name.
        relay: Address at which this gateway accepts clients of other gateways; empty for none.
        relay_key: Key that they need there.
    """

    def __init__(
        self,
        settings: GatewaySettings,
        gateway: Gateway,
        role: RoleView,
        *,
        open_session: Callable[[float], Awaitable[RoleSession]],
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
        clock: Callable[[], float],
    ) -> None:
        self._settings = settings
        self._group = group_id(settings.group)
        self._gateway = gateway
        self._role = role
        self._open_session = open_session
        self._spawn = spawn
        self._clock = clock
        self._lease = Lease(settings.timeout_s)
        self._life = secrets.randbits(63)
        self._number = 0
        self._sign_due_s = 0.0
        self._unusable_since_s: float | None = None
        self._session: RoleSession | None = None
        self._session_id = 0
        self._opening: asyncio.Task[None] | None = None
        self._open_at_s: float | None = None
        self._signs_heard = 0
        self.state = GatewayState.STARTING
        self.problem: Problem | None = None
        self.code = code_of(type(gateway))
        self.role_epoch = 0
        self.on_granted: Callable[[int], bool] = lambda _: False
        self._is_held_back = False
        self.on_active: Callable[[int], None] = lambda _: None
        self.counts: Counter[str] = Counter()
        self.relay = ""
        self.relay_key = b""

    @property
    def may_speak(self) -> bool:
        """Whether the gateway is active at this moment."""
        return self.state is GatewayState.ACTIVE and self._lease.holds(self._clock())

    @property
    def lease_s(self) -> float:
        """Remaining time of the lease, in seconds; negative after it has expired."""
        return self._lease.until_s - self._clock()

    @property
    def session(self) -> tuple[int, int]:
        """Id and epoch of the open session; 0 and 0 without one."""
        return (0, 0) if self._session is None else (self._session.id, self._session.epoch)

    @property
    def active_address(self) -> str:
        """Public address of the active gateway; empty if no gateway is known to be active."""
        # The log keeps this gateway's last heartbeat until the first one of its successor, but clients must not go to
        # an inactive gateway.
        is_own = self._role.address == self._settings.public
        return "" if is_own and self.state is not GatewayState.ACTIVE else self._role.address

    @property
    def other_acts(self) -> bool:
        """Whether another gateway of the group holds the role."""
        grant = self._role.grant
        return grant is not None and grant.session != self._session_id

    def publish(self, message: msgspec.Struct, *, cause: Position | None = None) -> asyncio.Future[Position]:
        """Publish a message under the role, like `Link.publish`."""
        if not self.may_speak or self._session is None:
            raise NotActiveError(
                f"Gateway {self._settings.session} is {self.state}; nothing was published.",
                use=self.active_address,
            )
        schema_id, schema_version, payload = encode_for_group(message, self._group)
        if schema_id:
            self._session._check_values(type(message), payload)
        try:
            future = self._session.publish_nowait(
                payload, schema_id=schema_id, schema_version=schema_version, cause=cause
            )
        except SessionClosedError as error:
            # The message was not sent. The next `look` handles the end of the session.
            text = f"The session of gateway {self._settings.session} has ended; nothing was published."
            raise NotActiveError(text, use=self.active_address) from error
        except NotActiveError as error:
            # The session was opened again, which has ended the role. The log will soon contain the frame for this.
            text = f"Gateway {self._settings.session} has lost its role; nothing was published."
            raise NotActiveError(text, use=self.active_address) from error
        self.counts["published"] += 1
        return future

    def on_record(self, payload: bytes, epoch: int) -> None:
        """Take a typed record at the end of the log. Behind a declaration, commands meet other classes."""
        record = decode_record(FrameKind.CLUSTER_VERSION, payload, epoch=epoch, sequence=0)
        if record is not None and record[0] == "declared" and self._session is not None:
            self._session._watch_classes(has_changed=True)

    def announce(self, payload: bytes) -> None:
        """Publish a message without a schema under the role, if that is possible now."""
        if self.may_speak and self._session is not None:
            with contextlib.suppress(RejectedError, RetryableError):
                self._session.publish_nowait(payload).add_done_callback(_ignore)

    # Waiting for the role.

    def wait_for_proof(self) -> None:
        """Become a canary, which opens no session in the group."""
        self._to(GatewayState.CANARY)

    def stand_in_line(self) -> None:
        """Open the session, after the existing log was read.

        The role may still belong to the previous process of this gateway, which was killed or is about to stop. If this
        one opened the session at once, the role would not be granted again for a whole timeout from then on. So the
        first time, the gateway waits for a heartbeat of a holder with another name, or until the role has ended.
        """
        if self.problem is not None:
            return
        self._to(GatewayState.WARM)
        if self._role.grant is not None and not self._session_id:
            self._open_at_s = self._clock() + 2 * self._settings.timeout_s
        else:
            self._open()

    async def leave(self, *, is_final: bool) -> None:
        """Give up the role, wait until all published messages are acknowledged, and close the session.

        Args:
            is_final: Do not wait for the role again.
        """
        _LOG.info("leaving", extra={"facts": {"state": self.state, "role_epoch": self.role_epoch}})
        if self.may_speak and self.problem is None:
            await self._gateway._take_leave()
        self.cease()
        session, self._session, self.role_epoch = self._session, None, 0
        if self._opening is not None:
            self._opening.cancel()
            self._opening = None
        if session is not None:
            try:
                async with asyncio.timeout(self._settings.timeout_s):
                    await session.close()
            except (TimeoutError, SequencerError) as error:
                # The cluster ends the session after its timeout.
                _LOG.warning("the session could not be closed", extra={"facts": {"why": str(error)}})
                session.abandon()
        if not is_final:
            self.stand_in_line()

    async def halt(self, problem: Problem) -> None:
        """Leave the group for good, because the gateway cannot read on. Another one may get the role at once."""
        _LOG.error("%s", problem.render(), extra={"facts": dict(problem.facts)})
        self.problem = problem
        await self.leave(is_final=True)

    def cease(self) -> None:
        """Demote the gateway if it is active, because it is leaving."""
        self._demote(DemoteReason.HANDED_OVER, GatewayState.LEAVING)
        self._to(GatewayState.LEAVING)

    def _open(self) -> None:
        self._opening = self._spawn(self._keep_opening())

    async def _keep_opening(self) -> None:
        while self._session is None:
            try:
                self._session = await self._open_session(self._settings.timeout_s)
            except RetryableError as error:
                _LOG.warning("the session cannot be opened yet", extra={"facts": {"why": str(error)}})
                await asyncio.sleep(_SESSION_RETRY_S)
            except RejectedError as error:
                timeout_s = next_takeover_timeout_s(error, self._settings.timeout_s, default_s=TIMEOUT_S)
                self._settings = replace(self._settings, timeout_s=timeout_s)
        self._opening = None
        self._session_id = self._session.id
        self.counts["sessions"] += 1
        facts = {"session": self._session.id, "epoch": self._session.epoch}
        _LOG.info("ready: in line for the role", extra={"facts": facts})
        self.look()

    def _on_session_end(self, error: SequencerError) -> None:
        self._session = None
        if self.role_epoch:
            self._demote(DemoteReason.TAKEN, GatewayState.WARM)
            self.role_epoch = 0
        if isinstance(error, FencedError):
            raise error
        if self.state is GatewayState.LEAVING:
            return
        self._to(GatewayState.WARM)
        if self._opening is None:
            self._open()

    # The role.

    def on_sign(self, sign: Sign) -> None:
        """Handle a heartbeat of the role's holder that was read in the log."""
        if self._open_at_s is not None:
            self._on_sign_of_other()
        if sign.life == self._life and self._lease.returned(sign.number):
            self.counts["signs_returned"] += 1

    def _on_sign_of_other(self) -> None:
        """Stand in line if the holder is another gateway than the previous process of this one.

        A gateway with a relay announces its name within `SIGNS_PER_TIMEOUT` heartbeats.
        """
        self._signs_heard += 1
        if self._role.name == self._settings.name:
            self._open_at_s = self._clock() + 2 * self._settings.timeout_s
        elif self._role.name or not self.relay or self._signs_heard > SIGNS_PER_TIMEOUT:
            self._open_at_s = float("-inf")

    def look(self) -> None:
        """Update the gateway's state from the log, the session and the clock, and act on changes.

        Must be called after each frame about roles, after each batch with a heartbeat, and periodically.

        Raises:
            FencedError: Another process has opened the session's name.
        """
        session, now_s = self._session, self._clock()
        if session is not None and session.end is not None:
            self._on_session_end(session.end)
            session = None
        if self.state is GatewayState.LEAVING or self.problem is not None:
            return
        if session is not None:
            session._watch_classes()
        if self._open_at_s is not None and (self._role.grant is None or now_s >= self._open_at_s):
            self._open_at_s = None
            self._open()
        role_epoch = 0 if session is None else self._role.own(session.id, session.epoch)
        if role_epoch != self.role_epoch:
            self._on_role(role_epoch)
        if not role_epoch or session is None or self._is_held_back:
            return
        if now_s >= self._sign_due_s:
            self._send_sign(session, now_s)
        if self._lease.holds(now_s):
            self._unusable_since_s = None
            if self.state is not GatewayState.ACTIVE:
                self._promote()
        else:
            if self._unusable_since_s is None:
                self._unusable_since_s = now_s
            self._demote(DemoteReason.SILENT, GatewayState.SILENT)
            if now_s - self._unusable_since_s >= self._settings.timeout_s:
                self._give_up(session)

    def begin(self) -> None:
        """Use the role that `on_granted` has held back."""
        self._is_held_back = False
        self.look()

    def _on_role(self, role_epoch: int) -> None:
        self._demote(DemoteReason.TAKEN, GatewayState.WARM)
        self.role_epoch = role_epoch
        self._lease = Lease(self._settings.timeout_s)
        self._unusable_since_s = None
        self._sign_due_s = 0.0
        if self._session is not None:
            self._session.set_role(role_epoch)
        if role_epoch:
            self._to(GatewayState.GRANTED)
            self._is_held_back = self.on_granted(role_epoch)
            # The session takes up the role in the next turn, and the first heartbeat follows directly.
            self.look_soon()
        elif self.state is GatewayState.GRANTED or self.state is GatewayState.SILENT:
            self._to(GatewayState.WARM)

    def look_soon(self) -> None:
        """Call `look` in the next turn of the event loop."""

        async def look() -> None:
            self.look()

        self._spawn(look())

    def _promote(self) -> None:
        self._to(GatewayState.ACTIVE)
        self.counts["promotions"] += 1
        self.on_active(self.role_epoch)
        self._gateway.on_promote(self.role_epoch)

    def _demote(self, reason: DemoteReason, state: GatewayState) -> None:
        """Demote the gateway if it is active."""
        if self.state is GatewayState.ACTIVE:
            self._to(state)
            self.counts[f"demotions_{reason.value}"] += 1
            self._gateway.on_demote(reason)

    def _send_sign(self, session: RoleSession, now_s: float) -> None:
        number = self._number + 1
        sign = Sign(self._life, number, self._settings.public, self.code)
        try:
            if self.relay and (self._role.relay != self.relay or number % SIGNS_PER_TIMEOUT == 0):
                own = encode_announcement(Announcement(self.relay, self._settings.name, self.relay_key))
                session.publish_nowait(own).add_done_callback(_ignore)
            future = session.publish_nowait(encode_sign(sign))
        except RejectedError, NotActiveError, WindowFullError:
            # The session has not taken up the role yet, or its window is full. The next `look` tries again.
            return
        self._number = number
        self._lease.sent(number, now_s)
        self._sign_due_s = now_s + self._settings.timeout_s / SIGNS_PER_TIMEOUT
        self.counts["signs_sent"] += 1
        future.add_done_callback(_ignore)

    def _give_up(self, session: RoleSession) -> None:
        """Give up a role that the gateway holds and cannot use, and wait for it again behind the others."""
        _LOG.warning("giving up the role: no heartbeat was read back from the log")
        self.counts["given_up"] += 1
        session.abandon()
        self._unusable_since_s = None

    def _to(self, state: GatewayState) -> None:
        state = state if self.problem is None else GatewayState.HALTED
        if state is not self.state:
            facts = {"before": self.state, "role_epoch": self.role_epoch, "event": state}
            self.state = state
            _LOG.info("%s", state, extra={"facts": facts})


def _ignore(future: asyncio.Future[Position]) -> None:
    """Ignore the result of a heartbeat, because the gateway reads it from the log."""
    if not future.cancelled():
        future.exception()
