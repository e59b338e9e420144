"""Keeps the held tables of a standby current, so that the export of a switch has only the rows of the last moments.

The standby requests exports for the active version, at which nobody begins a round. Before a switch, the leader
requests one for `BEFORE_SWITCH`, and waits until each standby has prepared:

1. The standby ends the workers of its rounds, and begins no other round.
2. It takes back the memory that it has shared with them. Otherwise each row of the last link would cost page faults.
3. It requests links more often, and reports once it has loaded a fresh one.

Invariant: the preparation only shortens the pause. A switch is correct without it. If none follows, the rounds go on.
"""

import contextlib
import logging
import math
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from sequencer._records._switch_records import BEFORE_SWITCH, PREPARATION_S_MAX, ExportPurpose, ExportWanted
from sequencer.errors import SequencerError
from sequencer.hosting.exports import LoggedExport
from sequencer.hosting.shared_pages import take_back_pages
from sequencer.state_machine.versions import LogVersion

if TYPE_CHECKING:
    from sequencer.service._host import Host

_LOG = logging.getLogger(__name__)
_BEHIND_BYTES: Final = 64 << 10
"""Log behind the tables from which on the standby requests their changes."""
_EVERY_S_MIN: Final = 0.25
_EXPORT_SHARE: Final = 3
"""Such requests lie apart by that time, or by this multiple of the last export's duration; by a second at most."""
_TURN_S: Final = 0.1
"""Each further standby waits so much longer, because one request serves all."""
_AGAIN_S: Final = 5.0
"""Time after which an unanswered request is repeated."""
_HURRY: Final = 5
"""Before a switch, the standby requests changes so many times as often."""
_STALE_BYTES: Final = 3 * _BEHIND_BYTES
_STALE_S_MAX: Final = 8.0
"""A round waits until the tables are so close to the end of the log, or for this time."""
_HELD_S: Final = 180.0
"""Time for which a version that is no candidate keeps its tables behind a round; longer than the round counts."""


@dataclass
class _Preparation:
    request: int
    ends_s: float
    pages: Future[None] | None = None
    fresh_from: int | None = None
    """End of the log when the standby had its memory back."""
    is_done: bool = False


class TableUpkeep:
    """The requests of one standby for links. Times are in seconds of a monotonic clock.

    Args:
        has_copies: Returns whether a worker still shares the memory of the process.
    """

    def __init__(self, host: Host, has_copies: Callable[[], bool]) -> None:
        self._host, self._tables, self._has_copies = host, host.tables, has_copies
        self._clock = host.environment.clock.monotonic
        self.restart()

    def restart(self) -> None:
        """Drop the tables, and all requests."""
        self._catching_up: Future[None] | None = None
        self._preparation: _Preparation | None = None
        self._round_s = self._requested_s = self._due_s = -math.inf
        self._stale_s, self._newest_request = math.inf, 0
        self._has_halted = False
        """Whether the last export was of a state in front of its request. Another one would be the same."""
        self._tables.clear()

    @property
    def is_preparing(self) -> bool:
        """Whether a switch is about to begin."""
        return self._preparation is not None

    @property
    def prepared_for(self) -> int | None:
        """See `CanaryReport`."""
        if self._tables.position is None:
            return None
        return self._preparation.request if self._preparation and self._preparation.is_done else 0

    @property
    def _hurry(self) -> int:
        return _HURRY if self.is_preparing else 1

    @property
    def _active(self) -> int:
        return LogVersion.read(self._host.active_version).version

    def _behind_bytes(self, position: int) -> int:
        return 0 if self._has_halted else self._host.reader.commit - position

    def on_request(self, at: int, request: ExportWanted) -> None:
        """Note anybody's request for a rehearsal. A round may make the standby read it again."""
        if at <= self._newest_request:
            return
        self._newest_request = at
        self._requested_s, self._due_s = self._clock(), self._clock() + _AGAIN_S
        if request.version == BEFORE_SWITCH and self._tables.position is not None:
            self._preparation = _Preparation(at, self._clock() + 1.5 * PREPARATION_S_MAX)

    def on_switch(self) -> None:
        """End the preparation, because the switch has begun."""
        self._preparation = None

    def on_export(self, export: LoggedExport, request: ExportWanted, *, is_loaded: bool) -> None:
        """Note the answer to such a request, and load it unless the caller does that for a round."""
        settings, busy_s = self._host.settings, _EXPORT_SHARE * min(export.record.seconds_ns / 1e9, 0.3)
        turn_s = settings.replica % max(settings.replicas, 1) * _TURN_S
        self._due_s = self._requested_s + (max(_EVERY_S_MIN, busy_s) + turn_s) / self._hurry
        self._has_halted = export.record.position < export.record.request
        is_link = request.version in (self._active, BEFORE_SWITCH) and request.version != settings.version
        if is_link and not is_loaded and self._tables.position is not None and not export.record.problem:
            self._catching_up = self._tables.executor.submit(self._catch_up, export)

    def _catch_up(self, export: LoggedExport) -> None:
        # The next round fetches what is missing, and reports any failure.
        with contextlib.suppress(SequencerError):
            self._tables.load(export)

    def delays_round(self, position: int | None, now_s: float) -> bool:
        """Return whether no round should begin now with held tables of this position."""
        self._round_s, self._stale_s = now_s, min(self._stale_s, now_s)
        is_stale = position is not None and self._behind_bytes(position) > _STALE_BYTES
        return self.is_preparing or (is_stale and now_s - self._stale_s < _STALE_S_MAX)

    def on_round(self) -> None:
        """Note that a round has begun."""
        self._round_s, self._stale_s = self._clock(), math.inf

    def turn(self, now_s: float, *, is_candidate: bool, is_loading: bool) -> None:
        """Prepare for a switch, and request a link if one is due, unless the export of a round is being loaded."""
        if self._preparation is not None and now_s >= self._preparation.ends_s:
            self._preparation = None
        if (position := self._tables.position) is None or is_loading:
            return
        is_behind = self._behind_bytes(position) >= _BEHIND_BYTES // self._hurry
        if self._preparation is not None:
            self._prepare(self._preparation, position, is_behind=is_behind)
        elif not is_candidate and now_s - self._round_s > _HELD_S:
            self._tables.clear()
            return
        is_due = (
            is_behind and now_s >= self._due_s and (self._catching_up is None or self._catching_up.done())
        )
        if is_due and self._active not in (0, self._host.settings.version):
            self._due_s = now_s + _AGAIN_S
            self._host.records.send(ExportWanted(purpose=ExportPurpose.REHEARSAL, version=self._active))

    def _prepare(self, found: _Preparation, position: int, *, is_behind: bool) -> None:
        if found.pages is None and not self._has_copies():
            found.pages = self._tables.executor.submit(
                take_back_pages if self._host.environment.forks else _nothing
            )
        if found.pages is not None and found.pages.done():
            found.fresh_from = found.fresh_from or self._host.reader.commit
            if not found.is_done and (position >= found.fresh_from or not is_behind):
                found.is_done = True
                _LOG.info("prepared for a switch", extra={"facts": {"request": found.request}})


def _nothing() -> None:
    """Without copies, no page is shared."""
