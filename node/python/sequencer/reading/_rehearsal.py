"""Runs the handlers over the log of a rebuild without any effect, before the rebuild gives a target other rules.

Invariant: a rebuild that changes the rules removes no effects if, in the log that the target has already passed, a
handler fails or the new rules refuse a statement or its arguments. What depends on the rows is not foreseen.
"""

import asyncio
import contextlib
from typing import Any

from sequencer._problems import Problem, Step
from sequencer.reader import Checkpoint, Sink
from sequencer.reader.dispatch import Dispatcher
from sequencer.reading._remedies import describe, is_outage, own_problem
from sequencer.reading._selecting import Selector, read_part
from sequencer.reading._turn import Turn
from sequencer.state_machine.inputs import AT


async def rehearse(
    turn: Turn, sink: Sink[Any], dispatcher: Dispatcher, first: Checkpoint, end: int
) -> Problem | None:
    """Return why a rebuild from the checkpoint `first` would not come to the position `end`; None if it may begin.

    Raises:
        SubscriptionEndedError: That log cannot be read.
    """
    async with asyncio.timeout(sink.timeout_s):
        check = await sink._check_of_new_rules()
    if check is None:
        return None
    selector = Selector(turn.client, dispatcher.decoders.classes, first)
    async with contextlib.aclosing(read_part(turn.client, first.position, end)) as batches:
        async for batch in batches:
            inputs = [one for one in await selector.select(batch) if one[AT] < end]
            for index in range(0, len(inputs), sink.batch_size):
                run = dispatcher.pass_from(first, selector.origins, frozenset(turn.facts.skips))
                try:
                    run.prepare(sink, inputs[index : index + sink.batch_size])
                    # The check names a statement, and no message.
                    run.current = None
                    check(sink.effects)
                except Exception as error:
                    if is_outage(error):
                        raise
                    where = "" if run.current is None else f" at position {run.current[AT]}"
                    return _refused(sink.name, error, where)
                # A handler need not await anything.
                await asyncio.sleep(0)
            selector.origins.pass_to(batch.end)
    return None


def _refused(name: str, error: Exception, where: str) -> Problem:
    why = describe(error) if (own := own_problem(error)) is None else own.text
    text = f"The tables keep their rows, because a rebuild would stop{where}: {why.rstrip('. ')}."
    steps = (
        Step("Correct the code, restart the reader, and run {command} again.", "reader rebuild", (name,)),
        Step("To keep SQLite's own rules instead, set `portable = False`."),
    )
    return Problem("rebuild_refused", text, {}, steps)
