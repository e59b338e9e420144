"""Follows each cent that the client meant to pay. It imports nothing of the product, and knows no image.

Each message in the log gives each of its consumers a duty. Exactly one thing ends a duty: the right booking, or a
notice. Each booking names its consumer's running total, which shows whether the state has kept all earlier ones.
"""

from collections import Counter
from dataclasses import dataclass
from typing import NamedTuple

from life.story import require

WALLETS, SHOP, AUDIT, READER = "wallets", "shop", "audit", "statement"
SERVICES = (WALLETS, SHOP, AUDIT)
ANSWER = 298
"""Schema of the answer to a query, which books nothing."""
PAY, ACCEPTED, PAID, SETTLED, CLOSED, NOTED = range(201, 207)
NEVER = 10**12
"""The delay of a payment that is due in the year 9999."""
SPOILED = "!" * 100
"""No class admits a memo with this text."""

CHANGED_DEFAULT = "changed default"
"""Wallets and audit may book 100 or 200 cents for a payment that leaves out its amount."""
OPTIONAL_FIELD = "renamed field with a default"
"""Shop and statement may book 0 cents for a `Paid` that has only the field's old name."""
CHANGED_RULE = "changed rule under an unchanged version"
"""Wallets may debit one cent more, unless a check of its code had a debit to compare."""
TWO_IMAGES = "two images under one version"
"""If no replica can compute their log again, the totals of that service may jump once, at a switch with a consent."""
_BOOKS = {WALLETS: (PAID, CLOSED), SHOP: (SETTLED,), AUDIT: (NOTED,)}


@dataclass
class Payment:
    """What the client meant, and what it has learned.

    Attributes:
        is_garbage: Whether no release can decode it.
        fate: `unknown`, `acknowledged`, or `refused` if an error says that it is not in the log.
        at: Its position, once the oracle has seen it.
    """

    key: int
    cents: int
    delay_s: int = 0
    is_garbage: bool = False
    fate: str = "unknown"
    at: int | None = None


class Entry(NamedTuple):
    """A message or an output in the log. A notice has schema 0."""

    at: int
    time_s: float
    source: str
    schema: int
    cause: int
    fields: dict


class Duty(NamedTuple):
    """What a consumer owes for the input at a position.

    Attributes:
        excused: Other amounts that an excuse admits, as pairs of its name and the amount.
        timer: Id of the timer that pays; 0 for none.
    """

    consumer: str
    at: int
    cents: int
    excused: tuple = ()
    due_s: float = 0.0
    timer: int = 0


