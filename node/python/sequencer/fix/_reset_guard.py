"""Protects a session whose numbers were reset on our side only.

Such a counterparty refuses our Logon, because its number is too low. Each attempt uses numbers, until ours have caught
up. It would then miss the reports below them, and answer our ResendRequest with all orders of its day. So the first
sign of this holds the session, and an order that may have run before the reset never runs.
"""

import re
from datetime import UTC, datetime
from typing import Final

from sequencer._problems import Step
from sequencer._records._fix_entries import SESSION_CODES, Entry
from sequencer.fix._facts import SessionState
from sequencer.fix._message import FixMessage

REJECT: Final = "The numbers were reset after this message may have been received. It is not executed now."
_VAIN_LOGONS_MAX: Final = 8
"""For an engine that disconnects without a Logout."""
_ASKS_WITHIN_NS: Final = 5 * 10**9
_NUMBER: Final = re.compile(rb"\x0134=(\d{1,19})\x01")
_SENDING_TIME: Final = re.compile(rb"\x0152=(\d{8}-\d\d:\d\d:\d\d)")
_NEXT_EXPECTED: Final = re.compile(rb"\x01789=(\d{1,19})\x01")


def shows_reset(session: SessionState, logon_number: int) -> bool:
    """Return whether the number of a Logon proves that the counterparty has reset too, so that it needs no release."""
    return session.next_in == 1 and 0 < logon_number < max(2, session.old_next_in)


def logon_obstacle(session: SessionState, logon: bytes) -> str:
    """Return why a Logon is not admitted, because of a hold or a reset; empty if it is."""
    number, sent = _NUMBER.search(logon), _SENDING_TIME.search(logon)
    is_reset = shows_reset(session, int(number[1]) if number else 0)
    # Behind a restore, the counterparty may have traded under its new numbers in the lost history.
    # fault: late-reset-needs-a-person
    if session.is_held and (session.is_held_by_restore or not (session.held_for and is_reset)):
        step = Step("When the books of both sides agree, run {command}", "fix release", (session.name,))
        return f"the session is held. {step.render()}"
    # It has waited for a gateway, or its sender's clock is behind. The sender may reset its numbers at any moment.
    if session.reset_ns and session.next_in == 1 and sent and not (is_reset or session.is_reconciled):
        reset = datetime.fromtimestamp(session.reset_ns // 10**9, UTC)
        if sent[1].decode() < f"{reset:%Y%m%d-%H:%M:%S}":
            return "its Logon has a time and a number from before the reset"
    return ""


class ResetGuard:
    """Watches one connection.

    Attributes:
        has_counted: Whether a message of the counterparty has counted since the reset.
        old_below: Messages below this number may be from before the reset.
        awaits_request: Whether the log does not show the reset, so that the first request for a resend matters.
        reason: Why the session must be held; empty if nothing speaks for that.
    """

    def __init__(self, state: SessionState, tolerance_ns: int) -> None:
        self._state, self._tolerance_ns = state, tolerance_ns
        self.has_counted, self.reason = state.next_in > 1, ""
        self.old_below = self._busy_ns = 0
        self.awaits_request = self._has_asked = False
        self._owed = 0
        """Number of the first unsent message, if the counterparty may take it for one of the day before; else 0."""

    @property
    def delays_resend(self) -> bool:
        """Whether the counterparty has asked for all unsent messages, and the log does not show that yet.

        Once it has the first of them, it never asks again, and the next connection would take that for a missed reset.
        """
        return self._has_asked and self._state.next_in == 1 and not self._state.has_asked_for_unsent

    # fault: report-leaves-before-a-number-counts
    def keeps_back(self, entry: Entry) -> bool:
        """Return whether a new message must wait until the log shows that the counterparty has reset.

        Otherwise its next connection would not ask for this report, just like one that has not reset.
        """
        return self._is_unshown() and entry[3] not in SESSION_CODES and not self.reason

    def _is_unshown(self) -> bool:
        state = self._state
        # fault: request-for-unsent-reports-is-forgotten
        return (
            state.next_in == 1
            and bool(state.reset_ns)
            and not (state.is_reconciled or state.restored_ns or state.has_asked_for_unsent)
        )

    # fault: skipped-reports-are-not-noticed
    def on_logon(self, number: int) -> None:
        """The first Logon of the connection is accepted."""
        state = self._state
        self.awaits_request = self._is_unshown() and not self.has_counted
        if self.awaits_request and state.unsent.entries and not shows_reset(state, number):
            self._owed = state.unsent.entries[0][0]

    # fault: second-reset-leaves-the-doubt
    def on_reset(self) -> None:
        """The counterparty resets both sides, which gives the unsent messages new numbers behind its Logon."""
        self._owed, self.awaits_request, self._has_asked = 0, False, False

    def on_resend(self, first: int) -> None:
        """The counterparty lacks the messages from this number on, and no others."""
        if first > self._owed > 0:
            self.reason = f"it does not ask for our message {self._owed}, which was never sent"
        elif self.awaits_request:
            self._has_asked = not self._state.unsent.last_below(first)
        self._owed, self.awaits_request = 0, False

    def tick(self, now_ns: int, *, is_busy: bool) -> None:
        """Count the time in which the counterparty could ask for a resend. After that, it seems to lack nothing."""
        if is_busy or not self.has_counted:
            self._busy_ns = now_ns
        elif now_ns >= self._busy_ns + _ASKS_WITHIN_NS:
            self.on_resend(self._state.next_out)

    def on_opened(self, now_ns: int) -> None:
        """The answer to a Logon is in the log."""
        self._busy_ns = now_ns
        self.old_below = self._state.first_logon if self._state.reset_ns else 0
        if not self.has_counted and self._state.logons >= _VAIN_LOGONS_MAX:
            self.reason = (
                f"it has logged on {self._state.logons} times, and has never filled the gap in its numbers"
            )

    def on_refusal(self, logon: bytes) -> None:
        """A Logon is refused."""
        found = _NEXT_EXPECTED.search(logon)
        if self._state.reset_ns and not self.has_counted and found and int(found[1]) > self._state.next_out:
            self.reason = f"its Logon expects our number {int(found[1])}"

    def on_logout(self, text: str) -> None:
        """The counterparty has sent a Logout with a text, before any of its messages has counted."""
        self.reason = f'it has answered our Logon with the Logout "{text}"'

    # fault: orders-of-the-day-before-run-again
    def is_old(self, message: FixMessage) -> bool:
        """Return whether a message below `old_below` may have run before the reset."""
        first = message.get("OrigSendingTime")
        if not (message.get("PossDupFlag") and isinstance(first, datetime)):
            # Without the flag, it is sent for the first time.
            return bool(message.get("PossDupFlag"))
        early_ns = self._state.reset_ns - first.timestamp() * 1e9
        if early_ns > self._tolerance_ns and not self._state.is_reconciled:
            self.reason = f"it resends a message of {first:%Y-%m-%dT%H:%M:%SZ}, from before the reset"
        return early_ns >= -self._tolerance_ns
