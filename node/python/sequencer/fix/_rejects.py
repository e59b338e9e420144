"""Rejects for orders that a service does not handle.

1. Each gateway keeps the notices about its classes of commands in its state, until a record settles them.
2. The active gateway finds the command of each notice in the log again, and its mark with the text of the order. So an
   order that gets its report costs nothing here.
3. It publishes the reject in a `Step` that settles the notice. Each gateway numbers it there, also one of a release
   that knows no notices.

Invariant: a notice causes at most one reject, and is not settled without the reject that it must cause. Number and
settlement are one frame, steps are published in the order of the notices, and the log gets a prefix of them.
"""

import asyncio
import contextlib
import logging
from collections import defaultdict
from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING, Final, NamedTuple

from sequencer.errors import SequencerError, SubscriptionEndedError
from sequencer.fix._facts import SessionState, Unsettled
from sequencer.fix._mapping import Encoded
from sequencer.fix._message import OTHER
from sequencer.fix._records import Check, Mark, Record, Step, decode_record
from sequencer.fix._unsent import with_poss_resend, without_ref_seq_num
from sequencer.gateway import LogMessage, Note, Notice
from sequencer.gateway._services import answering
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer.fix._acceptor import Acceptor

_LOG = logging.getLogger(__name__)
_NOTICES_PER_SEARCH: Final = 4096
_MESSAGES_PER_STEP: Final = 64
_AGAIN_NS: Final = 10**9
"""Time between a search that has failed and the next one."""
_SKIPPED: Final = "The operator has skipped this message. It has no effect."
_UNREAD: Final = "The service cannot read this message. It has no effect."


class _Order(NamedTuple):
    position: Position
    mark: Mark


def _record_in(message: LogMessage) -> Record | None:
    return decode_record(message.value, message.position) if type(message.value) is Note else None


class _Evidence:
    """What a part of the log says about some commands.

    Attributes:
        orders: Those that this group has published, by position.
        givers: For each command, the position of the first notice of each service.
        whole_from: A command in front of this position may have lost its mark in a trim.
    """

    def __init__(self, commands: set[Position], *, whole_from: int) -> None:
        self._commands, self.whole_from = commands, whole_from
        self.orders: dict[Position, _Order] = {}
        self.givers: defaultdict[Position, dict[int, Position]] = defaultdict(dict)
        self._announced: tuple[_Order, tuple[int, int, int, int]] | None = None

    def add(self, message: LogMessage) -> None:
        """Process the next message. A mark counts only together with its command, as in `FixState`."""
        source, epoch, sequence = message.source_id, message.epoch, message.sequence
        if (record := _record_in(message)) is not None:
            self.whole_from = min(self.whole_from, message.position)
            if isinstance(record, Mark):
                self._announced = (
                    _Order(message.position, record),
                    (source, epoch, sequence + 1, record.schema_id),
                )
        elif isinstance(message.value, Notice) and message.cause in self._commands:
            self.givers[message.cause].setdefault(source, message.position)
        elif message.position in self._commands and message.kind is FrameKind.MESSAGE and self._announced:
            order, expected = self._announced
            if expected == (source, epoch, sequence, message.schema_id):
                self.orders[message.position] = order


