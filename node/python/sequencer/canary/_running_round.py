"""Tracks one round of a trial: the log that its worker has received, and the worker's results."""

from collections import deque
from collections.abc import Callable
from typing import Final

import msgspec

from sequencer.canary._backlog import Backlog
from sequencer.canary._report import MessageCount, Round
from sequencer.canary._round import Begun, Command, End, Frames, Result
from sequencer.canary._workers import Worker

_SENT_BYTES_MAX: Final = 1 << 20
"""Log that a worker gets before it has applied the rest."""
_PROMPT_S: Final = 0.25
_PROMPT_BYTES_PER_S: Final = 64 << 10
"""A worker that needs longer for a part of the log, by a fixed time and by its size, may hang."""


class RunningRound:
    """A round that has a worker. Times are in seconds of a monotonic clock.

    Attributes:
        size: Size of its export in the log or in a store.
        sent: End of the frames that the worker has got.
        applied: End of those that it has processed.
        owed: Commands without a result.
        begun: Result of the conversion; None before that.
        newest: Newest result.
        messages: Messages that this round has compared.
        current_s: Last time at which the state of the service was known to be that of the round's start.
    """

    def __init__(self, begun: Round, worker: Worker, size: int, clock: Callable[[], float]) -> None:
        self.round, self.worker, self.size = begun, worker, size
        self.sent = self.applied = begun.position
        self.owed: deque[Command] = deque()
        self.begun: Begun | None = None
        self.newest = Result()
        self.messages: dict[int, MessageCount] = {}
        self.current_s = self._owed_s = clock()
        self._clock = clock
        self._has_end = False

    @property
    def applying_s(self) -> float:
        """Time for which the worker has been applying one part of the log."""
        return self._clock() - self._owed_s if self.owed and isinstance(self.owed[0], Frames) else 0.0

    @property
    def is_overdue(self) -> bool:
        """Whether the worker should have applied its part of the log by now."""
        size = len(self.owed[0].data) if self.owed and isinstance(self.owed[0], Frames) else 0
        return self.applying_s > _PROMPT_S + size / _PROMPT_BYTES_PER_S

    def send(self, command: Command) -> None:
        """Pass a command to the worker."""
        if not self.owed:
            self._owed_s = self._clock()
        self.owed.append(command)
        self.worker.send(command)

    def feed(self, backlog: Backlog, limit: int, following: RunningRound | None) -> None:
        """Send the log up to the start of the following round, and then the state there.

        Args:
            limit: Earliest position at which a following round may yet begin.
        """
        if not self._has_end:
            self._send_frames(backlog, limit if following is None else following.round.position)
            if (
                following is not None
                and following.begun is not None
                and self.sent == following.round.position
            ):
                self._has_end = True
                self.send(End(following.begun.export))
        if self._has_end:
            # The outputs for its last inputs may lie behind its end.
            self._send_frames(backlog, backlog.end)

    def _send_frames(self, backlog: Backlog, limit: int) -> None:
        room = _SENT_BYTES_MAX - (self.sent - self.applied)
        if room > 0 and (frames := backlog.read(self.sent, limit, bytes_max=room)):
            self.send(Frames(self.sent, frames))
            self.sent += len(frames)

    def take(self, result: Result) -> None:
        """Take the result of the oldest command."""
        command, self._owed_s, self.newest = self.owed.popleft(), self._clock(), result
        if isinstance(command, Frames):
            self.applied = command.at + len(command.data)
        if (begun := result.begun) is not None:
            self.begun = begun
            self.round = msgspec.structs.replace(
                self.round, digest=begun.digest, convert_s=begun.convert_s, lost=begun.lost, slow=begun.slow
            )
