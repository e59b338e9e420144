"""Finds out whether the code of a projection still writes the rows that its tables have got for recent messages.

1. Each checkpoint has samples. A sample names consecutive messages of one schema, and a digest of their effects.
2. Before an instance continues the checkpoint of another one, it reads those messages again, and runs its handlers.
3. If the effects differ, it stops. Changed code also stops if it cannot be compared.

Invariant: between its positions, a sample covers each message of its schema, and none of them was skipped.

The target gets no value of a message from this, and the log gets no sample.
"""

import contextlib
import hashlib
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from sequencer.errors import SubscriptionEndedError, UndecodableError
from sequencer.gateway._versions import code_of
from sequencer.reader import Checkpoint, Sink
from sequencer.reader._checkpoint import Sample
from sequencer.reader.dispatch import Dispatcher
from sequencer.reader.origins import Origins
from sequencer.reading._remedies import describe, is_outage
from sequencer.reading._resume import changed_handlers
from sequencer.reading._selecting import Selector, read_part
from sequencer.reading._turn import Turn
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import AT, END, SCHEMA_ID

MESSAGES_MAX: Final = 64
"""Of one sample. Once all samples are in use, it also bounds the work for each schema in a transaction."""
SAMPLES_MAX: Final = 32
"""Bounds the size of a checkpoint, and the time of a start. Beyond it, each schema keeps its newest sample."""
_LOG_BYTES_MAX: Final = 1 << 20
"""Log that a comparison reads for one sample."""


class _Differs(Exception):
    """The text completes the sentence "The reader ..."."""


