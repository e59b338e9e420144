"""Keeps the archive in one store small, in the background: merges parts, thins snapshots, and applies retention."""

import logging
import math
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from sequencer.backup import LogArchive, Merger, Retention, Thinner
from sequencer.errors import NotAuthorizedError, SequencerError
from sequencer.hosting.recurring import RecurringTask
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_MERGE_EVERY_S: Final = 300.0
_COUNT_EVERY_S: Final = 20.0
_HOUR_S: Final = 3600.0
_REFUSED_S: Final = 6 * _HOUR_S
"""Pause after a store has refused a deletion. A bucket that forbids it for a time allows it later."""


class Task(StrEnum):
    """Name of a job, as logs and metrics show it."""

    MERGING = "merging"
    SWEEPING = "deleting merged parts"
    THINNING = "thinning"
    THINNING_BY_COUNT = "thinning by count"
    RETENTION = "retention"
    SCRUBBING = "scrubbing"
    CATCHING_UP = "catching up"


@dataclass
class _Job:
    name: Task
    work: Callable[[], bool]
    """Returns whether more work may be waiting."""
    every_s: float
    due_s: float = -math.inf


class Upkeep:
    """The upkeep of one cluster in one store. Its jobs run one at a time, and each fails alone.

    Args:
        keep_snapshots, recovery_window_s: See `ArchiverSettings`.

    Raises:
        ConfigError: The recovery window is too short.
    """

    def __init__(
        self,
        archive: LogArchive,
        *,
        keep_snapshots: int | None = None,
        recovery_window_s: float | None = None,
    ) -> None:
        self._store = archive.store
        self._clock = archive.store.environment.clock
        self._position = Position(0)
        self._trouble = dict.fromkeys(Task, "")
        merger, thinner = Merger(archive), Thinner(archive, keep=keep_snapshots)
        self._jobs = [
            _Job(Task.MERGING, lambda: merger.merge(self._position), _MERGE_EVERY_S),
            _Job(Task.SWEEPING, merger.sweep, _MERGE_EVERY_S),
            _Job(Task.THINNING, thinner.thin_by_time, _HOUR_S),
        ]
        if keep_snapshots:
            self._jobs.append(_Job(Task.THINNING_BY_COUNT, thinner.thin_by_count, _COUNT_EVERY_S))
        if recovery_window_s is not None:
            self._jobs.append(
                _Job(Task.RETENTION, Retention(archive, window_s=recovery_window_s).cut, _HOUR_S)
            )
        self._task = RecurringTask("upkeep", self._run_due_jobs, archive.store.environment)

    @property
    def is_idle(self) -> bool:
        """Whether no job is running or queued."""
        return not self._task.is_running

    @property
    def trouble(self) -> dict[str, str]:
        """Why the last attempt of a job has failed, by the name of the job."""
        return {task.value: why for task, why in self._trouble.items() if why}

    def turn(self, position: Position) -> None:
        """Start the jobs that are due, and return at once.

        Args:
            position: The stored log up to here is known to be that of the running cluster.
        """
        self._position = position
        self._task.turn()

    def _run_due_jobs(self) -> float:
        for job in self._jobs:
            if job.due_s <= self._clock.monotonic():
                job.due_s = self._run(job) + self._clock.monotonic()
        return min(job.due_s for job in self._jobs) - self._clock.monotonic()

    def _run(self, job: _Job) -> float:
        """Run a job, and return the pause before its next run."""
        try:
            has_more = job.work()
        except SequencerError as error:
            self._note(job.name, error)
            return _REFUSED_S if isinstance(error, NotAuthorizedError) else job.every_s
        except Exception as error:  # noqa: BLE001  # the log must still be copied
            self._note(job.name, error)
            return job.every_s
        self._note(job.name, None)
        return 0.0 if has_more else job.every_s

    def _note(self, task: Task, error: Exception | None) -> None:
        """Keep the result of a job's attempt, and log a new failure."""
        crash = None if isinstance(error, SequencerError) else error
        why = repr(crash) if crash else str(error or "")
        if why and why != self._trouble[task]:
            facts = {"store": str(self._store.location), "job": task.value, "why": why}
            level = logging.ERROR if crash else logging.WARNING
            _LOG.log(level, "the upkeep of a store has failed", extra={"facts": facts}, exc_info=crash)
        self._trouble[task] = why
