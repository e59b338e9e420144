"""Checks again and again that a cluster could be restored from what an archiver has stored."""

import logging
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, NamedTuple

import msgspec

from sequencer import _native
from sequencer._problems import Step
from sequencer.archiving._write_gate import WriteGate
from sequencer.backup import (
    CoreStates,
    LogArchive,
    RestorableRange,
    ServiceWindow,
    StoredCluster,
    Window,
    read_cut,
    time_of,
)
from sequencer.backup._notes import CrashNote, known_damage
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import SequencerError
from sequencer.hosting.recurring import RecurringTask
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_UNCHECKED: Final = "The store has not been checked yet."
_CHANGED: Final = "The store has changed during its check. The next check follows in a few seconds."
_NO_STATE: Final = (
    "The stored log has a gap, and no state of the core lies after it. The archiver stores one as soon as a node has "
    "saved its next snapshot."
)
_UNREAD: Final = Step(
    "The newest stored log is listed, but cannot be read. Run {command}.", "backup verify", ("--repair",)
)
_PAUSE_S: Final = {True: 5.0, False: 2.0}
_PAUSE_FACTOR: Final = {True: 100, False: 10}
"""The pause behind a check grows with its duration. By result of the check."""
_PAUSE_S_MAX: Final = {True: 40.0, False: 30.0}
"""The loss of an object must show within a minute, also in a slow store, or behind a check that has hung."""
_HUNG: Final = (
    "The check of the store has not ended for ten minutes. Check the store, and restart the archiver."
)
_HUNG_S: Final = 600.0
_SURVEY_PAUSE_S_MAX: Final = 6 * 3600.0
_SURVEY_PAUSE_S: Final = 900.0
_SURVEY_RETRY_S: Final = 30.0
_SURVEY_AGAIN_S: Final = 10.0
_SURVEY_PAUSE_FACTOR: Final = 100
"""A survey lists the whole stored log."""


class _Check(NamedTuple):
    """Result of the check of the newest point."""

    followed: _native.CoreState | None
    """State object of the archiver. It takes another one behind each gap."""
    obstacle: str
    state: _native.CoreState | None = None
    """Copy of the state that was checked; None if the check could not run."""
    services: tuple[ServiceWindow, ...] = ()
    cut: int = 0
    """Oldest point that retention has left."""
    began_at: datetime | None = None

    def agrees_with(self, window: Window) -> bool:
        """Return whether a survey of the same state has found the same about its position."""
        is_in = self.state is not None and any(one.end == self.state.position for one in window.ranges)
        return is_in == (not self.obstacle) == (not window.obstacle)

    def is_contradicted_by(self, window: Window) -> bool:
        """Return whether a survey finds the cluster restorable, but not each service. The store has changed then."""
        covered = {(one.name, one.is_gateway) for one in window.services if one.window}
        is_whole = all((one.name, one.is_gateway) in covered for one in self.services)
        return not self.obstacle and self.agrees_with(window) and not is_whole

    def is_like(self, other: _Check) -> bool:
        """Return whether the same things are restorable in both checks, and no gap or cut lies between them."""
        stranded = [
            {(it.name, it.is_gateway, it.replay_from is None) for it in one.services} for one in (self, other)
        ]
        return self.followed is other.followed and (not self.obstacle, self.cut, stranded[0]) == (
            not other.obstacle,
            other.cut,
            stranded[1],
        )


class Survey(NamedTuple):
    """Result of a search through a whole store for the points that can be restored."""

    window: Window
    began_at: datetime


class CheckResult(NamedTuple):
    """What is known about a store at one moment.

    Invariant: if there is a survey, its window reaches the checked position exactly if there is no obstacle.
    """

    obstacle: str
    """Why no cluster can be restored from the end of the stored log; empty if one can."""
    checked_at: datetime | None
    """Start of the check or survey that has found this; None before the first one."""
    services: tuple[ServiceWindow, ...] = ()
    """From where each service and gateway group computes its state; with their windows if there is a survey."""
    survey: Survey | None = None
    is_unreadable: bool = False
    """Whether the only obstacle is a part that the store lists, and that a repair may store again."""


