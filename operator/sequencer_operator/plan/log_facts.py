"""What the nodes and the replicas say about a service, as frozen values. Times are in UTC."""

from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, Literal

from sequencer_operator.plan.steps import Step

VERSION_WITH_TRANSFERS: Final = 3
"""Cluster version from which the state crosses a switch as data, and the log names images."""
VERSION_WITH_READERS: Final = 4
"""Cluster version from which the log has readers, and announcements of services and readers."""


@dataclass(frozen=True, kw_only=True)
class LoggedSwitch:
    """One switch in the history of a service."""

    position: int = 0
    """Position of its request."""
    epoch: int
    version: int
    """Version whose code answers after it."""
    continues: int
    """Version whose code answered before it."""
    outcome: Literal["pending", "converted", "void"] = "converted"
    is_rollback: bool = False
    method: str = "transfer"
    at: datetime | None = None
    reason: str = ""
    """Why it is void."""
    image: str = ""
    """Image of `version`, as `images` writes it; empty if the caller has named none."""
    previous_image: str = ""
    """Image of `continues`, in the same way."""

    @property
    def is_transfer(self) -> bool:
        """Whether the log decides on the conversion. Otherwise it is a switch by a frame."""
        return self.method in {"transfer", "in_process"}


@dataclass(frozen=True, kw_only=True)
class Halt:
    """Message that a replica cannot process."""

    position: int
    error: str
    code: str = "input_failed"
    """Code of the halt, as in the reference of errors."""
    cause: str = ""
    """For a divergence: where it begins, and what the replica does about it."""


@dataclass(frozen=True, kw_only=True)
class LoggedService:
    """A service according to the log."""

    id: int
    name: str
    version: int
    """Version whose code answers."""
    epoch: int
    newest_epoch: int
    """Newest announced epoch."""
    is_open: bool = False
    """The leader says that no switch ends the current epoch. Newer epochs were cancelled then."""
    halt: Halt | None = None
    """Earliest message at which a replica of the active version has stopped."""
    is_halted: bool = False
    """All connected replicas of the active version have stopped."""
    stopped_earlier: dict[int, Halt] = field(default_factory=dict)
    """Halts of the other stopped replicas, by number; among them those that cannot reach the active epoch."""
    is_down: bool = False
    """Too few working replicas of the active version are connected to the leader."""
    diverged: tuple[int, ...] = ()
    """Numbers of the replicas that have differed from the log in this epoch. A restart does not remove one."""
    is_deleted: bool = False
    is_strict: bool = False
    """The current epoch is strict; never before cluster version 5."""
    active_replicas: int = 0
    """Connected replicas of the active version that have not stopped."""
    history: tuple[LoggedSwitch, ...] = ()
    """Newest switches, oldest first; empty before `VERSION_WITH_TRANSFERS`."""
    base_epoch: int = 0
    """Epoch of the newest state from which a replica can start without older code; 0 if there is none."""
    is_trimmed: bool = False
    """The node lacks the log from the registration on."""
    restored_at: int | None = None
    """Start of this cluster's log, if the cluster was restored with this service."""
    image: str = ""
    """Image of the version that answers, as `images` writes it; empty if the log names none."""
    withdrawn: dict[int, tuple[str, ...]] = field(default_factory=dict)
    """Images of the versions that were aborted, or left by a rollback."""

    @property
    def last_switch(self) -> LoggedSwitch | None:
        """Switch that has made the present code active. A forced promotion of the active version changes no code."""
        changes = [one for one in self.history if one.outcome == "converted" and one.version != one.continues]
        # fault: operator-returns-to-the-first-version
        return changes[-1] if changes and changes[-1].version == self.version else None

    @property
    def lacks_source(self) -> bool:
        """Whether a promoted version has a state of its own that a replica without a snapshot may fail to compute."""
        last = self.last_switch
        is_own = last is not None and (last.method, last.is_rollback) == ("frame_recomputed", False)
        return is_own and self.is_trimmed and self.base_epoch < self.epoch and not self.is_switching

    @property
    def is_transferring(self) -> bool:
        """Whether the log has a transfer that is neither converted nor void yet."""
        return any(one.outcome == "pending" and one.is_transfer for one in self.history)

    @property
    def is_switching(self) -> bool:
        """Whether the log has a switch of any method that has not ended."""
        is_pending = any(one.outcome == "pending" for one in self.history)
        return is_pending or (self.newest_epoch > self.epoch and not self.is_open)


@dataclass(frozen=True, kw_only=True)
class LoggedReader:
    """A reader according to the log."""

    name: str
    holder: str = ""
    """Session of the active instance; empty for none."""
    has_run: bool = False
    """False while it is only announced."""
    is_reporting: bool = False
    """Its newest report is recent enough for the leader to judge it."""


@dataclass(frozen=True, kw_only=True)
class NewerSchema:
    """Output of a new version in a higher schema version, which other services may not know."""

    id: int
    name: str
    version: int


@dataclass(frozen=True, kw_only=True)
class CanaryFacts:
    """Report of one replica of a new version."""

    compared: int
    different: int
    expected: int
    difference: str
    """First difference, as a sentence; empty for none."""
    newer: tuple[NewerSchema, ...] = ()
    """Outputs in a higher schema version than before."""


@dataclass(frozen=True, kw_only=True)
class VerdictFacts:
    """The leader's verdict on a switch."""

    version: int
    epoch: int
    """Newest epoch at the time of the verdict."""
    code: str = ""
    """Digest of the code that the replicas of `version` run."""
    unmet: tuple[str, ...] = ()
    """What prevents the switch, as sentences without a full stop."""
    codes: tuple[str, ...] = ()
    """The code of each of them."""
    is_blocked: bool = False
    """Waiting does not help."""
    may_rehearse: bool = False
    """The replicas could rehearse the switch."""
    is_rehearsed: bool = False
    """They have a recent rehearsal in common."""
    lost: tuple[str, ...] = ()
    """Data that the switch would drop, whether or not that is accepted."""
    pause_s: float | None = None
    """Time for which nobody would answer, according to the last rehearsal."""
    reports: tuple[CanaryFacts, ...] = ()


@dataclass(frozen=True, kw_only=True)
class Slowness:
    """One verdict of a node on performance."""

    kind: str
    service: str = ""
    """Name of the service or reader in the log; empty for a disk or the clock."""
    replica: int | None = None
    handler: str = ""
    text: str
    advice: str = ""
    steps: tuple[Step, ...] = ()
    """The advice as values. Without them, `advice` counts."""


@dataclass(frozen=True, kw_only=True)
class PerformanceFacts:
    """What one node says about performance. Only the leader judges services."""

    verdicts: tuple[Slowness, ...] = ()
    """Most serious first."""
    of_readers: tuple[Slowness, ...] = ()
    """At most one for each reader."""
    keeping_up: frozenset[int] = frozenset()
    """Ids of the services that were judged, and have no verdict."""
    why_unknown: dict[int, str] = field(default_factory=dict)
    """Why services could not be judged, by id."""
