"""One turn of an instance: the time in which it holds the role, between two orders to rebuild.

1. The turn begins with a cursor record that changes nothing. The leader admits it only from the holder of the role, and
   its position is the fencing token.
2. The work notes its progress in the turn, which stores it in the log from time to time.
3. The work runs again after each failure. A failure that needs a person waits for an order.
4. The facts of a reported problem have its remedy, such as the end of a pause. So the next turn obeys it too.

Invariant: only the result of an attempt changes the reported trouble. An order or a new turn does not, so the advice of
a stop stays visible and valid while the reader looks again.
"""

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from msgspec.structs import replace

from sequencer._backoff import Backoff
from sequencer._problems import Problem
from sequencer._records._reader_problems import cut, decode_problem, encode_problem
from sequencer.client import Client, Session
from sequencer.client._facts import ReaderFacts
from sequencer.errors import NotActiveError, RejectedError
from sequencer.reader import Reader, StopReading
from sequencer.reader.calling import Caller
from sequencer.reading._remedies import WAIT_S_MAX, Work, asked_wait_s, is_outage, own_problem, repeated
from sequencer.reading._settings import ReaderSettings
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
POLL_S: Final = 0.25
"""Interval at which an instance asks the leader for its role and for orders."""
REPORT_S: Final = 2.0
"""Longest interval between two cursor records while there is progress or work."""
IDLE_REPORT_S: Final = 60.0
"""The same for a reader that is idle, or whose trouble lasts."""
_BACKOFF_S: Final = (0.1, 10.0)
_LOOK_AGAIN_S: Final = 30.0
_HEARTBEAT_S_MAX: Final = 1.0


class TurnOver(Exception):
    """The instance has lost the role, or an order to rebuild has come."""


class Progress(NamedTuple):
    """The fields of a cursor record that the work decides."""

    cursor: Position
    data: bytes
    waiting_ns: int = 0
    state: str = "running"
    problem: str = ""
    problem_at: Position = Position(0)
    obeyed: int = 0


