"""The oracle's own reading of the log: which message each number of each session stands for, and what was executed."""

from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec
from life.fix.desk import CANCEL_ALL, NOTICE, PASSWORD, PLACE, REPORT, UNREAD
from life.fix.wire import fields_of
from life.story import require
from sequencer.client import Restore
from sequencer.fix._records import Agreed, Check, Hold, Mark, NewDay, Removed, Step, decode_record
from sequencer.gateway import Note

_NOTE = b"seqgwnt1"


class Numbered(NamedTuple):
    """An outgoing message."""

    kind: str
    fields: dict
    time_ns: int

    @property
    def is_resent(self):
        """Whether a gap fill must not pass it."""
        return self.kind in "83j"


@dataclass
class Day:
    """The outgoing messages between two resets, by number.

    Attributes:
        unsent: Numbers of the application messages that no record calls sent.
        moved: Numbers whose messages have got another one.
    """

    position: int
    next_out: int = 1
    next_in: int = 1
    messages: dict = field(default_factory=dict)
    unsent: list = field(default_factory=list)
    moved: set = field(default_factory=set)


@dataclass
class Book:
    """One session.

    Attributes:
        held_at: Position of the frame that holds it; 0 for none.
        owed: Ids of all reports for it.
        logons: Number of accepted Logons.
        cancelled_logon: That number at the last cancel on disconnect.
        reports: Ids of the last report, of the last one before a `Check`, and of the last one that a `Check` covers.
    """

    terms: object
    days: list
    held_at: int = 0
    held_for: str = ""
    is_leaving: bool = False
    owed: set = field(default_factory=set)
    ends_ns: int = 0
    logons: int = 0
    cancelled_logon: int = 0
    reports: tuple = (0, 0, 0)

    def add(self, kind, fields, frame):
        """Number a message."""
        day = self.days[-1]
        day.messages[day.next_out] = Numbered(kind, fields, frame.timestamp_ns)
        day.unsent += [day.next_out] * (kind in "8j")
        day.next_out += 1
        self.owed |= {fields[17]} if kind == "8" else set()

    def carry(self, day, sent_below, frame):
        """Number the unsent messages of a day again."""
        numbers, day.unsent = [one for one in day.unsent if one >= sent_below], []
        day.moved.update(numbers)
        for kind, fields, _ in map(day.messages.get, numbers):
            self.add(kind, {tag: it for tag, it in fields.items() if tag != 45} | {97: "Y"}, frame)


