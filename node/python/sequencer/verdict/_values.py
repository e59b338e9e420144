"""Reports of replicas and the verdict on a switch, as plain values that can be written as JSON.

Readers ignore unknown fields, and treat modes and methods as texts. So a node can read the reports of a later release.
"""

from typing import Literal

import msgspec

from sequencer.canary._report import CanaryReport

Method = Literal["transfer", "in_process", "frame_continued", "frame_recomputed"]
"""How the next version gets its state; docs/internals/switches.md describes each method."""
SwitchKind = Literal["promotion", "rollback"]


class HandledSchema(msgspec.Struct, frozen=True, kw_only=True):
    """A type of message that the code of a replica handles. Queries are not listed.

    Attributes:
        id: Id of the schema.
        name: Name of the message class; empty if it is unknown.
        version: Highest schema version that the code reads.
        admitted: Highest schema version that the log admits; 0 if the replica has read no registration of the schema.
        emitter: Id of the service that emits it; 0 if clients send it, or if the replica has read no registration.
    """

    id: int
    name: str = ""
    version: int
    admitted: int = 0
    emitter: int = 0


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
        halted_at: Position of an input that it cannot process; None for none.
        problem: Error at that input, or why it can take part in no switch; empty for none.
        canary: Results of its comparisons and rehearsals; None if it makes none.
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
    halted_at: int | None = None
    problem: str = ""
    canary: CanaryReport | None = None


class ReceivedReport(msgspec.Struct, frozen=True, kw_only=True):
    """A report, with the time since it has arrived at the leader."""

    report: ReplicaReport
    age_s: float


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """Whether a service may switch to a version now, and how it would.

    Attributes:
        version: Version whose code would answer; 0 if none was named, and none was found.
        run_by: Version whose replicas would run that code, after a return inside their process; None for its own.
        continues: Version whose code answers now.
        kind: `rollback` if the code is older than that of `continues`; otherwise `promotion`.
        method: How the version would get its state; None if the replicas have no method in common.
        epoch: Newest epoch of the service. An approval names it, so it is void after any other switch.
        code: Digest of the code of the version's replicas; empty if they differ, or if there are none.
        is_ready: Whether the switch is allowed, that is, whether `unmet` is empty.
        unmet: What prevents the switch, as sentences without a full stop.
        is_halted: Whether the active version has halted. The next one then continues in front of that message.
        is_withdrawn: Whether the version was aborted, or left by a rollback.
        lost: What the switch would drop, whether or not the caller accepts it.
        rehearsed_at: Position of the request for the newest rehearsal that all replicas share; None for none.
        pause_s: Time for which nobody would answer, according to that rehearsal; None without one.
        reports: Reports of the replicas that would answer, by number.
    """

    version: int
    run_by: int | None = None
    continues: int
    kind: SwitchKind
    method: Method | None
    epoch: int
    code: str
    is_ready: bool
    unmet: tuple[str, ...]
    is_halted: bool = False
    is_withdrawn: bool = False
    lost: tuple[str, ...] = ()
    rehearsed_at: int | None = None
    pause_s: float | None = None
    reports: tuple[ReplicaReport, ...] = ()