class Books:
    """The duties of all consumers.

    Args:
        is_lenient: Whether the shop has asked for notices instead of halts.

    Attributes:
        payments: By key; the client adds them.
        excuses: Names of the excuses that the edits of the history have earned.
        is_faulty: Whether the history has had a faulty edit, or a skip without a halt.
        duties: The open ones, by the schema of the booking (`READER` for a row) and the key of the payment.
        skips: Whether the command has succeeded, by service, position and timer of each skip that lacks its notice.
        noticed: Consumer and key of each notice.
    """

    def __init__(self, *, is_lenient=False):
        self._is_lenient = is_lenient
        self.payments, self.excuses, self.is_faulty = {}, set(), False
        self.duties, self.skips, self.noticed, self.counts = {}, {}, set(), Counter()
        self._totals, self._paid_keys, self._jumps = Counter(), {}, set()

    @property
    def has_debit(self):
        """Whether the log has a `Paid`."""
        return bool(self._paid_keys)

    def waiting(self, now_s):
        """Return the cents that wait, by consumer."""
        found = Counter()
        for duty in self.duties.values():
            if duty.due_s <= now_s:
                found[duty.consumer] += duty.cents
        return found

    def add(self, entry):
        """Take the next entry of the log."""
        if entry.schema == PAY:
            self._pay(entry)
        elif entry.schema == 0:
            self._notice(entry)
        elif entry.schema != ANSWER:
            is_valid = isinstance(entry.fields["key"], int) and SPOILED not in entry.fields.get("memo", "")
            require(is_valid, "outputs are valid", f"{entry} does not match its sender's class")
            self._output(entry, entry.fields["key"])

    def add_row(self, at, cents):
        """Take the next row that the reader has committed for the output at a position."""
        self._book(READER, self._paid_keys.get(at), cents, f"the row of {at}")

    def skip_row(self, at):
        """Note that the administrator has told the reader to leave an output out. That order is its notice."""
        self.duties.pop((READER, self._paid_keys.get(at)), None)
        self.counts["notices: skipped by the reader"] += 1

    def allow_jump(self, service):
        """Give the next totals of a service the excuse `TWO_IMAGES`."""
        self._jumps.update(_BOOKS[service])

    def check_fates(self):
        """Check that the log has each acknowledged payment, and no refused one, and the notice of each skip."""
        require(not any(self.skips.values()), "skips are true", f"these have no notice: {self.skips}")
        for one in self.payments.values():
            is_true = one.fate == "unknown" or (one.fate == "acknowledged") == (one.at is not None)
            require(is_true, "acknowledgements are true", f"{one}")

    def _pay(self, entry):
        payment = self.payments[entry.fields["key"]]
        require(payment.at is None, "booked once", f"{payment} is in the log again at {entry.at}")
        payment.at = entry.at
        defaults = () if "cents" in entry.fields else ((CHANGED_DEFAULT, 100), (CHANGED_DEFAULT, 200))
        self.duties[ACCEPTED, payment.key] = Duty(WALLETS, entry.at, payment.cents, defaults, entry.time_s)
        self.duties[NOTED, payment.key] = Duty(AUDIT, entry.at, payment.cents, defaults)

    def _output(self, entry, key):
        what, fields = f"output {entry.schema} at {entry.at}", entry.fields
        if entry.schema == ACCEPTED:
            duty = self._end(ACCEPTED, key, what)
            amounts = (duty.cents, *(cents for name, cents in duty.excused if name in self.excuses))
            self.duties[PAID, key] = duty._replace(
                excused=(*duty.excused, *((CHANGED_RULE, cents + 1) for cents in amounts)),
                due_s=duty.due_s + self.payments[key].delay_s,
                timer=fields["timer"],
            )
            return
        cents = fields.get("cents", fields.get("amount"))
        duty = self._book(entry.schema, key, cents, what)
        require(duty.due_s <= entry.time_s + 1e-6, "booked once", f"{what} comes before {duty} is due")
        self._totals[entry.schema] += cents
        if entry.schema in self._jumps:
            self._jumps.remove(entry.schema)
            self.counts[f"excused: {TWO_IMAGES}"] += self._totals[entry.schema] != fields["total"]
            self._totals[entry.schema] = fields["total"]
        total = self._totals[entry.schema]
        require(fields["total"] == total, "state keeps each cent", f"{what} has {fields}, and not {total}")
        if entry.schema == PAID:
            excused = () if "amount" in fields else ((OPTIONAL_FIELD, 0),)
            self._paid_keys[entry.at] = key
            self.duties[SETTLED, key] = Duty(SHOP, entry.at, cents, excused)
            self.duties[READER, key] = Duty(READER, entry.at, cents, excused)
        elif entry.schema == SETTLED:
            self.duties[CLOSED, key] = Duty(WALLETS, entry.at, cents)

    def _book(self, book, key, cents, what):
        duty = self._end(book, key, what)
        self.counts["bookings"] += 1
        if cents != duty.cents:
            names = [name for name, amount in duty.excused if amount == cents and name in self.excuses]
            require(names, "the amount is right", f"{what} books {cents} cents for {duty}")
            self.counts[f"excused: {names[0]}"] += 1
        return duty

    def _end(self, book, key, what):
        duty = self.duties.pop((book, key), None)
        require(duty is not None, "booked once", f"{what} is for payment {key}, for which nothing is owed")
        return duty

    def _notice(self, entry):
        timer, reason = entry.fields.get("timer", 0), entry.fields.get("reason", "timer")
        what = f"the notice {entry.fields} of {entry.source} at {entry.at} for {entry.cause}"
        found = [
            name
            for name, duty in self.duties.items()
            if (duty.consumer, duty.timer) == (entry.source, timer) and (timer or duty.at == entry.cause)
        ]
        require(found, "booked once", f"{what} ends no duty")
        if reason in ("skipped", "timer"):
            is_ordered = self.skips.pop((entry.source, entry.cause, timer), None) is not None
            require(is_ordered, "skips are true", f"nobody has ordered {what}")
        book, key = found[0]
        del self.duties[book, key]
        self.noticed.add((entry.source, key))
        self.counts[f"notices: {reason}"] += 1
        require(self.is_faulty or self.payments[key].is_garbage, "no halt and no notice", what)
        may_be_unread = book in (ACCEPTED, NOTED) or (book == SETTLED and self._is_lenient)
        require(may_be_unread or reason in ("skipped", "timer"), "an unread output halts", what)
