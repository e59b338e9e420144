"""Delivers the log to a reader or sink: the work of a turn.

1. An attempt reads the checkpoint, then confirms the role, and then replaces the checkpoint by one with its own token.
   From then on no transaction of an earlier instance can commit, since each expects the checkpoint that it knows.
2. The cursor in the log moves only after the commit. So the hold never passes the checkpoint.
3. Every failure ends the attempt. The next one reads the checkpoint again, so an unclear commit needs no other rule.
4. The reader stops at a message only if that message has failed alone, several times, and not by an outage.
   `_remedies.py` has the rules.

A reader without a target keeps its checkpoint in the cursor record, so it repeats what it did after the last record.
"""

import asyncio
import contextlib
import logging
import math
from collections import Counter
from collections.abc import AsyncGenerator, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from sequencer._problems import Problem, Step
from sequencer._records._anchors import Anchor
from sequencer._records._reader_problems import encode_problem
from sequencer.client import Batch
from sequencer.client.refusals import NotStoredError
from sequencer.errors import SubscriptionEndedError, UndecodableError
from sequencer.reader import Checkpoint, CheckpointMoved, EffectRefused, Reader, Sink, StopReading
from sequencer.reader.calling import Caller
from sequencer.reader.dispatch import Dispatcher, Pass
from sequencer.reader.origins import Origins
from sequencer.reading._backlog import Backlog
from sequencer.reading._batch_limit import BatchLimit
from sequencer.reading._rehearsal import rehearse
from sequencer.reading._remedies import Work, asked_wait_s, asks_for_less, is_outage, poisoned
from sequencer.reading._resume import lost_history, resume, with_schemas, with_target
from sequencer.reading._samples import Sampler
from sequencer.reading._selecting import Selector
from sequencer.reading._turn import IDLE_REPORT_S, POLL_S, REPORT_S, Turn, TurnOver
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import AT, SCHEMA_ID, TIMESTAMP_NS
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_IDLE_BYTES: Final = 1 << 20
"""Without messages, the checkpoint follows the log after so many bytes, and before each idle report."""


class _Failed(Exception):
    """A delivery has failed; the cause says why.

    Attributes:
        suspects: Messages that may be to blame, beginning with the first one of the delivery.
        is_outage: Whether the cause says nothing about them.
    """

    def __init__(self, suspects: Sequence[Input], *, is_outage: bool) -> None:
        self.suspects, self.is_outage = suspects, is_outage


