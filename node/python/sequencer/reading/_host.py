"""Runs one instance of a reader. The instance delivers messages only while it holds the reader's role.

Invariants:
- A new instance waits in line behind an active one only after it has proved its login.
- An instance has no session while one of its methods hangs. No other method runs beside that one, which could go on
  with the connection of a later attempt.
"""

import asyncio
import contextlib
import logging
import math
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from typing import Any, Final

import msgspec

from sequencer._backoff import Backoff
from sequencer._problems import Step
from sequencer._records._reader_problems import encode_problem
from sequencer._records._reader_records import READERS_CLUSTER_VERSION, reader_group
from sequencer.client import Client, Session
from sequencer.client._facts import ReaderFacts
from sequencer.client._replaced import wait_while_replaced
from sequencer.client.refusals import next_takeover_timeout_s
from sequencer.environment import SYSTEM
from sequencer.errors import (
    FencedError,
    NotAuthorizedError,
    RejectedError,
    RetryableError,
    SequencerError,
)
from sequencer.reader import Reader
from sequencer.reader.calling import HOST_CALLER, Caller
from sequencer.reader.calls import calls_of
from sequencer.reading._calling_out import CallDeliverer
from sequencer.reading._candidate import ReaderCandidate
from sequencer.reading._delivering import Deliverer
from sequencer.reading._remedies import Work, asked_wait_s, code_waits, hung, login_failed, login_unchecked
from sequencer.reading._restart import Restart
from sequencer.reading._settings import TIMEOUT_S, ReaderSettings
from sequencer.reading._turn import POLL_S, Source, Turn, TurnOver, close_reader
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_FINISH_S: Final = 10.0
"""Longest wait for the current delivery after a stop request."""
_UNWIND_S: Final = (1.0, 5.0)
"""Bounds of the time that a method gets to end after its timeout; between them, it gets `timeout_s` again."""
_LOGIN_BACKOFF_S: Final = (1.0, 30.0)
_VACANT_S: Final = 2.0
"""Time for which an instance without a login leaves a free role to others. The oldest session gets the role."""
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
        state: `starting`, `unfinalized`, `off`, `warm`, `active`, or `hung` while a method outlives its timeout.
        turn: The current turn; None while the instance is not active.
        counts: Event counters by name.

    Raises:
        MisuseError: The reader is invalid.
    """

    def __init__(self, settings: ReaderSettings, reader: Reader, client: Client | None = None) -> None:
        self.settings, self.reader = settings, reader
        reader.name, reader.directory = settings.name, settings.state
        self._call = Caller()
        if isinstance(reader, Source):
            self._attempt = reader.run
        elif calls := calls_of(type(reader)):
            self._attempt = CallDeliverer(reader, self._call, calls).attempt
        else:
            self._attempt = Deliverer(reader, self._call).attempt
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
        """Why it may not take the role yet, and a text: `conflict`, `comparing`, or `stopped` for a failed login."""
        self._needs_proof = type(reader).prove_login is not Reader.prove_login
        self._restart = Restart() if settings.restarts_process else None
        self.turn: Turn | None = None
        self.counts: Counter[str] = Counter()

    async def run(self, stopping: asyncio.Event) -> None:
        """Run until a stop request. Then finish the current delivery, store the cursor, and hand over the role.

        Raises:
            ConfigError: The cluster does not admit `timeout_s`.
            FencedError: Another process has opened the session's name.
            RejectedError: The cluster refuses the session, the credentials or the reader.
        """
        serving, stop = asyncio.create_task(self._supervise(stopping)), asyncio.create_task(stopping.wait())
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

    async def _supervise(self, stopping: asyncio.Event) -> None:
        """Serve, but leave the role to others while a method hangs."""
        HOST_CALLER.set(self._call)
        while True:
            serving, hang = asyncio.create_task(self._serve()), asyncio.create_task(self._await_hang())
            try:
                await asyncio.wait((serving, hang), return_when=asyncio.FIRST_COMPLETED)
                if serving.done():
                    return serving.result()
                serving.cancel()
                await self._give_up(hang.result())
                if self._restart is not None and not stopping.is_set():
                    _LOG.warning("restarting, to end the method that hangs")
                    self._restart()
                while self._call.unfinished or not serving.done():  # noqa: ASYNC110  # another thread ends the call
                    await asyncio.sleep(POLL_S)
            finally:
                await _end(serving, hang)
            await close_reader(self.reader, self._call)
            self.state = "starting"

    async def _await_hang(self) -> str:
        """Return the name of a method once it has outlived its timeout. A pause of the process does not count."""
        ages_s: dict[partial[Any], float] = {}
        while True:
            await asyncio.sleep(POLL_S)
            ages_s = {call: ages_s.get(call, -POLL_S) + POLL_S for call in self._call.unfinished.copy()}
            timeout_s = self.reader.timeout_s or math.inf
            for call, age_s in ages_s.items():
                if age_s >= timeout_s + min(max(timeout_s, _UNWIND_S[0]), _UNWIND_S[1]):
                    return getattr(call.func, "__qualname__", "A method")

    async def _give_up(self, method: str) -> None:
        turn, self.turn, self.state = self.turn, None, "hung"
        work = Work() if turn is None else turn._work
        if turn is not None and isinstance(self.reader, Source):
            with contextlib.suppress(TimeoutError, TurnOver, SequencerError):
                async with asyncio.timeout(self.settings.timeout_s):
                    work = await self.reader._hung_work(turn)
        problem = hung(self.settings.name, method, self.reader.timeout_s, work)
        _LOG.error("a method hangs", extra={"facts": {"why": problem.render(), "code": problem.code}})
        if turn is not None:
            turn.state, turn.problem = "retrying", encode_problem(problem)
            turn.problem_at = Position(work.at or turn.problem_at)
            with contextlib.suppress(TimeoutError, TurnOver, SequencerError):
                async with asyncio.timeout(self.settings.timeout_s):
                    await turn.store()
        await self._close_session()

    def _on_replaced(self, why: str) -> None:
        self.state = "off" if why else "starting"

    async def _serve(self) -> None:
        await wait_while_replaced(self._client, self._on_replaced)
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
                    if not self._needs_proof:
                        self._wait_as("warm")
                    elif facts.holder:
                        await self._await_login()
                        continue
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

    async def _await_login(self) -> None:
        """Leave the line until the login works, or no other instance does. Then a turn can report the failure."""
        self.state = "starting"
        await self._close_session()
        await _until_one_ends(self._prove_login(), self._await_vacancy())
        self._wait = "", ""

    async def _prove_login(self) -> None:
        reader, backoff = self.reader, Backoff(*_LOGIN_BACKOFF_S)
        while True:
            try:
                async with asyncio.timeout(reader.timeout_s):
                    await self._call(reader.prove_login)
            except Exception as error:  # noqa: BLE001  # the method is the user's
                problem, wait_s = login_failed(error), max(backoff.take(), asked_wait_s(error))
                if self._wait != (wait := ("stopped", problem.render())):
                    self._wait = wait
                    _LOG.error(
                        "not started", extra={"facts": {"why": wait[1], "code": problem.code}}, exc_info=error
                    )
            else:
                self._needs_proof = False
                return
            finally:
                await close_reader(reader, self._call)
            await asyncio.sleep(wait_s)

    async def _await_vacancy(self) -> None:
        vacant_s = 0.0
        while vacant_s < _VACANT_S:
            await asyncio.sleep(POLL_S)
            facts = await self._client._facts().reader(self.settings.name)
            vacant_s = 0.0 if facts.holder else vacant_s + POLL_S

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
                    await self._new_turn(session, facts).report_stop(encode_problem(code_waits(trouble)))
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
        self.state, self.turn, self._needs_proof = "active", turn, False
        self.counts["promotions"] += 1
        _LOG.info(
            "active", extra={"facts": {"token": turn.token, "position": turn.cursor, "event": "active"}}
        )
        declaring = asyncio.create_task(self._candidate.declare(facts.role_epoch))
        try:
            await _until_one_ends(turn.keep(), turn.work(self.reader, self._call, self._attempt))
        finally:
            declaring.cancel()
            if self.turn is turn:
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
                timeout_s = next_takeover_timeout_s(error, settings.timeout_s, default_s=TIMEOUT_S)
                self.settings = msgspec.structs.replace(settings, timeout_s=timeout_s)
                return await self._open_session()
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


async def _end(*tasks: asyncio.Task[Any]) -> None:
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
    if problem := login_unchecked(type(reader)):
        _LOG.warning(
            "no proof of the login", extra={"facts": {"why": problem.render(), "code": problem.code}}
        )
    read_at = await asyncio.to_thread(SYSTEM.transport.nearest, settings.read_at, settings.addresses)
    host = ReaderHost(msgspec.structs.replace(settings, read_at=read_at), reader)
    on_start(host)
    await host.run(stopping)
