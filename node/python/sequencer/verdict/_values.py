"""Reports of replicas and the verdict on a switch, as plain values that can be written as JSON.

Readers ignore unknown fields, and treat modes and methods as texts. So a node can read the reports of a later release.
"""

from typing import Annotated, Final

import msgspec
from msgspec import Meta

from sequencer._problems import Problem
from sequencer._records._switch_records import SwitchKind, SwitchMethod
from sequencer.canary._report import CanaryReport
from sequencer.catalogue.contract import Conflict
from sequencer.node.service_status import Halt

_VERSION_MAX: Final = 2**31 - 1
UNCOMPARED: Final = "uncompared"
MIGRATIONS: Final = "migrations"
"""Names of consents to a repair."""


class HandledSchema(msgspec.Struct, frozen=True, kw_only=True):
    """A type of message that the code of a replica handles. Queries are not listed.

    Attributes:
        id: Id of the schema.
        name: Name of the message class; empty if it is unknown.
        version: Highest schema version that the code reads.
    """

    id: int
    name: str = ""
    version: int


class UnhandledInputs(msgspec.Struct, frozen=True, kw_only=True):
    """Inputs that reached no handler of a replica, since its last whole day without one.

    Attributes:
        position: Position of the newest one.
        schema_id: Its schema; 0 for a timer.
        reason: Its `BadInputReason`.
        time_s: Time at which the replica has counted it, in seconds since 1970.
    """

    count: int
    position: int
    schema_id: int
    reason: str
    time_s: float = 0.0


class KeyUse(msgspec.Struct, frozen=True, kw_only=True):
    """The new keys of one caller within their lifetime.

    Attributes:
        caller: Its name, marked as a value of messages.
        left_s: Time until its count begins again.
    """

    caller: str
    keys: int
    keys_max: int
    left_s: float


class ContractCheck(msgspec.Struct, frozen=True, kw_only=True):
    """Whether the code of a version could become active beside the other programs.

    Attributes:
        catalogue_at: Position of the catalogue that was checked.
        is_unchanged: Whether the code has the messages of the active version. The result then holds until the next
            switch of its own service.
        conflicts: The first messages that it could not read, or that others could not read from it.
        more: Number of further conflicts.
    """

    version: int
    catalogue_at: int
    is_unchanged: bool = False
    conflicts: tuple[Conflict, ...] = ()
    more: int = 0


class ChangedSum(msgspec.Struct, frozen=True):
    """The sum of one numeric field over the rows that differ; `field` is empty if the rows are numbers."""

    field: str
    before: str
    after: str


class ChangedRow(msgspec.Struct, frozen=True):
    """One row that differs, as text. `key` is empty for a single value, and a side without the row is empty too."""

    key: str
    before: str
    after: str


class Changes(msgspec.Struct, frozen=True, kw_only=True):
    """The rows of one attribute that a repair changes, or the outputs of one class that it computes otherwise.

    Values stand between « and ».

    Attributes:
        name: `Machine.attribute`, or the name of the class.
        schema: Schema id of the outputs; 0 for an attribute.
        rows: The first of them. The key of an output is its position.
    """

    name: str
    schema: int = 0
    count: int
    sums: tuple[ChangedSum, ...] = ()
    rows: tuple[ChangedRow, ...] = ()


class Decision(msgspec.Struct, frozen=True):
    """An input to which the code of a repair gives outputs of another number, class or id than the log has."""

    position: int
    text: str


class RepairReport(msgspec.Struct, frozen=True, kw_only=True):
    """What one replica has found by computing the state again.

    Attributes:
        request: Position of the request.
        epoch: Epoch at whose base it has begun.
        position: Position up to which it has computed the state.
        is_done: Whether it has compared the state with the present one there, or has given up.
        problem: Why this state must not be used; empty if nothing but `decisions` and `losses` is against it.
        decided: Number of inputs with other decisions; `decisions` has the first ones.
        attributes: Differences from the present state.
        outputs: Differences from the outputs in the log, which stay as they are.
        losses: What needs a consent, in plain words, by the name of that consent.
        file: File on the replica's host with a line of JSON for each differing output and decision.
        seconds: Time that it needs to load a whole state, and so perhaps for the switch.
    """

    request: int
    epoch: int
    position: int = 0
    is_done: bool = False
    problem: str = ""
    decided: int = 0
    decisions: tuple[Decision, ...] = ()
    attributes: tuple[Changes, ...] = ()
    outputs: tuple[Changes, ...] = ()
    losses: dict[str, str] = {}
    file: str = ""
    seconds: float = 0.0


