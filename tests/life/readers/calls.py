"""Histories of a reader whose handler returns results, with a provider that fails, hangs, and loses its answers."""

import asyncio
from collections import Counter
from datetime import timedelta

import msgspec
from life.edges.ground import dice_of
from life.edges.scripted_service import register_schema
from life.readers.history import History
from life.readers.world import Paid
from life.story import require
from sequencer._records._bodies import read_record
from sequencer.reader import Reader, handles
from sequencer.state_machine import message
from sequencer.types import FrameKind

DEADLINE_S = 6.0
_CLOCK_S = 0.25
"""A heartbeat of the leader, by which the host's time of the log may lag."""
DONE, UNKNOWN, UNTRIED = 302, 303, 304


@message(schema=DONE)
class Done(msgspec.Struct, frozen=True):
    """The provider has acted."""

    number: int


@message(schema=UNKNOWN)
class Unknown(msgspec.Struct, frozen=True):
    """It may have."""

    number: int


@message(schema=UNTRIED)
class Untried(msgspec.Struct, frozen=True):
    """It has got no request, and will get none."""

    number: int


class Calling(Reader):
    """Calls the provider."""

    concurrency = 8
    timeout_s = 15.0

    @handles(Paid, deadline=timedelta(seconds=DEADLINE_S), unknown=Unknown, untried=Untried)
    async def paid(self, paid, delivery) -> Done:
        """Make one attempt, which the history checks."""
        history, cluster, process = self.config
        target, late_s = history.target, (history.ground.now_ns() - delivery.timestamp_ns) / 1e9 - DEADLINE_S
        history.check(late_s <= _CLOCK_S, "no attempt begins late", f"{paid} by {late_s} s")
        history.check(not cluster.is_inactive_copy, "a copy has no effects", f"{paid}")
        history.running[process] += 1
        history.tried.add((cluster, delivery.position))
        try:
            history.check(history.running[process] <= self.concurrency, "concurrency is a limit", f"{paid}")
            if paid.flaw and not target.is_mended:
                raise KeyError(paid.number)
            await target.request("commit", process, lambda: history.charged.add(paid.number))
            await asyncio.sleep(history.hangs.pop(paid.number, 0))
        finally:
            history.running[process] -= 1
        return Done(paid.number)


class CallsHistory(History):
    """As for other readers, but the oracle reads the results in the log."""

    def __init__(self, ground):
        super().__init__(ground)
        self.charged, self.hangs, self.running, self.broken = set(), {}, Counter(), []
        self.tried = set()
        for schema in (DONE, UNKNOWN, UNTRIED):
            register_schema(self.cluster, schema)
        self.cluster.founded = len(self.cluster.frames)

    def check(self, holds, name, text):
        """Note a violation within a handler, whose host would swallow an exception."""
        if not holds:
            self.broken.append((name, text))

    def new_reader(self, process):
        """See `History`."""
        return Calling((self, self.cluster, process))

    async def play(self, steps):
        """Play the steps. Then, without trouble, a request must get its result in time."""
        await super().play(steps)
        first = self.numbers
        await self.pay(dice_of(1))
        await asyncio.sleep(DEADLINE_S)
        done = {number for number, schemas in self._results(self.cluster).items() if schemas == {DONE}}
        missing = set(range(first + 1, self.numbers + 1)) - done
        require(not missing, "a healthy call gets its result", f"{sorted(missing)}")
        # All places hang beyond the deadline, so the other requests get none.
        first = self.numbers
        self.hangs = dict.fromkeys(range(first + 1, first + 100), DEADLINE_S + 1)
        while self.numbers <= first + Calling.concurrency:
            await self.pay(dice_of(self.numbers))
        await asyncio.sleep(DEADLINE_S + 3)
        last = self._results(self.cluster).get(self.numbers)
        right = {UNTRIED if len(self.cluster.family) == 1 else UNKNOWN}
        require(
            last == right, "a call without a place is untried, unless a restore may have lost it", f"{last}"
        )

    async def hang(self, dice):
        """Let the provider take its time for some requests, also beyond the deadline and the timeout."""
        for number in dice.sample(range(self.numbers + 1, self.numbers + 13), dice.randint(1, 12)):
            self.hangs[number] = dice.choice((0.5, 4, 9, 1000))
        await self.pay(dice)

    async def full_log(self, dice):
        """Let the leader refuse results for a while."""
        await self.pay(dice)
        self.cluster.fill_disk(seconds := dice.choice((0.01, 1, 9)))
        # The node looks at its disk once a second.
        await asyncio.sleep(seconds + 1.2)

    async def _settle(self):
        self.hangs.clear()
        await super()._settle()

    def check_end(self):
        """Check the log of each cluster, and that the reader has caught up."""
        for name, text in self.broken:
            require(False, name, text)
        for cluster in self.cluster.family:
            self._results(cluster)
        ledger, last = self.cluster.ledger, max(self.cluster.paid)
        is_done = ledger.cursor > last and (ledger.state, ledger.waiting_ns) == ("running", 0)
        require(is_done, "the reader catches up", f"{ledger}, and the last request is at {last}")

    def _results(self, cluster):
        """Return the schemas of the results by number, after checking each result and each cursor in a log."""
        found, waiting = {}, {}
        for frame in cluster.frames:
            if (paid := cluster.paid.get(frame.at)) is not None and paid.flaw != "decoder":
                waiting[frame.at] = paid
            elif frame.kind == FrameKind.MESSAGE and frame.schema_id in (DONE, UNKNOWN, UNTRIED):
                number, paid = msgspec.msgpack.decode(frame.payload)["number"], cluster.paid.get(frame.cause)
                require(paid and paid.number == number, "a result has its request as cause", f"{frame}")
                require(frame.schema_id != DONE or number in self.charged, "results are true", f"{paid}")
                if frame.schema_id == UNTRIED:
                    self.ground.counts["untried calls"] += 1
                    require((cluster, frame.cause) not in self.tried, "untried is true", f"{paid}")
                is_late = frame.schema_id == DONE and found.get(number) == {UNKNOWN}
                self.ground.counts["late results"] += is_late
                found.setdefault(number, set()).add(frame.schema_id)
                waiting.pop(frame.cause, None)
            elif waiting and (record := read_record(frame)) is not None and record.name == "reader_cursor":
                cursor = record.fields["cursor"]
                require(cursor <= min(waiting), "each request gets a result", f"{cursor} passes {waiting}")
        self.ground.counts["unknown results"] += sum(UNKNOWN in one for one in found.values())
        return found
