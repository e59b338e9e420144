"""Report of a canary, as plain values that can be written as JSON, and the conditions for promotion and rollback."""

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Final, NamedTuple

import msgspec

from sequencer._problems import Step
from sequencer._system._migration_times import SlowMigration
from sequencer._wordings import Wording
from sequencer.canary.differences import Difference, Mismatch

NOT_TRIED: Final = "the rollback was not tried on the current state yet"
NO_ROUND: Final = "it has not rehearsed the switch on the state of the active version yet"


class Unmet(NamedTuple):
    """One reason against a promotion or a rollback.

    Attributes:
        code, facts, steps: As in a `Problem`.
        text: The reason, as a sentence without a full stop.
        is_lasting: Whether somebody has to act; otherwise the reason may go away by waiting.
        awaits_round: Whether only the next round is missing, which compares the state or tries the rollback.
    """

    code: str
    text: str
    facts: Mapping[str, object] = {}
    steps: Sequence[Step] = ()
    is_lasting: bool = False
    awaits_round: bool = False

    def of_replica(self, replica: int, steps: Sequence[Step] = (), *, is_lasting: bool = True) -> Unmet:
        """Return the reason as that of one replica."""
        text, facts = f"replica {replica}: {self.text}", {"replica": replica, **self.facts}
        return Unmet(self.code, text, facts, steps, is_lasting, self.awaits_round)


class CanaryState(StrEnum):
    """State of a canary."""

    READING = "reading"
    """It has not caught up with the log yet, or the trial has not begun."""
    COMPARING = "comparing"
    """It compares its outputs with those of the active version."""
    FAILED = "failed"
    """It cannot continue the state of the active version; `problem` says why."""
    ACTIVE = "active"
    """Its version answers."""
    RETURNED = "returned"
    """Its version was active, and the service has returned to the code of the previous one."""


class Rehearsal(msgspec.Struct, frozen=True, kw_only=True):
    """Trial of the promotion on a copy of the state.

    Attributes:
        seconds: Duration of export, transfer and conversion of the state, during which nobody answers.
        problem: Why the new version cannot continue the state; empty if it can.
        lost: Attributes that a return to the previous version would not restore, as `Machine.attribute`.
        way_back: Why a return is impossible; empty if it is possible.
    """

    seconds: float
    problem: str = ""
    lost: list[str] = []
    way_back: str = ""


class Round(msgspec.Struct, frozen=True, kw_only=True):
    """Start of one round of a trial: the rehearsal of the switch on the state at a marker.

    A report lists a round only once the previous round was compared with that state.

    Attributes:
        request: Position of the marker, which all replicas share.
        epoch: Epoch of the state.
        position: Position of the state. It is below `request` if the active version has halted.
        method: Method of the switch that was rehearsed: `transfer` or `in_process`.
        digest: Digest of the converted state; 0 after a problem.
        age_s: Time for which the state may have been changing since. It stays near 0 while the service has no input.
        export_s: Duration of the export, and of its upload to a store; 0 for `in_process`.
        transfer_s: Time that the export took through the log, or from the store; 0 for `in_process`.
        convert_s: Duration of the conversion.
        problem: Why the version cannot continue from that state; empty if it can.
        lost: What the switch would drop: attributes as `Machine.attribute`, and pending timers.
        slow: Methods with `@migrates` that took long, in this conversion and on the way back.
    """

    request: int
    epoch: int
    position: int
    method: str = "transfer"
    digest: int = 0
    age_s: float = 0.0
    export_s: float = 0.0
    transfer_s: float = 0.0
    convert_s: float = 0.0
    problem: str = ""
    lost: list[str] = []
    slow: list[SlowMigration] = []

    @property
    def pause_s(self) -> float:
        """Time for which nobody would answer at a switch."""
        return self.export_s + self.transfer_s + self.convert_s


class WayBack(msgspec.Struct, frozen=True, kw_only=True):
    """Trial of a rollback on a copy of the current state of the active version.

    Attributes:
        version: Version to which a rollback returns, according to the log; 0 if it is unknown.
        epoch: Epoch of the state.
        position: Position of the state.
        copied_at: Time of the copy, in seconds since 1970 on the replica's host.
        seconds: Duration of the trial.
        obstacles: Why a rollback would halt the service or skip messages, as sentences without a full stop.
        lost: What the previous version would drop: attributes as `Machine.attribute`, timers, and types of messages.
        of_messages: Those obstacles and losses that are about types of messages; None up to release 0.3.0.
    """

    version: int
    epoch: int
    position: int
    copied_at: float
    seconds: float = 0.0
    obstacles: list[str] = []
    lost: list[str] = []
    of_messages: list[str] | None = None


