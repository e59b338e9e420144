"""Sheds a call before it enters the log, if a service that it needs is too far behind to answer in time.

1. A session follows a service from the first call that is slow, until the service has caught up. Until then, calls cost
   nothing here.
2. Each message counts until the leader says that the service has reached it, also after its call has timed out.
3. The expected wait is the number of these messages, divided by the rate at which the service has taken them. Messages
   of other senders lower that rate, so sessions need not know of each other.
4. A call is shed if that wait exceeds a share of its timeout. The share falls with the messages of its caller.
5. After an overload, the session keeps following the service for a while, and remembers its capacity. So the next burst
   is shed as it arrives, before a new rate is known.

Invariant: a pause sheds nothing, unless the service was just overloaded. The rate needs several steps of progress, and
leaves out the longest one. While the service catches up afterwards, each caller counts as light. In an overload, the
rate is known to be the capacity, and all steps count.
Invariant: a service that no call has waited for sheds nothing, however late it reports its progress.
"""

from collections import Counter, deque
from dataclasses import dataclass
from typing import Final, NamedTuple

LOOK_EVERY_S: Final = 0.2

_HEAVY_SHARE: Final = 0.2
"""Share of its timeout that a caller with very many messages may have to wait."""
_LIGHT_SHARE: Final = 0.8
"""The same for a caller without any."""
_HALFWAY: Final = 14
"""With this many messages, a caller's share lies halfway between both."""
_LATE_SHARE: Final = 0.1
"""Nothing is shed until a message has waited this long: a service without a queue shows less than its capacity."""
_TRUSTED: Final = 32
"""Few messages give a rough rate. So many may raise the expected wait to twice the measured one."""
_CATCHING_UP: Final = 0.8
"""A service catches up if it gets fewer new messages than this for each one that it takes."""
_STEPS_MIN: Final = 4
_STEPS_MAX: Final = 32
_PAUSE_STEPS: Final = 5
_QUEUE_S: Final = 2.0
"""A longer wait shows an overload also to a session that sheds nothing, if no pause explains it."""
_MEMORY_S: Final = 30.0
_MESSAGES_MAX: Final = 1 << 17
_STALE_S: Final = 60.0
"""While a service is down, these two bound the memory, and the time in which an idle session asks the leader."""


@dataclass(slots=True)
class _Message:
    caller: str
    position: int | None
    seen_s: float | None = None
    """The first look that found it in the log, in front of its service."""
    is_answered: bool = False


class _Step(NamedTuple):
    seconds: float
    taken: int
    added: int


