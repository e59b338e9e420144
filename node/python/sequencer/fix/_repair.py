"""Makes the whole day of each session readable, in the background.

1. Follow the files backwards from the session's state, and trust each part that leads to the next.
2. Where parts are missing, compute their entries from the log again: one pass for all sessions, with the terms that
   each had at the time. Then return to step 1, which checks the result.
3. If the result does not lead to the trusted part, or the files end in a history that the log has lost, delete all
   older parts and compute them from the day's beginning. If that fails too, or the log is trimmed, the messages stay
   unavailable, and `DayFiles.trouble` says why.
"""

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import Mapping
from typing import Final, NamedTuple

from sequencer._records._fix_entries import Entry, Point
from sequencer.errors import StorageError, SubscriptionEndedError
from sequencer.fix._day_files import BEGINNING, PART_BYTES, DayFiles
from sequencer.fix._facts import Change, Facts, SessionState
from sequencer.fix._mapping import Translator
from sequencer.fix._records import Hold, Mark, Record, Step, decode_record
from sequencer.fix._state import FixState
from sequencer.fix._store import Store, storage_errors
from sequencer.gateway import Link, LogMessage, Note
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_MESSAGES_PER_STEP: Final = 64
_REBUILT: Final = "file of rebuilt FIX messages"
_LOOK_EVERY_S: Final = 0.5


class _Gap(NamedTuple):
    name: str
    files: DayFiles
    start: Point
    """The point in front of the first missing entry."""
    begin: Position
    end: Position
    changes: tuple[Change, ...]


async def repair(state: FixState, store: Store, translators: Mapping[int, Translator], link: Link) -> None:
    """Run until each day is whole or has a `trouble`. While the disk fails, the incomplete days have one too."""
    while True:
        try:
            await _repair(state, store, translators, link)
        except StorageError as error:
            store.failures.note(_REBUILT, str(error))
        else:
            store.failures.clear(_REBUILT)
            return
        broken = _broken(state, store)
        for name, files in broken:
            _give_up(name, files, "the disk fails")
        while not store.failures.is_due(_REBUILT):  # noqa: ASYNC110  # the pause lasts for seconds
            await asyncio.sleep(_LOOK_EVERY_S)
        for _, files in broken:
            files.trouble = ""


def _broken(state: FixState, store: Store) -> list[tuple[str, DayFiles]]:
    return [
        (name, it)
        for name, it in store.days.items()
        if not (it.trusted.is_beginning or it.trouble or name in state.doubts)
    ]


async def _repair(state: FixState, store: Store, translators: Mapping[int, Translator], link: Link) -> None:
    for name in store.days.keys() - state.doubts.keys():
        # The log is read to its end, so later parts are of a lost history.
        with storage_errors(store.directory):
            store.days[name].drop_later()
    tried: dict[DayFiles, tuple[Point, Point]] = {}
    while broken := _broken(state, store):
        gaps = []
        for name, files in broken:
            with storage_errors(files.directory):
                start = await _extend_trust(files)
                before = tried.pop(files, None)
                if start is None or store.days.get(name) is not files:
                    continue
                if before is not None and before[1] == files.trusted:
                    if before[0] == BEGINNING:
                        _give_up(name, files, "this code computes other messages from the log than were sent")
                        continue
                    files.distrust_older()
                    start = BEGINNING
            tried[files], session = (start, files.trusted), state.sessions[name]
            begin, end = Position(max(start.position, session.day)), Position(files.trusted.position)
            gaps.append(_Gap(name, files, start, begin, end, tuple(session.changes)))
        while gaps:
            try:
                await _Rebuild(gaps, state.facts.dictionaries, translators).run(link)
                break
            except SubscriptionEndedError as error:
                first = min(gap.begin for gap in gaps)
                for gap in gaps:
                    # fault: repair-stops-at-a-lost-history
                    if gap.begin == first and (error.reason == "trimmed" or gap.start == BEGINNING):
                        why = f"neither the nodes nor a store have the log from position {first}"
                        _give_up(gap.name, gap.files, why)
                gaps = [gap for gap in gaps if gap.begin != first]


