"""Reads lines of pod logs, and formats them for people.

The project's processes write `key=value` pairs. Other images, such as those of gateways, may write JSON objects. Every
other line, such as a part of a traceback, is shown unchanged.
"""

import json
from datetime import UTC, datetime
from typing import Any, NamedTuple

from sequencer.node.logs import LogLevel, read_fields

_TIMES = ("time", "timestamp", "ts")
_LEVELS = ("level", "severity")
_MESSAGES = ("message", "msg")
_PROCESS = {"node", "service", "replica", "version", "group", "name", "cluster", "from"}
"""Details that identify the process; the name of the pod does that already."""
_LEVEL_NAMES = {
    "debug": LogLevel.DEBUG,
    "info": LogLevel.INFO,
    "warn": LogLevel.WARNING,
    "warning": LogLevel.WARNING,
    "error": LogLevel.ERROR,
    "critical": LogLevel.ERROR,
    "fatal": LogLevel.ERROR,
}
_ORDER = tuple(LogLevel)


class LogLine(NamedTuple):
    """One line; lines are ordered by time."""

    time: datetime
    pod: str
    level: LogLevel | None
    """None if the line does not name its level."""
    text: str

    def has_level(self, least: LogLevel) -> bool:
        """Return whether the line has at least this level. Lines without a level may belong to an error, so they do."""
        return self.level is None or _ORDER.index(self.level) >= _ORDER.index(least)

    def format(self, width: int) -> str:
        """Return the line with the pod in front, padded to `width` characters."""
        time = self.time.astimezone(UTC).isoformat(sep=" ", timespec="milliseconds").removesuffix("+00:00")
        level = "" if self.level is None else self.level.value
        return f"{self.pod:<{width}}  {time}  {level:<7}  {self.text}"


def read_line(pod: str, line: str) -> LogLine | None:
    """Read a line of `kubectl logs --timestamps`; None if it has no timestamp."""
    stamp, _, said = line.rstrip("\r\n").partition(" ")
    try:
        time = datetime.fromisoformat(stamp)
    except ValueError:
        return None
    if time.tzinfo is None:
        return None
    found = read_fields(said)
    if found.keys().isdisjoint(_MESSAGES):
        return LogLine(time, pod, None, said)
    level = _LEVEL_NAMES.get(str(_take(found, _LEVELS) or "").lower())
    _take(found, _TIMES)
    message = str(_take(found, _MESSAGES) or "")
    exception = found.pop("exception", None)
    details = " ".join(f"{name}={_text(value)}" for name, value in found.items() if name not in _PROCESS)
    text = " ".join(part for part in (message, details) if part)
    return LogLine(time, pod, level, text if exception is None else f"{text}\n{exception}")


def _take(found: dict[str, Any], names: tuple[str, ...]) -> object:
    """Remove the fields with these names, and return the first one that exists."""
    values = [found.pop(name) for name in names if name in found]
    return values[0] if values else None


def _text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
