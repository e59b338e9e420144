"""Decides when the active gateway copies its files to the stores: only what it has was sent to counterparties."""

import asyncio
import contextlib
import logging
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from sequencer.environment import SYSTEM
from sequencer.errors import SequencerError
from sequencer.fix._archive import Archive, OpenDay

if TYPE_CHECKING:
    from sequencer.fix._acceptor import Acceptor

_LOG = logging.getLogger(__name__)
EVERY_S: Final = 300.0
"""The next gateway rebuilds the rest of a current day from the log. A day that has ended is copied at once."""
_LOOK_EVERY_S: Final = 1.0
_FINISH_S: Final = 5.0


class Archiving:
    """Copies to one store, so that a store that is down delays no other."""

    def __init__(self, acceptor: Acceptor, archive: Archive) -> None:
        self._acceptor, self._archive = acceptor, archive
        self._executor = SYSTEM.executor("fix-archive", 1)
        self._what = f"copy of FIX messages in {archive.store.location}"

    async def keep_copying(self) -> None:
        """Run until cancelled."""
        failures, due_s = self._acceptor.store.failures, 0.0
        copied: dict[str, tuple[int, int]] | None = None
        while True:
            await asyncio.sleep(_LOOK_EVERY_S)
            if not self._acceptor.link.may_speak:
                if self._acceptor.link.other_acts:
                    failures.clear(self._what)
                continue
            days = {name: (one.day, one.begin) for name, one in self._open_days().items()}
            is_due = days != copied or time.monotonic() >= due_s
            if failures.is_due(self._what) if self._what in failures else is_due:
                copied, due_s = days, time.monotonic() + EVERY_S
                await self.copy()

    async def copy(self) -> None:
        """Make one attempt. `status` and `doctor` show a failure."""
        store, keep_days = self._acceptor.store, self._acceptor.setup.config.keep_days
        store.flush()
        days = self._open_days()

        def work() -> None:
            self._archive.copy(store.directory, days)
            if keep_days is not None:
                self._archive.expire(time.time() - keep_days * 86_400, days)

        try:
            await asyncio.wrap_future(self._executor.submit(work))
        except FileNotFoundError:
            _LOG.debug("A file has expired or is being rebuilt, so the next attempt continues.")
        except (SequencerError, OSError) as error:
            store.failures.note(self._what, f"FIX messages cannot be stored: {error}")
        else:
            store.failures.clear(self._what)

    def _open_days(self) -> dict[str, OpenDay]:
        """The current day of a session in doubt is empty, because its files may have messages that were never sent."""
        doubts = self._acceptor.state.doubts
        return {
            name: OpenDay(int(one.directory.name), one.trusted.position, 0 if name in doubts else one.head[0])
            for name, one in self._acceptor.store.days.items()
        }


async def finish(copies: Sequence[Archiving]) -> None:
    """Copy the rest before the gateway ends, since its disk may end with it."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_FINISH_S):
            await asyncio.gather(*(one.copy() for one in copies))
