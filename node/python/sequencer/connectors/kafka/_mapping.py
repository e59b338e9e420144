"""Maps records to commands, in the thread of the reader's methods.

The host limits each call in that thread. So a batch takes many short calls, and the limit applies to one record.
"""

import functools
import logging
import time
from collections import deque
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Final

import msgspec

from sequencer._decimals import describe_unfit_payload
from sequencer.connectors.kafka._marks import Mark, Run
from sequencer.connectors.kafka._obstacles import Place, bad_record
from sequencer.reader import StopReading
from sequencer.reading._remedies import describe, is_outage

if TYPE_CHECKING:
    from confluent_kafka import Message

_LOG = logging.getLogger(__name__)
_CALL_S: Final = 0.1
"""Time after which a call begins no further record."""
_encode: Final = msgspec.msgpack.Encoder().encode


class Outage(Exception):
    """`command` has failed in a way that need not be due to the record."""

    def __init__(self, place: Place, error: Exception) -> None:
        super().__init__(place)
        self.place, self.error = place, error


class Mapper:
    """The user's `command`. It outlives connections and turns, as a call that hangs does."""

    def __init__(self, command: Callable[[Message], msgspec.Struct | None]) -> None:
        self._command = command
        self._current: tuple[tuple[str, str], int, int] | None = None

    @property
    def current(self) -> Place | None:
        """The record for which `command` runs. Any thread may ask."""
        return None if (current := self._current) is None else Place(*current)

    def filler(
        self, records: deque[Message], mark: Mark, commands: list[msgspec.Struct], skipped: Collection[str]
    ) -> Callable[[], Exception | None]:
        """Return a call with the name of `command` that moves some records into a mark and its commands.

        The call returns the first failure. `skipped` has the subjects of the records to leave out.
        """

        @functools.wraps(self._command)
        def fill() -> Exception | None:
            try:
                return self._fill(records, mark, commands, skipped)
            finally:
                self._current = None

        return fill

    def _fill(
        self, records: deque[Message], mark: Mark, commands: list[msgspec.Struct], skipped: Collection[str]
    ) -> Exception | None:
        until_s, names = time.monotonic() + _CALL_S, [name for name, _ in mark.topics]
        run = mark.runs[-1] if mark.runs else Run(0, -1, [], 0)
        while records and time.monotonic() < until_s:
            record = records.popleft()
            offset: int = record.offset()  # type: ignore[assignment]  # only errors have none
            if record.partition() != run.partition or record.topic() != names[run.topic]:
                run = Run(names.index(record.topic() or ""), record.partition() or 0, [], offset)
                mark.runs.append(run)
            run.end = offset
            if record.error() is not None:
                # The end of a partition lies behind its aborted records and the markers of transactions. Retention may
                # delete those, and no record would be missing.
                continue
            self._current = place = mark.topics[run.topic], run.partition, offset
            try:
                command = None if skipped and Place(*place).subject in skipped else self._command(record)
                if command is not None:
                    if not isinstance(command, msgspec.Struct):
                        raise StopReading(
                            f"it has returned a {type(command).__name__}, not a message or None"
                        )
                    _check_decimals(command)
                    commands.append(command)
                    run.offsets.append(offset)
            except Exception as failure:  # noqa: BLE001  # the mapping is the user's
                return _blame(Place(*place), failure)
            run.end = offset + 1
        return None


def _check_decimals(command: msgspec.Struct) -> None:
    """A service would answer a decimal outside its bounds by a notice, which no source reads."""
    try:
        payload = _encode(command)
    except msgspec.EncodeError, TypeError, ValueError, OverflowError, RecursionError:
        # The session refuses this command.
        return
    if why := describe_unfit_payload(command, payload):
        raise StopReading(why)


def _blame(place: Place, failure: Exception) -> Exception:
    if is_outage(failure):
        return Outage(place, failure)
    _LOG.error("a record has failed", extra={"facts": {"offset": place.offset}}, exc_info=failure)
    why = f"has failed in `command`: {describe(failure)}"
    return bad_record(place, why, may_pass=not isinstance(failure, StopReading))
