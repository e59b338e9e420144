"""The result of an analysis, as `sequencer analyze -o json` prints it. Times are those of the log, in ns since 1970."""

from enum import StrEnum

from msgspec import Struct

from sequencer._problems import Step
from sequencer.performance import PerformanceVerdict


class RoundTrips(Struct, frozen=True, kw_only=True):
    """Times from causes to outputs. They include waiting, so they are not processing times.

    Attributes:
        outputs: Number of outputs.
        measured: Number of those whose cause lies in the analyzed range. If it is 0, so are all times.
    """

    outputs: int
    measured: int
    p50_ns: int
    p99_ns: int
    p999_ns: int
    max_ns: int


class Traffic(Struct, frozen=True, kw_only=True):
    """Numbers of frames.

    Attributes:
        messages: Messages and sequenced queries of sessions, without the heartbeats of gateways.
    """

    messages: int
    outputs: int


class ServiceAnalysis(Struct, frozen=True, kw_only=True):
    """One service.

    Attributes:
        name: Its name, or `service ID` if that is unknown.
        total: Figures of the whole range. Percentiles are too high by at most 1 %.
        last_progress_ns: Time of its last `progress` frame.
        timeline: Figures by the number of the bin, for bins with outputs. Percentiles are too high by at most 7 %. Only
            the first 64 services with outputs have one.
    """

    id: int
    name: str
    total: RoundTrips
    last_output_ns: int | None
    last_progress_ns: int | None
    timeline: dict[int, RoundTrips]


class SchemaCount(Struct, frozen=True, kw_only=True):
    """Number of messages and outputs of one schema.

    Attributes:
        name: Name of its class, or `schema ID` if that is unknown.
    """

    id: int
    name: str
    count: int


class EventKind(StrEnum):
    """What has happened to the cluster or a service."""

    ELECTION = "election"
    """A leader begins its term."""
    UPGRADE = "upgrade"
    """A cluster version is finalized."""
    PROMOTION = "promotion"
    """Another version of a service becomes active."""
    ROLLBACK = "rollback"
    """An earlier version of a service returns."""
    VOID = "void"
    """A service has held for a switch that does not happen."""
    RESTORE = "restore"
    """A restored cluster continues the log."""


class Event(Struct, frozen=True, kw_only=True):
    """One mark in the plots.

    Attributes:
        service: Id of the service; None for an event of the cluster.
    """

    kind: EventKind
    position: int
    time_ns: int
    text: str
    service: int | None = None


class ChainHop(Struct, frozen=True, kw_only=True):
    """One frame of a chain.

    Attributes:
        kind: Kind of the frame, such as `output`.
        source: Name of the service or session.
        after_cause_ns: Time since the hop before; 0 for the first.
        content: Start of the decoded message, or else its schema and size.
    """

    position: int
    time_ns: int
    kind: str
    source: str
    after_cause_ns: int
    content: str


class Chain(Struct, frozen=True, kw_only=True):
    """Frames of which each has caused the next, or has made the timer due that emitted it.

    Attributes:
        total_ns: Time from the first hop to the last.
        has_earlier_causes: Whether the first hop has a cause too.
    """

    total_ns: int
    hops: list[ChainHop]
    has_earlier_causes: bool

    @property
    def slowest(self) -> ChainHop:
        """The hop that came latest after its cause."""
        return max(reversed(self.hops), key=lambda hop: hop.after_cause_ns)


class Period(Struct, frozen=True, kw_only=True):
    """Time in which a verdict held.

    Attributes:
        peak_ns: Longest wait in it, counted from the start of its window at the earliest; or the size of a jump.
        position: The frame that has waited so long, or the frame after a jump. For a timer, it is the frame at which
            the timer was due, which the service need not handle.
        output: Position of the output that has ended that wait; None for a jump.
    """

    from_ns: int
    until_ns: int
    peak_ns: int
    position: int
    output: int | None


class LogVerdict(PerformanceVerdict, frozen=True, kw_only=True):
    """A verdict about the past, with the fields of `PerformanceVerdict`.

    Attributes:
        periods: Up to eight periods, the worst first. The text describes that one.
    """

    periods: list[Period]


class UnansweredInputs(Struct, frozen=True, kw_only=True):
    """Inputs without an answer at the end of the range, of schemas that the service had always answered.

    That is no verdict, because a service need not answer.

    Attributes:
        schemas: Number of these inputs, by the name of their schema.
        position: The oldest one. It is at least 5 s older than the last frame.
        time_ns: Its time.
        steps: The advice for programs.
    """

    service: str
    schemas: dict[str, int]
    position: int
    time_ns: int
    text: str
    advice: str
    steps: tuple[Step, ...] = ()


class Unknown(Struct, frozen=True, kw_only=True):
    """Something that the log cannot tell.

    Attributes:
        kind: Kind of the verdict that is missing for this reason.
        advice: Where to learn it.
        steps: That advice for programs.
    """

    kind: str
    text: str
    advice: str
    steps: tuple[Step, ...] = ()


class Analysis(Struct, frozen=True, kw_only=True):
    """Everything in a report.

    Attributes:
        cluster: UUID of the cluster; None if a disk does not tell.
        start: Position of the first frame.
        end: Position behind the last frame.
        first_ns: Time of the first frame, at which bin 0 begins; 0 without frames.
        bin_ns: Width of the bins of all timelines. There are at most 256.
        timeline: Traffic by the number of the bin, for bins with traffic.
        services: Most outputs first.
        schemas: The 20 most frequent ones.
        events: The last 100 of each kind, in the order of the log.
        event_counts: Number of all events of each kind.
        chains: Up to ten, the slowest first. Chains of one incident count as one.
        verdicts: Most serious first; one for each service and kind.
        unanswered: The oldest first; at most one for each service.
        notes: Sentences about parts of the log that the figures leave out.
    """

    cluster: str | None
    start: int
    end: int
    frames: int
    first_ns: int
    last_ns: int
    bin_ns: int
    total: Traffic
    timeline: dict[int, Traffic]
    services: list[ServiceAnalysis]
    schemas: list[SchemaCount]
    events: list[Event]
    event_counts: dict[EventKind, int]
    chains: list[Chain]
    verdicts: list[LogVerdict]
    unanswered: list[UnansweredInputs]
    unknown: list[Unknown]
    notes: list[str]