class Sampler:
    """Takes and compares the samples of one sink.

    Args:
        normal: Returns the effects of one message in a form that is equal if they do the same.
    """

    def __init__(
        self, sink: Sink[Any], dispatcher: Dispatcher, normal: Callable[[Sequence[Any]], bytes]
    ) -> None:
        self._sink, self._dispatcher, self._normal = sink, dispatcher, normal
        self._code = code_of(type(sink))
        self._token = 0
        """That of the newest checkpoint which this instance has checked, and so has made its own."""
        self._growing: dict[int, Sample] = {}
        """By schema: the sample that ends at its newest message."""

    def taken(self, checkpoint: Checkpoint, inputs: Sequence[Input], ends: Sequence[int]) -> Checkpoint:
        """Return a checkpoint with samples of the transaction that the sink has prepared.

        Args:
            ends: As `Pass.prepare` has returned them.
        """
        if len(ends) < len(inputs):
            self._growing.clear()
            return checkpoint
        indexes: defaultdict[int, list[int]] = defaultdict(list)
        for index, item in enumerate(inputs):
            indexes[item[SCHEMA_ID]].append(index)
        samples = {one.at: one for one in checkpoint.samples}
        for schema, own in indexes.items():
            room = MESSAGES_MAX * max(1, SAMPLES_MAX - len(samples))
            sample = self._growing.get(schema) if len(own) <= room else None
            for index in own[-room:]:
                if sample and (
                    sample.count == MESSAGES_MAX or inputs[index][END] - sample.at > _LOG_BYTES_MAX
                ):
                    sample = None
                sample = self._grown(sample, inputs, ends, index)
                self._growing[schema] = samples[sample.at] = sample
        return replace(checkpoint, samples=_newest(list(samples.values())))

    async def checked(self, turn: Turn, checkpoint: Checkpoint, stored: Checkpoint | None) -> Checkpoint:
        """Return the first checkpoint of an attempt, with samples that this code reproduces.

        Raises:
            StopReading: The tables may mix two rules, and nobody has accepted that.
        """
        self._growing.clear()
        if stored is not None and stored.token != self._token:
            if not checkpoint.code or stored.token in turn.facts.skips:
                checkpoint = replace(checkpoint, samples=await self._adopted(turn, checkpoint))
            else:
                try:
                    await self._compare(turn, checkpoint)
                except _Differs as found:
                    raise changed_handlers(self._sink, str(found), checkpoint, stored, turn.facts) from found
        self._token = checkpoint.token
        return replace(checkpoint, code=self._code)

    async def _compare(self, turn: Turn, checkpoint: Checkpoint) -> None:
        # The same code may have got another configuration. But no outage of a store shall keep it from the role.
        is_changed, compared = checkpoint.code != self._code, 0
        for sample in reversed(checkpoint.samples):
            with contextlib.suppress(SubscriptionEndedError, UndecodableError):
                read = partial(self._read, turn, checkpoint, sample, uses_stores=is_changed)
                part = await read(looks_back=False)
                if (found := self._sample_of(checkpoint, *part)) != sample:
                    # Only rows with a `Delivery.key` need the log before the sample.
                    part = await read(looks_back=True)
                    found = self._sample_of(checkpoint, *part)
                if found != sample:
                    name = self._dispatcher.decoders.classes[sample.schema].__qualname__
                    if found == self._sample_of(checkpoint, *part):
                        raise _Differs(
                            f"writes other rows than before for {name}, between the positions {sample.at} and "
                            f"{sample.end}"
                        )
                    if is_changed:
                        raise _Differs(
                            f"has new code, which cannot be compared: each run gives other rows for {name}, as from "
                            "a clock"
                        )
                compared += 1
        if is_changed and checkpoint.samples and not compared:
            raise _Differs(
                "has new code, which cannot be compared: it cannot decode its recent messages, or neither the nodes "
                "nor its stores have them"
            )

    async def _adopted(self, turn: Turn, checkpoint: Checkpoint) -> tuple[Sample, ...]:
        """Return samples by this code, so that the next change is noticed also before another message comes."""
        last, adopted = checkpoint.last, []
        for sample in checkpoint.samples or ([Sample(0, last[0], last[1], 1, "")] if last else []):
            with contextlib.suppress(SubscriptionEndedError, UndecodableError, _Differs):
                origins, inputs = await self._read(
                    turn, checkpoint, sample, uses_stores=bool(checkpoint.code), looks_back=True
                )
                is_skipped = any(one[AT] in turn.facts.skips for one in inputs)
                if not is_skipped and (found := self._sample_of(checkpoint, origins, inputs)):
                    adopted.append(found)
        return tuple(adopted)

    async def _read(
        self, turn: Turn, checkpoint: Checkpoint, sample: Sample, *, uses_stores: bool, looks_back: bool
    ) -> tuple[Origins, list[Input]]:
        """Return the keys and the messages of a sample. The schema 0 stands for any."""
        start = replace(checkpoint, position=sample.at, since=sample.at * looks_back, origins=())
        selector, inputs = Selector(turn.client, self._dispatcher.decoders.classes, start), []
        async with contextlib.aclosing(
            read_part(turn.client, sample.at, sample.end, uses_stores=uses_stores)
        ) as batches:
            async for batch in batches:
                inputs += await selector.select(batch)
        own = [one for one in inputs if one[AT] < sample.end and sample.schema in (0, one[SCHEMA_ID])]
        return selector.origins, own

    def _sample_of(self, checkpoint: Checkpoint, origins: Origins, inputs: Sequence[Input]) -> Sample | None:
        run = self._dispatcher.pass_from(checkpoint, origins)
        try:
            ends = run.prepare(self._sink, inputs)
        except Exception as error:
            if is_outage(error) or isinstance(error, UndecodableError) or run.current is None:
                raise
            text = f"fails at the message at position {run.current[AT]}, which it has handled before"
            raise _Differs(f"{text} ({describe(error)})") from error
        sample = None
        for index in range(len(inputs)):
            sample = self._grown(sample, inputs, ends, index)
        return sample

    def _grown(
        self, sample: Sample | None, inputs: Sequence[Input], ends: Sequence[int], index: int
    ) -> Sample:
        """Return a sample with one more of the messages whose effects the sink has."""
        item, effects = inputs[index], self._sink.effects[index and ends[index - 1] : ends[index]]
        at, count, before = (item[AT], 0, "") if sample is None else (sample.at, sample.count, sample.digest)
        digest = hashlib.blake2b(before.encode() + self._normal(effects), digest_size=8).hexdigest()
        return Sample(item[SCHEMA_ID], at, item[END], count + 1, digest)


def _newest(samples: list[Sample]) -> tuple[Sample, ...]:
    """Drop the oldest samples of the schema that has most, so that a rare message keeps its own."""
    counts = Counter(one.schema for one in samples)
    while len(samples) > max(SAMPLES_MAX, len(counts)):
        ((schema, _),) = counts.most_common(1)
        samples.remove(next(one for one in samples if one.schema == schema))
        counts[schema] -= 1
    return tuple(samples)
