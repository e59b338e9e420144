"""What the active gateway publishes by itself: terms, the end of a period, lost connections, cancels and checks.

Each duty follows from the state, so the next gateway continues where this one stops. A session's duties wait until its
state includes everything that was published for it.
"""

import logging
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import msgspec

from sequencer._problems import Step
from sequencer._records._starts import FENCE_CLUSTER_VERSION
from sequencer.client import Restore
from sequencer.fix._dictionary import dropped
from sequencer.fix._facts import SessionState
from sequencer.fix._records import Agreed, Check, Hold, Left, Mark, NewDay, Remainder
from sequencer.fix._records import Step as SessionStep
from sequencer.fix._setup import Party
from sequencer.fix._status import is_open
from sequencer.fix._terms import Terms

if TYPE_CHECKING:
    from sequencer.fix._acceptor import Acceptor

_LOG = logging.getLogger(__name__)
HEARTBEAT: Final = b"0"
CHECK_EVERY_NS: Final = 10**9
_OLDER_FILE: Final = (
    "the log keeps the terms of a newer file. Copy that file to this gateway, or save this one again"
)
_SAME_IDS: Final = (
    "the session {owner} has the same version and ids. Use that name again. Or let the counterparty reset its numbers, "
    "{remove}"
)


@dataclass
class _Restore:
    """The last restore that this process has read. A gateway that starts behind it leaves the release to a person."""

    held_before: frozenset[str]
    is_lossless: bool = False


