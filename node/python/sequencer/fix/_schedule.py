"""The hours of a session."""

import re
from datetime import date, datetime, time, timedelta
from functools import lru_cache
from typing import Final, Literal, get_args
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import msgspec

Day = Literal["mon", "tue", "wed", "thu", "fri", "sat", "sun"]
_DAYS: Final[tuple[Day, ...]] = get_args(Day)
_MOMENT: Final = re.compile(
    rf"(?:({'|'.join(_DAYS)}) )?([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?", re.IGNORECASE
)
_SECOND_NS: Final = 10**9
_DAY_NS: Final = 86_400 * _SECOND_NS


class Schedule(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A daily period, such as `08:00` to `17:00`, or a weekly one, such as `sun 17:05` to `fri 17:00`.

    A period whose end is not after its start ends on the next day or in the next week. So equal times mean a session
    that is always open, and is reset at that time. A time that daylight saving time skips comes an hour later on that
    day, and of one that it repeats, the first counts.
    """

    start: str
    """Local time at which logons are accepted, as `HH:MM` or `HH:MM:SS`; with a day in front for a weekly period."""
    end: str
    """Local time at which the counterparty is logged out. Without `reset_at`, both numbers then return to 1."""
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
        except ZoneInfoNotFoundError, ValueError, OSError:
            raise ValueError(
                f"the time zone {self.zone!r} is unknown; use a name such as Europe/London, or install tzdata"
            ) from None

    def is_open(self, time_ns: int) -> bool:
        """Return whether a time lies in a period."""
        return any(start_ns <= time_ns < end_ns for start_ns, end_ns in _periods(self, time_ns // _DAY_NS))

    def end_after(self, time_ns: int) -> int:
        """Return the end of the period that contains a time, or else of the next one."""
        return next(end_ns for _, end_ns in _periods(self, time_ns // _DAY_NS) if end_ns > time_ns)


@lru_cache(maxsize=2048)
def _periods(schedule: Schedule, day_number: int) -> tuple[tuple[int, int], ...]:
    """Return start and end of the periods around a day since the Unix epoch, in nanoseconds."""
    (first_day, start), (last_day, end) = _read(schedule.start), _read(schedule.end)
    if first_day is None or last_day is None:
        days, length = [_DAYS.index(day) for day in schedule.days], int(end <= start)
    else:
        days, length = [first_day], (last_day - first_day) % 7 or 7 * (end <= start)

    def at(day: date, moment: time) -> int:
        return int(datetime.combine(day, moment, ZoneInfo(schedule.zone)).timestamp()) * _SECOND_NS

    around = (date(1970, 1, 1) + timedelta(day_number + offset) for offset in range(-9, 10))
    return tuple(
        (at(day, start), at(day + timedelta(length), end)) for day in around if day.weekday() in days
    )


def _read(text: str) -> tuple[int | None, time]:
    if (found := _MOMENT.fullmatch(text.strip())) is None:
        raise ValueError(
            f"{text!r} is no time; write it like '17:00', midnight as '00:00', and a weekly one like 'fri 17:00'"
        )
    day, *parts = found.groups()
    hour, minute, second = (int(part or 0) for part in parts)
    return (_DAYS.index(day.lower()) if day else None), time(hour, minute, second)
