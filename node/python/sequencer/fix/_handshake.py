"""A connection up to its Logon. Nothing of it enters the log, and it gets no message, which would need a number."""

import asyncio
import ssl
from typing import TYPE_CHECKING, Final, cast

from sequencer._problems import Step
from sequencer.fix._admission import Caller, objection
from sequencer.fix._dictionary import session_dictionary
from sequencer.fix._reset_guard import logon_obstacle
from sequencer.fix._setup import Party
from sequencer.fix._terms import Identity

if TYPE_CHECKING:
    from sequencer.fix._acceptor import Acceptor

LOGON_WITHIN_NS: Final = 10 * 10**9
_PREDECESSOR_NS: Final = 10**9
"""A counterparty that reconnects at once may arrive before the end of its last connection."""
_FINALIZE: Final = Step("Run {command}", "finalize")
NOT_FINALIZED: Final = f"FIX sessions need cluster version 4, which records restores. {_FINALIZE.render()}"
_TLS_RECORD: Final = b"\x16\x03"


class Handshake(asyncio.Protocol):
    """See the module's description.

    Attributes:
        received: All bytes so far.
    """

    transport: asyncio.Transport

    def __init__(self, acceptor: Acceptor) -> None:
        self._acceptor = acceptor
        self._began_ns = acceptor.clocks()[1]
        self._securing: asyncio.Task[None] | None = None
        self._claims: tuple[Identity, Caller] | None = None
        self._name = self.address = ""
        self.received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.address = (transport.get_extra_info("peername") or ("0.0.0.0",))[0]  # noqa: S104  # it is gone already
        self._acceptor.on_connected(self)
        if (context := self._acceptor.setup.tls) is not None:
            self.transport.pause_reading()
            self._securing = self._acceptor.link.spawn(self._secure(context))

    async def _secure(self, context: ssl.SSLContext) -> None:
        try:
            if self.transport.is_closing():
                return
            secured = await asyncio.get_running_loop().start_tls(
                self.transport, self, context, server_side=True
            )
        except OSError as error:
            self.refuse(f"its TLS handshake has failed ({error})" if isinstance(error, ssl.SSLError) else "")
        else:
            self.transport, self._securing = secured or self.transport, None
            self.look()

    def data_received(self, data: bytes) -> None:
        self.received += data
        self.look()

    def connection_lost(self, exc: Exception | None) -> None:
        self._acceptor.handshakes.pop(self, None)

    def refuse(self, why: str) -> None:
        """Close the connection. An empty reason is not logged."""
        self._acceptor.handshakes.pop(self, None)
        if why:
            self._acceptor.on_refused(self._name, self.address, why)
        self.transport.abort()

    def look(self) -> None:
        """Admit or refuse the connection, if that can be decided now."""
        acceptor = self._acceptor
        if self not in acceptor.handshakes:
            return
        if self._claims is None and self._securing is None and self.received:
            try:
                self._read_logon()
            except ValueError as error:
                is_tls = self.received.startswith(_TLS_RECORD)
                self.refuse("it uses TLS, which this port does not" if is_tls else str(error))
                return
        waited_ns = acceptor.clocks()[1] - self._began_ns
        if self._claims is None:
            if waited_ns > LOGON_WITHIN_NS:
                self.refuse("it has sent no Logon in time" if self.received else "")
            return
        identity, caller = self._claims
        if (party := acceptor.setup.find(identity)) is None:
            version, sender, target, *subs = (f"{part[:64]!r}" for part in (*identity.ids, *identity.sub_ids))
            self.refuse(
                f"no counterparty has the version {version}, SenderCompID {sender} and TargetCompID {target}, "
                f"with SenderSubID {subs[0]} and TargetSubID {subs[1]}"
            )
            return
        self._name = party.counterparty.name
        why, other = objection(party, caller), acceptor.connections.get(self._name)
        if not why and other is not None and other.is_parting:
            other.close("The counterparty logs on again.")
        if why := why or self._lasting_obstacle(party, waited_ns):
            self.refuse(why)
        elif not (why := self._passing_obstacle(party)):
            acceptor.admit(self, party)
        elif waited_ns > LOGON_WITHIN_NS:
            self.refuse(why)

    def _read_logon(self) -> None:
        if (found := session_dictionary().read_logon(self.received)) is not None:
            (version, sender, target, sub_id, our_sub_id, username), password = found
            caller = Caller(self.address, self.transport.get_extra_info("peercert"), username, password)
            self._claims = Identity((version, sender, target), (sub_id, our_sub_id)), caller
            self.transport.pause_reading()
            self._acceptor.handshakes[self] = True

    def _lasting_obstacle(self, party: Party, waited_ns: int) -> str:
        acceptor, name = self._acceptor, self._name
        session = acceptor.state.sessions.get(name)
        is_unknown = session is None or session.terms.identity != party.terms.identity
        if is_unknown and (why := acceptor.duties.ignored.get(name)):
            return why
        if session is None:
            return "" if acceptor.link.sees_restores else NOT_FINALIZED
        if name in acceptor.state.doubts:
            return f"this gateway cannot serve the session: {acceptor.state.doubts[name]}"
        if why := logon_obstacle(session, self.received):
            return why
        # The log keeps the schedule of a newer file.
        schedule = session.terms.schedule if party.written_ns < session.written_ns else party.config.schedule
        if schedule is not None and not schedule.is_open(acceptor.clocks()[0]):
            return f"its hours are {schedule.start} to {schedule.end} in {schedule.zone}"
        if (other := acceptor.connections.get(name)) is not None and waited_ns > _PREDECESSOR_NS:
            return f"the session has a connection from {other.address}"
        return ""

    def _passing_obstacle(self, party: Party) -> str:
        acceptor, name = self._acceptor, self._name
        session = acceptor.state.sessions.get(name)
        is_taken = name in acceptor.connections or name in acceptor.inherited
        if acceptor.is_leaving or is_taken or not acceptor.publisher.is_idle(name):
            return "the gateway cannot write to the log"
        if session is None or not acceptor.duties.has_terms(party, session):
            return "the log does not have the terms of this gateway's configuration. Save that file again"
        if 0 < session.ends_ns <= acceptor.clocks()[0]:
            return "the numbers of the last period are not reset yet"
        return ""
