"""Converts between the log's times, in ns since the Unix epoch, and `datetime`, without rounding errors of floats."""

from datetime import UTC, datetime, timedelta

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)


def to_datetime(time_ns: int) -> datetime:
    """Return a time in UTC, rounded down to microseconds."""
    return _EPOCH + time_ns // 1000 * _MICROSECOND


def to_ns(time: datetime) -> int:
    """Convert a time that has a time zone."""
    return duration_ns(time - _EPOCH)


def duration_ns(duration: timedelta) -> int:
    """Convert a duration."""
    return duration // _MICROSECOND * 1000
