"""Joins the parts of a running gateway: it tells the connections what the log has decided, and wakes whatever waits."""

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Final

from sequencer._records._fix_entries import SESSION_CODES, Entry
from sequencer.errors import SequencerError
from sequencer.fix._connection import Connection
from sequencer.fix._duties import HEARTBEAT, Duties
from sequencer.fix._facts import Facts, SessionState
from sequencer.fix._halts import Halts
from sequencer.fix._handshake import NOT_FINALIZED, Handshake
from sequencer.fix._mapping import Translator
from sequencer.fix._metrics import events_in
from sequencer.fix._publisher import Publisher
from sequencer.fix._records import Agreed, Hold, Left, NewDay, Record, Remainder, Removed, Step
from sequencer.fix._rejects import Rejects
from sequencer.fix._repair import repair
from sequencer.fix._setup import Party, Setup
from sequencer.fix._state import FixState
from sequencer.fix._store import Store
from sequencer.gateway import DemoteReason, GatewayState, Link
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
HANDSHAKES_MAX: Final = 1024
_OFFER_EVERY_NS: Final = 60 * 10**9
"""If the role returns within this time, no other gateway can do better."""
_LEAVE_WITHIN_S: Final = 2.0
"""No counterparty can trade meanwhile, so the others wait no longer for one that does not answer."""
_LEAVE_LOOK_S: Final = 0.002
_LOG_EVERY_NS: Final = 10 * 10**9
"""A counterparty that retries, or repeats a bad message, gets one line in this time."""


