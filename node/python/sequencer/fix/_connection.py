"""The connection of an admitted counterparty: moves its messages to the log, and stored messages to its socket.

Neither way has a queue. The socket is not read while the log has no room. While the socket has no room, the session's
cursor stays behind, and the files hold the rest.
"""

import asyncio
import contextlib
import logging
import secrets
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from sequencer._native import FixSession
from sequencer._records._fix_entries import Entry
from sequencer.errors import RejectedError, StorageError
from sequencer.fix._facts import SessionState
from sequencer.fix._mapping import Encoded, encode
from sequencer.fix._message import NOT_AVAILABLE, OTHER, FixMessage, Refuse
from sequencer.fix._order_rules import check_order
from sequencer.fix._records import Hold, Mark, Step
from sequencer.fix._reset_guard import REJECT, ResetGuard
from sequencer.fix._setup import Party
from sequencer.fix._store import storage_errors

if TYPE_CHECKING:
    from sequencer.fix._acceptor import Acceptor

_LOG = logging.getLogger(__name__)
ENTRIES_PER_STEP: Final = 32
RESEND_PAUSE_S: Final = 0.001
"""A resend leaves the event loop and the CPU to the other sessions between its steps."""
_PAUSED_NS_MAX: Final = 10 * 10**9
"""While the gateway cannot speak, as in an election, a connection stays open for this long."""
_KEPT_NS_MAX: Final = 5 * 10**9
_LINGER_S: Final = 2.0
_ONE_SIDED: Final = "The session is suspended, because its numbers were reset on our side only."


class SessionSettings(NamedTuple):
    """The fields of `Settings` in the crate `sequencer-fix`."""

    ids: tuple[str, str, str]
    application_version: str
    message_bytes_max: int
    messages_per_s_max: int
    clock_tolerance_ns: int
    ignores_unknown_tags: bool
    allows_reset: bool
    restored_ns: int
    restored_below: int
    confirm_every_ns: int = 0
    sub_ids: tuple[str, str] = ("", "")
    ignores_order: bool = False
    heartbeat_s: tuple[int, int] = (0, 86_400)