class RestoreCheck:
    """What can be restored from one store.

    Frequent *checks* look at the newest point only. A rare *survey* finds all older ones.

    Args:
        state: Returns the state of the core at the end of the stored log; None if it is unknown.
    """

    def __init__(
        self,
        archive: LogArchive,
        state: Callable[[], _native.CoreState | None],
        environment: Environment = SYSTEM,
    ) -> None:
        self._archive = archive
        self._state = state
        self._result = _Check(None, _UNCHECKED)
        self._judged: _Check | None = None
        """Last check that could run."""
        self._hung_at_s: float | None = None
        """Time from which the running check counts as hung."""
        self._crashes = CrashNote(archive.store, archive.cluster)
        self._surveyed: tuple[_Check, Survey] | None = None
        self._times: dict[Position, datetime] = {}
        self._surveys = RecurringTask("survey", self._survey_and_choose_pause, environment)
        self._clock = environment.clock
        self._checks = RecurringTask("check", self._check_and_choose_pause, environment)
        self.damaged: tuple[str, ...] = ()
        """Objects that were found damaged, and are neither repaired nor accepted."""
        self.gate = WriteGate()
        """Checks, searches and repairs pass this gate before they write to the store."""

    @property
    def verdict(self) -> CheckResult:
        """The results of the last check and the last survey. If either has found an obstacle, that counts.

        A result counts only for the state object that was checked. The archiver takes another one behind each gap.
        """
        now, surveyed, state = self._result, self._surveyed, self._state()
        # fault: backup-with-a-hole-is-ready/2
        if state is None or now.followed is not state:
            # fault: backup-with-a-hole-is-ready/3
            return CheckResult(_NO_STATE if state is None else _UNCHECKED, now.began_at)
        if (hung_at_s := self._hung_at_s) is not None and self._clock.monotonic() >= hung_at_s:
            return CheckResult(_HUNG, now.began_at)
        if surveyed is None or not now.is_like(surveyed[0]):
            return CheckResult(now.obstacle, now.began_at, now.services)
        then, found = surveyed
        if then.agrees_with(found.window):
            survey = self._continued(then, found, now)
            return CheckResult(
                now.obstacle, now.began_at, now.services if survey is None else survey.window.services, survey
            )
        if now.obstacle:
            return CheckResult(now.obstacle, now.began_at, now.services)
        why = found.window.obstacle
        return CheckResult(
            why or _UNREAD.render(), found.began_at, found.window.services, found, is_unreadable=not why
        )

    @property
    def obstacle(self) -> str:
        """That of the verdict."""
        return self.verdict.obstacle

    @property
    def checked_at(self) -> datetime | None:
        """That of the verdict."""
        return self.verdict.checked_at

    @staticmethod
    def _continued(then: _Check, survey: Survey, now: _Check) -> Survey | None:
        """Continue a survey up to a later check."""
        if then.state is None or now.state is None:
            return None
        window, began_at = survey
        surveyed_to, end, last = then.state.position, now.state.position, time_of(now.state.time_ns)

        def continued(ranges: tuple[RestorableRange, ...], works: bool) -> tuple[RestorableRange, ...]:
            if not works or not ranges or ranges[-1].end != surveyed_to:
                return ranges
            return (*ranges[:-1], msgspec.structs.replace(ranges[-1], end=end, last=last))

        older = {(one.name, one.is_gateway): one.window for one in window.services}
        services = tuple(
            msgspec.structs.replace(
                one, window=continued(older.get((one.name, one.is_gateway), ()), one.replay_from is not None)
            )
            for one in now.services
        )
        ranges = continued(window.ranges, not now.obstacle)
        return Survey(Window(ranges=ranges, services=services, obstacle=now.obstacle), began_at)

    def _save(self, state: _native.CoreState, ticket: int) -> None:
        with self.gate.writing(ticket) as may_write:
            if may_write:
                states = CoreStates(self._archive.store, cluster=self._archive.cluster)
                states.save(state.encode(), state.position)

    def wake(self) -> None:
        """End the pauses."""
        self._checks.wake()
        self._surveys.wake()

    def _survey_again(self) -> None:
        self._surveyed = None
        self._surveys.wake()

    def turn(self) -> None:
        """Start a check and a survey on their executors if they are due."""
        self._checks.turn(self.gate.ticket)
        if self._result.state is not None and self._result.followed is self._state():
            self._surveys.turn(self.gate.ticket)

    def _survey_and_choose_pause(self, ticket: int = 0) -> float:
        checked, began_s = self._result, self._clock.monotonic()
        began_at, store = datetime.fromtimestamp(self._clock.time(), UTC), self._archive.store
        try:
            if checked.state is not None:
                window = self._stored().window(checked.state)
                if checked.is_contradicted_by(window):
                    self._surveyed = None
                    self._checks.wake()
                    return _SURVEY_RETRY_S
                self._surveyed = checked, Survey(window, began_at)
                if not checked.agrees_with(window):
                    # The store has changed since the check, or a listed part is damaged.
                    self._checks.wake()
                    # fault: damaged-log-stays-needed
                    if not window.obstacle and all(one.has_snapshot for one in window.services):
                        # With this state, nothing needs the older log.
                        self._save(checked.state, ticket)
                    return _SURVEY_AGAIN_S
        except Exception as error:  # noqa: BLE001  # the log must be copied, whatever happens to its status
            self._surveyed = None
            facts = {"store": str(store.location), "why": str(error)}
            unexpected = None if isinstance(error, SequencerError) else error
            _LOG.warning("the restorable points are unknown", extra={"facts": facts}, exc_info=unexpected)
            return _SURVEY_RETRY_S
        pause_s = _SURVEY_PAUSE_FACTOR * (self._clock.monotonic() - began_s)
        return min(max(_SURVEY_PAUSE_S, pause_s), _SURVEY_PAUSE_S_MAX)

    def _check_and_choose_pause(self, ticket: int) -> float:
        began_s = self._clock.monotonic()
        self.check(ticket)
        is_good = not self.obstacle
        pause_s = _PAUSE_FACTOR[is_good] * (self._clock.monotonic() - began_s)
        return min(max(_PAUSE_S[is_good], pause_s), _PAUSE_S_MAX[is_good])

    def check(self, ticket: int = 0) -> None:
        """Check once. A check that cannot run has failed.

        Args:
            ticket: The gate's ticket at the start of the check.
        """
        if (state := self._state()) is None:
            return
        began_at = datetime.fromtimestamp(self._clock.time(), UTC)
        self._hung_at_s, has_crashed = self._clock.monotonic() + _HUNG_S, False
        try:
            # The archiver goes on changing its state.
            result = self._judge(state, _native.CoreState(state.encode()), ticket)
        except SequencerError as error:
            result = _Check(state, str(error))
        except Exception as error:  # noqa: BLE001  # the last result must not outlive this check
            _LOG.exception("the check of a store failed")
            result, has_crashed = _Check(state, f"The check of the store failed: {error!r}."), True
        previous, self._result = self._result, result._replace(began_at=began_at)
        if has_crashed or result.state is not None:
            # The log must be copied, whatever happens to the note. The next check tries again.
            with suppress(Exception):
                self._crashes.write(has_crashed=has_crashed)
        self._hung_at_s = None
        if result.state is not None:
            if self._judged is not None and not result.is_like(self._judged):
                self._survey_again()
            self._judged = result
        before, obstacle = previous.obstacle, result.obstacle
        facts = {"store": str(self._archive.store.location), "position": state.position}
        if obstacle != before and not obstacle:
            _LOG.info("clusters can be restored from here on", extra={"facts": facts})
        elif obstacle != before and state.position > 0:
            _LOG.warning("no cluster can be restored", extra={"facts": {**facts, "why": obstacle}})

    def _stored(self) -> StoredCluster:
        store, cluster = self._archive.store, self._archive.cluster
        damage = known_damage(store, cluster)
        self.damaged = damage.names
        return StoredCluster([store], cluster, damaged=damage.parts)

    def _judge(self, followed: _native.CoreState, state: _native.CoreState, ticket: int) -> _Check:
        store, cluster = self._archive.store, self._archive.cluster
        stored = self._stored()
        if not stored.has_core(state.position):
            # Something was deleted from the store. With this state, the core needs none of it.
            self._save(state, ticket)
            self._survey_again()
        obstacle, cut = stored.obstacle(state), read_cut(store, cluster)
        services = tuple(stored.replays(state, self._times))
        if not obstacle and any(one.replay_from is None for one in services):
            obstacle = stored.obstacle(state) or _CHANGED
        return _Check(followed, obstacle, state, services, 0 if cut is None else cut.point)