def concerns_messages(trial: WayBack, finding: str) -> bool:
    """Return whether an obstacle or a loss of a trial is about a type of messages."""
    return Wording.OF_MESSAGES.is_in(finding) if trial.of_messages is None else finding in trial.of_messages


class MessageCount(msgspec.Struct, kw_only=True):
    """Number of compared messages of one type.

    Attributes:
        name: Name of the message class; the schema id if it is unknown.
        compared: Number of messages whose outputs were compared.
        differing: Number of those with unexpected differences.
        expected: Number of those that differ only as declared.
        unchecked: Number of those whose round has not ended, so that their effect on the state was not compared yet.
    """

    name: str
    compared: int = 0
    differing: int = 0
    expected: int = 0
    unchecked: int = 0


class NewerSchema(msgspec.Struct, frozen=True, kw_only=True):
    """Output whose schema version is higher than that of the active version.

    Readers skip messages in schema versions that they do not know.

    Attributes:
        schema_id: Id of the schema.
        name: Name of the message class.
        version: Schema version of the new code.
    """

    schema_id: int
    name: str
    version: int


class CanaryReport(msgspec.Struct, frozen=True, kw_only=True):
    """What one replica of a new version has found.

    Attributes:
        service: Name of the service.
        version: Version of the replica.
        replica: Number of the replica.
        state: State of the canary.
        continues: Version whose state it continues, according to the log; 0 if there is none, or it is unknown.
        epoch: Epoch of the service at `position`. A promotion names it, so a repeated one has no effect.
        position: Position up to which the log was applied.
        lag_bytes: Committed log that was not applied yet.
        since: Position at which the comparison began.
        seconds: Duration of the comparison since the last start of the replica.
        starts: Number of times that the replica has started with this code and these expectations.
        messages: Compared messages by schema id.
        differences: The first unexpected differences.
        control: Difference between the log and the copy of the active version's code, as a sentence; empty for none.
            If there is one, the copy is wrong, or the active version is not deterministic.
        rehearsal: Newest trial of the promotion; None before the first one.
        p99_us: 99th percentile of the time for one message, in microseconds: new version, active version. None without
            samples.
        problem: Why the canary has failed; empty if it has not.
        outside: Conditions that other systems decide and that are not met, with the reasons.
        newer: Outputs that readers may not know.
        awaits_digest: Whether its copy of the active version's state was not compared with a digest in the log yet.
        way_back: Newest trial of a rollback; None unless one was requested shortly before.
        replicas: Number of replicas of this version, according to its settings; 0 if it is not known.
        cluster: UUID of the cluster; empty in reports of releases before 0.3.0.
        code: Digest of its code and environment. The findings of other code are dropped at a restart.
        is_standby: Whether it has no state of the active version, and gets one by a transfer.
        rounds: The last rounds, oldest first. A version that recomputes its state has none.
        round_every_s: Time between two rounds under steady load; 0 without rounds.
        own_p99_us: The new version's part of `p99_us`, which a standby has too; None without samples.
        mismatches: Attributes and queries with unexpected values: the first mismatch of each.
        violations: Invariants that the state of this version has violated, as sentences without a full stop.
        broken: Names of those that the new code has broken by its own work; None up to release 0.3.0.
        overdue_at: Position behind which its code takes unusually long, so that it may hang; None if it does not.
        unreadable: Past messages that a version which recomputes its state has skipped for their schema version.
        prepared_for: Position at which the leader has announced a switch, once the standby has prepared its tables for
            it; otherwise 0. None if it holds no tables.
        declared: Names of its expected differences.
    """

    service: str
    version: int
    replica: int
    state: CanaryState
    continues: int
    epoch: int
    position: int
    lag_bytes: int
    since: int
    seconds: float
    starts: int
    messages: dict[int, MessageCount] = {}
    differences: list[Difference] = []
    control: str = ""
    rehearsal: Rehearsal | None = None
    p99_us: tuple[float, float] | None = None
    problem: str = ""
    outside: dict[str, str] = {}
    newer: list[NewerSchema] = []
    awaits_digest: bool = False
    way_back: WayBack | None = None
    replicas: int = 0
    cluster: str = ""
    code: str = ""
    is_standby: bool = False
    rounds: list[Round] = []
    round_every_s: float = 0.0
    own_p99_us: float | None = None
    mismatches: list[Mismatch] = []
    violations: list[str] = []
    broken: list[str] | None = None
    overdue_at: int | None = None
    unreadable: int = 0
    prepared_for: int | None = None
    declared: list[str] = []

    @property
    def has_rounds(self) -> bool:
        """Whether it compares in rounds, also if none is listed at the moment."""
        return bool(self.rounds or self.round_every_s)

    @property
    def compared(self) -> int:
        """Number of compared messages."""
        return sum(one.compared for one in self.messages.values())

    @property
    def differing(self) -> int:
        """Number of messages with unexpected differences."""
        return sum(one.differing for one in self.messages.values())

    @property
    def expected(self) -> int:
        """Number of messages that differ only as declared."""
        return sum(one.expected for one in self.messages.values())


