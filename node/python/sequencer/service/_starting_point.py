"""Decides whether a replica needs a state, and where it gets one if it has no snapshot.

| the replica | begins |
| --- | --- |
| has the code of an epoch that has not ended | at the base; at the registration if there is none |
| the same, but the base is of another version | with its own export there, an older snapshot, or at the registration |
| the same, but that epoch continues a state that the replica cannot compute | as a standby, until there is a base |
| recomputes its state | at the registration, unless the base is of its version |
| is a canary, or the service has a base | as a standby, at the end of the log |
| none of these | at the registration; it computes a state of its own, for `force-promote` |

Every start leads to the same state, because a replica meets the same records wherever it begins, and does the same at
each. The choice decides only the cost, and which old log and old code are needed.
"""

from collections.abc import Collection, Sequence

from sequencer._records._switch_records import (
    SWITCH_CLUSTER_VERSION,
    Base,
    Converted,
    NamedBuild,
    OpenEpoch,
    Whereabouts,
)
from sequencer.service._identity import Build
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position


class StartingPoint:
    """What one replica knows about the epochs of its service, from the leader and from the log.

    Args:
        version: Version of the replica.
        previous: Previous versions whose code it has.
        is_canary: Whether it computes no state of its own unless the log demands it. With `previous`, it falls back to
            that if the previous code proves useless.
        recomputes: Whether it computes its own state while other versions answer.

    Attributes:
        found: Newest answer of the leader; None if it has given none.
        epochs: Epochs that have not ended, as far as a replica without state knows.
        origin: Export from which the replica's state descends; None for the registration. Older snapshots are invalid.
        base_epoch: Epoch of the newest known base; 0 for none.
        returned: Epoch in which replicas of a later version have run this version's code, if this replica continues it
            from a migrated backup; None otherwise.
        needed_until: Up to this position, the replica keeps its state while other versions answer.
    """

    def __init__(self, version: int, previous: Collection[int], *, is_canary: bool, recomputes: bool) -> None:
        self._version = version
        self._previous = set(previous)
        self.recomputes = recomputes
        self.is_canary = is_canary and not previous and not recomputes
        self._has_fallback = is_canary
        self.found: Whereabouts | None = None
        self.epochs: Sequence[OpenEpoch] = ()
        self.origin: Base | None = None
        self.base_epoch = 0
        self._has_base = False
        self.needed_until = 0
        self.returned: OpenEpoch | None = None

    def is_own(self, number: int) -> bool:
        """Return whether replicas of this version answer in epochs with this version number."""
        return self._is_returned(number) or LogVersion.read(number).runner == self._version

    def has_code(self, number: int) -> bool:
        """Return whether the replica can compute the state in epochs with this version number."""
        known = (one == self._version or one in self._previous for one in LogVersion.read(number))
        return self._is_returned(number) or all(known)

    def _is_returned(self, number: int) -> bool:
        return self.returned is not None and self.returned.version == number

    def note_answering(self, epoch: int, found: Whereabouts) -> None:
        """Note that the state from a snapshot lets this version answer in an epoch."""
        first = found.epochs[0]
        logged = LogVersion.read(first.version)
        if first.number == epoch and logged.version == self._version != logged.runner:
            self.returned = first

    def distrust_previous(self) -> None:
        """Do without the code of previous versions from now on, because it computes something else than the log."""
        self._previous.clear()
        self.is_canary = True

    # fault: old-code-needs-the-new-packages/1
    @property
    def may_fall_back(self) -> bool:
        """Whether the replica gives up previous code that computes something else than the log."""
        return self._has_fallback and self.can_do_without_previous

    @property
    def can_do_without_previous(self) -> bool:
        """Whether the replica runs previous code, and could get the state by a transfer instead."""
        is_possible = self.found is not None and self.found.cluster_version >= SWITCH_CLUSTER_VERSION
        return bool(self._previous) and is_possible and not self.is_due

    @property
    def is_due(self) -> bool:
        """Whether this version answers, or is about to."""
        return any(self.is_own(epoch.version) for epoch in self.epochs)

    @property
    def needs_state(self) -> bool:
        """Whether this version answers, or continues a version that does."""
        return self.is_due or any(self.has_code(epoch.version) for epoch in self.epochs)

    def builds(self, own: Build) -> Sequence[NamedBuild]:
        """Return the last builds of the epoch, oldest first. One that has begun with its epoch has all the log.

        A strict epoch gets its first record just after the switch. Until then, the approval says whether the own code
        was promoted; other code counts as build 0.
        """
        if (found := self.found) is None or not self.is_own(found.epochs[0].version):
            return ()
        epoch = found.epochs[0]
        if (
            not found.builds
            and epoch.number in found.rules_by_epoch
            and found.code
            and not found.code.endswith(own.code)
        ):
            return [NamedBuild(0, Position(0))]
        return [
            one._replace(checked_from=Position(0)) if one.checked_from <= epoch.start else one
            for one in found.builds
        ]

    def is_unknown(self, own: Build) -> bool:
        """Return whether the log names builds in this epoch, and this one is not among them."""
        known = self.builds(own)
        return bool(known) and not any(own.has(one.build) for one in known)

    @property
    def begins_with_conversion(self) -> bool:
        """Whether a replica without a snapshot converts the state of another version."""
        origin = self.origin
        return origin is not None and any(
            (epoch.number, epoch.start) == (origin.epoch, origin.position) for epoch in self.epochs
        )

    def computes_first_state(self, epoch: int, begin: Position) -> bool:
        """Return whether a kernel from this position on computes the state with which a later epoch has begun.

        That epoch is the one whose builds the leader has named. With a base in it, no replica computes that state.
        """
        if self.found is None or (self.origin is not None and self.origin.epoch >= epoch):
            return False
        return any(one.number == epoch > 1 and begin <= one.start for one in self.found.epochs[:1])

    @property
    def own_from(self) -> Position:
        """Position from which this version computes the state: the base, or the conversion that begins its epoch."""
        converted = (
            epoch.start
            for epoch in self.epochs
            if epoch.is_continued and self.is_own(epoch.version) and not self.recomputes
        )
        return Position(max(0 if self.origin is None else self.origin.position, min(converted, default=0)))

    @property
    def can_compute(self) -> bool:
        """Whether the log alone can lead to the state of the service, without a snapshot or an export."""
        own = next((epoch for epoch in self.epochs if self.is_own(epoch.version)), None)
        return own is None or not own.is_continued or bool(self._previous) or not self._avoids_history

    @property
    def may_stand_by(self) -> bool:
        """Whether the replica does without a state while it needs none."""
        return self._avoids_history and not self.recomputes

    @property
    def _avoids_history(self) -> bool:
        return self.found is not None and (self.is_canary or self.found.base is not None)

    @property
    def end(self) -> Position:
        """Position from which a standby reads: all that it must know of the log before is in the leader's answer."""
        return Position(0) if self.found is None else self.found.pending or self.found.end

    def is_news(self, found: Whereabouts | None) -> bool:
        """Return whether an answer of the leader may lead to another start than the one before."""
        known = self.found
        return found is not None and (
            known is None or (found.base, found.epochs) != (known.base, known.epochs)
        )

    def plan(self, found: Whereabouts | None) -> None:
        """Choose the origin, given the leader's answer."""
        self.found, base = found, None if found is None else found.base
        self.epochs = () if found is None else found.epochs
        self.needed_until = found.end if found is not None and self.needs_state else 0
        if base is not None:
            self.note_base(base.epoch)
        self.origin = None if base is None or (self.recomputes and not self.has_code(base.version)) else base

    def keeps_state(self, at: Position, *, is_active: bool) -> bool:
        """Return whether the replica keeps computing its state although another version's epoch begins at a record."""
        return at < self.needed_until or (self.recomputes and not is_active)

    def note(self, converted: Converted, *, is_transfer: bool) -> None:
        """Note that the log begins an epoch."""
        if converted.epoch > max((epoch.number for epoch in self.epochs), default=0):
            self.epochs = [OpenEpoch(converted.epoch, converted.version, Position(converted.start), True)]
        if is_transfer:
            self.note_base(converted.epoch)

    def note_base(self, epoch: int) -> None:
        """Note that the service has a base in an epoch."""
        self.base_epoch, self._has_base = max(self.base_epoch, epoch), True

    def lacks_base(self, epoch: int) -> bool:
        """Return whether the current epoch needs a base, because a new replica could not compute its state.

        A service whose versions have all computed their own state gets none: its next version needs the whole log.
        """
        if epoch <= max(1, self.base_epoch):
            return False
        return self._has_base or bool(self._previous) or any(one.is_continued for one in self.epochs)

    def epoch_at(self, position: Position) -> OpenEpoch | None:
        """Return the current epoch, for a standby that has read up to a position."""
        begun = [epoch for epoch in self.epochs if epoch.start <= position]
        return begun[-1] if begun else next(iter(self.epochs), None)
