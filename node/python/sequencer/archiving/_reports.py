"""Tells the cluster how much of its log is archived, so that the nodes can trim it.

Invariant: every store contains the log up to each reported position.
"""

import logging
from typing import Any, Final

import msgspec

from sequencer import _native
from sequencer._bodies import archived_body, replaced_body
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
REPORT_BYTES: Final = 16 << 20
"""Amount of log between two reports. Each report is a frame of the log, which is copied, too."""
_RETRY_TURNS: Final = 50
_REPEAT_TURNS: Final = 30
"""Turns after which the last report is repeated. That adds no frame, and tells a new leader the archiver's release."""


class ArchiveReports:
    """Reports of one copy of the log.

    Args:
        client: Client with the role `operator` that is used for nothing else.
        report_bytes: Amount of log between two reports.
    """

    def __init__(self, client: _native.Client, *, report_bytes: int = REPORT_BYTES) -> None:
        self._client = client
        self._report_bytes = report_bytes
        self._due = Position(0)
        self._asked: tuple[int, Position | None] | None = None
        self._closing_for = ""
        self._closed_for = set[str]()
        """Replacements for which the cluster was closed. It may have been opened since, and replaced by another."""
        self._reported: Position | None = None
        self._idle_turns = 0
        self._pause = 0
        self._has_warned = False

    def turn(self, position: Position, wait_s: float, *, replaced_by: str | None = None) -> None:
        """Report a position if that is due, and process answers for at most `wait_s`.

        Args:
            position: All stores have the log up to here.
            wait_s: Longest time.
            replaced_by: Cluster that replaces this one, so that this one must refuse all messages.
        """
        if replaced_by is None:
            self._closed_for.clear()
        if self._pause > 0:
            self._pause -= 1
        elif self._asked is None and replaced_by is not None and replaced_by not in self._closed_for:
            self._closing_for = replaced_by
            self._asked = (self._client.command(FrameKind.RETENTION, replaced_body()), None)
        elif self._asked is None and position >= self._due:
            self._report(position)
        elif self._asked is None and self._reported is not None:
            self._idle_turns += 1
            if self._idle_turns >= _REPEAT_TURNS:
                self._report(self._reported)
        for event in self._client.poll(wait_s):
            match event:
                case ("answer", tag, answer) if self._asked is not None and tag == self._asked[0]:
                    self._note(msgspec.json.decode(answer, type=dict[str, Any]), self._asked[1])
                case ("answer_lost", tag) if self._asked is not None and tag == self._asked[0]:
                    self._asked = None
                case ("disconnected", _, _, "not_authorized" as kind, message):
                    self._warn(f"{message} ({kind})")
                case _:
                    pass

    def _report(self, position: Position) -> None:
        self._idle_turns = 0
        self._asked = (self._client.command(FrameKind.RETENTION, archived_body(position)), position)

    def _note(self, reply: dict[str, Any], position: Position | None) -> None:
        self._asked = None
        if "refusal" in reply:
            self._pause = _RETRY_TURNS
            if not reply.get("is_retryable"):
                self._warn(str(reply.get("message")))
        elif position is None:
            self._closed_for.add(self._closing_for)
            _LOG.error("another cluster replaces this one, which refuses all messages from now on")
        else:
            self._reported, self._due = position, Position(position + self._report_bytes)

    def _warn(self, why: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            facts = {"why": why, "next": "use credentials with the role operator"}
            _LOG.warning("the nodes keep the log, although it is copied", extra={"facts": facts})