class ReplicaReport(msgspec.Struct, frozen=True, kw_only=True):
    """What one replica tells the leader about itself, once per second and after news.

    Attributes:
        version: Version with which the replica was started.
        replica: Number of the replica.
        replicas: Number of replicas of this version, according to its settings; 0 if it is not known.
        mode: Its mode in lower case, such as `running`, `standby` or `stopped`.
        epoch: Current epoch of the service at `position`.
        position: Position up to which it has read the log.
        lag_bytes: Committed log that it has not read yet.
        time_s: Wall clock of its host, in seconds since 1970.
        methods: Methods of a switch in which it can take part now: as the old side if its version answers, and
            otherwise as the new side.
        code: Digest of its code, environment and expectations, as in an objection.
        environment: Digest of its interpreter and its other packages.
        previous: Previous versions whose code it has.
        schemas: Types of messages that it handles: with the code that answers if it is active, otherwise with its own.
        p99_us: 99th percentile of its time for one message while it is active, in microseconds; None without samples.
        halted_at: Position of an input that it cannot process; None for none.
        snapshot_at: Position of the newest snapshot in the directory of a standby; 0 for none, and for other replicas.
        halted_timer: Id of the timer that has failed there; 0 if the message has.
        unhandled: Recent inputs that have a notice or a skip in the log; None for none.
        dropped: Recent inputs that an epoch without strict rules has left out silently; None for none.
        problem: Error at that input, or why it can take part in no switch; empty for none.
        canary: Results of its comparisons and rehearsals; None if it makes none.
        saved_at: Position of its newest snapshot that is complete on its disk; 0 for none, and None before release
            0.4.0, which does not report it.
        unsaved_at: Position of a later snapshot that has failed; 0 for none.
        save_failure: Why it cannot save that snapshot, or another file of its state directory; empty if it can.
        contracts: Checks of its versions that are not active; None if it cannot make any, like code in Rust.
        declaration: Digest of the messages of its active code; None without such code in Python. The leader reads it.
        waits_for: What its changed code waits for besides the contract, with the next step; empty for nothing.
        build: Its build, as the history of the service names it; empty from earlier releases.
        is_ready: Whether it has caught up, and answers or compares the next message; None before release 0.4.0.
        table_bytes: Size of the rows in its tables.
        chain_at: Position of the first export of its chain, which has all rows; 0 for none.
        is_converting: Whether it must finish converting its rows for a lower version before it can export links.
        row_versions: Lower versions that need a chain of their own, because functions convert the rows for them.
        rehearsed_for: Version of the last round in the stores, whose form of rows its links have; None if unknown.
        tables_at: Position of the tables that it holds as a standby; None for none.
        halt: Its halt, once the log has no way out; None before release 0.4.0. The leader copies it into its status.
        violated: Invariants that its state violates while it is active, each as `Machine.method`.
        has_unchecked_invariants: Whether its last check of the invariants has given no result.
        outvotes: Replicas that have reported a divergence in `epoch`, at a place where this one agrees with the log;
            None up to release 0.4.0. The leader passes it on to the other replicas.
        failures: Messages that it has undone and refused since its start, because their handler has raised.
        failed_at: Position of the newest one; 0 for none.
        key_use: The caller that has used the largest part of its `keys_max`; None for none.
        knows_repairs: Whether its release can follow a repair, and a switch to the active version.
        repair: Its part in the newest repair of its version; None for none.
    """

    version: int
    replica: int
    replicas: int = 0
    mode: str
    epoch: int
    position: int = 0
    lag_bytes: int = 0
    time_s: float = 0.0
    methods: tuple[str, ...] = ()
    code: str = ""
    environment: str = ""
    previous: tuple[int, ...] = ()
    schemas: tuple[HandledSchema, ...] = ()
    p99_us: float | None = None
    halted_at: int | None = None
    snapshot_at: int = 0
    halted_timer: int = 0
    unhandled: UnhandledInputs | None = None
    dropped: UnhandledInputs | None = None
    problem: str = ""
    canary: CanaryReport | None = None
    saved_at: int | None = None
    unsaved_at: int = 0
    save_failure: str = ""
    contracts: tuple[ContractCheck, ...] | None = None
    declaration: int | None = None
    waits_for: str = ""
    build: str = ""
    is_ready: bool | None = None
    table_bytes: int = 0
    chain_at: int = 0
    is_converting: bool = False
    row_versions: tuple[int, ...] = ()
    rehearsed_for: int | None = None
    tables_at: int | None = None
    halt: Halt | None = None
    violated: tuple[str, ...] = ()
    has_unchecked_invariants: bool = False
    outvotes: tuple[int, ...] | None = None
    failures: int = 0
    failed_at: int = 0
    key_use: KeyUse | None = None
    knows_repairs: bool = False
    repair: RepairReport | None = None


