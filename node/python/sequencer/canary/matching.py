"""Matches the outputs of a kernel with those of another version in the log, by cause and order.

An input is judged when the log must contain all outputs that it caused: after an output of a later cause, after the end
of the epoch, or after a progress frame of the active version at a later position, whose outputs are all in the log.
Before that, a missing output proves nothing.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import zip_longest
from typing import NamedTuple

from sequencer.canary.differences import Answer, Difference, What
from sequencer.state_machine import Input, Record
from sequencer.state_machine.inputs import (
    AT,
    CAUSE,
    EPOCH,
    KIND,
    PAYLOAD,
    SCHEMA_ID,
    SCHEMA_VERSION,
    SEQUENCE,
    SOURCE_ID,
)
from sequencer.state_machine.notices import FailureNotice, Notice, Origin, Reply, TimerNotice, read_notice
from sequencer.types import FrameKind

_JUDGING = (FrameKind.OUTPUT, FrameKind.OUTPUT_END, FrameKind.PROGRESS)
Read = Callable[[int, int, bytes], Answer]
"""Decodes a payload for display, from its schema id and version."""
_HANDLED = (FrameKind.MESSAGE, FrameKind.SEQUENCED_QUERY)


class Judged(NamedTuple):
    """One input with all outputs that it caused on both sides."""

    cause: int
    item: Input | None
    """The input; None if a timer ran at a frame that is no input."""
    computed: Sequence[Record]
    logged: Sequence[Input]
    failure: str = ""
    """The exception for which only the kernel has refused the input, as a sentence; empty for none."""

    @property
    def is_equal(self) -> bool:
        """Whether both sides have the same outputs in the same order."""
        return not self.failure and self.computed == [one[SCHEMA_ID:] for one in self.logged]


class Matching:
    """Outputs of a kernel and of the log that were not compared yet.

    Args:
        service: Id of the service.
        own_epochs: Returns whether an epoch belongs to the kernel's version; its outputs are not matched.
        is_early: Whether to judge an input at its first output that differs, before the log must contain the others.
    """

    def __init__(self, service: int, *, own_epochs: Callable[[int], bool], is_early: bool = False) -> None:
        self._is_early = is_early
        self._service = service
        self._own_epochs = own_epochs
        self._computed: dict[int, list[Record]] = {}
        self._failures: dict[int, str] = {}
        """Exceptions of the kernel by cause, unless the log has a notice for that input too."""
        self._logged: dict[int, list[Input]] = {}
        self._inputs: dict[int, Input] = {}
        """Inputs that were not judged yet, by position and in order."""
        self._progress: list[tuple[int, int, int]] = []
        """Epoch, output sequence and applied position of progress frames whose outputs are not all in the log yet."""
        self._newest = (0, 0)
        """Epoch and output sequence of the newest output in the log."""
        self._early: set[int] = set()
        """Inputs that are judged before the log must contain all their outputs."""
        self._done: set[int] = set()
        """Those of them that were returned."""
        self.upto = 0
        """Position up to which inputs could be judged."""

    def begin(self, epoch: int, k: int, position: int) -> None:
        """Begin at a position, before which the other version has computed `k` outputs in an epoch."""
        self._newest, self.upto = (epoch, k), position

    def expect(self, epoch: int, k: int, position: int) -> None:
        """Note that the other version has computed `k` outputs in an epoch before a position that was read."""
        self._progress.append((epoch, k, position))
        self._progress.sort()
        self._see_progress()

    def take(self, inputs: Sequence[Input], computed: Sequence[Record]) -> Iterator[Judged]:
        """Process a part of the log and the outputs that were computed for it; return what can be judged now."""
        for record in computed:
            if (notice := _notice_of(record)) is None:
                self._computed.setdefault(record[2], []).append(record)
            elif isinstance(notice, FailureNotice):
                self._computed.setdefault(record[2], [])
                self._failures[record[2]] = (
                    f"{notice.method} has raised {notice.error}, so the message is refused."
                )
        for item in inputs:
            self._inputs[item[AT]] = item
            if (
                item[KIND] not in _JUDGING
                or item[SOURCE_ID] != self._service
                or self._own_epochs(item[EPOCH])
            ):
                continue
            if item[KIND] == FrameKind.PROGRESS:
                # The leader admits progress only for the current epoch, which may have no output yet.
                self._newest = max(self._newest, (item[EPOCH], 0))
                self._progress.append((item[EPOCH], item[SEQUENCE], item[CAUSE]))
                self._see_progress()
                continue
            self._newest = max(self._newest, (item[EPOCH], item[SEQUENCE]))
            if item[KIND] == FrameKind.OUTPUT and (notice := _notice_of(item[SCHEMA_ID:])) is not None:
                if not isinstance(notice, Reply | Origin):
                    self._failures.pop(item[CAUSE], None)
            elif item[KIND] == FrameKind.OUTPUT and item[CAUSE] not in self._early:
                logged = self._logged.setdefault(item[CAUSE], [])
                logged.append(item)
                own = self._computed.get(item[CAUSE], [])[len(logged) - 1 : len(logged)]
                if self._is_early and own != [item[SCHEMA_ID:]]:
                    self._early.add(item[CAUSE])
            self.upto = max(self.upto, item[CAUSE])
            if self._progress:
                self._see_progress()
        return self._judge()

    def _see_progress(self) -> None:
        while self._progress and self._progress[0][:2] <= self._newest:
            self.upto = max(self.upto, self._progress.pop(0)[2])

    def _judge(self) -> Iterator[Judged]:
        quiet = []
        for at, item in self._inputs.items():
            if at >= self.upto:
                break
            if item[KIND] in _HANDLED:
                quiet.append(at)
        for cause in sorted(self._computed.keys() | self._logged.keys() | set(quiet)):
            if cause >= self.upto and cause not in self._early:
                continue
            computed, logged = self._computed.pop(cause, []), self._logged.pop(cause, [])
            failure = self._failures.pop(cause, "")
            if cause not in self._done:
                yield Judged(cause, self._inputs.get(cause), computed, logged, failure)
            if cause in self._early:
                self._done.add(cause)
        self._early = {cause for cause in self._early if cause >= self.upto}
        self._done &= self._early
        while self._inputs and (first := next(iter(self._inputs))) < self.upto:
            del self._inputs[first]


def _notice_of(record: Record) -> Notice | TimerNotice | Reply | Origin | None:
    """Decode an output that is not compared: only some epochs have notices and origins, and a reply copies."""
    return read_notice(record[0], record[1], record[3]) if record[0] == 0 else None


def difference_of(judged: Judged, read: Read) -> Difference:
    """Describe the exception for an input, or the first difference between its outputs."""
    if judged.failure:
        at, message = judged.cause, None if judged.item is None else read_input(judged.item, read)
        epoch = judged.logged[0][EPOCH] if judged.logged else 0
        return Difference(
            what=What.STOP, position=at, cause=at, epoch=epoch, k=0, input=message, detail=judged.failure
        )
    pairs = enumerate(zip_longest(judged.computed, judged.logged))
    ordinal, (own, other) = next(
        (index, (own, other))
        for index, (own, other) in pairs
        if own is None or other is None or own != other[SCHEMA_ID:]
    )
    item = judged.item
    return Difference(
        what=What.OUTPUT,
        position=judged.cause if other is None else other[AT],
        cause=judged.cause,
        epoch=0 if other is None else other[EPOCH],
        k=0 if other is None else other[SEQUENCE],
        ordinal=ordinal,
        input=None if item is None else read_input(item, read),
        computed=None if own is None else read(own[0], own[1], own[3]),
        logged=None if other is None else read_input(other, read),
    )


def read_input(item: Input, read: Read) -> Answer:
    """Decode the payload of a frame."""
    return read(item[SCHEMA_ID], item[SCHEMA_VERSION], item[PAYLOAD])
