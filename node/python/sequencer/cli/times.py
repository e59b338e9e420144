"""Durations and times on the command line."""

import re
from datetime import UTC, date, datetime, time, timedelta

import typer

_UNITS_S = {"ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86_400.0}
_EPOCH = datetime.fromtimestamp(0, UTC)


def parse_within(text: str | float) -> float:
    """Read a duration such as `500ms`, `10s`, `5m`; plain numbers are seconds.

    Raises:
        typer.BadParameter: The text is not a duration.
    """
    found = re.fullmatch(r"(\d{1,12}(?:\.\d+)?)\s*(ms|s|m|h|d)?", str(text))
    if found is None:
        raise typer.BadParameter(f"{text!r} is not a duration. Write 500ms, 10s, 5m or 1h.")
    return float(found[1]) * _UNITS_S[found[2] or "s"]


def parse_since(text: str, now: datetime | None = None) -> int:
    """Return the ns since 1970 for a duration before now, the last such time of day, or a date with or without a time.

    Without a zone, a time is in UTC, as all commands print it.

    Raises:
        typer.BadParameter: The text is none of these.
    """
    now = now or datetime.now(UTC)
    try:
        if text.endswith(tuple(_UNITS_S)):
            moment = now - timedelta(seconds=parse_within(text))
        elif re.match(r"\d\d?:", text):
            clock = time.fromisoformat(text if text[2:3] == ":" else f"0{text}")
            zone = clock.tzinfo or UTC
            moment = datetime.combine(now.astimezone(zone).date(), clock, zone)
            moment -= timedelta(days=moment > now)
        else:
            # This refuses a bare number, which may have been meant as a position.
            date.fromisoformat(text[:10] if "-" in text else "")
            moment = datetime.fromisoformat(text)
        span = moment.replace(tzinfo=moment.tzinfo or UTC) - _EPOCH
    except ValueError, OverflowError:
        raise typer.BadParameter(
            f"--since {text!r} is no time. Write 15m, 10:15 or 2027-01-31T10:15+01:00."
        ) from None
    return max(0, span // timedelta(microseconds=1) * 1000)
