"""The reference: folds the log with the rules of each epoch. It imports nothing of the product.

1. A switch takes effect in front of its start.
2. If the active rules halt at an input, the earlier of two frames decides: a skip leaves the input out, and the rescue
   of the next switch makes that switch take effect in front of the input. Without either, nothing more is answered.
3. At each frame, the due timers run, and then the input.
4. A version that recomputes begins with the state that its own rules give for all earlier frames. A rewind past it
   returns to the state that the version before would have without it.
5. If a version with a state of its own takes over, it answers all inputs behind the last one that the log had answered.
6. The caller passes the frames from the start of the service on. Those before `answers_from` have no outputs.
7. In a strict service, a skipped input gets a notice, and no rules handle it.
"""

from dataclasses import dataclass, field
from math import inf
from typing import Literal, NamedTuple

from life.releases import AUDIT, DEPOSIT, HOLD, LARGE, LUCKY, POISON, Release


class Frame(NamedTuple):
    """A frame of the log. Inputs of the service have a schema."""

    at: int
    time_ns: int
    schema: int = 0
    version: int = 0
    fields: dict | None = None


class Switch(NamedTuple):
    """A switch that the log has decided. From the frame at `rescue` on, it may replace a version that has halted."""

    start: int
    rescue: float
    release: Release
    state: Literal["continued", "recomputed", "rewound"] = "continued"
    taken_from: float = inf


class Change(NamedTuple):
    """A switch that has happened, with the data that it has dropped, and any reasons to have refused it."""

    switch: Switch
    at: int
    before: Release
    lost: list
    obstacles: list


@dataclass
class Books:
    """The state and its past. `statements` has the answer to a query behind each frame that changes it."""

    release: Release
    balances: dict = field(default_factory=dict)
    is_gold: dict = field(default_factory=dict)
    sums: dict = field(default_factory=lambda: dict(turnover=0, fees=0, held=0, bookings=0, points=0))  # noqa: C408
    timers: list = field(default_factory=list)
    outputs: list = field(default_factory=list)
    statements: list = field(default_factory=list)
    changes: list = field(default_factory=list)
    unreadable: list = field(default_factory=list)
    halted_at: int | None = None

    def statement(self):
        """Return the answer to a query."""
        balances = [list(one) for one in sorted(self.balances.items())]
        return {"balances": balances, **self.sums, "levels": len(self.is_gold) + self.release.rules.blur}

    @property
    def adds_up(self):
        """Whether the invariant of the bank holds."""
        return sum(self.balances.values()) + self.sums["fees"] + self.sums["held"] == self.sums["turnover"]

    def obstacles(self, rules):
        """Return why other rules cannot continue this state."""
        payloads = dict(rules.timers)
        timers = [
            f"timer {name}" for _, _, (name, kind), *_ in self.timers if payloads.get(name, kind) != kind
        ]
        return timers + ["Level.GOLD"] * (any(self.is_gold.values()) and not rules.has_gold)

    def switch(self, switch, at):
        """Continue with other rules."""
        rules = switch.release.rules
        kept = [one for one in self.timers if one[2][0] in dict(rules.timers)]
        lost = ["points"] * bool(self.sums["points"] and not rules.has_points) + ["timers"] * (
            kept != self.timers
        )
        self.changes.append(Change(switch, at, self.release, lost, self.obstacles(rules)))
        self.sums["points"] *= rules.has_points
        self.release, self.timers = switch.release, kept

    def replace(self, switch, at, own):
        """Continue with other rules, and with the state that they have computed."""
        self.changes.append(Change(switch, at, self.release, [], []))
        self.release, self.timers = switch.release, own.timers
        self.balances, self.is_gold, self.sums = own.balances, own.is_gold, own.sums

    def book(self, at, name, cents):
        """Change a balance, and answer with a receipt."""
        rules = self.release.rules
        fee = rules.fee + rules.surcharge
        self.balances[name] = balance = self.balances.get(name, 0) + cents - fee
        self.sums["fees"] += fee + rules.leak
        self.sums["bookings"] += 1 + rules.drift
        shown, memo = cents + rules.skew + rules.luck * (cents == LUCKY), f"{'m' * 210}{rules.memo}"
        self.outputs.append(
            (at, {"name": name, "cents": shown, "fee": fee, "balance": balance, "memo": memo})
        )

    def handle(self, frame):
        """Apply an input."""
        rules, name, cents = self.release.rules, frame.fields.get("name"), frame.fields.get("cents")
        if frame.version > rules.schema:
            self.unreadable.append(frame.at)
        elif frame.schema == DEPOSIT:
            self.sums["turnover"] += cents
            self.sums["points"] += cents * rules.has_points
            self.is_gold[name] = rules.has_gold and cents >= LARGE
            self.book(frame.at, name, cents)
        elif frame.schema == HOLD:
            self.sums["held"] += cents
            due_ns = frame.time_ns + frame.fields["seconds"] * 10**9
            self.timers = sorted([*self.timers, (due_ns, frame.at, rules.timers[0], name, cents)])
            self.book(frame.at, name, -cents)
        elif frame.schema == AUDIT:
            self.outputs.append((frame.at, self.statement()))

    def halts_at(self, frame):
        """Return whether the active rules fail at a frame."""
        return self.release.rules.halts and frame.schema == DEPOSIT and frame.fields["cents"] == POISON


def fold(first, frames, switches, skips, answers_from=0, *, is_strict=False):
    """Return the books behind all frames. `skips` has the position of the first skip of each input."""
    # For each epoch, the release and the switches from which its state descends.
    books, switches, origins = Books(first), list(switches), [(first, [])]
    books.statements.append((0, books.statement()))
    for frame in frames:
        skip, before = skips.get(frame.at, inf), (len(books.outputs), len(books.changes))
        while switches and (
            min(switches[0].start, switches[0].taken_from) <= frame.at
            or (books.halts_at(frame) and switches[0].rescue < skip)
        ):
            switch = switches.pop(0)
            if switch.state == "continued":
                origins.append((origins[-1][0], [*origins[-1][1], switch]))
                books.switch(switch, frame.at)
                continue
            origins.append(origins[-2] if switch.state == "rewound" else (switch.release, []))
            past = [one for one in frames if one.at < frame.at]
            books.replace(
                switch, frame.at, fold(origins[-1][0], past, origins[-1][1], skips, is_strict=is_strict)
            )
        if books.halts_at(frame) and skip == inf:
            books.halted_at = frame.at
            break
        while books.timers and books.timers[0][0] <= frame.time_ns:
            *_, name, cents = books.timers.pop(0)
            books.sums["held"] -= cents
            books.book(frame.at, name, cents)
        if frame.schema and is_strict and skip < inf:
            notice = {
                "type": "query_failed",
                "method": "the service",
                "error": "skipped",
                "reason": "skipped",
            }
            books.outputs.append(
                (frame.at, notice | {"schema_id": frame.schema, "schema_version": frame.version})
            )
        elif frame.schema and not books.halts_at(frame):
            books.handle(frame)
        if before != (len(books.outputs), len(books.changes)):
            books.statements.append((frame.at, books.statement()))
    books.outputs = [one for one in books.outputs if one[0] >= answers_from]
    return books
