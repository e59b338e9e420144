"""The active gateway's work on the requests of administrators, in steps of about a millisecond."""

import asyncio
import logging
import time
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from sequencer._problems import problem_of
from sequencer.errors import RefusedError, StorageError
from sequencer.fix._acceptor import Acceptor
from sequencer.fix._changes import plan
from sequencer.fix._handshake import NOT_FINALIZED
from sequencer.fix._history import LoggedMessage, pieces_for, remark, scan
from sequencer.fix._records import NewDay
from sequencer.fix._requests import (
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
)
from sequencer.fix._status import TEXT_MAX, GatewayStatus, refusal, status_of
from sequencer.fix._store import storage_errors

_LOG = logging.getLogger(__name__)
SESSIONS_PER_PAGE: Final = 100
PAGE_BYTES: Final = 64 << 10
"""A page of messages ends behind this size, so that it delays no order in the log for long."""
_SESSIONS_PER_STEP: Final = 16
_PAUSE_S: Final = 0.001
_WORK_S: Final = 1.0
"""After this time, a search returns a cursor, and a change is left to the repeated request."""
_NAMES_SHOWN: Final = 20
_DECODE: Final = msgspec.msgpack.Decoder(Request).decode


async def answer(acceptor: Acceptor, data: bytes, config_trouble: str) -> bytes | None:
    """Return the reply to a request; None if it must be repeated."""
    reply: Reply | None
    try:
        request = _DECODE(data)
        if isinstance(request, ListSessions):
            reply = await _list(acceptor, request, config_trouble)
        elif isinstance(request, ReadMessages):
            reply = await _read(acceptor, request)
        else:
            reply = await _change(acceptor, request)
    except msgspec.DecodeError as error:
        reply = Refused(
            "unsupported", f"The active gateway does not know this request ({error}). Upgrade it."
        )
    except RefusedError as error:
        reply = Refused(error.kind, str(error), problem_of(error))
    return None if reply is None else msgspec.msgpack.encode(reply)


def _check_names(acceptor: Acceptor, names: Iterable[str]) -> None:
    sessions = acceptor.state.sessions
    for name in names:
        if name not in sessions:
            known = ", ".join(sorted(sessions)[:_NAMES_SHOWN]) + ", ..." * (len(sessions) > _NAMES_SHOWN)
            raise refusal(
                "unknown_session", f"There is no FIX session {name[:100]}. There are: {known or 'none'}."
            )


async def _list(acceptor: Acceptor, request: ListSessions, config_trouble: str) -> Listed | None:
    _check_names(acceptor, request.names)
    sessions, found = acceptor.state.sessions, []
    names = sorted(name for name in set(request.names or sessions) if name > request.after)
    until_s = time.monotonic() + _WORK_S
    for index, name in enumerate(names[:SESSIONS_PER_PAGE], 1):
        # The last records of a connection are read back after its end.
        while name not in acceptor.connections and acceptor.publisher.in_flight[name]:
            if time.monotonic() >= until_s:
                return None
            await asyncio.sleep(_PAUSE_S)
        if name in sessions:
            found.append(status_of(acceptor, sessions[name]))
        if not index % _SESSIONS_PER_STEP:
            await asyncio.sleep(_PAUSE_S)
    stranger_ns, stranger = acceptor.last_events.get("", (0, ""))
    ignored = acceptor.duties.ignored
    if not acceptor.link.sees_restores:
        ignored = dict.fromkeys(acceptor.setup.parties, NOT_FINALIZED)
    status = GatewayStatus(
        config_trouble=config_trouble[:TEXT_MAX],
        last_stranger=stranger[:TEXT_MAX],
        last_stranger_ns=stranger_ns,
        ignored=dict(sorted(ignored.items())[:SESSIONS_PER_PAGE]),
        sessions=tuple(found),
    )
    return Listed(status, has_more=len(names) > SESSIONS_PER_PAGE)