async def _extend_trust(files: DayFiles) -> Point | None:
    while not files.trusted.is_beginning:
        if (start := files.extend_trust()) is not None:
            return start
        await asyncio.sleep(0)
    return None


def _give_up(name: str, files: DayFiles, why: str) -> None:
    files.trouble = f"its messages below number {files.trusted.number} are not on this disk, and {why}"
    _LOG.error("This gateway cannot resend all of the FIX session %s: %s.", name, files.trouble)


class _Rebuild:
    """One pass over the log, with a state of its own that has only the sessions with gaps."""

    def __init__(
        self, gaps: list[_Gap], dictionaries: dict[str, bytes], translators: Mapping[int, Translator]
    ) -> None:
        self._gaps = {gap.name: gap for gap in gaps}
        self._state = FixState(Facts(dictionaries=dict(dictionaries)), translators, self, keeps_unsent=False)
        self._files = {gap.name: DayFiles(gap.files.directory, gap.start) for gap in gaps}
        self._full: dict[DayFiles, None] = {}
        events: list[tuple[int, _Gap, Change | None]] = [(gap.begin, gap, None) for gap in gaps]
        # fault: repair-lacks-carried-reports
        events += [
            (it.position + bool(it.carried), gap, it)
            for gap in gaps
            for it in gap.changes
            if gap.begin <= it.position < gap.end
        ]
        self._events = deque(sorted(events, key=lambda event: event[0]))

    async def run(self, link: Link) -> None:
        gaps, count = self._gaps.values(), 0
        begin, end = min(gap.begin for gap in gaps), max(gap.end for gap in gaps)
        async with contextlib.aclosing(link.read_log(begin, end)) as messages:
            async for message in messages:
                self._apply(message)
                if not (count := (count + 1) % _MESSAGES_PER_STEP):
                    self._flush()
                    await asyncio.sleep(0)
        self._reach(end)
        self._full = dict.fromkeys(self._files.values())
        self._flush()

    def _flush(self) -> None:
        while self._full:
            with storage_errors((files := self._full.popitem()[0]).directory):
                files.flush()

    def _reach(self, position: int) -> None:
        while self._events and self._events[0][0] <= position:
            _, gap, change = self._events.popleft()
            if change is not None:
                # fault: repair-ignores-changes-of-terms
                self._state.change(self._state.sessions[gap.name], change)
                continue
            current = [one for one in gap.changes if one.position <= gap.begin][-1]
            _, next_out, digest = gap.start
            self._state.add_session(
                SessionState(
                    name=gap.name, day=gap.begin, changes=[current], next_out=next_out, digest=digest
                )
            )

    def _apply(self, message: LogMessage) -> None:
        self._reach(message.position)
        if message.value is None:
            # The digests show whether a session has lost a message by this.
            return
        if not isinstance(message.value, Note):
            self._state.route(message)
        elif isinstance(record := decode_record(message.value, message.position), Step | Mark | Hold):
            self._state.apply_record(record, message)
        # Invariant: a part never ends within a frame, so the messages that it carries over follow at once.
        # fault: rebuilt-part-ends-within-a-frame
        self._reach(message.position + 1)

    def on_entry(self, session: SessionState, entry: Entry, data: bytes, position: Position) -> None:
        if position < self._gaps[session.name].end:
            files = self._files[session.name]
            files.append(data, position, session.next_out, session.digest)
            if len(files.unwritten) >= PART_BYTES // 8:
                self._full[files] = None

    def on_day(self, session: SessionState) -> None:
        """A Logon with a reset begins its own day, whose files are the ones being written."""

    def on_record(self, record: Record) -> None:
        """Only entries are rebuilt."""