class Deliverer:
    """Delivers to one reader, in each turn of its instance.

    Raises:
        MisuseError: The reader is invalid.
    """

    ahead_bytes = 2 << 20
    """Log that is read during a delivery."""

    def __init__(self, reader: Reader, call: Caller) -> None:
        self._reader, self._call = reader, call
        self._sink = reader if isinstance(reader, Sink) else None
        self.dispatcher = Dispatcher(reader)
        self._sampler: Sampler | None = None
        if isinstance(reader, Sink) and (normal := type(reader)._normal_effects) is not None:
            self._sampler = Sampler(reader, self.dispatcher, normal)
        self._batch = BatchLimit()
        self._failed_at = 0
        self._failures: Counter[bool] = Counter()
        """Failures of the deliveries that began at `_failed_at`, by whether they looked like an outage."""

    async def attempt(self, turn: Turn) -> None:
        """Deliver messages until something fails.

        Raises:
            StopReading: A person must act.
        """
        if isinstance(size := turn._inherited.get("batch_size"), int):
            self._batch.shrink(size)
        turn._inherited = {}
        checkpoint = await self._claim(turn)
        turn._work = Work()
        selector = Selector(turn.client, self.dispatcher.decoders.classes, checkpoint)
        try:
            async with Backlog(_follow(turn, checkpoint), selector, self.ahead_bytes) as backlog:
                await self._drain(turn, checkpoint, backlog)
        except SubscriptionEndedError as error:
            raise self._unreadable(turn, error) from error
        except _Failed as failure:
            await self._blame(turn, failure)

    async def _claim(self, turn: Turn) -> Checkpoint:
        reader, sink = self._reader, self._sink
        if sink is None:
            turn.store_every_s = POLL_S
            stored = Checkpoint.from_text(turn.data) if turn.data else None
        else:
            async with asyncio.timeout(reader.timeout_s):
                # fault: unclear-commit-is-repeated/1
                stored = await self._call(sink.read_checkpoint)
        # fault: stale-instance-claims/1
        await turn.confirm()
        cluster, facts = turn.settings.cluster, turn.facts
        resumed = partial(resume, reader, facts=facts, cluster=cluster, token=turn.token, cursor=turn.cursor)
        checkpoint, clears = resumed(stored)
        if clears and sink is not None and stored is not None:
            try:
                refusal = await rehearse(turn, sink, self.dispatcher, checkpoint, stored.position)
            except SubscriptionEndedError as error:
                raise self._unreadable(turn, error) from error
            if refusal is not None:
                try:
                    # The order counts as done. If the target cannot go on either, it waits for corrected code.
                    checkpoint, _ = resumed(replace(stored, rewind=facts.rewind))
                    checkpoint = await self._begin(turn, stored, checkpoint, clears=False)
                except StopReading as stop:
                    raise refusal.error(StopReading) from stop
                turn._note = encode_problem(refusal)
                return checkpoint
        return await self._begin(turn, stored, checkpoint, clears=clears)

    async def _begin(
        self, turn: Turn, stored: Checkpoint | None, checkpoint: Checkpoint, *, clears: bool
    ) -> Checkpoint:
        """Replace the stored checkpoint by the first one of an attempt, and return that."""
        reader, sink = self._reader, self._sink
        checkpoint = with_schemas(reader, checkpoint, stored, self.dispatcher.decoders.classes, turn.facts)
        if sink is not None:
            checkpoint = with_target(sink, checkpoint, turn.facts)
        if self._sampler is not None:
            checkpoint = await self._sampler.checked(turn, checkpoint, stored)
        if stored is None or clears:
            # Begin, and above all remove effects, only if the log can be read.
            try:
                async with contextlib.aclosing(_follow(turn, checkpoint, live=False)) as batches:
                    await anext(batches, None)
            except SubscriptionEndedError as error:
                raise self._unreadable(turn, error) from error
        if sink is not None:
            async with asyncio.timeout(reader.timeout_s):
                await self._call(sink.commit, [], stored, checkpoint, clear=clears)
            turn._note = "" if sink._target_note is None else encode_problem(sink._target_note)
        is_first = not turn.facts.data or (stored is not None and stored.keys_from is None)
        turn.cursor, turn.data = Position(checkpoint.position), _for_log(checkpoint).to_text().encode()
        if is_first:
            # From this record on, a missing checkpoint is a loss, the order to rebuild is done, and `keys_from` stays.
            await turn.store()
            await turn.confirm()
        return checkpoint

    async def _drain(self, turn: Turn, checkpoint: Checkpoint, backlog: Backlog) -> None:
        now = asyncio.get_running_loop().time
        moved_s, known_end = now(), turn.facts.end
        while True:
            await backlog.wait(POLL_S if turn.state != "running" else REPORT_S)
            # fault: checkpoint-passes-waiting-messages/1
            inputs = backlog.inputs[: self._limit()]
            if inputs:
                # fault: checkpoint-passes-waiting-messages/2
                turn.waiting_ns, anchor = inputs[0][TIMESTAMP_NS], inputs[-1][:3]
            else:
                behind = backlog.end - checkpoint.position
                # The message that has failed may still be on its way.
                if turn.state == "running" or backlog.end >= known_end:
                    turn.waiting_ns = 0
                    turn.recover()
                # `sequencer reader skip` waits until the cursor has passed its position.
                is_awaited = any(at >= checkpoint.position for at in turn.facts.skips)
                is_old = now() - moved_s >= IDLE_REPORT_S - 2 * REPORT_S
                is_due = behind >= _IDLE_BYTES or (behind > 0 and (is_old or is_awaited))
                # fault: cursor-stays-at-the-last-message
                if not is_due or (newest := backlog.anchor) is None:
                    continue
                anchor = newest.at, newest.end, newest.time_ns
            async with turn.busy:
                turn._work, began_s = self._work_of(inputs), now()
                checkpoint = await self._deliver(turn, checkpoint, backlog.origins, inputs, anchor)
                turn._work = Work()
                self._batch.note_success(len(inputs), now() - began_s, self._reader.timeout_s or math.inf)
                # fault: cursor-moves-before-the-effect/1
                turn.advance(checkpoint.position, _for_log(checkpoint).to_text().encode())
                # Only an effect shows that the trouble is over: the message behind a skipped one may fail too.
                if any(one[AT] not in turn.facts.skips for one in inputs):
                    turn.recover()
            turn.counts["messages"] += len(inputs)
            backlog.drop(len(inputs))
            turn.waiting_ns, moved_s = (backlog.inputs[0][TIMESTAMP_NS] if backlog.inputs else 0), now()
            # A handler need not await anything.
            await asyncio.sleep(0)

    def _limit(self) -> int:
        most = 1 if self._sink is None else self._sink.batch_size
        return min(most, self._batch.size or most)

    def _work_of(self, inputs: Sequence[Input]) -> Work:
        if not inputs:
            return Work()
        first = inputs[0]
        return Work(len(inputs), first[AT], self.dispatcher.decoders.classes[first[SCHEMA_ID]].__qualname__)

    async def _deliver(
        self,
        turn: Turn,
        checkpoint: Checkpoint,
        origins: Origins,
        inputs: list[Input],
        anchor: tuple[int, int, int],
    ) -> Checkpoint:
        """Cause the effects of consecutive messages, and return the checkpoint behind a frame."""
        # fault: cursor-moves-before-the-effect/3
        run, sink = self.dispatcher.pass_from(checkpoint, origins, frozenset(turn.facts.skips)), self._sink
        if sink is None:
            await turn.confirm_if_old()
        ends: list[int] = []
        try:
            if sink is None:
                await self._call_handlers(run, inputs)
            else:
                ends = run.prepare(sink, inputs)
        except TurnOver:
            raise
        except Exception as error:
            handled = inputs if run.current is None else inputs[: inputs.index(run.current) + 1]
            raise _Failed(handled, is_outage=is_outage(error)) from error
        # fault: cursor-moves-before-the-effect/2
        new = run.after(anchor)
        if self._sampler is not None:
            new = self._sampler.taken(new, inputs, ends)
        if sink is not None:
            try:
                async with asyncio.timeout(sink.timeout_s):
                    # fault: unclear-commit-is-repeated/2
                    await self._call(sink.commit, sink.effects, checkpoint, new)
            except StopReading:
                raise
            except Exception as error:
                raise _Failed(inputs, is_outage=not (inputs and isinstance(error, EffectRefused))) from error
        return new

    async def _call_handlers(self, run: Pass, inputs: list[Input]) -> None:
        for handler, message, delivery in run.calls(inputs):
            async with asyncio.timeout(self._reader.timeout_s):
                await self._call.handle(handler, message, delivery)

    async def _blame(self, turn: Turn, failure: _Failed) -> None:
        """Narrow a failure down to one message, and name that if it keeps failing."""
        error, suspects = failure.__cause__, failure.suspects
        assert isinstance(error, Exception)  # noqa: S101  # it is always raised from one
        work = self._work_of(suspects)
        # fault: first-of-the-batch-is-blamed
        if not failure.is_outage and len(suspects) > 1:
            self._batch.shrink(work.size // 2)
            return
        if work.at != self._failed_at:
            self._failed_at, self._failures = work.at, Counter()
        self._failures[failure.is_outage] += 1
        count = self._failures[failure.is_outage]
        keeps_failing = count >= self._reader.attempts
        if failure.is_outage:
            # Between two such failures, the target of a sink has committed a claim. So it is not simply down.
            # A target that asks for a pause gets no smaller batches, which would be more requests.
            is_explained = (asked_wait_s(error) and work.size > 1) or isinstance(error, CheckpointMoved)
            blamed = work if asks_for_less(error) or (keeps_failing and not is_explained) else Work()
            if blamed.size:
                self._batch.shrink(blamed.size // 2)
            await turn._back_off(error, work.at, 0, blamed)
        elif keeps_failing or isinstance(error, (UndecodableError, StopReading)):
            self._failures.clear()
            _LOG.error("a message has failed", extra={"facts": {"position": work.at}}, exc_info=error)
            raise poisoned(turn.settings.name, error, work).error(StopReading, position=work.at) from error
        else:
            await turn.back_off(error, work.at, failures=count)

    def _unreadable(self, turn: Turn, error: SubscriptionEndedError) -> StopReading:
        if error.reason != "trimmed":
            return lost_history(self._reader, turn.facts, turn.cursor)
        if isinstance(error, NotStoredError):
            first = error.position
            lack = f"its stores and the nodes have it without a gap only from {first} on"
            step = "Add a store with the rest"
        else:
            # A node may still have some log below the floor, but the leader admits no rebuild from there.
            first = max(error.position, turn.facts.floor)
            step = (
                "Check that the reader can read its stores, or add another"
                if turn.settings.stores
                else "Give the reader the stores of the cluster"
            )
            lack = f"the nodes have it only from {first} on, and no store gave it the rest"
        can_clear = self._sink is not None and self._sink.can_clear
        loss = "the older messages, and delete all effects so far" if can_clear else "the older messages"
        text = f"The reader needs the log from position {turn.cursor} on, but {lack}."
        purpose = f"{step} with --store; or, to do without {loss}"
        rebuild = Step(purpose, "reader rebuild", (turn.settings.name, "--from", str(first)))
        facts = {"cursor": turn.cursor, "first": first}
        return Problem("reader_lacks_log", text, facts, (rebuild,)).error(StopReading)


def _for_log(checkpoint: Checkpoint) -> Checkpoint:
    """Return a checkpoint without its largest part, which only the target needs."""
    return replace(checkpoint, samples=()) if checkpoint.samples else checkpoint


def _follow(turn: Turn, checkpoint: Checkpoint, *, live: bool = True) -> AsyncGenerator[Batch]:
    found = checkpoint.anchor
    after = None if found is None else Anchor(Position(found[0]), Position(found[1]), found[2])
    at = turn.settings.read_at if live else None
    # The leader checks the permission to read too, but another node may have other rules.
    return turn.client._follow(Position(checkpoint.position), after, live=live, at=at)