class Rejects:
    """See the module's description."""

    def __init__(self, acceptor: Acceptor) -> None:
        self._acceptor, self._facts = acceptor, acceptor.state.facts
        self._found: dict[Position, _Order | None] = {}
        """The order that each notice rejects, by the position of the notice; None if it rejects none."""
        self._published_to = self._next_search_ns = 0
        self._searching: asyncio.Task[None] | None = None

    # fault: dropped-reject-counts-as-published
    def rewind(self) -> None:
        """State that each published step was read back or dropped."""
        self._published_to = 0

    def run(self) -> None:
        """Publish what is due, and search for the orders of further notices. Call it only in the active gateway."""
        acceptor, passed = self._acceptor, 0
        steady: set[str] = set()
        for notice in self._facts.notices or ():
            if notice.position <= self._published_to:
                continue
            if notice.position not in self._found:
                self._begin_search()
                break
            order = self._found[notice.position]
            session = None if order is None else self._session_of(order.mark)
            if order is None or session is None:
                passed = notice.position
            elif acceptor.publisher.has_room(session.name) and (
                session.name in steady or self._is_steady(session.name)
            ):
                steady.add(session.name)
                self._settle(notice.position, session.name, self._reject(session, notice, order))
            else:
                break
        if passed > self._published_to and acceptor.publisher.has_room(""):
            self._settle(passed, "")

    def _settle(self, position: int, name: str, *replies: Encoded) -> None:
        self._acceptor.publisher.publish(Step(name, 0, "plain", 0, 0, b"", replies, settles=position))
        # fault: reject-in-flight-is-repeated
        self._published_to = position

    # fault: notice-gets-no-reject
    def _session_of(self, mark: Mark) -> SessionState | None:
        """Return the session of an order, unless its name now stands for another counterparty."""
        if (session := self._facts.sessions.get(mark.name)) is None:
            return None
        sender = session.terms.counterparty.comp_id.encode("latin-1", "replace")
        return session if b"\x0149=%b\x01" % sender in mark.received else None

    def _is_steady(self, name: str) -> bool:
        """Return whether no reset can be in flight, behind which RefSeqNum would name another message."""
        connection = self._acceptor.connections.get(name)
        return (connection is not None and not connection.is_opening) or self._acceptor.publisher.is_idle(
            name
        )

    def _reject(self, session: SessionState, notice: Unsettled, order: _Order) -> Encoded:
        dictionary = self._acceptor.state.dictionary(session.terms)
        code, body = dictionary.refusal(order.mark.received, OTHER, _SKIPPED if notice.is_skip else _UNREAD)
        if order.position < session.day:
            body = without_ref_seq_num(body)
        # The history that a restore has lost may contain this reject too.
        return code, with_poss_resend(body) if notice.cause < self._facts.restore.position else body

    # Searching the log.

    def _begin_search(self) -> None:
        is_idle = self._searching is None or self._searching.done()
        if is_idle and self._acceptor.clocks()[1] >= self._next_search_ns:
            # A service that gives a notice runs, so its next orders need not wait for the next question.
            self._acceptor.halts.hurry()
            self._searching = self._acceptor.link.spawn(self._search())

    async def _search(self) -> None:
        waiting = self._facts.notices or []
        self._found = {
            one.position: self._found[one.position] for one in waiting if one.position in self._found
        }
        notices = [one for one in waiting if one.position not in self._found][:_NOTICES_PER_SEARCH]
        try:
            self._found |= await self._judge(notices) if notices else {}
        except SequencerError as error:
            self._next_search_ns = self._acceptor.clocks()[1] + _AGAIN_NS
            _LOG.warning("Rejects for FIX orders that a service has not handled must wait. %s", error)
        if self._acceptor.link.may_speak:
            self.run()

    async def _judge(self, notices: list[Unsettled]) -> dict[Position, _Order | None]:
        """Return the order that each notice rejects.

        Invariant: an order is rejected only if each service that answers it has given a notice. The last one counts.
        """
        acceptor = self._acceptor
        services, evidence = await acceptor.link._services.traffic(), await self._gather(notices)
        found: dict[Position, _Order | None] = dict.fromkeys(one.position for one in notices)
        for notice in notices:
            if (order := evidence.orders.get(notice.cause)) is None:
                if notice.cause < evidence.whole_from:
                    self._report("", notice, "The log no longer shows whether it was a FIX order")
                continue
            name, givers = order.mark.name, evidence.givers[notice.cause]
            # fault: any-service-rejects-an-order
            answerers = answering(services, order.mark.schema_id, acceptor.answers_of(name)) or {
                notice.service
            }
            if answerers <= givers.keys() and max(givers[one] for one in answerers) == notice.position:
                if order.mark.next_in:
                    found[notice.position] = order
                else:
                    self._report(name, notice, f"It is the cancel on disconnect of the FIX session {name}")
        return found

    def _report(self, name: str, notice: Unsettled, why: str) -> None:
        self._acceptor.counts[name, "unrejected_notices"] += 1
        _LOG.error(
            "A service has not handled the command at position %d. %s, so nobody gets a reject.",
            notice.cause,
            why,
        )

    async def _gather(self, notices: list[Unsettled]) -> _Evidence:
        """Read the log from the first order of some notices to the last notice, as far as it is not trimmed."""
        causes, end = {one.cause for one in notices}, Position(notices[-1].position + 1)
        begin, evidence = await self._position_before(min(causes)), _Evidence(causes, whole_from=0)
        # The stores may hold years of log in front of the group, also in a cold storage class.
        if not begin and (start := await self._acceptor.link._services.log_start()):
            begin, evidence = min(start, *causes), _Evidence(causes, whole_from=end)
        while True:
            try:
                async with contextlib.aclosing(self._read(begin, end)) as messages:
                    async for message in messages:
                        evidence.add(message)
            except SubscriptionEndedError as error:
                # fault: trimmed-order-blocks-the-rejects
                if error.reason != "trimmed" or error.position <= begin:
                    raise
                begin, evidence = error.position, _Evidence(causes, whole_from=end)
            else:
                return evidence

    async def _position_before(self, command: Position) -> Position:
        """Return the position of a frame shortly in front of a command's mark: that of a check, or of a reset.

        A reader can begin only at a frame, and each check names the one before it. The result is the command itself if
        that is trimmed, and 0 if no such frame is known, as after two resets before the first check.
        """
        checked_at, sessions = self._facts.checked_at, self._facts.sessions.values()
        known = [checked_at, *(Position(day) for one in sessions for day in (one.day, one.previous_day))]
        # fault: late-notice-loses-its-order
        if checked_at > command:
            try:
                async with contextlib.aclosing(self._read(command, Position(checked_at + 1))) as messages:
                    async for message in messages:
                        if isinstance(record := _record_in(message), Check):
                            known.append(record.before)
                            break
            except SubscriptionEndedError as error:
                if error.reason != "trimmed":
                    raise
                return command
        return max((one for one in known if one < command), default=Position(0))

    async def _read(self, begin: Position, end: Position) -> AsyncGenerator[LogMessage]:
        count = 0
        async with contextlib.aclosing(self._acceptor.link.read_log(begin, end)) as messages:
            async for message in messages:
                yield message
                if not (count := (count + 1) % _MESSAGES_PER_STEP):
                    await asyncio.sleep(0)
