"""Verdicts and the figures behind them, as a node serves them in its status.

Readers ignore unknown fields, and treat kinds as texts. So a tool can read the verdicts of a later release.
"""

from enum import StrEnum
from typing import Annotated, Final

from msgspec import Meta, Struct

from sequencer._problems import Problem, Step

OK: Final = "ok"
UNKNOWN: Final = "unknown"

VerdictIdentity = tuple[str, str, int | None, str]


class VerdictKind(StrEnum):
    """What a verdict is about, most serious first."""

    STUCK = "stuck"
    """An input waits, and too few replicas make progress."""
    LAGGING = "lagging"
    """The oldest input that the service has not processed is seconds old."""
    GROWING_BACKLOG = "growing_backlog"
    """Inputs arrive faster than the service processes them, but none has waited long yet."""
    SLOWING_HANDLER = "slowing_handler"
    """A handler takes longer than it did."""
    BUSY = "busy"
    """The handlers use nearly all of the one core that a replica can use."""
    SLOW_REPLICA = "slow_replica"
    """One replica is behind, or much slower than the others."""
    GROWING_STATE = "growing_state"
    """The memory of the replicas grows steadily."""
    DISK_FILLING = "disk_filling"
    """The disk of this node will reach its reserve."""
    CLOCK_OFF = "clock_off"
    """The log's timestamps differ from the leader's wall clock."""
    READER_STOPPED = "reader_stopped"
    """A reader waits for a person."""
    READER_ABSENT = "reader_absent"
    """A reader has no instance."""
    READER_RETRYING = "reader_retrying"
    """A reader has failed, and tries again by itself."""
    READER_LAGGING = "reader_lagging"
    """The oldest message that a reader has not finished is seconds old."""
    READER_OFF = "reader_off"
    """A reader does not run, because the cluster is a copy, a drill, or replaced."""


class PerformanceVerdict(Struct, frozen=True, kw_only=True):
    """One thing that is slow, or will be."""

    kind: Annotated[str, Meta(description=f"One of {', '.join(f'`{one}`' for one in VerdictKind)}.")]
    is_critical: Annotated[bool, Meta(description="Whether clients suffer already.")] = False
    service: Annotated[str, Meta(description="Name of the service; empty for any other subject.")] = ""
    reader: Annotated[str, Meta(description="Name of the reader; empty for any other subject.")] = ""
    replica: Annotated[int | None, Meta(description="Number of the replica, if it concerns only one.")] = None
    node: Annotated[int | None, Meta(description="Id of the node, for a disk or the clock.")] = None
    handler: Annotated[
        str, Meta(description="Handler that is the cause, such as `Auctions.bid`; empty if none is.")
    ] = ""
    is_log_the_cause: Annotated[
        bool, Meta(description="For a disk: false if other files than the log fill it.")
    ] = False
    text: Annotated[str, Meta(description="The verdict, as a sentence.")]
    advice: Annotated[str, Meta(description="What to look at next, in sentences.")]
    problem: Annotated[
        Problem | None,
        Meta(
            description="The same for programs; its code is the kind, or the cause that a reader reports. "
            "A node up to release 0.3.0 sends none."
        ),
    ] = None

    @property
    def steps(self) -> tuple[Step, ...]:
        """The steps of its problem."""
        return () if self.problem is None else self.problem.steps

    @property
    def identity(self) -> VerdictIdentity:
        """Kind, service or reader, replica and handler. A verdict whose figures change is still the same verdict."""
        return self.kind, self.service or self.reader, self.replica, self.handler


class HandlerFigures(Struct, frozen=True, kw_only=True):
    """Processing times of one handler in one replica, with the decoding of its input."""

    name: Annotated[str, Meta(description="Class and method, such as `Auctions.bid`.")]
    schema: Annotated[int | None, Meta(description="Schema of its input; null for a timer.")] = None
    per_s: Annotated[float, Meta(description="Inputs per second, in the last ten seconds.")]
    mean_s: Annotated[float | None, Meta(description="CPU time for one of them; null without inputs.")]
    share: Annotated[float, Meta(description="Its CPU time as a part of that time, 0 to 1.")]
    count: Annotated[int, Meta(description="Inputs since the replica's start.")]
    total_s: Annotated[float, Meta(description="Time for these inputs, estimated from samples.")]


class ReplicaFigures(Struct, frozen=True, kw_only=True):
    """One replica of the active version, from its newest samples."""

    replica: int
    age_s: Annotated[float, Meta(description="Time since its last sample arrived.")]
    behind_s: Annotated[
        float, Meta(description="Least age of the oldest input that it has not processed; 0 for none.")
    ]
    backlog: Annotated[int, Meta(description="Estimated number of such inputs.")]
    busy: Annotated[float, Meta(description="Sum of the shares of its handlers, 0 to 1.")]
    memory_bytes: Annotated[int, Meta(description="Memory of its process, without files; 0 if unknown.")]
    handlers: Annotated[tuple[HandlerFigures, ...], Meta(description="Highest share first.")] = ()


class ServiceFigures(Struct, frozen=True, kw_only=True):
    """One service. Only inputs that it handles count, so a quiet service is never behind."""

    id: int
    name: str
    state: Annotated[str, Meta(description="`ok`, `unknown`, or the kind of its most serious verdict.")]
    why_unknown: Annotated[str, Meta(description="Which evidence is missing, as a sentence.")] = ""
    behind_s: Annotated[
        float | None,
        Meta(description="That of the fastest replicas that are enough to answer; null if it is unknown."),
    ] = None
    backlog: Annotated[int | None, Meta(description="That of the same replicas.")] = None
    replicas: tuple[ReplicaFigures, ...] = ()


class Performance(Struct, frozen=True, kw_only=True):
    """What one node concludes from its samples. Each node judges its disk; the leader also judges the rest."""

    verdicts: Annotated[tuple[PerformanceVerdict, ...], Meta(description="Most serious first.")] = ()
    reader_verdicts: Annotated[
        tuple[PerformanceVerdict, ...], Meta(description="Verdicts on readers; empty except on a leader.")
    ] = ()
    services: Annotated[
        tuple[ServiceFigures, ...] | None, Meta(description="Null except on a leader with recent samples.")
    ] = None
    window_s: Annotated[
        float, Meta(description="Length of the history since this node has become the leader.")
    ] = 0.0