class Turn:
    """Interface of the active instance to the cluster.

    Attributes:
        client: Client of the cluster.
        session: Session of the instance, with the role.
        facts: What the leader has last said about the reader.
        token: Fencing token: the position of the record that has made this instance active.
        cursor: The reader holds the log from here on.
        data: What the reader must remember at its cursor; empty for a new reader, and after an order to rebuild.
        waiting_ns: Log time of the oldest message that the reader has seen and not finished; 0 for none.
        state: `running`, `retrying` or `stopped`.
        busy: Hold this lock during work that a stop request should let finish.
        store_every_s: Shortest interval between two records that only move the cursor.
        counts: Event counters by name, for the metrics.
    """

    def __init__(
        self,
        settings: ReaderSettings,
        client: Client,
        session: Session,
        facts: ReaderFacts,
        *,
        start: str,
        counts: Counter[str],
    ) -> None:
        self.settings, self.client, self.session, self.facts = settings, client, session, facts
        self.counts = counts
        self._claim = self._claim_in(facts)
        self._now = asyncio.get_running_loop().time
        self._confirmed_s = self._stored_s = float("-inf")
        self._asked_s = self._now()
        """When the leader was asked for `facts`."""
        self._stored: Progress | None = None
        self._storing = asyncio.Lock()
        self._backoff = Backoff(*_BACKOFF_S)
        self.token = Position(0)
        self.cursor = facts.cursor if facts.is_known else facts.end
        if start == "beginning" and not facts.data and not facts.rewind:
            self.cursor = Position(0)
        self.data = facts.data
        self.waiting_ns = 0
        self.state, self.problem, self.problem_at = "running", "", Position(0)
        if facts.state != "running" and (facts.data or not facts.rewind):
            self.state, self.problem, self.problem_at = facts.state, facts.problem, facts.problem_at
            self.waiting_ns = facts.waiting_ns
        self._inherited = decode_problem(self.problem, "").facts
        """Facts of the problem with which the previous turn has ended."""
        self._note = ""
        """A problem that does not hinder the work. The records have it while there is no other one."""
        self._work = Work()
        """The delivery that has begun and not succeeded."""
        self._has_new_remedy = False
        self._logged = ""
        """Newest problem in the output of this process."""
        self._obeyed, self._obeying = facts.obeyed, facts.ordered
        """Newest order whose result the state shows, and the newest one from before the current attempt."""
        self.busy = asyncio.Lock()
        self.store_every_s = REPORT_S

    @property
    def log_time_ns(self) -> int:
        """The current time on the leader's clock. It may lag by up to one heartbeat."""
        return self.facts.now_ns + round((self._now() - self._asked_s) * 1e9)

    def advance(self, cursor: int, data: bytes) -> None:
        """Note progress. The turn stores it within `store_every_s`."""
        self.cursor, self.data = Position(cursor), data

    def recover(self) -> None:
        """Note that the work has got past any trouble."""
        if self.state != "running":
            _LOG.info("running again", extra={"facts": {"position": self.cursor}})
            self.state, self.problem, self.problem_at = "running", "", Position(0)
        self._backoff.reset()
        self._obeyed, self._logged = self.facts.ordered, ""

    async def store(self) -> Position:
        """Write the progress to the log, and return the position of the committed record."""
        async with self._storing:
            progress, self._stored_s = self._progress(), self._now()
            self._has_new_remedy = False
            try:
                position = await self.client._facts().store_cursor(
                    self.settings.name,
                    session=self.session.id,
                    role_epoch=self.facts.role_epoch,
                    rewind=self.facts.rewind,
                    reads_archive=bool(self.settings.stores),
                    **progress._asdict(),
                )
            except NotActiveError as error:
                raise TurnOver from error
            except RejectedError as error:
                if error.kind == "reader_rewound":
                    raise TurnOver from error
                raise
            self._stored = progress
            return position

    async def confirm(self) -> None:
        """Ask the leader whether the turn goes on, and update `facts`. If it does not, the work is ended."""
        asked_s = self._now()
        facts = await self.client._facts().reader(self.settings.name)
        if facts.is_off or self._claim_in(facts) != self._claim:
            raise TurnOver
        if facts.end >= self.facts.end:
            self.facts, self._asked_s = facts, asked_s
        self._confirmed_s = max(self._confirmed_s, asked_s)

    async def confirm_if_old(self) -> None:
        """As `confirm`, if the last confirmation is so old that another instance might have the role."""
        if self._now() - self._confirmed_s > self.settings.timeout_s / 2:
            await self.confirm()

    async def stop(self, problem: str, at: int = 0) -> None:
        """Report that a person must act, and wait for the next order. Without a message, wait at most half a minute."""
        if problem != self._logged:
            self._logged, found = problem, decode_problem(problem, "reader_stopped")
            facts = {"why": found.render(), "position": at, "code": found.code, "event": "stopped"}
            _LOG.error("stopped", extra={"facts": facts})
        self._obeyed = max(self._obeying, self._obeyed)
        self.state, self.problem, self.problem_at = "stopped", cut(problem), Position(at)
        await self._pause(float("inf") if at else _LOOK_AGAIN_S, self._obeyed)

    async def report_stop(self, problem: str) -> None:
        """Store that the instance cannot begin."""
        self.state, self.problem, self.problem_at = "stopped", cut(problem), Position(0)
        await self.store()

    async def keep(self) -> None:
        """Keep `facts` fresh and store the progress, until the turn is over."""
        while True:
            # fault: stale-instance-claims/3
            await self.confirm()
            if self._is_store_due():
                await self.store()
            await asyncio.sleep(POLL_S)

    async def work(self, reader: Reader, call: Caller, attempt: Callable[[Turn], Awaitable[None]]) -> None:
        """Run attempts, until the turn is over."""
        if isinstance(until_ns := self._inherited.get("until_ns"), int):
            await self._pause(min((until_ns - self.facts.now_ns) / 1e9, WAIT_S_MAX), self._obeyed)
        while True:
            self._obeying = self.facts.ordered
            try:
                try:
                    async with asyncio.timeout(reader.timeout_s):
                        await call(reader.open)
                    await attempt(self)
                finally:
                    await close_reader(reader, call)
            except TurnOver:
                raise
            except StopReading as stop:
                problem = own_problem(stop)
                await self.stop(str(stop) if problem is None else encode_problem(problem), stop.position)
            except Exception as error:  # noqa: BLE001  # the work is the user's, and the target may fail in any way
                await self.back_off(error)

    async def back_off(self, error: Exception, at: int = 0, *, failures: int = 0) -> None:
        """Report a failure that may pass, and wait before the next attempt; an order ends the wait.

        Args:
            at: Position of the first message that waits; 0 keeps the known one.
            failures: Number of times that this message has failed; 0 for an outage.
        """
        await self._back_off(error, at, failures, Work())

    async def _back_off(self, error: Exception, at: int, failures: int, suspects: Work) -> None:
        ordered = max(self._obeying, self._obeyed)
        if failures:
            self._backoff.reset(failures - 1)
        else:
            self._obeyed = ordered
        problem, wait_s = repeated(self.settings.name, error, suspects), self._backoff.take()
        if is_longer := asked_wait_s(error) > wait_s:
            wait_s = asked_wait_s(error)
            # The time in the facts is older than the last confirmation, by up to a heartbeat of the leader.
            age_s = min(self._now() - self._confirmed_s, self.settings.timeout_s) + _HEARTBEAT_S_MAX
            until_ns = self.facts.now_ns + round((age_s + wait_s) * 1e9)
            problem = replace(problem, facts={**problem.facts, "until_ns": until_ns})
        self.note_failure(problem, error, at, wait_s, may_end_stop=not failures, is_new=is_longer)
        await self._pause(wait_s, ordered)

    def note_failure(
        self,
        problem: Problem,
        error: Exception,
        at: int,
        wait_s: float,
        *,
        may_end_stop: bool = True,
        is_new: bool = False,
    ) -> None:
        """Report a failure after which the work tries again.

        Args:
            may_end_stop: Whether it replaces a stop at the same message.
            is_new: Whether the next turn must learn its remedy, even if the code of the problem stays.
        """
        self.counts["failures"] += 1
        recorded = encode_problem(problem)
        trace = None if recorded == self._logged or is_outage(error) else error
        facts = {
            "why": f"{type(error).__name__}: {error}",
            "position": at,
            "wait_s": wait_s,
            "code": problem.code,
        }
        _LOG.warning("failed, and will try again", extra={"facts": facts}, exc_info=trace)
        self._logged = recorded
        if may_end_stop or (self.state, self.problem_at) != ("stopped", at):
            self._has_new_remedy |= is_new or problem.code != decode_problem(self.problem, "").code
            self.state, self.problem, self.problem_at = "retrying", recorded, Position(at or self.problem_at)

    async def _pause(self, seconds: float, ordered: int) -> None:
        """Wait, but only until an order behind `ordered`. One that came during the attempt may be its remedy."""
        until_s = self._now() + seconds
        while self.facts.ordered == ordered and (left_s := until_s - self._now()) > 0:  # noqa: ASYNC110  # `keep` polls the leader
            await asyncio.sleep(min(POLL_S, max(left_s, 0.001)))

    @property
    def has_news(self) -> bool:
        """Whether the progress differs from the last cursor record."""
        return self._progress() != self._stored

    def _is_store_due(self) -> bool:
        age_s = self._now() - self._stored_s
        if self._stored is None or (self.state, self._obeyed) != (self._stored.state, self._stored.obeyed):
            return True
        if self._has_new_remedy:
            return True
        if not self.has_news:
            return age_s >= (REPORT_S if self.waiting_ns and self.state == "running" else IDLE_REPORT_S)
        if (
            self.state == "retrying"
            and self._progress()._replace(problem=self._stored.problem) == self._stored
        ):
            # The text of an outage may differ at each attempt. Its interval grows with the pause between them.
            return age_s >= IDLE_REPORT_S * self._backoff.next_s / _BACKOFF_S[1]
        return age_s >= self.store_every_s

    def _progress(self) -> Progress:
        problem = self._note if self.state == "running" else self.problem
        return Progress(
            self.cursor, self.data, self.waiting_ns, self.state, problem, self.problem_at, self._obeyed
        )

    @staticmethod
    def _claim_in(facts: ReaderFacts) -> tuple[int, int, int, int]:
        return facts.holder, facts.holder_epoch, facts.role_epoch, facts.rewind


class Source(Reader):
    """Base class of a reader of the outside world, which publishes commands. It has no handlers."""

    async def run(self, turn: Turn) -> None:
        """Publish through `turn.session` until the task is cancelled. Called again after each exception.

        Raises:
            StopReading: A person must act.
        """
        raise NotImplementedError

    async def _hung_work(self, turn: Turn) -> Work:
        """Return what the method that hangs works on, with a position that `sequencer reader skip` takes."""
        return turn._work


async def close_reader(reader: Reader, call: Caller) -> None:
    """Call `close`, whose failure changes nothing."""
    with contextlib.suppress(Exception):
        async with asyncio.timeout(reader.timeout_s):
            await call(reader.close)
