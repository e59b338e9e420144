"""An administrator's side of the requests to an active gateway; `_requests.py` describes the exchange."""

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator, Callable
from typing import Final

from sequencer._problems import Problem, Step
from sequencer.client import Client, Session
from sequencer.client.refusals import timeout_bounds_s
from sequencer.client.session_names import unique_session_name
from sequencer.errors import (
    ConfigError,
    FailedError,
    NotAuthorizedError,
    RejectedError,
    RetryableError,
    SequencerError,
    SessionClosedError,
    UnavailableError,
)
from sequencer.gateway._requests import Reply, Request, Survey, admin_group, encode_exchange, read_exchange
from sequencer.gateway._role import RoleView
from sequencer.gateway._settings import group_id
from sequencer.types import FrameKind, Position

_SURVEY_EVERY_S: Final = 0.5
"""Also the time in which all groups must reply to a survey."""
_ATTEMPT_S: Final = 3.0
_PAUSE_S: Final = 0.05
_ROLE_TIMEOUT_S: Final = 3.0
"""A command that was killed delays the next one by this time."""


class Asker:
    """Sends requests to the active gateway of one group. `asking` makes it.

    Attributes:
        group: Name of the group; empty until it was found.
    """

    def __init__(self, client: Client, tls: str, timeout_s: float) -> None:
        self._client, self._tls, self._timeout_s = client, tls, timeout_s
        self.group = ""
        self._role = RoleView(0)
        self._session: Session | None = None
        self._token = 0
        self._replies: list[Reply] = []
        self._news = asyncio.Event()
        self._reading: asyncio.Task[None] | None = None

    async def find(self, kind: str, group: str) -> None:
        """Wait until a gateway of this group is active; without a name, of the only group of this kind.

        Raises:
            UnavailableError: No such gateway has replied in time.
            ConfigError: Several groups have replied, and none was named.
        """
        self._token = secrets.randbits(63)
        try:
            async with asyncio.timeout(self._timeout_s):
                while not any(group in ("", one.group) for one in self._replies):
                    await self._survey(kind, group)
        except TimeoutError:
            raise self._why_none(kind, group).error(UnavailableError, retry_after_s=1.0) from None
        await self._close_session()
        if not group and len(groups := sorted({one.group for one in self._replies})) > 1:
            raise ConfigError(
                f"This cluster has several groups of {kind} gateways: {', '.join(groups)}. Name one with --group.",
                path="group",
            )
        self.group = group or self._replies[0].group
        self._role = RoleView(group_id(admin_group(self.group)))

    async def ask(self, data: bytes) -> Reply:
        """Return the reply to a request. It is repeated after a failure, so it must be idempotent.

        Raises:
            NotAuthorizedError: The identity is no administrator of this group.
            UnavailableError: No reply has arrived in time. The request may have taken effect.
            FailedError: The gateway has failed on the request.
        """
        self._token, self._replies = secrets.randbits(63), []
        try:
            async with asyncio.timeout(self._timeout_s):
                while not self._replies:
                    await self._attempt(encode_exchange(Request(self._token, data)))
        except TimeoutError:
            is_queued = self._role.grant is not None and not self._role_epoch()
            why = "another command is using it" if is_queued else "it is busy, or has ended"
            raise UnavailableError(
                f"The active gateway of the group {self.group} has not replied within {self._timeout_s:g} s: {why}. A "
                "change may have taken effect. Repeat the command.",
                retry_after_s=1.0,
            ) from None
        if (reply := self._replies[0]).error:
            raise FailedError(
                f"Gateway {reply.group}/{reply.name} has failed on the request: {reply.error}. Its log has the details."
            )
        return reply

    async def close(self) -> None:
        """Leave the role to the next administrator."""
        await self._close_session()
        if self._reading is not None:
            self._reading.cancel()
            await asyncio.gather(self._reading, return_exceptions=True)

    async def _survey(self, kind: str, group: str) -> None:
        session = self._session or await self._open(0)
        try:
            position = await session.publish(encode_exchange(Survey(self._token, kind)))
        except RetryableError, SessionClosedError:
            await self._close_session()
            await asyncio.sleep(_PAUSE_S)
            return
        if self._reading is None and position:
            self._reading = asyncio.create_task(self._read(position))
            self._reading.add_done_callback(lambda _: self._news.set())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_SURVEY_EVERY_S):
                await self._until(lambda: any(one.group == group for one in self._replies))

    async def _attempt(self, payload: bytes) -> None:
        session = self._session or await self._open_as_administrator()
        await self._until(lambda: bool(self._role_epoch()) or session.end is not None)
        role_epoch = self._role_epoch()
        with contextlib.suppress(TimeoutError, RetryableError, SessionClosedError):
            async with asyncio.timeout(_ATTEMPT_S):
                session.set_role(role_epoch)
                while True:
                    # The session takes up its role within some turns of the event loop.
                    with contextlib.suppress(RetryableError):
                        published = session.publish_nowait(payload)
                        break
                    await asyncio.sleep(0.001)
                await published
                await self._until(lambda: bool(self._replies) or self._role_epoch() != role_epoch)
        if not self._replies:
            # A gateway that has started from a snapshot knows only the grants behind it.
            await self._close_session()
            await asyncio.sleep(_PAUSE_S)

    async def _open_as_administrator(self) -> Session:
        name = admin_group(self.group)
        try:
            return await self._open(group_id(name))
        except NotAuthorizedError as error:
            raise NotAuthorizedError(
                f"Only an administrator of the gateways may do this. Use an identity with the permission `administer`, "
                f"or with {name} in `groups`. {error}",
                kind=error.kind,
                facts=error.facts,
            ) from error

    async def _open(self, group: int) -> Session:
        name, timeout_s = unique_session_name("gateway-admin", self._tls), _ROLE_TIMEOUT_S
        while self._session is None:
            try:
                self._session = await self._client.open_session(name, idle_timeout_s=timeout_s, group=group)
            except RetryableError:
                await asyncio.sleep(_PAUSE_S)
            except RejectedError as error:
                if (bounds := timeout_bounds_s(error)) is None:
                    raise
                timeout_s = min(bounds[0] * 2, sum(bounds) / 2)
        return self._session

    async def _close_session(self) -> None:
        session, self._session = self._session, None
        if session is not None:
            with contextlib.suppress(TimeoutError, SequencerError):
                async with asyncio.timeout(_ROLE_TIMEOUT_S):
                    await session.close()
            session.abandon()

    def _role_epoch(self) -> int:
        return 0 if self._session is None else self._role.own(self._session.id, self._session.epoch)

    async def _until(self, is_met: Callable[[], bool]) -> None:
        while not is_met():
            if self._reading is not None and self._reading.done():
                self._reading.result()
            self._news.clear()
            await self._news.wait()

    async def _read(self, position: Position) -> None:
        async with contextlib.aclosing(self._client._follow(position)) as batches:
            async for batch in batches:
                for frame in batch.frames():
                    if frame.kind != FrameKind.MESSAGE:
                        self._role.read(frame.kind, frame.source_id, frame.epoch, frame.payload)
                    elif frame.schema_id == 0:
                        reply = read_exchange(frame.payload)
                        if isinstance(reply, Reply) and reply.token == self._token:
                            self._replies.append(reply)
                self._news.set()
                await asyncio.sleep(0)

    def _why_none(self, kind: str, group: str) -> Problem:
        if self._reading is None:
            text = f"The cluster has admitted no message within {self._timeout_s:g} s."
            step = Step("Run {command}.", "doctor")
            return Problem("not_admitted", text, {}, (step,))
        others = ", ".join(sorted({one.group for one in self._replies}))
        text = (
            f"No {kind} gateway{f' of the group {group}' if group else ''} is active: none has replied within "
            f"{self._timeout_s:g} s."
        )
        step = (
            Step(f"These groups have one: {others}.")
            if others
            else Step(
                "Start one, or read the log of those that run; {command} names any that has halted.", "status"
            )
        )
        return Problem("no_active_gateway", text, {"group": group}, (step,))


@contextlib.asynccontextmanager
async def asking(
    client: Client, kind: str, group: str, *, tls: str, timeout_s: float
) -> AsyncIterator[Asker]:
    """Find the active gateway of a group, as `Asker.find` does.

    Args:
        tls: Directory with the client's certificates; empty for none.
        timeout_s: Longest wait for each reply.
    """
    asker = Asker(client, tls, timeout_s)
    try:
        await asker.find(kind, group)
        yield asker
    finally:
        await asker.close()
