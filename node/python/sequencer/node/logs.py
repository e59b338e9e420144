"""Formats log records as lines of `key=value`, one line for each record, for people and log collectors.

On a terminal, a traceback follows on lines of its own. `SEQUENCER_LOG_FORMAT=json` writes one object for each record.

`extra={"facts": {...}}` adds details by name to a record. Status, metrics and records use the same names.
"""

import json
import logging
import os
import re
import sys
import time
import traceback
from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Final, TextIO

from sequencer._text._printable import printable, printable_lines

_PAIR: Final = re.compile(r'([\w.-]+)=("(?:[^"\\]|\\.)*"|\S*)(?: |$)')


class LogLevel(StrEnum):
    """How much is logged."""

    DEBUG = "debug"
    """Details for developers."""
    INFO = "info"
    """Normal changes, such as a new leader."""
    WARNING = "warning"
    """Conditions that an operator should check."""
    ERROR = "error"
    """Failures."""


class LineFormatter(logging.Formatter):
    """Formats a record as one line: time (UTC), level, process, logger, message, details.

    Args:
        who: Names and values that identify the process; for a node `{"node": 2}`.
    """

    def __init__(self, who: Mapping[str, object], *, is_terminal: bool = False) -> None:
        super().__init__()
        self._is_terminal = is_terminal
        self._who = dict(who)

    def format(self, record: logging.LogRecord) -> str:
        """Format one record. Line breaks in values are escaped."""
        line = " ".join(f"{name}={_render(value)}" for name, value in self.pairs(record).items())
        if not record.exc_info:
            return line
        trace = self.formatException(record.exc_info)
        if self._is_terminal:
            return printable_lines(f"{line}\n{trace}")
        return f"{line} exception={_render(trace)}"

    def pairs(self, record: logging.LogRecord) -> dict[str, object]:
        """Return the fields of a record, without its exception."""
        seconds = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        pairs: dict[str, object] = {
            "time": f"{seconds}.{int(record.msecs):03d}Z",
            "level": record.levelname.lower(),
            **self._who,
            "from": record.name,
            "message": record.getMessage(),
        }
        facts = getattr(record, "facts", None)
        if isinstance(facts, Mapping):
            pairs |= {str(name): value for name, value in facts.items()}
        return pairs


def read_fields(line: str) -> dict[str, Any]:
    """Parse a log record, as `key=value` or JSON. Return an empty dict if the line is no record."""
    if line.startswith("{"):
        try:
            return dict(json.loads(line))
        except ValueError:
            return {}
    fields, end = {}, 0
    while found := _PAIR.match(line, end):
        fields[found[1]], end = _unquoted(found[2]), found.end()
    return fields if end == len(line) and "message" in fields else {}


def _unquoted(value: str) -> str:
    try:
        return str(json.loads(value)) if value.startswith('"') else value
    except ValueError:
        return value


def has_event(line: str, event: str) -> bool:
    """Return whether a log record reports an event. The field `event` must be its last one."""
    return line.endswith((f" event={event}", f', "event": "{event}"}}'))


class JsonFormatter(LineFormatter):
    """Formats a record as one JSON object. An exception has `type`, `message`, `frames` and `cause`."""

    def format(self, record: logging.LogRecord) -> str:
        """Format one record."""
        pairs = self.pairs(record)
        if record.exc_info and record.exc_info[1] is not None:
            pairs["exception"] = _structured(record.exc_info[1], causes=8)
        return json.dumps(pairs, default=str)


def _structured(error: BaseException, causes: int) -> dict[str, object]:
    cause = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
    return {
        "type": type(error).__qualname__,
        "message": str(error),
        "frames": [
            {"file": frame.filename, "line": frame.lineno, "function": frame.name, "code": frame.line}
            for frame in traceback.extract_tb(error.__traceback__)
        ],
        "cause": _structured(cause, causes - 1) if cause is not None and causes else None,
    }


def start_logging(
    who: Mapping[str, object], *, level: LogLevel = LogLevel.INFO, stream: TextIO = sys.stderr
) -> None:
    """Write all log records of this process to `stream`. Replaces earlier handlers.

    Args:
        who: See `LineFormatter`.
    """
    handler = logging.StreamHandler(stream)
    handler.setFormatter(_formatter(who, stream))
    root = logging.getLogger()
    root.handlers[:] = [handler]
    # Uvicorn logs its own start and stop, which this process already does with more detail.
    logging.getLogger("uvicorn").setLevel(logging.WARNING)
    set_level(level)


def _formatter(who: Mapping[str, object], stream: TextIO) -> LineFormatter:
    is_json = os.environ.get("SEQUENCER_LOG_FORMAT") == "json"
    return JsonFormatter(who) if is_json else LineFormatter(who, is_terminal=stream.isatty())


def format_error(message: str, facts: Mapping[str, object]) -> str:
    """Return the line of an error, also if logging has not started yet, or the user's code has changed it."""
    record = logging.makeLogRecord({"name": __name__, "levelname": "ERROR", "msg": message, "facts": facts})
    used = (one.formatter for one in logging.getLogger().handlers)
    return next((one for one in used if isinstance(one, LineFormatter)), _formatter({}, sys.stderr)).format(
        record
    )


def set_level(level: LogLevel) -> None:
    """Set the lowest level that the process logs."""
    logging.getLogger().setLevel(level.value.upper())


def current_level() -> LogLevel:
    """Return the current level."""
    return LogLevel(logging.getLevelName(logging.getLogger().level).lower())


def _render(value: object) -> str:
    """Quote a value that is not a single word."""
    text = str(value)
    is_word = text != "" and all(c.isprintable() and c not in ' "=' for c in text)
    return text if is_word else printable(json.dumps(text, ensure_ascii=False))
