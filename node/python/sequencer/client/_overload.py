"""Sheds a call before it enters the log, if its service is too far behind to answer in time.

1. A session follows a service from the first call that is slow, until the service has caught up. Until then, calls cost
   nothing here.
2. Each message counts until the leader says that the service has reached it, also after its call has timed out.
3. The expected wait is the number of these messages, divided by the rate at which the service has taken them. Messages
   of other senders lower that rate, so sessions need not know of each other.
4. A call is shed if that wait exceeds a share of its timeout. The share falls with the messages of its caller.

Invariant: a pause alone sheds nothing. The rate needs several steps of progress, and leaves out the longest one.
Once a call was shed, the rate is known to be the capacity, and all steps count.
"""

from collections import Counter, deque
from dataclasses import dataclass
from struct import iter_unpack
from typing import Final

_HEAVY_SHARE: Final = 0.3
"""Share of its timeout that a caller with very many messages may have to wait."""
_LIGHT_SHARE: Final = 0.8
"""The same for a caller without any."""
_HALFWAY: Final = 12
"""With this many messages, a caller's share lies halfway between both."""
_LATE_SHARE: Final = 0.1
"""Nothing is shed until a message has waited this long: a service without a queue shows less than its capacity."""
_TRUSTED: Final = 60
"""Few messages give a rough rate. So many may raise the expected wait to twice the measured one."""
_STEPS_MIN: Final = 4
_STEPS_MAX: Final = 32
_PAUSE_STEPS: Final = 5
_MESSAGES_MAX: Final = 1 << 17
_STALE_S: Final = 60.0
"""While a service is down, these two bound the memory, and the time in which an idle session asks the leader."""


@dataclass(slots=True)
class _Message:
    caller: str
    position: int | None
    seen_s: float | None = None
    """The first look that found it in the log, in front of its service."""


class Backlog:
    """The messages of one session that one service has not reached. Times are in seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._messages: dict[int, _Message] = {}
        self._callers: Counter[str] = Counter()
        self._steps: deque[tuple[float, int]] = deque(maxlen=_STEPS_MAX)
        self._stepped_s: float | None = None
        self._rate = self._waited_s = 0.0
        self._has_shed = False

    @property
    def may_shed(self) -> bool:
        """Whether the service has been behind for so long that its rate is known."""
        return self._rate > 0

    def add(self, number: int, caller: str, position: int | None = None) -> None:
        """Count a message, by its number in the session."""
        if len(self._messages) < _MESSAGES_MAX:
            self._messages[number] = _Message(caller, position)
            self._callers[caller] += 1

    def place(self, first: int, positions: bytes) -> None:
        """Note the positions of acknowledged messages, of eight bytes each."""
        for number, (position,) in enumerate(iter_unpack("<Q", positions), first):
            if (message := self._messages.get(number)) is not None:
                message.position = position

    def look(self, reached: int, settled: int, now_s: float) -> bool:
        """Forget what the service has reached, and what was refused. Return whether the service is still behind.

        Args:
            settled: The leader has acknowledged or refused all messages below this number.
        """
        messages, taken, oldest_s, newest_s = self._messages, 0, now_s, self._stepped_s or now_s
        for number, message in list(messages.items()):
            if message.position is None and number >= settled:
                continue
            if message.position is None or message.position <= reached:
                taken += message.position is not None
                self._callers[messages.pop(number).caller] -= 1
            else:
                message.seen_s = message.seen_s or now_s
                oldest_s, newest_s = min(oldest_s, message.seen_s), max(newest_s, message.seen_s)
        self._callers, self._waited_s = +self._callers, now_s - oldest_s
        is_first, began_s = self._stepped_s is None, self._stepped_s or now_s
        if taken or is_first:
            self._stepped_s = now_s
        usual_s = sum(seconds for seconds, _ in self._steps) / max(len(self._steps), 1)
        if not self._has_shed and self._steps and now_s - began_s > _PAUSE_STEPS * usual_s:
            # The steps before a pause may show only how fast the calls came.
            self._steps.clear()
            self._rate = 0.0
        if taken and not is_first:
            self._steps.append((now_s - began_s, taken))
            if len(self._steps) >= _STEPS_MIN:
                steps = self._steps if self._has_shed else sorted(self._steps)[:-1]
                self._rate = sum(count for _, count in steps) / sum(seconds for seconds, _ in steps)
        return bool(messages) and (not taken or is_first or oldest_s < now_s) and now_s < newest_s + _STALE_S

    def excess_wait_s(self, caller: str, timeout_s: float) -> float:
        """Return the expected wait of a new call if it must be shed; otherwise 0."""
        if not self._rate or self._waited_s < _LATE_SHARE * timeout_s:
            return 0.0
        share = _HEAVY_SHARE + (_LIGHT_SHARE - _HEAVY_SHARE) * _HALFWAY / (_HALFWAY + self._callers[caller])
        wait_s = min(len(self._messages) / self._rate, self._waited_s * (1 + len(self._messages) / _TRUSTED))
        if wait_s <= share * timeout_s:
            return 0.0
        self._has_shed = True
        return wait_s
