"""Writes a line of JSON for each request that has ended.

Invariants:
1. A line has nothing that a client has written: no path, query string, header or body. The caller is that of a checked
   token.
2. No request waits for the log. A thread writes it, and lines that find no room are counted and dropped.
"""

import logging
import os
import threading
from collections import deque
from datetime import UTC, datetime
from typing import Final

import msgspec

_LOG = logging.getLogger(__name__)
_EVERY_S: Final = 0.1
_WAITING_MAX: Final = 50_000
"""More than a second of lines at full speed."""
_LINES_AT_ONCE: Final = 256
"""The encoder holds the interpreter for this many lines."""


class _Line(msgspec.Struct, gc=False):
    time: datetime
    gateway: str
    caller: str
    route: str
    status: int
    code: str
    duration_us: int
    position: int | None


class AccessLog:
    """The access log of one process, at a file descriptor."""

    def __init__(self, gateway: str, descriptor: int) -> None:
        self._gateway, self._descriptor = gateway, descriptor
        self._lines: deque[_Line] = deque()
        self._dropped = self._reported = 0
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._keep_writing, name="access log", daemon=True)
        self._thread.start()

    def note(
        self, caller: str, route: str, status: int, code: str, seconds: float, position: int | None
    ) -> None:
        """Add the line of a request."""
        if len(self._lines) >= _WAITING_MAX:
            self._dropped += 1
            return
        duration_us = int(seconds * 1e6)
        self._lines.append(
            _Line(datetime.now(UTC), self._gateway, caller, route, status, code, duration_us, position)
        )

    def close(self, timeout_s: float) -> None:
        """Write the last lines, unless nobody reads them in time."""
        self._closing.set()
        self._thread.join(timeout_s)

    def _keep_writing(self) -> None:
        encode, lines, is_last, has_failed = msgspec.json.Encoder().encode_lines, self._lines, False, False
        while not is_last:
            is_last = self._closing.wait(_EVERY_S)
            try:
                while count := min(len(lines), _LINES_AT_ONCE):
                    text = memoryview(encode([lines.popleft() for _ in range(count)]))
                    while text:
                        text = text[os.write(self._descriptor, text) :]
                    has_failed = False
            except OSError as error:
                lines.clear()
                if not has_failed:
                    _LOG.error("the access log cannot be written", extra={"facts": {"why": str(error)}})
                has_failed = True
            if dropped := self._dropped - self._reported:
                self._reported += dropped
                _LOG.warning("the access log was read too slowly", extra={"facts": {"dropped": dropped}})
