"""Protects a session whose numbers were reset on our side only.

Such a counterparty refuses our Logon, because its number is too low. Each attempt uses numbers, until ours have caught
up. It would then miss the reports below them, and answer our ResendRequest with all orders of its day. So the first
sign of this holds the session, and an order that may have run before the reset never runs.
"""

import re
from datetime import datetime
from typing import Final

from sequencer.fix._facts import SessionState
from sequencer.fix._message import FixMessage

REJECT: Final = "The numbers were reset after this message may have been received. It is not executed now."
_VAIN_LOGONS_MAX: Final = 8
"""For an engine that disconnects without a Logout."""
_NEXT_EXPECTED: Final = re.compile(rb"\x01789=(\d{1,19})\x01")


class ResetGuard:
    """Watches one connection.

    Attributes:
        has_counted: Whether a message of the counterparty has counted since the reset.
        old_below: Messages below this number may be from before the reset.
        reason: Why the session must be held; empty if nothing speaks for that.
    """

    def __init__(self, state: SessionState, tolerance_ns: int) -> None:
        self._state, self._tolerance_ns = state, tolerance_ns
        self.has_counted, self.old_below, self.reason = state.next_in > 1, 0, ""

    def on_opened(self) -> None:
        """The answer to a Logon is in the log."""
        self.old_below = self._state.first_logon if self._state.reset_ns else 0
        if not self.has_counted and self._state.logons >= _VAIN_LOGONS_MAX:
            self.reason = (
                f"it has logged on {self._state.logons} times, and has never filled the gap in its numbers"
            )

    def on_refusal(self, logon: bytes) -> None:
        """A Logon is refused."""
        found = _NEXT_EXPECTED.search(logon)
        if not self.has_counted and found and int(found[1]) > self._state.next_out:
            self.reason = f"its Logon expects our number {int(found[1])}"

    def on_logout(self, text: str) -> None:
        """The counterparty has sent a Logout with a text, before any of its messages has counted."""
        self.reason = f'it has answered our Logon with the Logout "{text}"'

    def is_old(self, message: FixMessage) -> bool:
        """Return whether a message below `old_below` may have run before the reset."""
        first = message.get("OrigSendingTime")
        if not isinstance(first, datetime):
            return True
        early_ns = self._state.reset_ns - first.timestamp() * 1e9
        if early_ns > self._tolerance_ns and not self._state.is_reconciled:
            self.reason = f"it resends a message of {first:%Y-%m-%dT%H:%M:%SZ}, from before the reset"
        return early_ns >= -self._tolerance_ns
