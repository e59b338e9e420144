"""Checks and repairs the stored log that an archiver has not written itself, in the background."""

import logging
from collections.abc import Sequence
from itertools import starmap
from typing import Final

from sequencer._backoff import Backoff
from sequencer.archiving._archiver import Archiver
from sequencer.archiving._node_log import NodeLog
from sequencer.archiving._share import Share
from sequencer.backup import LogArchive, Repair, Span, read_cut, repair_log
from sequencer.backup._notes import Damage, DamageNotes, damage_name
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import SequencerError
from sequencer.hosting.recurring import RecurringTask
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_STEP_BYTES: Final = 256 << 20
"""Log that is checked before the hold can move."""
_PAUSE_S_MIN: Final = 2.0
_PAUSE_S_MAX: Final = 300.0


class Mender:
    """Knows how far one store has the log without a gap, and repairs it from the nodes and the other stores.

    Invariant: `stored_from` returns only log that this process has written and read back, or has read and verified.

    Args:
        nodes: Is used for nothing else.
        others: The log in the other stores.

    Attributes:
        archiver: The copy in that store.
    """

    def __init__(
        self,
        archiver: Archiver,
        nodes: NodeLog,
        others: Sequence[LogArchive],
        environment: Environment = SYSTEM,
    ) -> None:
        self.archiver = archiver
        self._nodes = nodes
        self._others = others
        self._checked: Span | None = None
        self._checked_for: Position | None = None
        """Start of the archiver's own log when that span was checked."""
        self._pause = Backoff(_PAUSE_S_MIN, _PAUSE_S_MAX)
        self._suspect: Span | None = None
        self._task = RecurringTask("repair", self._work, environment)

    # fault: stores-share-one-hold
    @property
    def name(self) -> str:
        """Name of the store in the log."""
        return self.archiver.store

    @property
    def is_failing(self) -> bool:
        """Whether the store takes nothing at the moment."""
        return bool(self.archiver.trouble)

    @property
    def is_restorable(self) -> bool:
        """Whether its last check found that a cluster can be restored from it."""
        return self.archiver.is_restorable

    @property
    def can_be_verified(self) -> bool:
        """Whether the store takes writes, and is restorable or only needs the repair that a verification makes."""
        return not self.is_failing and (self.is_restorable or self.archiver.check.verdict.is_unreadable)

    @property
    def share(self) -> Share:
        """Whether the shared hold stands for the store."""
        return self.archiver.share

    @property
    def sees_shared_hold(self) -> bool:
        """Whether the stored log shows that the cluster has a shared hold."""
        return self.archiver.sees_shared_hold

    def stored_from(self, needed: Position) -> Span | None:
        """Return log that the store has, and that begins at or before a position; None until it was checked."""
        copied, checked = self.archiver.copied, self._checked
        if copied is None or copied.first <= needed:
            return copied
        if checked is None or self._checked_for != copied.first or not checked.first <= needed <= checked.end:
            self._checked, self._checked_for = Span(needed, needed), copied.first
            self._task.wake()
            return None
        return checked if checked.end < copied.first else Span(checked.first, copied.end)

    def turn(self) -> None:
        """Start a check or a repair on the executor if one is due."""
        archiver, ticket = self.archiver, self.archiver.check.gate.ticket
        if archiver.copied and (self._unchecked() or self._suspect or archiver.suspects or archiver.unproven):
            self._task.turn(ticket)

    def _unchecked(self) -> Span | None:
        """Return the log between the hold of the store and the archiver's own log that was not checked yet."""
        checked, upto = self._checked, self._checked_for
        return None if checked is None or upto is None or checked.end >= upto else Span(checked.end, upto)

    def _work(self, ticket: int) -> float:
        with self.archiver.check.gate.writing(ticket) as may_write:
            return self._mend() if may_write else 0.0

    def _mend(self) -> float:
        try:
            has_moved = self._check_step()
            if self._repair_suspects() or has_moved:
                self._pause.reset()
                return 0.0
            if (unproven := self.archiver.unproven) is not None:
                # What retention has deleted is no gap, even if the nodes still have it.
                archive = self.archiver.archive
                cut = read_cut(archive.store, archive.cluster)
                first = unproven.first if cut is None else max(unproven.first, cut.start)
                self._repair(Span(min(first, unproven.end), unproven.end), reads=False)
        except SequencerError as error:
            facts = {"store": self.name, "why": str(error)}
            _LOG.warning("the stored log could not be repaired", extra={"facts": facts})
        return self._pause.take()

    def _repair_suspects(self) -> bool:
        """Repair what the archiver has noticed, and keep the rest for later; return whether all of it is repaired."""
        suspects = self.archiver.suspects
        while suspects:
            new = suspects.popleft()
            known = self._suspect or new
            self._suspect = Span(min(known.first, new.first), max(known.end, new.end))
        if self._suspect is None:
            return False
        first, end = self._suspect
        if end > (position := self.archiver.position):
            # The rest may have moved to a branch. Another store may still have that lost log.
            end = min(end, max(position, self.archiver.archive.end()))
        missing = self._repair(Span(min(first, end), end), reads=True).missing
        self._suspect = Span(missing[0].first, missing[-1].end) if missing else None
        return not missing

    def _check_step(self) -> bool:
        """Check the next span behind the hold; return whether the hold can move."""
        checked, span = self._checked, self._unchecked()
        if checked is None or span is None:
            return False
        end = span.end
        if span.end - span.first > _STEP_BYTES:
            # A span must end where a frame ends.
            ends = (part.end for part in self.archiver.archive.parts_from(Position(span.first + _STEP_BYTES)))
            end = min(end, next(ends, end))
        if missing := self._repair(Span(span.first, end), reads=True).missing:
            end = missing[0].first
            facts = {"store": self.name, "start": end, "end": missing[0].end}
            _LOG.error("a store lacks log that could not be repaired, and holds it", extra={"facts": facts})
        if self._checked is checked:
            self._checked = Span(checked.first, end)
        return end > span.first

    def _repair(self, span: Span, *, reads: bool) -> Repair:
        return self.repair(span, self._nodes, reads=reads)

    def repair(self, span: Span, nodes: NodeLog, *, reads: bool) -> Repair:
        """Run `repair_log`, and note in the store what stays damaged. Any thread may call this with its own `nodes`."""
        archive = self.archiver.archive
        repair = repair_log(archive, span, nodes=nodes.read, others=self._others, reads=reads, extends=False)
        if reads:
            notes, damaged = DamageNotes(archive.store, archive.cluster), repair.damaged
            known = notes.parts(Damage.FOUND, Damage.ACCEPTED)
            over = [one for one in known if one not in damaged and one[0] < span.end and span.first < one[1]]
            notes.write(Damage.OVER, starmap(damage_name, over))
            notes.write(Damage.FOUND, starmap(damage_name, damaged))
            for first, end in (new := [one for one in damaged if one not in known]):
                facts = {"store": self.name, "start": first, "end": end, "next": "see sequencer doctor"}
                _LOG.error("a part of the stored log is damaged, and has no copy", extra={"facts": facts})
            if new or over:
                self.archiver.check.wake()
        if repair.repaired:
            self.archiver.note_repair()
        return repair
