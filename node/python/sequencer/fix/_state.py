"""The sessions of a group, as a function of the log.

Invariants 1 to 3 of docs/internals/fix.md are kept here: an outgoing message gets its number from its place in the log,
an incoming number counts with its command, and a gateway that cannot compute a session's messages says so.
"""

import bisect
import itertools
import logging
from collections.abc import Mapping
from typing import Protocol, assert_never

import msgspec

from sequencer import _problems
from sequencer._native import FixDictionary
from sequencer._records._fix_entries import SESSION_CODES, Entry, encode_entry
from sequencer.client import Restore
from sequencer.fix._dictionary import unpack
from sequencer.fix._facts import Change, Facts, SessionState, Unsettled, earlier_skip, last_restore
from sequencer.fix._mapping import Sender, Translator, encode
from sequencer.fix._message import Counterparty
from sequencer.fix._records import (
    Agreed,
    Check,
    Hold,
    Left,
    Mark,
    NewDay,
    Probe,
    Record,
    Remainder,
    Removed,
    Step,
    decode_record,
)
from sequencer.fix._reset_guard import shows_reset
from sequencer.fix._terms import Terms
from sequencer.fix._unsent import Unsent, with_poss_resend
from sequencer.gateway import LogMessage, Note, Notice
from sequencer.gateway._decoding import HaltError
from sequencer.state_machine import schema_of
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
_Recipients = dict[str, list[tuple[SessionState, Counterparty]]]
"""Sessions by name or account. The mapping gets the counterparty."""


class Listener(Protocol):
    """Is told of each change while the log is applied."""

    def on_day(self, session: SessionState) -> None:
        """A session has begun, or its numbers were reset."""

    def on_entry(self, session: SessionState, entry: Entry, data: bytes, position: Position) -> None:
        """A message was received or numbered. The session has its new numbers."""

    def on_record(self, record: Record) -> None:
        """A record has taken effect; a mark, together with its command."""