async def _read(acceptor: Acceptor, request: ReadMessages) -> Found:
    """Search from the newest part backwards."""
    _check_names(acceptor, [request.name])
    session, files = acceptor.state.sessions[request.name], acceptor.store.days[request.name]
    end = request.cursor or (session.previous_day if request.previous else session.day, 2**63, 0)
    folder, day, wanted = files.directory.parent, end[0], request.wanted
    try:
        with storage_errors(folder):
            files.flush()
            acceptor.store.flush(folder)
            trusted = (
                files.trusted if day == session.day and request.name not in acceptor.state.doubts else None
            )
            pieces = await asyncio.to_thread(
                pieces_for, folder, day, wanted, trusted, previous=request.previous
            )
    except StorageError as error:
        raise refusal("disk_fails", str(error)) from error
    if request.previous and not pieces:
        raise refusal(
            "no_previous_day",
            f"The active gateway has no messages of the day before the last reset of {request.name}. It keeps those "
            "that it has written itself; try the files of another gateway with --state.",
        )
    messages: list[LoggedMessage] = []
    if request.cursor is None and not request.previous and request.name in acceptor.state.doubts:
        messages.append(
            remark(0, "The session is in doubt: its last messages are missing here, or may differ.")
        )
    size, until_s = 0, time.monotonic() + _WORK_S
    for piece in (one for one in pieces if (*one.place, 0) < end):
        found = []
        for step in scan(folder, piece, wanted):
            if step is None:
                await asyncio.sleep(_PAUSE_S)
            elif (*piece.place, step[0]) < end:
                found.append(step)
        for index, message in reversed(found):
            messages.append(message)
            size += len(message.text) + 100
            if size >= PAGE_BYTES or len(messages) >= request.limit:
                return Found(messages, (*piece.place, index))
        if time.monotonic() >= until_s and piece is not pieces[-1]:
            return Found(messages, (*piece.place, 0))
        await asyncio.sleep(_PAUSE_S)
    return Found(messages, None)


async def _change(acceptor: Acceptor, change: Change) -> Changed | None:
    """Check all sessions, and then publish and read back the records, a few at a time."""
    sessions, publisher, role_epoch = acceptor.state.sessions, acceptor.publisher, acceptor.link.role_epoch
    if isinstance(change, HoldSessions | ReleaseSessions):
        names = sorted(set(sessions if change.names is None else change.names))
    else:
        names = [change.name] if change.name in sessions or not isinstance(change, RemoveSession) else []
    _check_names(acceptor, names)

    async def until(is_met: Callable[[], bool]) -> bool:
        until_s = time.monotonic() + _WORK_S
        while acceptor.link.role_epoch == role_epoch:
            if publisher.is_ready and is_met():
                return True
            if time.monotonic() >= until_s:
                break
            await asyncio.sleep(_PAUSE_S)
        return False

    def is_settled(name: str) -> bool:
        # A busy session is never idle. Only a hold concerns it, which changes no number, and then logs it out.
        if name in acceptor.connections:
            return True
        # A release may number again what the log does not call delivered.
        if acceptor.duties.has_new_proof(sessions[name]):
            acceptor.duties.check()
            return False
        return publisher.is_idle(name)

    due = []
    for start in range(0, len(names), _SESSIONS_PER_STEP):
        step = names[start : start + _SESSIONS_PER_STEP]
        if not await until(lambda: all(map(is_settled, step))):  # noqa: B023  # it is called at once
            return None
        due += [name for name in step if plan(change, status_of(acceptor, sessions[name])) is not None]
        await asyncio.sleep(_PAUSE_S)
    for start in range(0, len(due), _SESSIONS_PER_STEP):
        step = due[start : start + _SESSIONS_PER_STEP]
        if not await until(lambda: all(map(is_settled, step))):  # noqa: B023
            return None
        # Invariant: nothing is awaited between the decision and its record, so no logon can come in between.
        for record in [plan(change, status_of(acceptor, sessions[name])) for name in step]:
            if isinstance(record, NewDay):
                acceptor.duties.begin_day(sessions[record.name])
            elif record is not None:
                publisher.publish(record)
        if not await until(lambda: all(_has_happened(acceptor, change, name) for name in step)):  # noqa: B023
            return None
        _LOG.info(
            "an administrator has changed FIX sessions",
            extra={"facts": {"change": repr(change), "names": step}},
        )
    return Changed(due)


def _has_happened(acceptor: Acceptor, change: Change, name: str) -> bool:
    if (session := acceptor.state.sessions.get(name)) is None or isinstance(change, RemoveSession):
        return session is None
    if isinstance(change, HoldSessions | ReleaseSessions):
        return session.is_held == isinstance(change, HoldSessions) and not session.held_for
    return session.day != change.day