class Terms(msgspec.Struct, frozen=True, kw_only=True):
    """The switch that a caller asks about, and what the caller demands or accepts besides the `Gates`.

    Attributes:
        version: Version whose code is to answer; 0 for the highest new version that runs.
        rollback: With version 0, ask about the version that the active one has continued instead.
        replicas: Least number of replicas of the version that must report.
        allow_unseen: Whether to accept fewer reports than the replicas' own settings announce.
        may_lose: Names of the losses that the caller accepts; `*` accepts all, but no conflict and no epochs.
        reinstate: Whether to accept a version that was withdrawn.
        force: Whether a transfer ignores the gates and all comparisons. Its rehearsal must still succeed.
        is_planned: Whether the switch is for a later position, so that only a `promote` frame can make it.
        rehearsed_since: Only a rehearsal that was requested at this position or later counts.
        repair: Epoch from whose base the version computes the state again; 0 if it takes over the present state.
    """

    version: Annotated[int, Meta(ge=0, le=_VERSION_MAX)] = 0
    rollback: bool = False
    replicas: Annotated[int, Meta(ge=0)] = 0
    allow_unseen: bool = False
    may_lose: tuple[str, ...] = ()
    reinstate: bool = False
    force: bool = False
    is_planned: bool = False
    rehearsed_since: Annotated[int, Meta(ge=0)] = 0
    repair: Annotated[int, Meta(ge=0, le=2**32 - 1)] = 0


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """Whether a service may switch to a version now, and how it would.

    Attributes:
        version: Version whose code would answer; 0 if none was named, and none was found.
        run_by: Version whose replicas would run that code, after a return inside their process; None for its own.
        continues: Version whose code answers now.
        kind: `repair` for a repair; `rollback` if the code is older than that of `continues`; otherwise `promotion`.
        method: How the version would get its state; None if its replicas have no method in common.
        epoch: Newest epoch of the service. An approval names it, so any other switch ends the approval.
        code: Digest of the code of the version's replicas; empty if they differ, or if there are none.
        is_ready: Whether the switch is allowed, that is, whether `unmet` is empty.
        unmet: What prevents the switch, as sentences without a full stop.
        advice: Next steps for a user of the command line, as sentences.
        problems: Both as values: one for each entry of `unmet`.
        is_blocked: Whether `unmet` contains an obstacle that does not go away by waiting, such as a failed conversion.
        may_rehearse: Whether only a new rehearsal is needed to know if the switch is allowed on the current state.
        lacks_reports: Whether replicas that would answer have not reported yet.
        is_halted: Whether the active version has halted. The next one then continues in front of that message.
        is_withdrawn: Whether the version was aborted, or left by a rollback.
        lost: What the switch would drop, whether or not the caller accepts it.
        rehearsed_at: Position of the request for the newest rehearsal that all replicas share; None for none.
        pause_s: Time for which nobody would answer, according to that rehearsal; None without one.
        reports: Reports of the replicas that would answer, by number.
        catalogue_at: Position of the catalogue for which the verdict holds; None if it holds for any.
        is_stale: Whether a replica has yet to check that catalogue, which takes about a second.
        awaits_round: Whether all that is unmet is a comparison of the state, which the next round makes.
    """

    version: int
    run_by: int | None = None
    continues: int
    kind: SwitchKind
    method: SwitchMethod | None
    epoch: int
    code: str
    is_ready: bool
    unmet: tuple[str, ...]
    advice: tuple[str, ...] = ()
    problems: tuple[Problem, ...] = ()
    is_blocked: bool = False
    may_rehearse: bool = False
    lacks_reports: bool = False
    is_halted: bool = False
    is_withdrawn: bool = False
    lost: tuple[str, ...] = ()
    rehearsed_at: int | None = None
    pause_s: float | None = None
    reports: tuple[ReplicaReport, ...] = ()
    catalogue_at: int | None = None
    is_stale: bool = False
    awaits_round: bool = False