class Acceptor:
    """See the module's description.

    Args:
        clocks: Returns the wall clock and a steady clock, in nanoseconds.

    Attributes:
        connections: The connection of each admitted counterparty, by name.
        handshakes: The other connections, oldest first, and whether each has sent its Logon.
        waiting: Connections with work that could not be done yet, in their order.
        delivered_below: Each counterparty has proved to this gateway that it has the messages below this number.
        unwritten: For a session, the number of its oldest report that no connection of any gateway has got, or 0.
        inherited: The sessions that the last gateway has left logged on, until their end is in the log.
        is_leaving: Whether the gateway is about to give up its role, and so admits nobody.
        counts: Events that the log does not show, by session and kind; those of no session have an empty name.
        last_events: Why each session's last connection was refused or has ended, with the wall clock.
    """

    def __init__(
        self,
        link: Link,
        facts: Facts,
        translators: Mapping[int, Translator],
        setup: Setup,
        directory: Path,
        clocks: Callable[[], tuple[int, int]],
    ) -> None:
        self.link, self.translators, self.setup, self.clocks = link, translators, setup, clocks
        self.state = FixState(facts, translators, self)
        self.store = Store(directory)
        self.publisher = Publisher(link, self._rewind)
        self.duties, self.rejects, self.halts = Duties(self), Rejects(self), Halts(self)
        self.connections: dict[str, Connection] = {}
        self.handshakes: dict[Handshake, bool] = {}
        self.waiting: dict[Connection, None] = {}
        self.delivered_below: dict[str, int] = {}
        self.unwritten: dict[str, int] = {}
        self.inherited: set[str] = set()
        self.is_leaving = False
        self.counts: Counter[tuple[str, str]] = Counter()
        self.last_events: dict[str, tuple[int, str]] = {}
        self._written: dict[Connection, None] = {}
        self._lingering: dict[asyncio.Transport, int] = {}
        self._logged: dict[tuple[str, str], tuple[int, str]] = {}
        self._repairing: asyncio.Task[None] | None = None
        self._role_epoch = 0
        self._stepped_aside_ns: int | None = None
        for session in facts.sessions.values():
            self.on_day(session)

    # Events of the log; see `Listener`.

    def on_day(self, session: SessionState) -> None:
        """Begin new files."""
        self.store.open(
            session, was_in_doubt=self.state.doubted_days.get(session.name) == session.previous_day
        )
        self.delivered_below[session.name] = 0
        self.unwritten.pop(session.name, None)

    def on_entry(self, session: SessionState, entry: Entry, data: bytes, position: Position) -> None:
        """Store a message, and offer it to the connection."""
        self.store.append(session, data, position)
        if entry[1]:
            self.link.record_route(session.name, entry[0], entry[3:])
            if (connection := self.connections.get(session.name)) is not None:
                connection.on_entry(entry)
                self._written[connection] = None
            is_away = connection is None or not session.is_logged_on
            is_probe = session.name in self.inherited and entry[3] == HEARTBEAT
            is_first = entry[3] not in SESSION_CODES and not self.unwritten.get(session.name)
            if is_away and self._role_epoch and (is_first or is_probe):
                self.unwritten[session.name] = entry[0]

    def on_record(self, record: Record) -> None:
        """Let the connection of a session follow a record."""
        self.publisher.on_record(record)
        if isinstance(record, Left | Removed):
            self.inherited.discard(record.name)
        if isinstance(record, Removed):
            self.store.remove(record.name)
            self.delivered_below.pop(record.name, None)
        elif isinstance(record, Agreed) and self.link.may_speak:
            _LOG.info("FIX session %s: has new terms, with mapping %d", record.name, record.terms.mapping)
        if not isinstance(record, Step | Agreed | Hold | NewDay | Removed):
            return
        if isinstance(record, Step) and self.link.role_epoch:
            self.counts.update((record.name, event) for event in events_in(record))
        if self.link.role_epoch and record.name in self.state.sessions:
            self._log_change(record, self.state.sessions[record.name])
        connection = self.connections.get(record.name)
        if connection is None or (isinstance(record, Step) and record.settles):
            return
        if isinstance(record, Step) and record.connection == connection.id:
            if record.kind != "plain":
                next_out = self.state.sessions[record.name].next_out
                connection.on_opened(1 if record.kind == "reset" else next_out - len(record.replies))
        elif isinstance(record, Agreed):
            new, old, now_ns = record.terms, connection.terms, self.clocks()[0]
            if (new.identity, new.codec) != (old.identity, old.codec):
                connection.log_out("The terms of the session have changed. Please log on again.")
            # fault: end-of-a-period-counts-as-new-hours
            elif new.schedule is not None and now_ns < record.ends_ns and not new.schedule.is_open(now_ns):
                connection.log_out("The hours of the session have changed, and it is closed now.")
        elif isinstance(record, Hold) and record.is_held:
            connection.log_out("The operator has suspended the session.")
        else:
            connection.close("The session has continued elsewhere.")

    def _log_change(self, record: Record, session: SessionState) -> None:
        name, unsent = session.name, len(session.unsent.entries)
        if isinstance(record, Hold) and record.reason:
            _LOG.error("FIX session %s: is held, because it seems not to be reset: %s.", name, record.reason)
        elif isinstance(record, Step | NewDay) and record.remainder is not None:
            _LOG.log(
                logging.ERROR if session.discarded else logging.INFO,
                "FIX session %s: is reset. Unsent reports: %d have new numbers, and up to %d are discarded.",
                *(name, unsent, session.discarded),
            )

    def on_batch_end(self) -> None:
        """Send the new messages, and use the room that the batch has made."""
        # A process that was stopped may get its role back before its next tick. Its connections are stale by then.
        # fault: connection-outlives-an-interlude
        if (self.connections or self.handshakes) and self.link.other_acts:
            self.close_all("Another gateway has taken over.")
        for name in self.state.doubts.keys() & self.connections.keys() if self.state.doubts else ():
            self.connections[name].close(f"This gateway cannot serve the session: {self.state.doubts[name]}.")
        while self._written:
            self._written.popitem()[0].send()
        self.store.flush_full()
        self._wake()

    def _wake(self) -> None:
        if self.handshakes:
            for handshake in [one for one, has_logon in self.handshakes.items() if has_logon]:
                handshake.look()
        # One that finds no room returns to the end of the line.
        for connection in list(self.waiting) if self.waiting else ():
            if not self.publisher.is_ready:
                break
            self.waiting.pop(connection, None)
            connection.work()

    # Events of the host.

    def on_promote(self, role_epoch: int) -> None:
        """Continue with the numbers of the log. In the same role epoch, what was published is still in flight."""
        if role_epoch != self._role_epoch:
            self._role_epoch = role_epoch
            self.unwritten = {name: it.unwritten for name, it in self.state.sessions.items() if it.unwritten}
            logged_on = {name for name, it in self.state.sessions.items() if it.is_logged_on}
            self.inherited = logged_on - self.connections.keys()
            self.publisher.settle()
            self.halts.forget()
        is_lacking = self.state.doubts or any(files.trouble for files in self.store.days.values())
        now_ns, before_ns = self.clocks()[1], self._stepped_aside_ns
        if is_lacking and (before_ns is None or now_ns >= before_ns + _OFFER_EVERY_NS):
            _LOG.warning("This gateway cannot serve all FIX sessions, so it offers its role to the others.")
            self._stepped_aside_ns = now_ns
            self.link.hand_over(stays_back=True)
            return
        if not self.link.sees_restores:
            _LOG.warning("%s.", NOT_FINALIZED)
        self.duties.review()
        self.tick()

    async def leave(self) -> None:
        """Log all counterparties out, and publish their proofs. The gateway gives up its role directly afterwards."""
        self.is_leaving = True
        try:
            for connection in list(self.connections.values()):
                connection.pass_on()
            await self._work_while(lambda: bool(self.connections))
            # The log must show who has left, so that the next gateway knows later reports to be unwritten.
            self.close_all("The gateway hands over.")
            await self._work_while(lambda: any(one.is_logged_on for one in self.state.sessions.values()))
            self.duties.check()
        finally:
            self.is_leaving = False

    async def _work_while(self, is_busy: Callable[[], bool]) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LEAVE_WITHIN_S):
                while self.link.may_speak and (is_busy() or not self.publisher.is_idle("")):
                    self.duties.run()
                    await asyncio.sleep(_LEAVE_LOOK_S)

    def on_demote(self, reason: DemoteReason) -> None:
        """Keep the connections through an election, after which this gateway gets its role back."""
        if reason is DemoteReason.HANDED_OVER or self.link.other_acts:
            self.close_all("Another gateway takes over.")

    def tick(self) -> None:
        """Check all timeouts."""
        link, steady_ns = self.link, self.clocks()[1]
        self.store.tick()
        if link.state is not GatewayState.STARTING:
            self.store.expire(self.setup.config.keep_days)
        if (self._repairing is None or self.store.has_dropped) and link.state is not GatewayState.STARTING:
            self.store.has_dropped = False
            self.repair()
        if link.other_acts:
            self.close_all("Another gateway has taken over.")
        if self._role_epoch not in (0, link.role_epoch):
            self._role_epoch = 0
            # fault: warm-gateway-counts-records-in-flight
            self.publisher.forget()
        self.publisher.tick(steady_ns)
        if (may_speak := link.may_speak) and not self.is_leaving:
            self.duties.run()
            self.rejects.run()
            self.halts.tick(steady_ns)
        self._wake()
        for connection in list(self.connections.values()):
            connection.tick(may_speak=may_speak)
        for handshake in list(self.handshakes):
            handshake.look()
        for transport in [one for one, until_ns in self._lingering.items() if until_ns <= steady_ns]:
            del self._lingering[transport]
            transport.abort()

    def use(self, setup: Setup) -> None:
        """Apply a new configuration."""
        self.setup = setup
        self.duties.review()
        for name in self.connections.keys() - setup.parties.keys():
            self.connections[name].log_out("The operator has ended the session.")

    def close_all(self, why: str) -> None:
        """End all connections, without a message."""
        for connection in list(self.connections.values()):
            connection.close(why)
        for handshake in list(self.handshakes):
            handshake.refuse("")
        while self._lingering:
            self._lingering.popitem()[0].abort()

    # Calls of the parts.

    def on_connected(self, handshake: Handshake) -> None:
        """Take a new connection. If there are too many, the oldest one without a Logon makes room."""
        self.handshakes[handshake] = False
        if len(self.handshakes) > HANDSHAKES_MAX:
            oldest = next(one for one, has_logon in self.handshakes.items() if not has_logon)
            oldest.refuse("too many connections wait for their logon")

    def admit(self, handshake: Handshake, party: Party) -> None:
        """Give a session its connection."""
        del self.handshakes[handshake]
        name, transport = party.counterparty.name, handshake.transport
        connection = Connection(self, transport, handshake.address, party, self.state.sessions[name])
        self.connections[name] = connection
        _LOG.info("FIX session %s: connected from %s", name, handshake.address)
        transport.set_protocol(connection)
        transport.resume_reading()
        connection.data_received(handshake.received)

    def on_refused(self, name: str, address: str, why: str) -> None:
        """Count and log a connection that was not admitted."""
        self.counts[name, "refused_logons"] += 1
        text = f"A connection from {address} was refused: {why}."
        self.last_events[name] = self.clocks()[0], text
        if self._may_log(name, "refused", why):
            _LOG.warning("FIX session %s: %s", name or "unknown", text)

    def on_closed(self, connection: Connection, why: str) -> None:
        """Forget a connection."""
        name = connection.party.counterparty.name
        del self.connections[name]
        self.waiting.pop(connection, None)
        self.last_events[name] = self.clocks()[0], why
        _LOG.info("FIX session %s: disconnected. %s", name, why)

    def on_mapping_error(self, name: str, number: int, error: Exception) -> None:
        """Count and log an incoming message on which the mapping has failed."""
        self.counts[name, "mapping_errors"] += 1
        if self._may_log(name, "mapping", type(error).__name__):
            _LOG.error("FIX session %s: the mapping has failed on message %d.", name, number, exc_info=error)

    def remainder(self, session: SessionState) -> Remainder:
        """Return what a reset of a session must state."""
        # fault: reset-discards-unsent-reports/2
        sent_below = self.delivered_below[session.name]
        exists = any(one[0] >= sent_below for one in session.unsent.entries[-1:])
        return Remainder(sent_below, exists or self.publisher.in_flight[session.name] > 0)

    def answers_of(self, name: str) -> Collection[int]:
        """Return the schema ids of the messages that the mapping of a session sends."""
        session = self.state.sessions.get(name)
        translator = None if session is None else self.translators.get(session.terms.mapping)
        return () if translator is None else translator.senders

    def linger(self, transport: asyncio.Transport, seconds: float) -> None:
        """Give the counterparty time to read the rest and close its side."""
        self._lingering[transport] = self.clocks()[1] + int(seconds * 1e9)

    def repair(self) -> None:
        """Make sure that missing messages are being rebuilt."""
        if self._repairing is None or self._repairing.done():
            self._repairing = self.link.spawn(repair(self.state, self.store, self.translators, self.link))

    def fail(self, error: SequencerError) -> None:
        """End the gateway, from a callback whose exception the event loop would only log."""

        async def raise_it() -> None:
            raise error

        self.link.spawn(raise_it())

    def _rewind(self) -> None:
        self.rejects.rewind()
        for connection in self.connections.values():
            connection.rewind()

    def _may_log(self, name: str, kind: str, what: str) -> bool:
        now_ns, before = self.clocks()[1], self._logged.get((name, kind))
        # A stranger can vary the reason, so a new one must wait too.
        if before is not None and now_ns < before[0] + (
            _LOG_EVERY_NS if before[1] == what else _LOG_EVERY_NS // 100
        ):
            return False
        self._logged[name, kind] = now_ns, what
        return True
