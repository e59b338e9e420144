"""Reads the stored log again: before the nodes trim it, and slowly for as long as the stores keep it.

1. The leader names the log that is due for a trim. The archiver reads that log whole from each of its stores that has a
   hold, compares the hashes, and stores again what is damaged or missing. Only then does it request the trim.
2. Each hour, the *scrub* reads and repairs the next 360th of the log in each store. One pass takes 15 days, or up
   to 30 if the log grows steadily. If no other copy can repair a part, the scrub notes the damage in the store.

Invariant: an automatic trim removes only log that this process has just read intact from each of its stores with a
hold. Each attempt reads all of it again, and its result expires. So no trim deletes the last good copy.
"""

import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from sequencer._backoff import Backoff
from sequencer.archiving._mender import Mender
from sequencer.archiving._node_log import NodeLog
from sequencer.archiving._upkeep import Task
from sequencer.backup import Span, read_cut
from sequencer.backup._log_parts import PART_BYTES_MAX
from sequencer.backup._notes import Damage, DamageNotes, note_scrubbed, read_scrubbed
from sequencer.environment import Environment
from sequencer.errors import SequencerError, UnavailableError
from sequencer.hosting.fence import FenceAnswer
from sequencer.hosting.recurring import RecurringTask
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_VALID_S: Final = 10.0
"""Time within which a trim must follow its verification."""
_PAUSE_S_MIN: Final = 2.0
_PAUSE_S_MAX: Final = 300.0
_SCRUB_FIRST_S: Final = 600.0
_SCRUB_EVERY_S: Final = 3600.0
_SCRUB_STEPS: Final = 360


class Verifier:
    """Trims and scrubs for the stores of one archiver, one at a time on an executor. One thread calls `turn`.

    Args:
        nodes: Is used for nothing else.
        trim: Requests a trim up to a position, and returns at once. It later calls the function if that succeeds.
    """

    def __init__(
        self,
        menders: Sequence[Mender],
        nodes: NodeLog,
        trim: Callable[[Position, Callable[[], None]], None],
        environment: Environment,
    ) -> None:
        self._menders, self._nodes, self._trim, self._clock = menders, nodes, trim, environment.clock
        self._task = RecurringTask("verify", self._work, environment)
        self._pause = Backoff(_PAUSE_S_MIN, _PAUSE_S_MAX)
        self._scrub_at_s = self._clock.monotonic() + _SCRUB_FIRST_S
        self._verified: tuple[Position, float] | None = None
        """End of the log that may be trimmed, and the time at which its verification has ended."""

    def turn(self, answer: FenceAnswer | None) -> None:
        """Start the work that is due, and return at once.

        Args:
            answer: The leader's newest one.
        """
        if answer is None or self._task.is_running:
            return
        if self._verified is not None:
            floor, verified_s = self._verified
            # Without a leader that answers, the request could wait for any time.
            if answer.asked_s < verified_s <= self._clock.time():
                return
            if 0 <= self._clock.time() - verified_s < _VALID_S:
                self._trim(floor, self._pause.reset)
            self._verified = None
        elif answer.facts.to_trim or self._clock.monotonic() >= self._scrub_at_s:
            self._task.turn(answer, {one: one.archiver.check.gate.ticket for one in self._menders})

    def _work(self, answer: FenceAnswer, tickets: dict[Mender, int]) -> float:
        if self._clock.monotonic() >= self._scrub_at_s:
            self._scrub_at_s = self._clock.monotonic() + _SCRUB_EVERY_S
            for mender, ticket in tickets.items():
                self._try_scrub(mender, ticket)
            return 0.0
        names = {one.store for one in answer.facts.stores}
        held = [one for one in self._menders if one.name in names]
        if not (answer.facts.to_trim and held and all(one.can_be_verified for one in held)):
            return _PAUSE_S_MIN
        is_restorable = all(one.is_restorable for one in held)
        span = Span(*map(Position, answer.facts.to_trim))
        try:
            # fault: trim-trusts-the-hold
            if all(self._verify(one, span, tickets[one]) for one in held):
                self._verified = (span.end, self._clock.time()) if is_restorable else None
                return self._pause.take()
            why = "a store lacks a part of it, which could not be stored again"
        except SequencerError as error:
            why = str(error)
        facts = {"start": span.first, "end": span.end, "why": why}
        _LOG.warning("the stored log is not verified, so the nodes keep it", extra={"facts": facts})
        return self._pause.take()

    def _verify(self, mender: Mender, span: Span, ticket: int) -> bool:
        """Read and repair a span, up to the end of its last part; return whether the store has all of it."""
        archiver = mender.archiver
        with archiver.check.gate.writing(ticket) as may_write:
            if not may_write or archiver.copied is None or archiver.position < span.end:
                raise UnavailableError(
                    f"The nodes have not confirmed the log in {mender.name}.", retry_after_s=_PAUSE_S_MIN
                )
            # A repair stores whole frames, and the span may end within one. A part always ends behind a frame.
            end = next((part.end for part in archiver.archive.parts_from(span.end - 1)), archiver.position)
            missing = mender.repair(Span(span.first, end), self._nodes, reads=True).missing
        return all(one.first >= span.end for one in missing)

    def _try_scrub(self, mender: Mender, ticket: int) -> None:
        failure = None
        try:
            if mender.archiver.copied is not None:
                self._scrub(mender, ticket)
        except Exception as error:  # noqa: BLE001  # the log must still be copied
            failure = error
        if (upkeep := mender.archiver.upkeep) is not None:
            upkeep._note(Task.SCRUBBING, failure)

    # fault: old-log-is-never-read
    def _scrub(self, mender: Mender, ticket: int) -> None:
        archive, end = mender.archiver.archive, mender.archiver.position
        store, cluster = archive.store, archive.cluster
        cut = read_cut(store, cluster)
        if (oldest := next(archive.parts_from(0 if cut is None else cut.start), None)) is None:
            return
        step, position = read_scrubbed(store, cluster)
        position = position if oldest.first < position < end else oldest.first
        upto = Position(min(end, position + max(PART_BYTES_MAX, (end - oldest.first) // _SCRUB_STEPS)))
        with suppress(ColdObjectError):
            self._verify(mender, Span(position, upto), ticket)
        note_scrubbed(store, cluster, step + 1, upto if upto < end else Position(0))
        # `verify` may have found damage that the nodes or another store can repair.
        for known in DamageNotes(store, cluster).parts(Damage.FOUND):
            self._verify(mender, Span(*known), ticket)
