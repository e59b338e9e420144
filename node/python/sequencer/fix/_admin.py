"""The administration of FIX sessions, through the log and the active gateway."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import msgspec

from sequencer._problems import Problem, Step
from sequencer.admin import Admin, Connection
from sequencer.errors import ConfigError, TimedOutError
from sequencer.fix._history import LoggedMessage, MessageFilter
from sequencer.fix._requests import (
    KIND,
    Change,
    Changed,
    Found,
    HoldSessions,
    Listed,
    ListSessions,
    ReadMessages,
    Refused,
    ReleaseSessions,
    RemoveSession,
    Reply,
    Request,
    ResetSession,
)
from sequencer.fix._status import GatewayStatus, SessionStatus, refusal
from sequencer.gateway._asking import Asker, asking

MESSAGES_MAX: Final = 10_000
"""Messages that one call may copy through the log."""
_LOGOUT_S: Final = 15.0
"""The gateway closes the connection earlier if its Logout gets no reply."""
_LOOK_S: Final = 0.2


class SessionChange(msgspec.Struct, frozen=True):
    """The result of a change, which the log has."""

    changed: tuple[str, ...]
    """Names of the sessions that this call has changed; the others were in that state already."""
    status: GatewayStatus
    """The gateway afterwards, with the sessions that the call has named."""


class FixAdmin:
    """Shows and changes the sessions of a group of FIX gateways. Methods block, and may be repeated after a failure.

    Requests and replies pass through the log. They need the permission `administer`, or `GROUP_admin` in `groups`.

    Args:
        group: Name of the group; by default the only one that has an active FIX gateway.
        timeout_s: Longest wait for each reply.

    Raises:
        UnavailableError: From each method: no gateway is active, or it has not replied. A change may have happened.
        NotAuthorizedError: The identity is no administrator of the group.
        RefusedError: The gateway refuses, and has changed nothing. `kind` names the reason, such as `connected`.
        ConfigError: Several groups are active, and none was named.
    """

    def __init__(self, connection: Connection, group: str = "", *, timeout_s: float = 10.0) -> None:
        self._connection, self._group, self._timeout_s = connection, group, timeout_s

    def sessions(self, *names: str) -> GatewayStatus:
        """Return the active gateway with these sessions, or with all."""
        return self._run(lambda asker: _list(asker, names))

    def log(
        self, name: str, wanted: MessageFilter | None = None, *, last: int = 100, previous: bool = False
    ) -> list[LoggedMessage]:
        """Return the newest selected messages of a session's day, oldest first. `read_day` reads a whole day.

        Args:
            last: Number of messages, up to 10,000.
            previous: Search the day before the last reset.
        """
        if not 0 < last <= MESSAGES_MAX:
            raise ConfigError(
                f"The gateway returns 1 to {MESSAGES_MAX} messages, since they pass through the log. Select fewer, or "
                "read its files with --state.",
                path="last",
            )

        async def work(asker: Asker) -> list[LoggedMessage]:
            messages: list[LoggedMessage] = []
            cursor = None
            while len(messages) < last:
                request = ReadMessages(
                    name, wanted or MessageFilter(), last - len(messages), previous, cursor
                )
                found, _ = await _ask(asker, request, Found)
                messages += found.messages
                if (cursor := found.cursor) is None:
                    break
            return messages[::-1]

        return self._run(work)

    def hold(self, names: Sequence[str] | None) -> SessionChange:
        """Log counterparties out, and refuse their logons until `release`. Their reports still get numbers.

        Args:
            names: The sessions; None for all.

        Raises:
            TimedOutError: They are held, but one is still connected.
        """

        async def work(asker: Asker) -> SessionChange:
            done = await _change(asker, HoldSessions(_tuple(names)), names)
            status, until_s = done.status, time.monotonic() + _LOGOUT_S
            while connected := [one.name for one in status.sessions if one.address and one.held_by]:
                if time.monotonic() > until_s:
                    text = f"{', '.join(connected)} is held, but still connected. Repeat the command."
                    raise TimedOutError(text, retry_after_s=1.0)
                await asyncio.sleep(_LOOK_S)
                status = await _list(asker, names or ())
            return SessionChange(done.changed, status)

        return self._run(work)

    def release(
        self, names: Sequence[str] | None, *, next_in: int = 0, next_out: int = 0, may_lower: bool = False
    ) -> SessionChange:
        """Let held sessions log on again. Numbers can be set only for one session, and only while it is held.

        Args:
            names: The sessions; None for all.
            next_in: MsgSeqNum that the counterparty's next message must have; 0 keeps it.
            next_out: MsgSeqNum of the gateway's next message, which can only rise; 0 keeps it.
            may_lower: Consent to a lower incoming number. Orders that are then resent run twice.
        """
        if (next_in or next_out) and (names is None or len(set(names)) != 1):
            raise ConfigError("Numbers belong to one session. Name exactly one.", path="names")
        request = ReleaseSessions(_tuple(names), next_in, next_out, may_lower)
        return self._run(lambda asker: _change(asker, request, names))

    def reset(self, seen: SessionStatus) -> SessionChange:
        """Set both numbers of an absent counterparty to 1. Unsent reports get new numbers.

        Args:
            seen: The session, from `sessions`. If it was reset since, nothing happens; if it has received a message
                since, the gateway refuses.
        """
        request = ResetSession(seen.name, seen.day, seen.next_in)
        return self._run(lambda asker: _change(asker, request, [seen.name]))

    def remove(self, name: str, *, discards_reports: bool = False) -> bool:
        """End a session that the configuration no longer has. Its messages stay in the files and the stores.

        Args:
            discards_reports: Also do so if the counterparty has not confirmed all its reports.

        Returns:
            False if there was no such session.
        """
        for one in () if discards_reports else self.sessions().sessions:
            if one.name == name and one.undelivered and not one.is_configured:
                text = f"The FIX session {name} has not confirmed {one.undelivered} of its reports."
                steps = (
                    Step("To deliver them, put it back into the file, and let it log on."),
                    Step(
                        "Or send them by other means, and run {command}.",
                        "fix remove",
                        (name, "--discard-reports", "--group", self._group),
                    ),
                )
                facts = {"session": name, "undelivered": one.undelivered}
                raise refusal("undelivered", Problem("session_undelivered", text, facts, steps))
        return bool(self._run(lambda asker: _ask(asker, RemoveSession(name), Changed))[0].names)

    def _run[T](self, work: Callable[[Asker], Awaitable[T]]) -> T:
        connection = Admin(self._connection).resolved()

        async def run() -> T:
            async with (
                connection.async_client() as client,
                asking(client, KIND, self._group, tls=connection.tls, timeout_s=self._timeout_s) as asker,
            ):
                # Later calls stay with this group.
                self._group = asker.group
                return await work(asker)

        return asyncio.run(run())


def _tuple(names: Sequence[str] | None) -> tuple[str, ...] | None:
    if isinstance(names, str) or (names is not None and not names):
        raise ConfigError("Give a list with the name of at least one session, or None for all.", path="names")
    return None if names is None else tuple(names)


async def _ask[T](asker: Asker, request: Request, expected: type[T]) -> tuple[T, str]:
    """Return the reply, and the name of the gateway."""
    reply = await asker.ask(msgspec.msgpack.encode(request))
    value: object = msgspec.msgpack.decode(reply.data, type=Reply)
    if isinstance(value, expected):
        return value, reply.name
    assert isinstance(value, Refused)  # noqa: S101  # each request has one other reply
    raise refusal(value.kind, value.problem or value.text)


async def _list(asker: Asker, names: Sequence[str]) -> GatewayStatus:
    sessions: list[SessionStatus] = []
    while True:
        page, gateway = await _ask(
            asker, ListSessions(tuple(names), sessions[-1].name if sessions else ""), Listed
        )
        sessions += page.status.sessions
        if not page.has_more:
            return msgspec.structs.replace(
                page.status, group=asker.group, gateway=gateway, sessions=tuple(sessions)
            )


async def _change(asker: Asker, change: Change, names: Sequence[str] | None) -> SessionChange:
    done, _ = await _ask(asker, change, Changed)
    return SessionChange(tuple(done.names), await _list(asker, names or ()))