class FixState:
    """See the module's description.

    Args:
        keeps_unsent: False for a state that begins within the log, and gets the carried messages as a `Change`.

    Attributes:
        doubts: Why this gateway cannot compute the messages of a session, by name. It must not serve these sessions,
            nor save a snapshot. A reset that takes over no message ends the doubt.
        doubted_days: The last day of each session that has ended in doubt.
    """

    def __init__(
        self,
        facts: Facts,
        translators: Mapping[int, Translator],
        listener: Listener,
        *,
        keeps_unsent: bool = True,
    ) -> None:
        self._keeps_unsent = keeps_unsent
        self.facts, self.sessions = facts, facts.sessions
        self.doubts: dict[str, str] = {}
        self.doubted_days: dict[str, int] = {}
        self._translators, self._listener = translators, listener
        self._schemas = {
            schema_of(one, it.name).schema_id for it in translators.values() for one in it.classes
        }
        self._commands = {one for it in translators.values() for one in it.commands.values()}
        self._dictionaries: dict[tuple[str, bool, bool], FixDictionary] = {}
        self._routes: dict[int, list[tuple[Sender, _Recipients]]] | None = None
        for session in self.sessions.values():
            self._check_mapping(session)

    def dictionary(self, terms: Terms) -> FixDictionary:
        """Return the dictionary of a session."""
        if (found := self._dictionaries.get(terms.codec)) is None:
            digest, is_utf8, has_microseconds = terms.codec
            found = self._dictionaries[terms.codec] = unpack(
                self.facts.dictionaries[digest], is_utf8=is_utf8, has_microseconds=has_microseconds
            )
        return found

    def apply(self, message: LogMessage) -> None:
        """Apply the next message of the log.

        Raises:
            HaltError: It may be for a counterparty, and cannot be decoded.
            UnsupportedError: It is a record of a newer release.
        """
        facts, value = self.facts, message.value
        # fault: state-depends-on-the-classes-of-the-code/2
        if type(value) is Note:
            # fault: state-depends-on-the-classes-of-the-code/1
            facts.time_ns = message.timestamp_ns
            self.apply_record(decode_record(value, message.position), message)
            return
        if isinstance(value, Notice):
            if value.schema_id in self._commands and self.sessions:
                facts.notices = facts.notices or []
                is_skip = value.reason == "skipped"
                facts.notices.append(Unsettled(message.position, message.cause, message.source_id, is_skip))
            return
        if (announced := facts.announced) is not None and message.kind is FrameKind.MESSAGE:
            mark = announced[0]
            if announced == (mark, message.source_id, message.epoch, message.sequence):
                facts.announced = None
                if message.schema_id == mark.schema_id:
                    self._count(mark)
        self.route(message)

    def route(self, message: LogMessage) -> None:
        """Number the FIX messages for a message of the service."""
        routes = self._routes if self._routes is not None else self._find_routes()
        for sender, recipients in routes.get(message.schema_id, ()):
            if (value := message.value) is None:
                why = "skipping it would shift the numbers of a FIX session. An earlier warning has the cause"
                raise HaltError(message.position, message.schema_id, why)
            for session, counterparty in recipients.get(str(getattr(value, sender.to)), ()):
                if session.name not in self.doubts:
                    self._send(session, counterparty, sender, message)

    def _send(
        self, session: SessionState, counterparty: Counterparty, sender: Sender, message: LogMessage
    ) -> None:
        # fault: absent-counterparty-gets-no-numbers/2
        change = session.changes[-1]
        try:
            encoded = encode(sender.method(message.value, counterparty), self.dictionary(change.terms))
        except Exception as error:  # noqa: BLE001  # the application's code; other sessions continue
            why = f"{sender.method.__qualname__} has failed at position {message.position}: {error!r}"
            advice = "Correct the mapping, and restart the gateways"
            if any(one.terms.dictionary != change.terms.dictionary for one in session.changes):
                reset = _problems.Step("only {command} helps", "fix reset", (session.name,))
                advice += (
                    ". The dictionary has changed since the last reset, and the log keeps the new one for this "
                    f"message. If it lacks a field of earlier reports, {reset.render()}"
                )
            # fault: failed-report-is-skipped
            self._doubt(session, f"{why}. {advice}", error)
            return
        # A restored service answers its last inputs again. The counterparty may have these under other numbers.
        # fault: repeated-report-has-no-flag
        may_be_known = 0 < message.cause < change.restored_at
        for code, body in encoded:
            flagged = with_poss_resend(body) if may_be_known else body
            self._add(session, 1, code, flagged, message.position, message.timestamp_ns)

    def _find_routes(self) -> dict[int, list[tuple[Sender, _Recipients]]]:
        self._routes = {}
        versions: dict[int, dict[str, _Recipients]] = {
            one: {"account": {}, "name": {}} for one in self._translators
        }
        for session, by in itertools.product(self.sessions.values(), ("account", "name")):
            # A drop copy gets one report for an account, however many of its originals share it.
            unique = {getattr(one, by): (version, one) for version, one in session.terms.recipients}
            for key, (version, counterparty) in unique.items():
                if version in versions:
                    versions[version][by].setdefault(key, []).append((session, counterparty))
        for version, translator in self._translators.items():
            indexes = versions[version]
            for schema_id, senders in translator.senders.items() if indexes["name"] else ():
                self._routes.setdefault(schema_id, []).extend((one, indexes[one.by]) for one in senders)
        return self._routes

    def apply_record(self, record: Record, message: LogMessage) -> None:
        """Apply a record, which `message` contains."""
        if isinstance(record, Mark):
            self._announce(record, message)
            return
        # fault: next-gateway-repeats-a-reject
        if isinstance(record, Step) and record.settles and (notices := self.facts.notices):
            del notices[: bisect.bisect_right(notices, record.settles, key=lambda one: one.position)]
            self.facts.notices = notices or msgspec.UNSET
        if isinstance(record, Agreed):
            self._agree(record, message.position, message.timestamp_ns)
        elif isinstance(record, Check):
            self._check(record, message.position)
        elif not isinstance(record, Probe) and (session := self.sessions.get(record.name)) is not None:
            self._apply_to(session, record, message.position, message.timestamp_ns)
        self._listener.on_record(record)

    def _apply_to(
        self,
        session: SessionState,
        record: Step | Left | NewDay | Hold | Removed,
        position: Position,
        time_ns: int,
    ) -> None:
        match record:
            case Step():
                unsent = (
                    self._begin_day(session, position, record.remainder) if record.kind == "reset" else None
                )
                if record.logon_number:
                    session.is_logged_on, session.left_ns = True, None
                    session.restored_below = session.restored_below or record.logon_number
                    if session.restored_ns:
                        session.restored_below = min(session.restored_below, record.logon_number)
                    session.first_logon = min(session.first_logon or record.logon_number, record.logon_number)
                    if session.held_for and shows_reset(session, record.logon_number):
                        session.is_held, session.held_for, session.logons = False, "", 0
                    session.logons += 1
                session.next_in = record.next_in or session.next_in
                if record.asks_for_unsent:
                    session.has_asked_for_unsent = True
                if record.received:
                    self._add(session, 0, b"", record.received, position, time_ns)
                for code, body in record.replies:
                    self._add(session, 1, code, body, position, time_ns)
                if unsent is not None:
                    self._carry(session, unsent, position, time_ns)
            case Left():
                # fault: absent-counterparty-gets-no-numbers/1
                session.is_logged_on, session.left_ns = False, time_ns
            case NewDay():
                has_begun_before = 0 < session.ends_ns <= self.facts.restore.time_ns
                unsent = self._begin_day(session, position, record.remainder)
                session.reset_ns, session.ends_ns = min(time_ns, session.ends_ns or time_ns), record.ends_ns
                # fault: lost-day-begins-anew
                if has_begun_before:
                    self._skip_lost_history(session, position, time_ns, record.earlier_skip)
                self._carry(session, unsent, position, time_ns)
            case Hold():
                is_reconciling = bool(session.held_for) and not record.reason
                session.is_reconciled |= is_reconciling
                session.held_for, session.logons = record.reason, 0
                session.is_held_by_restore = False
                session.is_held, session.next_in = record.is_held, record.next_in or session.next_in
                if not record.is_held:
                    self.facts.restore.holds_until_ns = 0
                if is_raised := record.next_out > session.next_out:
                    self._add(session, record.next_out - session.next_out, b"", b"", position, time_ns)
                if is_raised or is_reconciling:
                    unsent, session.unsent = session.unsent, Unsent()
                    self._carry(session, unsent, position, time_ns)
            case Removed():
                self.facts.removed_ns = time_ns
                del self.sessions[session.name]
                self._set_graces({session.name: None})
                self.doubts.pop(session.name, None)
                self._routes = None
            case _:
                assert_never(record)

    def _announce(self, mark: Mark, message: LogMessage) -> None:
        self.facts.announced = mark, message.source_id, message.epoch, message.sequence + 1
        if (session := self.sessions.get(mark.name)) is None:
            return
        if mark.schema_id not in self._schemas:
            why = f"another gateway has published a command of schema {mark.schema_id}, which this one does not know"
            self._doubt(session, f"{why}. Deploy the code of that gateway")
        if mark.received:
            # fault: mark-counts-without-its-command/2
            self._add(session, 0, b"", mark.received, message.position, message.timestamp_ns)

    def _count(self, mark: Mark) -> None:
        if (session := self.sessions.get(mark.name)) is not None:
            if mark.next_in:
                # fault: mark-counts-without-its-command/1
                session.next_in = mark.next_in
            else:
                # fault: cancel-is-repeated
                session.left_ns = None
        self._listener.on_record(mark)

    def _agree(self, record: Agreed, position: Position, time_ns: int) -> None:
        if record.dictionary:
            self.facts.dictionaries[record.terms.dictionary] = record.dictionary
        # fault: lost-session-begins-anew
        restore = self.facts.restore
        change = Change(position, record.terms, restore.position)
        if (session := self.sessions.get(record.name)) is None:
            # However late a lost session begins again, its old orders are rejected.
            session = SessionState(
                name=record.name,
                day=position,
                changes=[change],
                restored_ns=restore.time_ns,
                reset_ns=self.facts.removed_ns,
            )
            self.add_session(session)
            self._listener.on_day(session)
            if time_ns < restore.holds_until_ns:
                session.is_held = session.is_held_by_restore = True
                self._skip_lost_history(session, position, time_ns, record.earlier_skip)
        else:
            self.change(session, change)
        session.written_ns, session.ends_ns = record.written_ns, record.ends_ns
        # Invariant: a drop copy follows new terms of an original at the same position, so it misses no report.
        for one in self.sessions.values():
            if one.terms.dialect.copies and (terms := self.with_originals(one.terms)) != one.terms:
                self.change(one, Change(position, terms, restore.position))
        # The active gateway publishes a dictionary again unless a session uses it now; see `Duties`.
        used = {change.terms.dictionary for one in self.sessions.values() for change in one.changes}
        for digest in self.facts.dictionaries.keys() - used:
            del self.facts.dictionaries[digest]
        self._dictionaries = {codec: one for codec, one in self._dictionaries.items() if codec[0] in used}

    def with_originals(self, terms: Terms) -> Terms:
        """Return terms as they would be in force now."""
        names = terms.dialect.copies
        return (
            terms.copying(self.sessions[one].terms for one in names if one in self.sessions)
            if names
            else terms
        )

    def add_session(self, session: SessionState) -> None:
        """Follow a session from here on."""
        self.sessions[session.name], self._routes = session, None
        self._check_mapping(session)

    def change(self, session: SessionState, change: Change) -> None:
        """Apply new terms, a restore, or carried messages."""
        session.changes.append(change)
        self._routes = None
        self._check_mapping(session)
        if change.skipped:
            self._add(session, change.skipped, b"", b"", change.position, change.time_ns)
        for code, body in change.carried:
            self._add(session, 1, code, body, change.position, change.time_ns)

    def _carry(self, session: SessionState, unsent: Unsent, position: Position, time_ns: int) -> None:
        if session.name not in self.doubts and unsent.entries:
            session.discarded += unsent.dropped
            restored_at = session.changes[-1].restored_at
            self.change(session, Change(position, session.terms, restored_at, 0, time_ns, unsent.again()))

    def on_restore(self, restore: Restore) -> None:
        """Hold all sessions, and skip the outgoing numbers that the lost history may have used."""
        self.facts.announced, self.facts.restore = None, last_restore(restore, self.facts.time_ns)
        self.facts.earlier_skip = earlier_skip(restore) or msgspec.UNSET
        for session in self.sessions.values():
            # fault: restore-holds-no-session
            session.is_held = session.is_held_by_restore = True
            self._skip_lost_history(session, restore.position, restore.timestamp_ns)

    def _skip_lost_history(
        self, session: SessionState, position: Position, time_ns: int, more: int = 0
    ) -> None:
        restore = self.facts.restore
        # fault: lost-orders-run-again
        session.restored_ns, session.restored_below = restore.time_ns, 0
        # The lost history may have written it.
        session.unwritten = msgspec.UNSET
        # fault: restore-skips-no-numbers
        self.change(
            session, Change(position, session.terms, restore.position, restore.skipped + more, time_ns)
        )

    def _begin_day(self, session: SessionState, position: Position, remainder: Remainder | None) -> Unsent:
        """Reset the numbers, and return the messages that must get new ones."""
        if session.name in self.doubts:
            self.doubted_days[session.name] = session.day
        remainder = remainder or Remainder()
        unsent, session.unsent = session.unsent, Unsent()
        unsent.confirm(remainder.sent_below)
        if not remainder.exists and self.doubts.pop(session.name, ""):
            unsent = Unsent()
        if session.first_logon or not remainder.exists:
            session.discarded = 0
        if session.next_in > 1:
            session.old_next_in = session.next_in
        session.previous_day, session.day = session.day, position
        session.changes = [Change(position, session.terms, session.changes[-1].restored_at)]
        session.next_in = session.next_out = 1
        session.digest = session.last_position = session.checked_digest = session.restored_ns = 0
        session.reset_ns = session.first_logon = session.logons = 0
        session.is_unconfirmed = session.is_reconciled = False
        session.has_asked_for_unsent = session.unwritten = msgspec.UNSET
        self._check_mapping(session)
        self._listener.on_day(session)
        return unsent

    def _check(self, record: Check, position: Position) -> None:
        is_next = record.before == self.facts.checked_at
        for session in self.sessions.values():
            stated = record.digests.get(session.name) if is_next and session.day < record.before else None
            # fault: changed-mapping-is-not-noticed
            if stated not in (None, session.checked_digest):
                self._doubt(
                    session,
                    f"the active gateway has computed other messages in front of position {record.before}. The "
                    "mapping has changed without a new version, or is not deterministic. Deploy the earlier code",
                )
            # With a later reset, the number is one of the day before.
            if session.name in record.sent_below and session.day < record.before:
                session.unsent.confirm(record.sent_below[session.name])
            old, new = record.unwritten.get(session.name, (None, 0))
            if old == (session.unwritten or 0) and session.day < record.before:
                session.unwritten = new or msgspec.UNSET
            if session.next_in > 1:
                session.has_asked_for_unsent = msgspec.UNSET
            session.is_unconfirmed = session.digest != session.checked_digest
            session.checked_digest = session.digest
        self.facts.checked_at = position
        self.facts.keeps_all_unsent = record.keeps_all_unsent or msgspec.UNSET
        self._set_graces(record.graces)

    def _set_graces(self, changed: Mapping[str, float | None]) -> None:
        if changed:
            graces = {**(self.facts.graces or {}), **changed}
            self.facts.graces = {name: it for name, it in graces.items() if it is not None} or msgspec.UNSET

    def _add(
        self, session: SessionState, count: int, code: bytes, body: bytes, position: Position, time_ns: int
    ) -> None:
        if session.name not in self.doubts:
            entry = session.next_out, count, time_ns, code, body
            data, session.digest = encode_entry(entry, position, session.digest)
            session.next_out += count
            session.last_position = position
            if code not in SESSION_CODES and self._keeps_unsent:
                session.unsent.add(entry, keeps_all=self.facts.keeps_all_unsent is True)
                if not session.is_logged_on and self.facts.keeps_all_unsent:
                    session.unwritten = session.unwritten or entry[0]
            self._listener.on_entry(session, entry, data, position)

    def _check_mapping(self, session: SessionState) -> None:
        for version in {session.terms.mapping, *dict(session.terms.recipients)} - self._translators.keys():
            self._doubt(
                session, f"it uses version {version} of the mapping. Deploy code that has it in `mappings`"
            )

    def _doubt(self, session: SessionState, why: str, error: Exception | None = None) -> None:
        if session.name not in self.doubts:
            self.doubts[session.name] = why
            _LOG.error("This gateway cannot serve the FIX session %s: %s.", session.name, why, exc_info=error)
