"""Delivers the messages of a `MemoryLog` to a reader."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import msgspec

from sequencer.reader import Checkpoint, Delivery, Reader, Retry, Sink
from sequencer.reader.calling import Caller
from sequencer.reader.calls import Call, calls_of
from sequencer.reader.dispatch import Dispatcher, Handler
from sequencer.reader.origins import Origins
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import TIMESTAMP_NS

_CLUSTER = "memory"


class TestedReader:
    """A reader on a `MemoryLog`; see `MemoryLog.read`.

    The log gets each result of a handler twice, as it may on a cluster. It gets `unknown` instead if the handler raises
    `Retry` or `OSError`, or if the deadline has passed.

    Attributes:
        reader: The reader.
    """

    __test__ = False

    def __init__(
        self,
        reader: Reader,
        inputs: Sequence[Input],
        publish: Callable[[msgspec.Struct, int], object] = lambda _message, _cause: None,
    ) -> None:
        self.reader = reader
        self._calls, self._publish = calls_of(type(reader)), publish
        self._results: list[tuple[msgspec.Struct, int]] = []
        """Those that wait to be published, each with its cause."""
        self._late: list[tuple[msgspec.Struct, int]] | None = None
        reader.name = reader.name or type(reader).__name__.lower()
        self._dispatcher, self._call = Dispatcher(reader), Caller()
        self._inputs = inputs
        start = 0 if reader.start == "beginning" else inputs[-1][1]
        self._first = self._checkpoint = Checkpoint(cluster=_CLUSTER, position=start, token=1, since=start)
        self._stored: Checkpoint | None = None
        self._skips: set[int] = set()
        self._next = 0
        self._clears = False

    def catch_up(self) -> None:
        """Deliver all new messages. `MemoryLog` calls this after each step.

        Raises:
            Exception: Whatever a handler or the target raises. The next call begins with the same message.
        """
        # A step appends an origin together with its outputs.
        self._origins = Origins(self._dispatcher.decoders.classes)
        selected = self._origins.select(self._inputs[self._next :])
        due = [item for item in selected if item[0] >= self._checkpoint.position]
        if due or (isinstance(self.reader, Sink) and (self._stored is None or self._clears)):
            # The test may run in an event loop of its own.
            with ThreadPoolExecutor(1) as thread:
                thread.submit(asyncio.run, self._deliver(due)).result()
        self._next = len(self._inputs)
        while self._results:
            self._publish(*self._results.pop(0))

    @contextlib.contextmanager
    def late(self) -> Iterator[None]:
        """Within this block, each call happens, but misses its deadline: the log gets `unknown`.

        The results follow at the end of the block.
        """
        outer, self._late = self._late, []
        try:
            yield
        finally:
            self._results, self._late = [*self._results, *self._late], outer
        self.catch_up()

    def skip(self) -> None:
        """Leave out the message at which a handler has failed, like `sequencer reader skip`, and catch up."""
        selected = self._dispatcher.decoders.select(self._inputs[self._next :])
        self._skips.update([item[0] for item in selected if item[0] >= self._checkpoint.position][:1])
        self.catch_up()

    def rebuild(self) -> None:
        """Deliver all messages since the reader's start again, with the same keys, like `sequencer reader rebuild`.

        A projection first removes its rows. For any other reader, this shows whether its receiver copes with repeats.
        """
        self._checkpoint, self._next, self._clears = self._first, 0, True
        self.catch_up()

    async def _deliver(self, due: list[Input]) -> None:
        reader = self.reader
        try:
            await self._call(reader.open)
            if isinstance(reader, Sink):
                stored = await self._call(reader.read_checkpoint)
                if stored is None or self._clears:
                    await self._call(reader.commit, [], stored, self._checkpoint, clear=self._clears)
                    stored, self._clears = self._checkpoint, False
                self._stored = stored
            for item in due:
                await self._deliver_one(item)
        finally:
            await self._call(reader.close)

    async def _deliver_one(self, item: Input) -> None:
        reader, run = (
            self.reader,
            self._dispatcher.pass_from(self._checkpoint, self._origins, () if self._calls else self._skips),
        )
        if isinstance(reader, Sink):
            run.prepare(reader, [item])
        else:
            for handler, message, delivery in run.calls([item]):
                if self._calls:
                    await self._call_out(self._calls[delivery.schema_id], handler, message, delivery)
                else:
                    await self._call.handle(handler, message, delivery)
        new = run.after(item[:3])
        if isinstance(reader, Sink):
            await self._call(reader.commit, reader.effects, self._stored, new)
            self._stored = new
        self._checkpoint = new

    async def _call_out(
        self, call: Call, handler: Handler, request: msgspec.Struct, delivery: Delivery
    ) -> None:
        results, at = [], delivery.position
        if (
            at not in self._skips
            and self._inputs[-1][TIMESTAMP_NS] < delivery.timestamp_ns + call.deadline_ns
        ):
            with contextlib.suppress(Retry, OSError):
                results = [(call.checked(await self._call.handle(handler, request, delivery)), at)] * 2
        if self._late is not None:
            self._late += results
        self._results += results if results and self._late is None else [(call.unknown_for(request), at)]