class Duties:
    """See the module's description.

    Attributes:
        ignored: Why the terms of the file do not enter the log, by name. Only the active gateway knows that.
    """

    def __init__(self, acceptor: Acceptor) -> None:
        self._acceptor = acceptor
        self._unagreed: dict[str, Party] = {}
        self.ignored: dict[str, str] = {}
        self._checked_ns = 0
        self._failed_cancels: dict[str, int] = {}
        self._restore: _Restore | None = None

    def review(self) -> None:
        """Compare all terms again, because the configuration or the active gateway has changed."""
        self._unagreed = dict(self._acceptor.setup.parties)
        self.ignored = {name: why for name, why in self.ignored.items() if name in self._unagreed}

    def before_restore(self, restore: Restore) -> None:
        """Note the holds that a restore finds. They stay, and so do all after an earlier restore that has lost log."""
        state = self._acceptor.state
        held = frozenset(name for name, one in state.sessions.items() if one.is_held)
        self._restore = None if restore.timestamp_ns < state.facts.restore.holds_until_ns else _Restore(held)

    def resume_if(self, is_lossless: Callable[[], Awaitable[bool]]) -> Coroutine[None, None, None]:
        """Return the task that lets `run` release the sessions which the last restore holds, if it has lost nothing.

        The numbers jump all the same, as in the gateways of earlier releases, and a gap fill covers that.
        """

        async def ask(restore: _Restore | None) -> None:
            if restore is not None:
                restore.is_lossless = await is_lossless()

        return ask(self._restore)

    def has_terms(self, party: Party, session: SessionState) -> bool:
        """Return whether a counterparty may log on: the log has its ids and grace, and no new terms are due."""
        is_same = party.terms.identity == session.terms.identity and not self._lacks_grace(party)
        return is_same and (session.name in self.ignored or not self._is_news(party, session))

    def run(self) -> None:
        """Publish what is due."""
        acceptor = self._acceptor
        wall_ns, steady_ns = acceptor.clocks()
        if self._is_limited or self._new_graces() or self._corrections():
            self.check()
        for name, session in acceptor.state.sessions.items():
            connection = acceptor.connections.get(name)
            if session.is_held_by_restore:
                self._resume(name)
            if 0 < session.ends_ns <= wall_ns and self._has_come(session.ends_ns):
                if connection is not None:
                    connection.log_out("The period of the session has ended.")
                elif acceptor.publisher.is_idle(name):
                    self.begin_day(session)
            elif (connection is None or connection.is_parting) and (
                session.is_logged_on or session.left_ns is not None
            ):
                self._see_off(session)
            elif connection is not None and session.terms.dialect.reset_at and not is_open(session, wall_ns):
                connection.log_out("The period of the session has ended.")
        self.agree()
        if steady_ns >= self._checked_ns + CHECK_EVERY_NS:
            self.check()

    @property
    def _states_more(self) -> bool:
        """Release 0.4.0 refuses a snapshot with facts that it does not know, so they wait for the finalization."""
        return self._acceptor.link._cluster_version >= FENCE_CLUSTER_VERSION

    @property
    def _is_limited(self) -> bool:
        """Whether a check must first lift the limit on unsent messages; see `Unsent`."""
        return self._acceptor.state.facts.keeps_all_unsent is not True and self._states_more

    def _new_graces(self) -> dict[str, float | None]:
        parties = self._acceptor.setup.parties
        return {
            name: one.config.cancel_on_disconnect_s for name, one in parties.items() if self._lacks_grace(one)
        }

    def _corrections(self) -> dict[str, tuple[int, int]]:
        """The log shows the end of a connection late, and a resend not at all."""
        sessions, known = self._acceptor.state.sessions, self._acceptor.unwritten
        return {
            name: (one.unwritten or 0, known.get(name, 0))
            for name, one in sessions.items()
            if (one.unwritten or 0) != known.get(name, 0) and self._states_more
        }

    def _lacks_grace(self, party: Party) -> bool:
        logged = (self._acceptor.state.facts.graces or {}).get(party.counterparty.name)
        return party.config.cancel_on_disconnect_s != logged and self._states_more

    def _resume(self, name: str) -> None:
        restore, publisher = self._restore, self._acceptor.publisher
        if restore and restore.is_lossless and name not in restore.held_before and publisher.is_idle(name):
            publisher.publish(Hold(name, is_held=False))

    def begin_day(self, session: SessionState) -> None:
        """Reset the numbers of a session that has no connection."""
        now_ns = self._acceptor.state.facts.time_ns
        ends_ns = session.terms.reset_after(now_ns)
        remainder = self._acceptor.remainder(session)
        if session.name in self._acceptor.state.doubts:
            # Corrected code computes the missing messages, unless a person gives them up.
            remainder = (
                Remainder(exists=True) if 0 < session.ends_ns <= now_ns else Remainder(sent_below=2**63)
            )
        self._acceptor.publisher.publish(NewDay(session.name, ends_ns, remainder, self._earlier_skip))

    def agree(self) -> None:
        """Publish the terms that differ from the log's, unless these come from a newer file."""
        acceptor = self._acceptor
        sessions, wall_ns = acceptor.state.sessions, acceptor.clocks()[0]
        # Invariant: each restore that brings back a session is recorded, so that it can hold the session.
        if not acceptor.link.sees_restores or not self._unagreed:
            return
        owners = {name: one.terms.identity for name, one in sessions.items()}
        # A dictionary stays in the state only while a session uses it. So a record omits the dictionary only if its
        # own session uses it already, or an earlier record of this loop carries it.
        sent: set[str] = set()
        for name, party in list(self._unagreed.items()):
            session = sessions.get(name)
            if not acceptor.publisher.is_idle(name) or (
                session is not None and 0 < session.ends_ns <= wall_ns
            ):
                continue
            terms = self._terms(party, session)
            if session is not None and not self._is_news(party, session):
                del self._unagreed[name]
                self._ignore(name, "" if terms == session.terms else _OLDER_FILE)
                continue
            # Invariant: the ids of a session never move to another name, whose numbers would let its orders run again.
            overlaps = terms.identity.overlaps
            if owner := next((one for one, ids in owners.items() if one != name and overlaps(ids)), ""):
                remove = Step("and run {command}", "fix remove", (owner,))
                self._ignore(name, _SAME_IDS.format(owner=owner, remove=remove.render()))
                continue
            self._ignore(name, why := "" if session is None else self._risk_of_dictionary(party, session))
            if why:
                del self._unagreed[name]
                continue
            is_known = terms.dictionary in sent or (
                session is not None and session.terms.dictionary == terms.dictionary
            )
            sent.add(terms.dictionary)
            ends_ns = terms.reset_after(wall_ns)
            dictionary = b"" if is_known else party.dictionary.data
            acceptor.publisher.publish(
                Agreed(name, terms, party.written_ns, ends_ns, dictionary, self._earlier_skip)
            )

    @property
    def _earlier_skip(self) -> int:
        return self._acceptor.state.facts.earlier_skip or 0

    def _risk_of_dictionary(self, party: Party, session: SessionState) -> str:
        """The log keeps a dictionary for its positions, so no later one can save a report that it cannot encode."""
        new, old = party.dictionary, session.terms.dictionary
        if new.digest in (old, party.config.accept_dictionary):
            return ""
        if not (names := dropped(self._acceptor.state.facts.dictionaries[old], new.data)):
            return ""
        return (
            f"its new dictionary lacks {', '.join(names[:3])}{', and more' * (len(names) > 3)}. If the mapping sends "
            f'that, the session stops until a reset. Undo the change, or set accept_dictionary = "{new.digest}"'
        )

    def _ignore(self, name: str, why: str) -> None:
        if not why:
            self.ignored.pop(name, None)
        elif self.ignored.get(name) != why:
            self.ignored[name] = why
            _LOG.warning(
                "The terms of the FIX session %s in this gateway's file are not in force: %s.", name, why
            )

    def _terms(self, party: Party, session: SessionState | None) -> Terms:
        mapping = party.config.mapping
        if mapping is None:
            mapping = max(self._acceptor.translators) if session is None else session.terms.mapping
        return self._acceptor.state.with_originals(msgspec.structs.replace(party.terms, mapping=mapping))

    def _is_news(self, party: Party, session: SessionState) -> bool:
        return party.written_ns >= session.written_ns and self._terms(party, session) != session.terms

    # fault: cancel-has-no-grace
    def _has_come(self, time_ns: int) -> bool:
        """Return whether the log has reached a time. If only this host's clock has, ask the log."""
        acceptor = self._acceptor
        if acceptor.state.facts.time_ns >= time_ns:
            return True
        wall_ns, steady_ns = acceptor.clocks()
        if wall_ns >= time_ns:
            acceptor.publisher.probe(steady_ns)
        return False

    def pending_grace_s(self, session: SessionState) -> float | None:
        """Return the grace of the cancel that a session gets unless it is connected; None if it gets none."""
        name, left_ns = session.name, session.left_ns
        is_settled = left_ns is None or self._failed_cancels.get(name) == left_ns
        if session.terms.dialect.copies or (is_settled and not session.is_logged_on):
            return None
        if (party := self._acceptor.setup.parties.get(name)) is not None:
            return party.config.cancel_on_disconnect_s
        # fault: session-that-leaves-the-file-keeps-its-orders
        return (self._acceptor.state.facts.graces or {}).get(name)

    def _see_off(self, session: SessionState) -> None:
        acceptor, name = self._acceptor, session.name
        if session.is_logged_on:
            if acceptor.publisher.is_idle(name):
                if name in acceptor.inherited and session.unsent.entries:
                    # Nobody knows which reports the last gateway has written. This number, which no connection gets,
                    # makes the counterparty ask for all that it lacks, and no proof counts before it has.
                    acceptor.publisher.publish(SessionStep(name, 0, "plain", 0, 0, b"", ((HEARTBEAT, b""),)))
                acceptor.publisher.publish(Left(name))
        elif (
            (grace_s := self.pending_grace_s(session)) is not None
            and session.left_ns is not None
            and self._has_come(session.left_ns + int(grace_s * 1e9))
            and acceptor.publisher.is_idle(name)
        ):
            self._cancel(session, session.left_ns)

    # fault: cancel-never-comes
    def _cancel(self, session: SessionState, left_ns: int) -> None:
        acceptor, name = self._acceptor, session.name
        try:
            translator = acceptor.translators[session.terms.mapping]
            if (command := translator.on_disconnect(session.terms.counterparty)) is None:
                raise ValueError(
                    f"cancel_on_disconnect_s is set, but {translator.name}.on_disconnect returns no command"
                )
            if not acceptor.publisher.refusal_of(command, acceptor.clocks()[1]):
                acceptor.publisher.publish(Mark(name, translator.schema_id(command), 0, b""), command)
        except Exception:  # noqa: BLE001  # the application's code
            # The next active gateway tries again.
            self._failed_cancels[name] = left_ns
            acceptor.counts[name, "mapping_errors"] += 1
            _LOG.exception("The orders of the FIX session %s are not cancelled.", name)

    def has_new_proof(self, session: SessionState) -> bool:
        """Return whether the log still lacks a proof of delivery that this gateway has."""
        acceptor, name, entries = self._acceptor, session.name, session.unsent.entries
        is_sure = name not in acceptor.state.doubts
        return is_sure and bool(entries) and acceptor.delivered_below[name] > entries[0][0]

    def check(self) -> None:
        """Publish the checksums, proofs and graces that the log lacks, unless a check is on its way."""
        if not self._acceptor.publisher.is_idle(""):
            return
        state, self._checked_ns = self._acceptor.state, self._acceptor.clocks()[1]
        sure = [one for name, one in state.sessions.items() if name not in state.doubts]
        sent = {one.name: self._acceptor.delivered_below[one.name] for one in sure if self.has_new_proof(one)}
        has_news = any(one.is_unconfirmed or one.digest != one.checked_digest for one in sure)
        graces, corrections = self._new_graces(), self._corrections()
        if sent or has_news or graces or corrections or self._is_limited:
            digests = {one.name: one.checked_digest for one in sure if one.is_unconfirmed}
            self._acceptor.publisher.publish(
                Check(state.facts.checked_at, digests, sent, self._states_more, graces, corrections)
            )
