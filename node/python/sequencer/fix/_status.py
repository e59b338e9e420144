"""What the active gateway reports about its sessions."""

from typing import TYPE_CHECKING, Final, Literal

import msgspec

from sequencer._problems import Problem, Step
from sequencer.errors import RefusedError
from sequencer.fix._facts import SessionState

if TYPE_CHECKING:
    from sequencer.fix._acceptor import Acceptor


TEXT_MAX: Final = 1000
"""Characters of a reason, which may quote an exception or a counterparty."""


def refusal(kind: str, why: Problem | str) -> RefusedError:
    """Return the error for a request that is not carried out. `kind` names the reason for programs."""
    if isinstance(why, Problem):
        return why.attach(refusal(kind, why.render()))
    return RefusedError(why, body={"kind": kind, "message": why, "is_retryable": False, "facts": {}})


class SessionStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One session, as the active gateway knows it. Times are nanoseconds since the Unix epoch, and 0 for none."""

    name: str
    """Name of the counterparty."""
    comp_id: str
    """SenderCompID of its messages."""
    version: str
    """BeginString."""
    account: str
    """Key by which outputs find it."""
    mapping: int
    """Version of the mapping that the session uses."""
    is_configured: bool
    """Whether the gateway's file has this name. If not, it cannot log on, but its reports still get numbers."""
    is_open: bool
    """Whether its schedule allows a logon now; always without a schedule."""
    is_logged_on: bool
    """Whether it is connected, and its Logon was accepted."""
    address: str
    """Address from which it is connected; empty if it is not."""
    next_in: int
    """MsgSeqNum that its next message must have."""
    next_out: int
    """MsgSeqNum of the gateway's next message. It is not kept up to date while the session is in doubt."""
    unsent: int
    """Outgoing numbers that wait for its connection; 0 without one."""
    held_by: Literal["", "restore", "gateway", "administrator"]
    """Why its logons are refused until a release; empty if they are not."""
    held_for: str = ""
    """What shows that the counterparty has not reset its numbers, if the gateway holds it for that."""
    undelivered: int = 0
    """Reports that the counterparty has not confirmed. A reset gives them new numbers."""
    is_cancel_due: bool = False
    """Whether it has no connection, and its cancel on disconnect is still to come."""
    discarded: int = 0
    """At most this many old reports were never sent, because releases up to 0.4.0 had no room for them."""
    doubt: str
    """Why this gateway cannot compute its messages; empty if it can."""
    unavailable: str
    """Why this gateway cannot resend some messages of the day; empty if it can, or still rebuilds them."""
    resends_from: int
    """Lowest number that this gateway can resend now."""
    day: int
    """Position in the log at which its numbers were last reset."""
    ends_ns: int
    """End of the current or next period of its schedule."""
    last_event: str
    """Why this gateway has last refused or lost a connection of it; empty if it has not since its start."""
    last_event_ns: int
    """Time of that event."""

    def check_absent(self) -> None:
        """Check that the counterparty is not connected, as a reset, a removal and a release need.

        Raises:
            RefusedError: It is connected.
        """
        if self.address:
            text = f"The FIX session {self.name} is connected from {self.address}."
            step = (
                Step("It is being logged out; repeat the command.")
                if self.held_by or not self.is_configured
                else Step("Run {command} first, which logs it out.", "fix hold", (self.name,))
            )
            raise refusal("connected", Problem("session_connected", text, {"session": self.name}, (step,)))


class GatewayStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The active gateway of a group, and its sessions."""

    group: str = ""
    """Name of the group."""
    gateway: str = ""
    """Name of the gateway that has replied."""
    config_trouble: str
    """Why its changed configuration is not in use; empty if it is."""
    last_stranger: str
    """Why it has last refused a connection that belongs to no counterparty; empty if it has not."""
    last_stranger_ns: int
    """Time of that refusal, in nanoseconds since the Unix epoch."""
    ignored: dict[str, str]
    """Why the terms of its file are not in force, by name; at most 100."""
    sessions: tuple[SessionStatus, ...]
    """The sessions, in the order of their names."""


def is_open(session: SessionState, wall_ns: int) -> bool:
    """Return whether the schedule of a session allows a logon."""
    return (schedule := session.terms.schedule) is None or schedule.is_open(wall_ns)


def status_of(acceptor: Acceptor, session: SessionState) -> SessionStatus:
    """Describe a session."""
    name, terms = session.name, session.terms
    connection, files = acceptor.connections.get(name), acceptor.store.days[name]
    event_ns, event = acceptor.last_events.get(name, (0, ""))
    ends_ns = session.ends_ns
    if terms.schedule is not None and terms.dialect.reset_at:
        ends_ns = terms.schedule.end_after(acceptor.clocks()[0])
    holder: Literal["restore", "gateway", "administrator"] = (
        "restore" if session.is_held_by_restore else "gateway" if session.held_for else "administrator"
    )
    return SessionStatus(
        name=name,
        comp_id=terms.counterparty.comp_id,
        version=terms.counterparty.version,
        account=terms.counterparty.account,
        mapping=terms.mapping,
        is_configured=name in acceptor.setup.parties,
        is_open=is_open(session, acceptor.clocks()[0]),
        is_logged_on=connection is not None and session.is_logged_on,
        address="" if connection is None else connection.address,
        next_in=session.next_in,
        next_out=session.next_out,
        unsent=0 if connection is None else connection.unsent,
        held_by=holder if session.is_held else "",
        held_for=session.held_for,
        undelivered=session.unsent.count_from(acceptor.delivered_below[name]),
        is_cancel_due=connection is None and acceptor.duties.pending_grace_s(session) is not None,
        discarded=session.discarded,
        doubt=acceptor.state.doubts.get(name, "")[:TEXT_MAX],
        unavailable=files.trouble,
        resends_from=files.trusted.number,
        day=session.day,
        ends_ns=ends_ns,
        last_event=event[:TEXT_MAX],
        last_event_ns=event_ns,
    )