class _Pace:
    """The rate at which a service takes messages. A *step* ends at each look that finds progress.

    Attributes:
        rate: Messages per second; 0 while it is unknown.
        stepped_s: End of the last step.
        added: Number of new messages since then.
        longest_s: Longest time without progress.
        is_capacity: Whether the service is known to have more work than it can do.
        is_catching_up: Whether it works off a backlog, although nothing was shed.
    """

    def __init__(self, now_s: float) -> None:
        self._steps: deque[_Step] = deque(maxlen=_STEPS_MAX)
        self.rate, self.stepped_s, self.added, self.longest_s = 0.0, now_s, 0, 0.0
        self.is_capacity = self.is_catching_up = False

    def note(self, taken: int, now_s: float) -> None:
        steps, step_s = self._steps, now_s - self.stepped_s
        self.longest_s = max(self.longest_s, step_s)
        if not self.is_capacity and step_s * len(steps) > _PAUSE_STEPS * sum(one.seconds for one in steps):
            # The steps before a pause may show only how fast the calls came.
            steps.clear()
            self.rate = 0.0
        if taken:
            steps.append(_Step(step_s, taken, self.added))
            self.stepped_s, self.added = now_s, 0
            if len(steps) >= _STEPS_MIN:
                self._estimate(sorted(steps))

    def _estimate(self, steps: list[_Step]) -> None:
        counted = steps if self.is_capacity else steps[:-1]
        self.rate = sum(one.taken for one in counted) / sum(one.seconds for one in counted)
        usual = [one for one in steps if one.seconds <= 2 * steps[len(steps) // 2].seconds]
        has_room = sum(one.added for one in usual) < _CATCHING_UP * sum(one.taken for one in usual)
        self.is_catching_up = has_room and not self.is_capacity


class Backlog:
    """The messages of one session that one service has not reached. Times are in seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._messages: dict[int, _Message] = {}
        self._callers: Counter[str] = Counter()
        self._pace: _Pace | None = None
        self._waited_s = self._looked_s = 0.0
        self._capacity = self._overloaded_s = 0.0
        """The rate of the last overload that has ended, while it is remembered; and the last sign of an overload."""

    def __contains__(self, number: int) -> bool:
        return number in self._messages

    @property
    def may_shed(self) -> bool:
        """Whether the service has been behind for so long that its rate is known."""
        return bool(self._capacity) or (self._pace is not None and self._pace.rate > 0)

    def add(self, number: int, caller: str, position: int | None = None) -> None:
        """Count a message, by its number in the session."""
        if len(self._messages) < _MESSAGES_MAX:
            self._messages[number] = _Message(caller, position)
            self._callers[caller] += 1
        if self._pace is not None:
            self._pace.added += 1

    def place(self, number: int, position: int) -> None:
        """Note the position of a message."""
        if (message := self._messages.get(number)) is not None:
            message.position = position

    def answer(self, number: int) -> None:
        """Note that a call has its answer. Its chain may have ended in front of this service."""
        if (message := self._messages.get(number)) is not None:
            message.is_answered = True

    def look(self, reached: int, settled: int, now_s: float) -> bool:
        """Forget what the service has reached, and what was refused. Return whether the service is still behind.

        Args:
            settled: The leader has acknowledged or refused all messages below this number.
        """
        taken, seen_s = self._settle(reached, settled, now_s)
        self._waited_s = now_s - min(seen_s, default=now_s)
        # A service that has become much faster gets a new measurement.
        if (
            now_s > self._overloaded_s + _MEMORY_S
            or taken > 3 * self._capacity * (now_s - self._looked_s) + 3
        ):
            self._capacity = 0.0
        self._looked_s = now_s
        if self._pace is None:
            self._pace = _Pace(now_s)
            return bool(self._messages or self._capacity)
        self._pace.note(taken, now_s)
        if self._waited_s > max(_QUEUE_S, _PAUSE_STEPS * self._pace.longest_s):
            self._pace.is_capacity, self._overloaded_s = True, now_s
        if not self._messages or (taken and not self._waited_s):
            if self._pace.is_capacity and self._pace.rate:
                self._capacity = self._pace.rate
            self._pace = None
            return bool(self._capacity)
        return now_s < max([self._pace.stepped_s, *seen_s]) + _STALE_S

    def _settle(self, reached: int, settled: int, now_s: float) -> tuple[int, list[float]]:
        """Return the number of messages that the service has taken, and since when the unanswered ones wait."""
        taken, seen_s = 0, []
        for number, message in list(self._messages.items()):
            if message.position is not None and message.position > reached:
                message.seen_s = message.seen_s or now_s
                if not message.is_answered:
                    seen_s.append(message.seen_s)
            elif message.position is not None or number < settled:
                taken += message.position is not None
                self._callers[self._messages.pop(number).caller] -= 1
        self._callers = +self._callers
        return taken, seen_s

    def excess_wait_s(self, caller: str, timeout_s: float) -> float:
        """Return the expected wait of a new call if it must be shed; otherwise 0."""
        pace, count = self._pace, len(self._messages)
        own = self._callers[caller]
        if pace is not None and pace.rate and self._waited_s >= _LATE_SHARE * timeout_s:
            if pace.is_catching_up:
                own = 0
            wait_s = min(count / pace.rate, self._waited_s * (1 + (count / _TRUSTED) ** 2))
        elif self._capacity:
            wait_s = count / self._capacity
        else:
            return 0.0
        if wait_s <= (_HEAVY_SHARE + (_LIGHT_SHARE - _HEAVY_SHARE) * _HALFWAY / (_HALFWAY + own)) * timeout_s:
            return 0.0
        self._overloaded_s = self._looked_s
        if pace is not None:
            pace.is_capacity = True
        return wait_s
