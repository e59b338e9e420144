"""Compares each message that a gateway writes, and each that a counterparty accepts, with the ledger."""

from collections import defaultdict
from typing import NamedTuple

import msgspec
from life.edges.ground import START_NS
from life.fix.desk import CANCEL_ALL, GRACE_S, PLACE, TOLERANCE_S
from life.fix.ledger import Ledger
from life.fix.wire import stamp, take_messages
from life.story import require
from sequencer.types import FrameKind

_ENVELOPE = frozenset({8, 9, 10, 34, 35, 43, 49, 52, 56, 122})
FAIR = "a valid counterparty is not blamed"
_FAREWELLS = ("The period", "The terms", "The operator", "The gateway", "The session is suspended")


class Order(NamedTuple):
    """An order, with the count of its sender's resets and its number."""

    resets: int
    number: int
    time_ns: int
    is_bad: bool


class Audit:
    """See the module's description. What it has seen outlasts a restore, like the memory of a counterparty.

    Args:
        service: Knows when it has halted, and when its commands were banned.

    Attributes:
        may_lack: Returns whether a gateway may be unable to resend the messages of a day.
        needs_reset: Names of the counterparties that were told so.
    """

    def __init__(self, cluster, may_lack, service):
        self._service, self._ground, self._may_lack = service, cluster.ground, may_lack
        self.needs_reset = set()
        self._orders, self._rejected, self._ever_executed = defaultdict(dict), set(), set()
        self._written, self._delivered, self._served_ns = {}, defaultdict(dict), {}
        self._reports, self._skipped = defaultdict(set), set()
        self.follow(cluster)

    def follow(self, cluster):
        """Read the log of the first cluster, or of a restored one."""
        self._cluster, self.ledger, self._holder = cluster, Ledger(cluster.family), None
        self._served_ns.clear()
        for frame in cluster.frames:
            self.ledger.read(frame)
        cluster.readers.append(self._read)

    def _read(self, frame):
        self.ledger.read(frame)
        if frame.kind == FrameKind.ROLE_GRANTED:
            self._holder = frame.source_id
        elif frame.schema_id == PLACE:
            client_id = msgspec.msgpack.decode(frame.payload)[1]
            require(
                client_id not in self._ever_executed,
                "no order runs twice",
                f"{client_id} ran before a restore",
            )
            require(client_id not in self._rejected, "a rejected order never runs", f"{client_id} runs")
            self._ever_executed.add(client_id)
            self._ground.counts["orders"] += 1
        elif frame.schema_id == CANCEL_ALL:
            name = msgspec.msgpack.decode(frame.payload)[1]
            away_s = (frame.timestamp_ns - self._served_ns.get(name, 0)) / 1e9
            require(away_s >= GRACE_S, "no cancel within the grace", f"{name} was served {away_s:.3f} s ago")
            self._ground.counts["cancels on disconnect"] += 1

    # What gateways write.

    def tap(self, host, peer):
        """Return the function that checks the output of one connection, which the counterparty may have closed."""
        buffer, day = bytearray(), None
        held_at = getattr(self.ledger.books.get(peer.name), "held_at", 0)
        is_held = 0 < held_at < host.position and not (
            self.ledger.books[peer.name].held_for and peer.next_out == 1
        )

        def on_write(data):
            nonlocal day
            is_holder = self._holder == host.link.member.session[0]
            require(
                host.may_speak and is_holder, "only the active gateway speaks", f"{host.name} writes {data}"
            )
            buffer.extend(data)
            for message in take_messages(buffer):
                self._ground.whisper(f"{host.name} writes {message}")
                book = self.ledger.books[peer.name]
                require(
                    not (is_held and book.held_at == held_at), "a held session stays closed", f"{message}"
                )
                if day is None or message[35] == "A":
                    day = [one for one in book.days if one.position <= host.position][-1]
                self._check_written(peer.name, day, message)
                self._check_blame(host, peer, day, message)
                self._served_ns[peer.name] = self._ground.now_ns()

        return on_write

    def _check_written(self, name, day, message):
        number, is_duplicate = int(message[34]), message.get(43) == "Y"
        require(not is_duplicate or message[122] <= message[52], "times are in order", f"{message}")
        if message[35] == "4":
            end = int(message[36])
            require(
                number < end <= day.next_out,
                "only the log is sent",
                f"{name} is at {day.next_out}: {message}",
            )
            passed = [one for one, it in day.messages.items() if number <= one < end and it.is_resent]
            require(not passed, "no gap fill hides a message", f"{message} passes {passed}")
            return
        content = message[35], {tag: value for tag, value in message.items() if tag not in _ENVELOPE}
        before = self._written.setdefault((name, day.position, number), content)
        require(before == content, "a number has one content", f"{message} was {before}")
        require(before is content or is_duplicate, "a repetition is flagged", f"{message}")
        logged = day.messages.get(number)
        require(
            logged is not None and logged[:2] == content, "only the log is sent", f"{message} is {logged}"
        )
        first = stamp(logged.time_ns)
        require(
            message.get(122, first) == first <= message[52], "times are in order", f"{message} is of {first}"
        )
        self._ground.counts["resent messages"] += is_duplicate

    def _check_blame(self, host, peer, day, message):
        if "does not accept" in message.get(58, "") and 97 not in message:
            late_s = (day.messages[int(message[34])].time_ns - START_NS) / 1e9 - self._service.banned.get(
                PLACE, -99
            )
            require(late_s < 15, FAIR, f"{late_s:.0f} s after the last refusal, {peer.name} gets {message}")
        if "has halted" in message.get(58, "") and 97 not in message:
            late_s = (day.messages[int(message[34])].time_ns - START_NS) / 1e9 - max(
                (end for _, end in self._service.halts), default=-99
            )
            require(late_s < 15, FAIR, f"{late_s:.0f} s after the last halt, {peer.name} gets {message}")
        if message[35] != "5" or not (text := message.get(58, "")) or text.startswith(_FAREWELLS):
            return
        if "NextExpectedMsgSeqNum" in text and peer.is_out_of_step:
            return
        if "cannot be resent" in text:
            require(
                self._may_lack(host, day), "the day can be resent", f"{host.name} tells {peer.name}: {text}"
            )
            self._ground.counts["failed resends"] += 1
            self.needs_reset.add(peer.name)
        else:
            is_silent = (
                peer.is_troubled or peer.pipe is None or peer.pipe.host is not host or peer.state != "active"
            )
            require("TestRequest" in text and is_silent, FAIR, f"{peer.name} is logged out: {text}")

    # What counterparties do.

    def on_order(self, peer, client_id, *, is_bad):
        """A counterparty numbers an order."""
        self._orders[peer.name][client_id] = Order(peer.resets, peer.next_out, self._ground.now_ns(), is_bad)

    def on_delivery(self, peer, message):
        """A counterparty passes a report or a reject to its application."""
        self._delivered[peer.name, peer.resets][int(message[34])] = message
        if message[35] == "8":
            is_new = message[17] not in self._reports[peer.name]
            require(
                is_new or message.get(97) == "Y", "a report arrives once", f"{peer.name} gets {message} again"
            )
            self._reports[peer.name].add(message[17])
            return
        orders, text = self._orders[peer.name], message[58]
        place = peer.resets, int(message.get(45, 0))
        client_id = message.get(379) or next((one for one, it in orders.items() if it[:2] == place), None)
        require(client_id is not None, FAIR, f"{peer.name} gets {message}")
        order = orders[client_id]
        require(45 not in message or order[:2] == place, FAIR, f"{message} names another message")
        if "cannot read" in text:
            self._ground.counts["rejects for notices"] += 1
            return
        if "were reset" in text:
            require(
                order.time_ns <= self.ledger.reset_ns + TOLERANCE_S * 10**9 or 97 in message,
                FAIR,
                f"{message}",
            )
            self._rejected.add(client_id)
            return
        if "was restored" in text:
            is_due = any(
                order.time_ns <= one.timestamp_ns + TOLERANCE_S * 10**9 for one in self.ledger.restores
            )
        elif "has halted" in text:
            is_due = bool(self._service.halts)
        elif "per second" in text:
            is_due = peer.has_stalled
        else:
            is_due = order.is_bad or "does not accept" in text or "logging out" in text
        require(is_due, FAIR, f"{peer.name} gets {message}")
        is_repeated = client_id in self._rejected or self.ledger.reset_ns > order.time_ns
        require(
            is_repeated or client_id not in self.ledger.executed,
            "a rejected order never runs",
            f"{client_id} has run",
        )
        self._rejected.add(client_id)
        self._ground.counts["rejected orders"] += 1

    def give_up_orders(self, peer):
        """A person skips the messages that a counterparty has numbered so far."""
        self._skipped.update(self._orders[peer.name])

    def open_point(self, peer):
        """Return the property that does not hold yet for a counterparty, and why; None if all is settled."""
        book = self.ledger.books.get(peer.name)
        require(not (book and book.held_for), FAIR, f"{peer.name} is held: {book and book.held_for}")
        if book is None or peer.state != "active" or peer.has_gap:
            return "the session comes back", f"{peer.name} is {peer.state}, and expects {peer.next_in}"
        for client_id, order in self._orders[peer.name].items():
            if order.resets == peer.resets and not (
                client_id in self.ledger.executed or client_id in self._rejected or client_id in self._skipped
            ):
                return (
                    "each order is decided",
                    f"{client_id}, number {order.number}, has neither run nor a reject",
                )
        for client_id, marked_at in self.ledger.unread.items():
            if client_id not in self.ledger.told and marked_at >= self._cluster.floor:
                return "a notice gets one reject", f"{client_id} has none"
        delivered = self._delivered[peer.name, peer.resets]
        for number, logged in book.days[-1].messages.items():
            if number in book.days[-1].moved:
                continue
            if logged.is_resent and not logged.fields.items() <= delivered.get(number, {}).items():
                return "each report arrives", f"{peer.name} lacks {number}: {logged}"
        if lost := book.owed - self._reports[peer.name]:
            return "no reset loses a report", f"{peer.name} never gets the reports {sorted(lost)}"
        return None