def invariant_of(violation: str) -> str:
    """Return the name of the invariant in a sentence of `Kernel.violations`; the rest may contain data of users."""
    return violation.partition(" ")[0].rstrip(":")


def shortened(report: CanaryReport, bytes_max: int) -> CanaryReport:
    """Return a report whose examples of messages have at most this size as JSON. `unmet` says the same about it."""
    differences, mismatches = [], []
    for mismatch in report.mismatches:
        size = len(msgspec.json.encode(mismatch))
        bare = msgspec.structs.replace(mismatch, query=None, computed=None, active=None)
        mismatches.append(mismatch if size <= bytes_max else bare)
        bytes_max -= size if size <= bytes_max else 0
    for difference in report.differences:
        if (size := len(msgspec.json.encode(difference))) <= bytes_max:
            differences.append(difference)
            bytes_max -= size
    return msgspec.structs.replace(report, differences=differences, mismatches=mismatches)


class Gates(msgspec.Struct, frozen=True, kw_only=True):
    """Conditions for the promotion of a canary. The defaults are those of the operator for Kubernetes.

    Attributes:
        min_messages: Number of messages that must have been compared.
        min_per_type: Number of messages of each type that must have been compared, of those that occurred.
        min_seconds: Duration of the comparison.
        max_differences: Largest number of messages with unexpected differences; see `differences_allowed`.
        max_p99_ratio: Largest ratio of the processing times, new to active; 0 for no limit.
        max_lag_bytes: Largest lag behind the log.
        max_starts: Largest number of starts of a replica, the first one included; 0 for no limit.
        needs_way_back: Whether a return to the previous version must be possible without a loss.
        readers_know: Whether all readers are known to read the newer schema versions of the outputs.
    """

    min_messages: int = 1000
    min_per_type: int = 0
    min_seconds: float = 60.0
    max_differences: int = 0
    max_p99_ratio: float = 0.0
    max_lag_bytes: int = 1 << 20
    max_starts: int = 3
    needs_way_back: bool = True
    readers_know: bool = False

    def differences_allowed(self, report: CanaryReport) -> int:
        """Return the number of unexpected differences with which a canary may be promoted.

        Invariant: no accepted difference hides another. A round compares nothing after an unexpected difference, so a
        version that works in rounds must declare each one. A version that recomputes its state compares all messages.
        """
        return 0 if report.has_rounds else self.max_differences


_STATES = {
    CanaryState.READING: "it has not read the whole log yet",
    CanaryState.FAILED: "it has failed",
    CanaryState.ACTIVE: "it is active already",
    CanaryState.RETURNED: "the service has returned from it to the previous version",
}


def unmet(report: CanaryReport, gates: Gates) -> Iterator[str]:
    """Return the conditions that a canary does not meet, as sentences without a full stop."""
    return (one.text for one in find_unmet(report, gates))


def find_unmet(report: CanaryReport, gates: Gates) -> Iterator[Unmet]:
    """Return the same as `unmet`, as values."""
    if report.state is not CanaryState.COMPARING:
        yield Unmet("not_comparing", report.problem or _STATES[report.state], {"state": report.state.value})
        return
    if report.control:
        yield Unmet("copy_differs", report.control)
    elif report.awaits_digest:
        step = Step("check that version's replicas, and run {command}", "service snapshot", (report.service,))
        yield Unmet(
            "digest_awaited",
            f"its copy of the state was not compared with a digest of version {report.continues} yet; if this lasts, "
            f"{step.render()}",
            {"continues": report.continues},
        )
    if report.lag_bytes > gates.max_lag_bytes:
        yield Unmet(
            "canary_lags",
            f"it lags {report.lag_bytes} bytes behind the log, more than {gates.max_lag_bytes}",
            {"lag_bytes": report.lag_bytes},
        )
    if report.overdue_at is not None:
        yield Unmet(
            "state_not_compared",
            f"it has not compared the state yet: its code is still working on the inputs behind position "
            f"{report.overdue_at}",
            {"overdue_at": report.overdue_at},
            awaits_round=True,
        )
    yield from _too_few(report, gates)
    if report.seconds < gates.min_seconds:
        yield Unmet(
            "too_few_compared",
            f"it has compared for {report.seconds:.0f} of {gates.min_seconds:.0f} s",
            {"seconds": report.seconds},
        )
    if report.differing > (allowed := gates.differences_allowed(report)):
        text = f"{report.differing} messages get other answers than in the log, more than {allowed}"
        if allowed < gates.max_differences:
            text = (
                f"{report.differing} messages get other answers than in the log; no limit accepts them, because the "
                "later messages and the state of their rounds were not compared"
            )
        yield Unmet("answers_differ", text, {"differing": report.differing})
    yield from (
        Unmet("state_differs", str(one), {"name": one.name, "position": one.position})
        for one in report.mismatches
    )
    yield from (Unmet("invariant_violated", one) for one in report.violations)
    if report.p99_us is not None and gates.max_p99_ratio:
        new, active = report.p99_us
        if new > gates.max_p99_ratio * active:
            yield Unmet(
                "canary_slow",
                f"it needs {new:.0f} µs for a message (p99), and the active version {active:.0f} µs",
                {"p99_us": new, "active_p99_us": active},
            )
    if gates.max_starts and report.starts > gates.max_starts:
        yield Unmet(
            "canary_restarted",
            f"its replica has started {report.starts} times, more than {gates.max_starts}",
            {"starts": report.starts},
        )
    for schema in () if gates.readers_know else report.newer:
        what = f"it emits {schema.name} in schema version {schema.version}"
        yield Unmet(
            "newer_output",
            f"{what}, which other services and gateways skip unless they know it; FIX gateways stop at it",
            {"schema": schema.schema_id},
        )
    for name, why in report.outside.items():
        yield Unmet("outside_condition", f"{name}: {why}", {"name": name})
    yield from _unready(report.rehearsal, gates)