class Connection(asyncio.Protocol):
    """See the module's description.

    Attributes:
        id: Random number that its records carry.
        address: Address of the counterparty.
        party: What the files said about it at its logon.
        terms: What the log said then.
    """

    def __init__(
        self,
        acceptor: Acceptor,
        transport: asyncio.Transport,
        address: str,
        party: Party,
        state: SessionState,
    ) -> None:
        self.id, self.address, self.party, self.terms = secrets.randbits(63), address, party, state.terms
        self._acceptor, self._transport, self._state, self._name = acceptor, transport, state, state.name
        self._publisher, self._clocks = acceptor.publisher, acceptor.clocks
        config, counterparty = party.config, party.counterparty
        settings = SessionSettings(
            (counterparty.version, counterparty.our_comp_id, counterparty.comp_id),
            config.appl_ver_id if counterparty.version == "FIXT.1.1" else "",
            config.message_bytes_max,
            config.messages_per_s_max,
            config.clock_tolerance_s * 10**9,
            config.unknown_tags == "ignore",
            config.allow_reset,
            state.restored_ns,
            state.restored_below,
            config.confirm_every_s * 10**9,
            (config.our_sub_id, config.sub_id),
            config.field_order == "lenient",
            (config.lowest_heartbeat_s, config.heartbeat_s_max),
        )
        self._dictionary = acceptor.state.dictionary(state.terms)
        self._session = FixSession(settings, self._dictionary, state.next_in, state.next_out, self._clocks())
        self._guard = ResetGuard(state, settings.clock_tolerance_ns)
        # fault: reply-leaves-before-its-frame/3, stop-of-the-gateway-counts-as-a-burst/1
        self._ticked_ns = self._clocks()[1]
        self._paused_ns: int | None = None
        self._silenced_ns: int | None = None
        self._is_full = self._is_closed = self._is_leaving = self._has_garbled = False
        self._has_published_request = False
        self._void_below = self._opened_at = 0
        self._kept_ns = 0
        self._next_step: asyncio.Handle | None = None

    @property
    def unsent(self) -> int:
        """Number of outgoing numbers from the one that must be written next."""
        wanted = self._session.wanted(self._state.next_out)
        return self._state.next_out - wanted if wanted else 0

    @property
    def is_opening(self) -> bool:
        """Whether the answer to its Logon is not in the log yet."""
        return self._session.is_opening

    @property
    def is_parting(self) -> bool:
        """Whether both sides have logged out. It stays open only for a proof of delivery."""
        return self._session.is_parting

    # Events of the socket.

    def data_received(self, data: bytes) -> None:
        if not self._is_closed:
            # fault: password-enters-the-log/3
            self._session.feed(data)
            self.work()

    def connection_lost(self, exc: Exception | None) -> None:
        parted = "The counterparty has logged out, and has not confirmed its last reports."
        # fault: logout-counts-as-a-proof/3
        self.close(self._session.ending or (parted if self.is_parting else "The connection was lost."))

    # fault: slow-reader-gets-a-queue
    def pause_writing(self) -> None:
        self._is_full = True

    def resume_writing(self) -> None:
        self._is_full = False
        self._continue_in(0)

    # Events of the gateway.

    def tick(self, *, may_speak: bool) -> None:
        """Check the timeouts, and continue whatever waits. Most of hundreds of connections have nothing to do."""
        clocks = self._clocks()
        if self._paused_ns is not None:
            self._session.excuse(clocks[1] - self._paused_ns, clocks)
            self._paused_ns = clocks[1]
        if self._guard.awaits_request:
            is_busy = self._is_full or self._paused_ns is not None or self._session.is_resending
            self._guard.tick(clocks[1], is_busy=is_busy)
            if self._guard.reason:
                self.work()
        if may_speak:
            self._silenced_ns, self._ticked_ns = None, clocks[1]
            if not self._session.tick(self._state.next_out, clocks) and self._paused_ns is None:
                return
        elif self._silenced_ns is None:
            self._silenced_ns = clocks[1]
        elif clocks[1] - self._silenced_ns > _PAUSED_NS_MAX:
            self.close("The gateway cannot reach the log.")
        self.work()

    def on_opened(self, number: int) -> None:
        """The answer to its Logon is in the log, with this number."""
        # fault: logon-counts-as-a-resend/1
        last = self._state.unsent.last_below(number)
        # fault: logon-counts-as-a-resend/2, closed-socket-gets-the-reports/2, logout-counts-as-a-proof/2
        unproven = last if last and last >= self._acceptor.delivered_below[self._name] else None
        self._session.open(number, unproven)
        self._opened_at = number
        self._guard.on_opened(self._clocks()[1])
        self._acceptor.waiting[self] = None

    def on_entry(self, entry: Entry) -> None:
        """Write a new message, unless earlier ones wait. `send` follows at the end of the batch."""
        if not self._is_full and self._silenced_ns is None and not self._guard.keeps_back(entry):
            self._session.write(entry, self._clocks())

    # fault: session-stays-ahead-of-the-log
    def rewind(self) -> None:
        """Return to the log's incoming number, and ask for what it lacks."""
        self._session.rewind(self._state.next_in)
        self._has_published_request = False
        self._acceptor.waiting[self] = None

    def log_out(self, text: str) -> None:
        """Ask the counterparty to log out. No order runs from here on, since no report can follow the Logout."""
        # fault: order-runs-behind-the-logout
        self._is_leaving = True
        self._session.log_out(text, self._clocks())
        self._acceptor.waiting[self] = None

    def pass_on(self) -> None:
        """Log out for a handover. Orders that cross the Logout run, since an engine may forget them at a logout."""
        self._session.log_out("The gateway hands over. Please log on again.", self._clocks())
        self.work()

    def close(self, why: str, *, is_orderly: bool = False) -> None:
        """End the connection. If orderly, what was written still leaves."""
        if self._is_closed:
            return
        self._is_closed = True
        text = self._session.logout_text
        self._acceptor.on_closed(self, f'{why} Its Logout says: "{text}"' if text else why)
        if not is_orderly:
            self._transport.abort()
            return
        # Closing a socket with unread input resets it, and the counterparty may then lose our Logout.
        self._transport.resume_reading()
        with contextlib.suppress(OSError):
            self._transport.write_eof() if self._transport.can_write_eof() else self._transport.close()
        self._acceptor.linger(self._transport, _LINGER_S)

    # To the log.

    def work(self) -> None:
        """Publish what the session has for the log, as far as there is room, and send what is due."""
        session, name, clocks = self._session, self._name, self._clocks()
        while not self._is_closed:
            if not self._publisher.has_room(name):
                self._acceptor.waiting[self] = None
                self._pause()
                break
            if self._paused_ns is not None and not session.is_opening:
                session.excuse(clocks[1] - self._paused_ns, clocks)
                self._paused_ns = None
                self._transport.resume_reading()
            # fault: gap-fill-counts-before-the-hold
            if (
                self._guard.awaits_request
                and session.is_resending
                and (first := session.wanted(self._state.next_out))
            ):
                # Invariant: this hold precedes the counterparty's next message, behind which no connection would see
                # its reason again.
                self._guard.on_resend(first)
                if self._guard.reason:
                    self._hold_unless_reset()
                    continue
            if self._guard.delays_resend and not self._has_published_request:
                self._has_published_request = True
                self._publisher.publish(Step(name, self.id, "plain", 0, 0, b"", (), asks_for_unsent=True))
                continue
            if (event := session.poll(clocks)) is None:
                self._note_proof()
                if session.is_opening:
                    self._pause()
                elif self._guard.reason or not self._guard.has_counted:
                    self._hold_unless_reset()
                break
            if event[0] == "message":
                self._on_message(event[1] + 1, event[2], event[3])
            elif event[0] == "step":
                self._on_step(Step(name, self.id, event[1], event[2], event[3], event[4], event[5]))
            else:
                self._on_garbled(event[1])
        self.send()

    def _note_proof(self) -> None:
        # fault: buffers-count-as-delivered/2
        below, guard = self._session.delivered_below, self._guard
        if self._acceptor.unwritten.get(self._name):
            # The counterparty has answered from behind a gap, and has not asked for it yet.
            self._void_below = below
        if below > self._acceptor.delivered_below.get(self._name, below):
            if guard.awaits_request:
                # fault: reply-leaves-before-its-frame/2, reset-discards-unsent-reports/1, buffers-count-as-delivered/1
                # fault: closed-socket-gets-the-reports/1, logout-counts-as-a-proof/1
                guard.on_resend(self._state.next_out)
            # A counterparty that has not reset its numbers takes our messages for those of the day before.
            if guard.has_counted and not guard.reason and below > self._void_below:
                self._acceptor.delivered_below[self._name] = below

    def _pause(self) -> None:
        if self._paused_ns is None:
            # The process may have been stopped since the last tick.
            # fault: stop-of-the-gateway-counts-as-a-burst/2
            self._paused_ns = self._ticked_ns
            self._transport.pause_reading()

    # fault: one-sided-reset-is-not-noticed
    def _hold_unless_reset(self) -> None:
        guard = self._guard
        if not guard.has_counted and (text := self._session.logout_text):
            guard.on_logout(text)
        # fault: password-enters-the-log/2
        if guard.reason and not self._is_leaving and self._publisher.is_ready:
            # If the record is dropped, the counterparty's next attempt gives the same reason.
            self._publisher.publish(Hold(self._name, is_held=True, reason=guard.reason))
            self._is_leaving = True
            self._session.give_up(_ONE_SIDED, self._clocks())
            self._acceptor.waiting[self] = None

    def _on_step(self, step: Step) -> None:
        if step.kind == "reset":
            self._note_proof()
            step = msgspec.structs.replace(step, remainder=self._acceptor.remainder(self._state))
            self._guard.on_reset()
        elif step.kind == "refusal":
            self._guard.on_refusal(step.received)
        elif step.kind == "logon":
            self._guard.on_logon(step.logon_number)
        self._guard.has_counted |= step.next_in > 1
        self._publisher.publish(step)

    def _on_message(self, next_in: int, received: bytes, message: FixMessage) -> None:
        terms, publisher, guard = self._state.terms, self._publisher, self._guard
        guard.has_counted = True
        replies: list[Encoded]
        try:
            if next_in <= guard.old_below and guard.is_old(message):
                raise Refuse(REJECT)
            if self._is_leaving:
                raise Refuse("The session is logging out. The message has no effect.", reason=NOT_AVAILABLE)
            check_order(message, terms, self.party.config, self._acceptor.setup, self._clocks()[0])
            translator = self._acceptor.translators[terms.mapping]
            result = translator.receive(message, terms.counterparty)
            self._acceptor.halts.has_orders = True
            if result is None or isinstance(result, FixMessage):
                replies = encode(result, self._dictionary)
            elif (blocked := self._acceptor.halts.blocked) and (
                terms.mapping,
                translator.schema_id(result),
            ) in blocked:
                raise Refuse("The service has halted. The message has no effect.", reason=NOT_AVAILABLE)
            elif publisher.refusal_of(result, self._clocks()[1]):
                replies = [
                    self._session.refusal(NOT_AVAILABLE, "The service does not accept this message now.")
                ]
            else:
                publisher.publish(Mark(self._name, translator.schema_id(result), next_in, received), result)
                return
            publisher.publish(Step(self._name, self.id, "plain", 0, next_in, received, tuple(replies)))
            return
        except Refuse as refusal:
            # fault: reply-leaves-before-its-frame/4
            reject = self._session.refusal(abs(refusal.reason), str(refusal))
        except Exception as error:  # noqa: BLE001  # the application's code; the message has had no effect
            self._acceptor.on_mapping_error(self._name, next_in - 1, error)
            is_value = isinstance(error, RejectedError)
            text = (
                "A value is outside the range of the service."
                if is_value
                else "The gateway has failed on this message."
            )
            reject = self._session.refusal(OTHER, f"{text} It has no effect.")
        # fault: password-enters-the-log/1
        publisher.publish(Step(self._name, self.id, "plain", 0, next_in, received, (reject,)))

    def _on_garbled(self, why: str) -> None:
        self._acceptor.counts[self._name, "garbled"] += 1
        if not self._has_garbled:
            self._has_garbled = True
            _LOG.warning("A message of the FIX session %s is ignored, because %s.", self._name, why)

    # To the socket.

    def send(self) -> None:
        """Send what is written, and one step of what the cursor is behind."""
        # A socket that was reset drops all bytes, and reports its loss only in the next turn of the loop.
        # fault: gateway-speaks-without-its-lease, reset-socket-gets-bytes
        if self._is_closed or self._transport.is_closing() or not self._acceptor.link.may_speak:
            return
        session = self._session
        if self._next_step is None and not self._is_full and (number := session.wanted(self._state.next_out)):
            self._write_stored(number)
        if output := session.take_output():
            self._transport.write(output)
        if (why := session.ending) is not None:
            self.close(why, is_orderly=True)

    def _write_stored(self, number: int) -> None:
        if self._guard.awaits_request and self._session.is_resending:
            self._guard.on_resend(number)
            if self._guard.reason:
                # This cannot wait for the end of the counterparty's own resend, which the connection may not see.
                self._hold_unless_reset()
                self._continue_in(RESEND_PAUSE_S)
                return
        # fault: resend-precedes-its-request-in-the-log
        if self._guard.delays_resend and self._session.is_resending:
            self._acceptor.waiting[self] = None
            return
        files, clocks = self._acceptor.store.days[self._name], self._clocks()
        try:
            with storage_errors(files.directory):
                entries = files.read(number, ENTRIES_PER_STEP)
        except StorageError as error:
            self._acceptor.fail(error)
            return
        for entry in entries:
            if not self._session.is_resending and self._guard.keeps_back(entry):
                self._wait_for_count(clocks[1])
                return
            # fault: reply-leaves-before-its-frame/1, gap-fill-passes-missing-messages/1, resend-has-the-time-of-now
            if not self._session.write(entry, clocks):
                break
            if entry[0] == self._acceptor.unwritten.get(self._name):
                self._acceptor.unwritten[self._name] = self._state.unsent.first_between(
                    entry[0], self._opened_at
                )
        if not entries:
            # fault: gap-fill-passes-missing-messages/3
            self._on_missing(number, files.trouble)
        elif self._session.wanted(self._state.next_out):
            # fault: gap-fill-passes-missing-messages/2
            self._continue_in(RESEND_PAUSE_S if self._session.is_resending else 0)

    def _wait_for_count(self, steady_ns: int) -> None:
        """Our later messages wait too, so only a new connection can repeat the request for a resend."""
        self._kept_ns = self._kept_ns or steady_ns
        if steady_ns - self._kept_ns > _KEPT_NS_MAX:
            self.close("The counterparty has not filled the gap in front of its Logon.")
        else:
            self._acceptor.waiting[self] = None

    def _on_missing(self, number: int, trouble: str) -> None:
        """Invariant: no gap fill passes over a message that is unavailable. The session waits, or ends."""
        if trouble:
            self._acceptor.counts[self._name, "failed_resends"] += 1
            self._session.give_up(f"Message {number} cannot be resent. Please contact us.", self._clocks())
            self._acceptor.waiting[self] = None
        else:
            self._acceptor.repair()

    def _continue_in(self, delay_s: float) -> None:
        def step() -> None:
            self._next_step = None
            self.send()

        if self._next_step is None:
            self._next_step = asyncio.get_running_loop().call_later(delay_s, step)
