"""Formats the times and durations of an analysis."""

from datetime import UTC, datetime

from sequencer._text._units import duration_text


def time_text(time_ns: float, pattern: str = "%Y-%m-%d %H:%M:%S") -> str:
    """Format a time of the log in UTC."""
    return datetime.fromtimestamp(time_ns // 10**9, UTC).strftime(pattern)


def period_text(from_ns: int, until_ns: int) -> str:
    """Format two times, the second without the date if that is the same."""
    (day, begin), (last_day, end) = time_text(from_ns).split(), time_text(until_ns).split()
    return f"from {day} {begin} to {'' if day == last_day else f'{last_day} '}{end} UTC"


def ns_text(duration_ns: float) -> str:
    """Format a duration in nanoseconds, the unit of the log."""
    return duration_text(duration_ns / 1e9)


def count_text(count: int, noun: str) -> str:
    """Format a number with a noun that has a regular plural."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
