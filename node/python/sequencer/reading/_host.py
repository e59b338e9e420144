"""Runs one instance of a reader. The instance delivers messages only while it holds the reader's role."""

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Final

import msgspec

from sequencer._problems import Step
from sequencer._records._reader_records import READERS_CLUSTER_VERSION, reader_group
from sequencer.client import Client, Session
from sequencer.client._facts import ReaderFacts
from sequencer.client.refusals import timeout_bounds_s
from sequencer.environment import SYSTEM
from sequencer.errors import (
    ConfigError,
    FencedError,
    NotAuthorizedError,
    RejectedError,
    RetryableError,
    SequencerError,
)
from sequencer.reader import Reader
from sequencer.reader.calling import Caller
from sequencer.reading._candidate import ReaderCandidate
from sequencer.reading._delivering import Deliverer
from sequencer.reading._settings import ReaderSettings
from sequencer.reading._turn import POLL_S, Source, Turn, TurnOver

_LOG = logging.getLogger(__name__)
_FINISH_S: Final = 10.0
"""Longest wait for the current delivery after a stop request."""
_WAITS: Final = {
    "unfinalized": Step(
        "waiting: readers need cluster version 4; upgrade all members, and run {command}", "finalize"
    ),
    "off": Step(
        "waiting: this cluster is a copy or a drill, or was replaced; {command} says what can be done",
        "status",
    ),
    "warm": Step("ready: in line for the role"),
}


class ReaderHost:
    """One instance of a reader. Create it in the event loop that runs it.

    Attributes:
        state: `starting`, `unfinalized`, `off`, `warm` or `active`.
        turn: The current turn; None while the instance is not active.
        counts: Event counters by name.

    Raises:
        MisuseError: The reader is invalid.
    """

    def __init__(self, settings: ReaderSettings, reader: Reader, client: Client | None = None) -> None:
        self.settings, self.reader = settings, reader
        reader.name, reader.directory = settings.name, settings.state
        self._call = Caller()
        self._attempt = reader.run if isinstance(reader, Source) else Deliverer(reader, self._call).attempt
        self._client = client or Client(
            settings.addresses,
            cluster=settings.cluster,
            identity=settings.identity,
            secret=settings.secret,
            stores=settings.stores,
            tls=settings.tls,
        )
        self._candidate = ReaderCandidate(self._client, settings.name, type(reader))
        self._session: Session | None = None
        self.state = "starting"
        self._wait = "", ""
        """Why its code may not take the role yet: `conflict` or `comparing`, and a text. Both are empty if it may."""
        self.turn: Turn | None = None
        self.counts: Counter[str] = Counter()

    async def run(self, stopping: asyncio.Event) -> None:
        """Run until a stop request. Then finish the current delivery, store the cursor, and hand over the role.

        Raises:
            ConfigError: The cluster does not admit `timeout_s`.
            FencedError: Another process has opened the session's name.
            RejectedError: The cluster refuses the session, the credentials or the reader.
        """
        serving, stop = asyncio.create_task(self._serve()), asyncio.create_task(stopping.wait())
        try:
            await asyncio.wait((serving, stop), return_when=asyncio.FIRST_COMPLETED)
            if serving.done():
                with _naming_permissions(self.settings.name):
                    serving.result()
            if (turn := self.turn) is not None:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_FINISH_S):
                        await turn.busy.acquire()
            await _end(serving)
            # Without these steps, the successor waits for the timeout, and repeats a little more.
            with contextlib.suppress(TimeoutError, TurnOver, SequencerError):
                async with asyncio.timeout(self.settings.timeout_s):
                    if turn is not None and turn.has_news:
                        await turn.store()
                    if self._session is not None:
                        await self._session.close()
        finally:
            await _end(serving, stop)
            await self._client.close()

    async def _serve(self) -> None:
        await self._await_checks()
        while True:
            try:
                session = await self._open_session()
                facts = await self._client._facts().reader(self.settings.name)
                if facts.cluster_version < READERS_CLUSTER_VERSION:
                    self._wait_as("unfinalized")
                elif facts.is_off:
                    self._wait_as("off")
                elif (facts.holder, facts.holder_epoch) != (session.id, session.epoch):
                    self._wait_as("warm")
                elif await self._candidate.begin(facts.role_epoch):
                    await self._take_turn(session, facts)
                else:
                    # Another program has changed while this instance was warm.
                    self.state = "starting"
                    await self._close_session()
                    await self._await_checks()
            except TurnOver:
                _LOG.info("the turn is over")
            except RetryableError as error:
                _LOG.warning("the cluster does not answer", extra={"facts": {"why": str(error)}})
            await asyncio.sleep(POLL_S)

    async def _await_checks(self) -> None:
        await self._candidate.wait(self._report_wait)
        self._wait = "", ""

    async def _report_wait(self, trouble: str) -> None:
        """If no instance runs, put into the log why this one waits. It gives the role up again at once."""
        self._wait = self._candidate.reason, trouble
        if self._candidate.catalogue is None:
            return
        with contextlib.suppress(TimeoutError, TurnOver, RetryableError):
            async with asyncio.timeout(self.settings.timeout_s):
                facts = await self._client._facts().reader(self.settings.name)
                if facts.holder or facts.is_off or not facts.is_known or facts.state == "stopped":
                    return
                session = await self._open_session()
                while not (facts := await self._client._facts().reader(self.settings.name)).holder:  # noqa: ASYNC110  # only the leader knows
                    await asyncio.sleep(POLL_S)
                if facts.holder == session.id:
                    await self._new_turn(session, facts).report_stop(trouble)
        await self._close_session()

    async def _close_session(self) -> None:
        if (opened := self._session) is not None:
            self._session = None
            with contextlib.suppress(TimeoutError, SequencerError):
                async with asyncio.timeout(self.settings.timeout_s):
                    await opened.close()

    def _new_turn(self, session: Session, facts: ReaderFacts) -> Turn:
        return Turn(self.settings, self._client, session, facts, start=self.reader.start, counts=self.counts)

    async def _take_turn(self, session: Session, facts: ReaderFacts) -> None:
        turn = self._new_turn(session, facts)
        turn.token = await turn.store()
        if session.end is not None:
            return
        session.set_role(facts.role_epoch)
        self.state, self.turn = "active", turn
        self.counts["promotions"] += 1
        _LOG.info("active", extra={"facts": {"token": turn.token, "position": turn.cursor}})
        declaring = asyncio.create_task(self._candidate.declare(facts.role_epoch))
        try:
            await _until_one_ends(turn.keep(), turn.work(self.reader, self._call, self._attempt))
        finally:
            declaring.cancel()
            self.state, self.turn = "warm", None

    async def _open_session(self) -> Session:
        session, settings = self._session, self.settings
        if session is not None and isinstance(session.end, FencedError):
            raise session.end
        if session is None or session.end is not None:
            try:
                session = self._session = await self._client.open_session(
                    settings.session, idle_timeout_s=settings.timeout_s, group=reader_group(settings.name)
                )
            except RejectedError as error:
                if (bounds := timeout_bounds_s(error)) is None:
                    raise
                raise ConfigError(
                    f"The takeover timeout is {settings.timeout_s:g} s, but this cluster admits "
                    f"{bounds[0]:g} to {bounds[1]:g} s. Set it with --takeover-after.",
                    path="timeout_s",
                ) from error
        return session

    def _wait_as(self, state: str) -> None:
        if state != self.state:
            self.state = state
            _LOG.info(_WAITS[state].render())


