"""The hours of a session. Its numbers are reset at the end of each period."""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, time, timedelta
from typing import Final, Literal, get_args
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import msgspec

Day = Literal["mon", "tue", "wed", "thu", "fri", "sat", "sun"]
_DAYS: Final[tuple[Day, ...]] = get_args(Day)
_MOMENT: Final = re.compile(
    rf"(?:({'|'.join(_DAYS)}) )?([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?", re.IGNORECASE
)
_SECOND_NS: Final = 10**9


class Schedule(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A daily period, such as `08:00` to `17:00`, or a weekly one, such as `sun 17:05` to `fri 17:00`.

    A period whose end is not after its start ends on the next day or in the next week. So equal times mean a session
    that is always open, and is reset at that time.
    """

    start: str
    """Local time at which logons are accepted, as `HH:MM` or `HH:MM:SS`; with a day in front for a weekly period."""
    end: str
    """Local time at which the counterparty is logged out, and both numbers return to 1."""
    zone: str = "UTC"
    """Time zone, such as `America/New_York`. The period follows its daylight saving time."""
    days: tuple[Day, ...] = _DAYS
    """Days on which a daily period starts."""

    def check(self) -> None:
        """Check that the schedule has periods.

        Raises:
            ValueError: It has none; the message says why.
        """
        (first_day, _), (last_day, _) = _read(self.start), _read(self.end)
        if (first_day is None) != (last_day is None):
            raise ValueError("start and end must both have a day, or both have none")
        if not self.days or (first_day is not None and self.days != _DAYS):
            raise ValueError("days must list at least one day, and belongs only to a daily period")
        try:
            ZoneInfo(self.zone)
        except (ZoneInfoNotFoundError, ValueError, OSError):
            raise ValueError(
                f"the time zone {self.zone!r} is unknown; use a name such as Europe/London, or install tzdata"
            ) from None

    def is_open(self, time_ns: int) -> bool:
        """Return whether a time lies in a period."""
        return any(start_ns <= time_ns < end_ns for start_ns, end_ns in self._periods(time_ns))

    def end_after(self, time_ns: int) -> int:
        """Return the end of the period that contains a time, or else of the next one."""
        return next(end_ns for _, end_ns in self._periods(time_ns) if end_ns > time_ns)

    def _periods(self, around_ns: int) -> Iterator[tuple[int, int]]:
        zone, (first_day, start), (last_day, end) = ZoneInfo(self.zone), _read(self.start), _read(self.end)
        if first_day is None or last_day is None:
            days, length = [_DAYS.index(day) for day in self.days], int(end <= start)
        else:
            days, length = [first_day], (last_day - first_day) % 7 or 7 * (end <= start)
        today = datetime.fromtimestamp(around_ns // _SECOND_NS, UTC).date()
        for day in (today + timedelta(days=offset) for offset in range(-9, 10)):
            if day.weekday() in days:
                begins, ends = (
                    datetime.combine(day, start, zone),
                    datetime.combine(day + timedelta(length), end, zone),
                )
                yield int(begins.timestamp()) * _SECOND_NS, int(ends.timestamp()) * _SECOND_NS


def _read(text: str) -> tuple[int | None, time]:
    if (found := _MOMENT.fullmatch(text.strip())) is None:
        raise ValueError(
            f"{text!r} is no time; write it like '17:00', or like 'fri 17:00' for a weekly period"
        )
    day, *parts = found.groups()
    hour, minute, second = (int(part or 0) for part in parts)
    return (_DAYS.index(day.lower()) if day else None), time(hour, minute, second)
