"""Decides which record a change of an administrator needs for one session.

Invariant: each decision follows from the state, and says "nothing" once the change has happened. So a request may
arrive twice, or at the next gateway.
"""

from typing import Final, assert_never

from sequencer._problems import Problem, Step
from sequencer.fix._records import Hold, NewDay, Removed
from sequencer.fix._requests import Change, HoldSessions, ReleaseSessions, RemoveSession, ResetSession
from sequencer.fix._status import SessionStatus, refusal

NUMBER_MAX: Final = 2_000_000_000
"""Many engines keep a number in 31 bits, and an outgoing number cannot be lowered again."""


def plan(change: Change, session: SessionStatus) -> Hold | NewDay | Removed | None:
    """Return the record that a session still needs; None if it needs none.

    Raises:
        RefusedError: The change is not safe.
    """
    name = session.name
    match change:
        case HoldSessions():
            return Hold(name, is_held=True) if session.held_by in ("", "gateway") else None
        case ReleaseSessions():
            return _release(change, session)
        case ResetSession():
            if session.day != change.day:
                return None
            session.check_absent()
            if session.next_in != change.next_in:
                text = f"The FIX session {name} has received messages meanwhile."
                step = Step("Run {command}, and look at its numbers again.", "fix hold", (name,))
                raise refusal("has_traded", Problem("session_has_traded", text, {"session": name}, (step,)))
            return NewDay(name, session.ends_ns)
        case RemoveSession():
            if session.is_configured:
                text = f"The configuration of the active gateway has the FIX session {name}."
                steps = (
                    Step("Delete it from the files of all gateways first."),
                    Step("{command} shows if a file could not be read again.", "fix sessions"),
                )
                raise refusal("configured", Problem("session_configured", text, {"session": name}, steps))
            session.check_absent()
            if session.is_cancel_due:
                text = f"The orders of the FIX session {name} are not cancelled yet."
                step = Step("Repeat the command after its `cancel_on_disconnect_s`.")
                raise refusal("cancel_due", Problem("session_cancel_due", text, {"session": name}, (step,)))
            return Removed(name)
        case _:
            assert_never(change)


def _release(change: ReleaseSessions, session: SessionStatus) -> Hold | None:
    name = session.name
    next_in, next_out = change.next_in or session.next_in, change.next_out or session.next_out
    if not session.held_by:
        if (next_in, next_out) == (session.next_in, session.next_out):
            return None
        numbers = f"{session.next_in} in and {session.next_out} out"
        text = f"The FIX session {name} is not held, so its next numbers stay {numbers}."
        step = Step("If it was not just released, run {command} first.", "fix hold", (name,))
        raise refusal("not_held", Problem("session_not_held", text, {"session": name}, (step,)))
    session.check_absent()
    if not (0 <= change.next_in <= NUMBER_MAX and 0 <= change.next_out <= NUMBER_MAX):
        raise refusal("invalid", f"A number must be 1 to {NUMBER_MAX}.")
    if change.next_out and session.doubt:
        raise refusal(
            "in_doubt",
            f"The active gateway does not know the outgoing number of {name}, because {session.doubt}.",
        )
    if next_out < session.next_out:
        raise refusal(
            "lowers_outgoing",
            f"The next outgoing number of {name} is {session.next_out}, and can only rise, because no number may stand "
            "for two messages. Omit --next-out: the counterparty gets the numbers in between by a resend.",
        )
    if next_in < session.next_in and not change.may_lower:
        raise refusal(
            "lowers_incoming",
            f"The next incoming number of {name} is {session.next_in}. With {next_in}, the gateway accepts "
            f"the messages {next_in} to {session.next_in - 1} again, and orders among them run twice.",
        )
    return Hold(name, is_held=False, next_in=change.next_in, next_out=change.next_out)