@contextlib.contextmanager
def _naming_permissions(name: str) -> Iterator[None]:
    """Add the rules that a reader needs to a refusal, which knows the reader only by the number of its group."""
    try:
        yield
    except NotAuthorizedError as error:
        if error.kind != "not_permitted":
            raise
        rules = f'groups = ["{name}"], sessions = "{name}/" and read = "all"'
        text = f"{str(error).rstrip('.')}. The identity of this reader needs {rules} in access.toml."
        raise NotAuthorizedError(text, kind=error.kind, facts=error.facts) from error


async def _until_one_ends(*works: Coroutine[Any, Any, None]) -> None:
    tasks = [asyncio.create_task(work) for work in works]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()
    finally:
        await _end(*tasks)


async def _end(*tasks: "asyncio.Task[Any]") -> None:
    """Cancel tasks and wait for them. A handler or a library may swallow a cancellation, so it is repeated."""
    while waiting := [task for task in tasks if task.cancel()]:
        await asyncio.wait(waiting, timeout=_FINISH_S)
    for task in tasks:
        if not task.cancelled():
            task.exception()


async def run_reader(
    settings: ReaderSettings,
    reader: Reader,
    stopping: asyncio.Event,
    *,
    on_start: Callable[[ReaderHost], None] = lambda _: None,
) -> None:
    """Run an instance of a reader until a stop request.

    Args:
        on_start: Called with the host before it starts, to monitor it.

    Raises:
        ConfigError: A setting is out of bounds.
        MisuseError: The reader is invalid.
        SequencerError: As `ReaderHost.run`.
    """
    settings.check()
    read_at = await asyncio.to_thread(SYSTEM.transport.nearest, settings.read_at, settings.addresses)
    host = ReaderHost(msgspec.structs.replace(settings, read_at=read_at), reader)
    on_start(host)
    await host.run(stopping)