def _too_few(report: CanaryReport, gates: Gates) -> Iterator[Unmet]:
    """Return the numbers of messages that are too low.

    Invariant: a message counts only once its round has ended, because only then the state after it was compared.
    """
    counts = report.messages.values()
    few = [one for one in counts if one.compared < gates.min_per_type]
    if report.compared < gates.min_messages:
        yield Unmet(
            "too_few_compared",
            f"it has compared {report.compared} of {gates.min_messages} messages",
            {"compared": report.compared},
        )
    for one in few:
        yield Unmet(
            "too_few_compared",
            f"it has compared {one.compared} of {gates.min_per_type} messages of type {one.name}",
            {"compared": one.compared, "message": one.name},
        )
    if few or report.compared < gates.min_messages:
        return
    needed = max(1, gates.min_per_type)
    waiting = [one.name for one in counts if one.unchecked and one.compared - one.unchecked < needed]
    if not waiting and report.compared - sum(one.unchecked for one in counts) < gates.min_messages:
        waiting = [one.name for one in counts if one.unchecked]
    if waiting:
        yield Unmet(
            "state_not_compared",
            f"it has not compared the state yet after the last messages of type {', '.join(waiting)}; the next round "
            "does that",
            {"messages": waiting},
            awaits_round=True,
        )


def unmet_for_rollback(report: CanaryReport, *, since: float) -> Iterator[str]:
    """Return what prevents a rollback, as sentences without a full stop. Losses are not included: one may accept them.

    Invariant: only a trial on the current state allows a rollback.

    Args:
        since: Oldest time of a copy that counts as current; see `WayBack.copied_at`.
    """
    return (one.text for one in find_unmet_for_rollback(report, since=since))


def find_unmet_for_rollback(report: CanaryReport, *, since: float) -> Iterator[Unmet]:
    """Return the same as `unmet_for_rollback`, as values."""
    found = report.way_back
    if report.state is CanaryState.FAILED:
        yield Unmet("no_return", f"it has stopped, and a rollback cannot get past that: {report.problem}")
    elif report.state is CanaryState.RETURNED:
        yield Unmet("already_returned", f"the service has returned to version {report.continues} already")
    elif report.state is not CanaryState.ACTIVE:
        yield Unmet("no_return", f"version {report.version} is not active, but {report.state.value}")
    elif found is None or found.epoch != report.epoch or found.copied_at < since:
        yield Unmet("not_rehearsed", NOT_TRIED, awaits_round=True)
    else:
        for text in found.obstacles:
            yield Unmet("would_skip_messages" if concerns_messages(found, text) else "no_return", text)


def _unready(rehearsal: Rehearsal | None, gates: Gates) -> Iterator[Unmet]:
    if rehearsal is None:
        yield Unmet("not_rehearsed", "the promotion was not rehearsed yet")
    elif rehearsal.problem:
        yield Unmet("conversion_failed", rehearsal.problem)
    elif gates.needs_way_back and rehearsal.way_back:
        yield Unmet("no_way_back", f"there is no way back: {rehearsal.way_back}")
    elif gates.needs_way_back and rehearsal.lost:
        yield Unmet(
            "no_way_back",
            f"a return to the previous version would lose {', '.join(rehearsal.lost)}",
            {"lost": rehearsal.lost},
        )
