"""Points of a stored log, and their times, as people write and read them."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple, Self

from sequencer.errors import ConfigError
from sequencer.types import Position

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


class LogPoint(NamedTuple):
    """Point of a stored log; its end without limits."""

    position: Position | None = None
    """First position behind the point."""
    time_ns: int | None = None
    """Time of the newest frame before the point."""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Return the point that a text names: `latest`, a position, or a time with its time zone, as in ISO 8601.

        Raises:
            ConfigError: The text names no point.
        """
        if text == "latest":
            return cls()
        if re.fullmatch(r"[0-9]{1,20}", text):
            return cls(position=Position(int(text)))
        try:
            time = datetime.fromisoformat(text)
        except ValueError:
            raise ConfigError(
                f"{text!r} is no point of a log. Write `latest`, a position, or a time such as 2026-05-31T14:30:00Z.",
                path="point",
            ) from None
        if time.tzinfo is None:
            raise ConfigError(f"{text!r} has no time zone. For UTC, write {time.isoformat()}Z.", path="point")
        # The SDK loads slowly, and most restores name no time.
        from sequencer.state_machine.log_time import to_ns

        # `datetime` drops the digits behind the microseconds.
        finer = re.search(r"[.,][0-9]{6}([0-9]{1,3})", text)
        return cls(time_ns=to_ns(time) + int(finer[1].ljust(3, "0") if finer else 0))


def time_of(time_ns: int) -> datetime:
    """Return the time of a frame, rounded up, so that a restore to that time includes the frame."""
    return _EPOCH + timedelta(microseconds=-(-time_ns // 1000))


def write_time(time: datetime) -> str:
    """Return a time as `LogPoint.parse` reads it."""
    return time.isoformat(timespec="microseconds")