class Ledger:
    """See the module's description.

    Args:
        family: All clusters of the history, also those whose restores are lost.

    Attributes:
        executed: Time of each order in the log, by ClOrdID.
        unread: Position of the mark of each order that the desk cannot read, by ClOrdID, until its session is removed.
        told: Those of them whose reject has a number.
        reset_ns: Time of the last reset or removal that no counterparty has asked for.
        restores: The frames that began a restored log.
    """

    def __init__(self, family):
        self._family = family
        self.books, self.executed, self.restores = {}, {}, []
        self.unread, self.told, self.reset_ns, self._marked_at, self._ever_unread = {}, set(), 0, 0, set()
        self._last_order, self._record_ns, self._skipped, self._holds_new = Counter(), 0, 0, False

    def read(self, frame):
        """Process the next frame."""
        require(
            PASSWORD.encode() not in frame.payload,
            "secrets stay secret",
            f"the log has {frame.payload[:300]}",
        )
        if (restore := Restore.from_frame(frame)) is not None:
            count = sum(restore.ancestor_end < one.start <= frame.at for one in self._family)
            self.restores.append(frame)
            lost_s = (frame.timestamp_ns - (self._record_ns or frame.timestamp_ns)) // 10**9
            self._skipped, self._holds_new = 1_000_000 * count + 1000 * lost_s, True
            for book in self.books.values():
                book.held_at = frame.at
                book.days[-1].next_out += self._skipped
            self._skipped += 1_000_000 * sum(0 < one.start <= restore.ancestor_end for one in self._family)
        elif frame.payload.startswith(_NOTE):
            self._record_ns = frame.timestamp_ns
            self._on_record(decode_record(Note(frame.payload[len(_NOTE) + 4 :]), frame.at), frame)
        elif frame.schema_id == PLACE:
            client_id = msgspec.msgpack.decode(frame.payload)[1]
            name, serial = client_id.split("-")
            require(client_id not in self.executed, "no order runs twice", f"{client_id} runs again")
            require(int(serial) > self._last_order[name], "orders keep their order", f"{client_id} runs late")
            self.executed[client_id], self._last_order[name] = frame.timestamp_ns, int(serial)
            if msgspec.msgpack.decode(frame.payload)[2] == UNREAD:
                self.unread[client_id] = self._marked_at
                self._ever_unread.add(client_id)
        elif frame.schema_id == CANCEL_ALL:
            book = self.books[name := msgspec.msgpack.decode(frame.payload)[1]]
            require(book.cancelled_logon < book.logons, "one cancel after the grace", f"{name} gets another")
            book.cancelled_logon = book.logons
        elif frame.schema_id in (REPORT, NOTICE):
            self._on_output(frame, *msgspec.msgpack.decode(frame.payload)[:2])

    def _on_output(self, frame, account, exec_id):
        flags = {97: "Y"} if self.restores and frame.cause < self.restores[-1].at else {}
        for book in self.books.values():
            terms = book.terms
            if terms.counterparty.account != account:
                continue
            if frame.schema_id == REPORT:
                book.add(
                    "8",
                    {17: str(exec_id), 58: f"{terms.mapping}{terms.counterparty.options['desk']}"} | flags,
                    frame,
                )
                book.reports = exec_id, *book.reports[1:]
            elif terms.mapping == 2:
                for more in (0, 1):
                    book.add("8", {17: str(exec_id + more), 58: "notice"} | flags, frame)

    def _on_record(self, record, frame):
        book = self.books.get(getattr(record, "name", ""))
        if isinstance(record, Step | Mark) and record.next_in:
            book.days[-1].next_in = record.next_in
        match record:
            case Agreed():
                first = Day(frame.at, 1 + self._skipped * self._holds_new)
                book = self.books.setdefault(record.name, Book(None, [first], frame.at * self._holds_new))
                book.terms, book.ends_ns = record.terms, record.ends_ns
            case Check():
                for name, book in self.books.items():
                    (last, marked, covered), day = book.reports, book.days[-1]
                    book.reports = last, last, marked if name in record.digests else covered
                    if day.position < record.before:
                        day.unsent = [one for one in day.unsent if one >= record.sent_below.get(name, 0)]
            case Hold():
                day, is_reconciling = book.days[-1], book.held_for and not record.reason
                book.held_at, book.held_for = frame.at * record.is_held, record.reason
                self._holds_new &= record.is_held
                if record.next_out > day.next_out or is_reconciling:
                    day.next_out = max(day.next_out, record.next_out)
                    book.carry(day, 0, frame)
            case Removed():
                del self.books[record.name]
                self.unread = {
                    one: at for one, at in self.unread.items() if not one.startswith(f"{record.name}-")
                }
                self.reset_ns = frame.timestamp_ns
            case NewDay():
                is_lost = any(0 < book.ends_ns <= one.timestamp_ns for one in self.restores)
                book.days.append(Day(frame.at, 1 + self._skipped * is_lost))
                book.ends_ns, self.reset_ns = record.ends_ns, frame.timestamp_ns
                book.carry(book.days[-2], record.remainder.sent_below, frame)
                if record.remainder.sent_below == 2**63:
                    # A person has given up a session that was in doubt.
                    book.owed.clear()
            case Mark():
                self._marked_at = frame.at
                require(
                    not (record.next_in and book.is_leaving), "no order runs behind a Logout", f"{record}"
                )
            case Step() if record.settles:
                for _, body in record.replies:
                    client_id = (fields := fields_of(body))[379]
                    require(
                        client_id in self._ever_unread, "a rejected order never runs", f"{client_id} has run"
                    )
                    require(
                        client_id not in self.told, "a notice gets one reject", f"{client_id} gets another"
                    )
                    self.told.add(client_id)
                    book.add("j", fields, frame)
            case Step():
                book.days += [Day(frame.at)] * (record.kind == "reset")
                book.logons += bool(record.logon_number)
                if book.held_for and record.logon_number and record.next_in > 1:
                    book.held_at, book.held_for = 0, ""
                for kind, body in record.replies:
                    book.add(kind.decode(), fields_of(body), frame)
                    book.is_leaving = (kind == b"5" and b"hands over" not in body) or (
                        book.is_leaving and kind != b"A"
                    )
                if record.kind == "reset":
                    book.carry(book.days[-2], record.remainder.sent_below, frame)
