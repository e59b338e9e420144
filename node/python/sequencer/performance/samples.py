"""The evidence for verdicts: what replicas send, and what a node records.

Counters are cumulative, so a history with gaps still has the right averages.
"""

from typing import Annotated, Final

from msgspec import Meta, Struct

HANDLERS_MAX: Final = 64
ATTRIBUTES_MAX: Final = 8
TEXT_MAX: Final = 120

_Count = Annotated[int, Meta(ge=0, le=2**63 - 1)]
_Seconds = Annotated[float, Meta(ge=0, le=1e12)]
_Text = Annotated[str, Meta(max_length=TEXT_MAX)]


class HandlerSample(Struct, frozen=True, array_like=True, gc=False):
    """Inputs of one handler, and their CPU time. `schema` is None for a timer."""

    name: _Text
    schema: int | None
    count: _Count
    total_s: _Seconds


class ReplicaSample(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """What a replica sends once per second, from a thread beside its handlers.

    Attributes:
        version: Version with which it was started.
        run: Changes when the counters begin again, after a restart of the process or of its state machines.
        position: It has processed all inputs before this position.
        schemas: Schemas of its inputs.
        handlers: The handlers with the most time.
        running: Handler that is running; empty for none.
        running_time_ns: Log time of that handler's input.
        inside: Function of the application that runs, if the replica has made no progress since the last sample.
        where: Its innermost line then.
        is_halted: Whether it cannot process the input at `position`.
        waited_s: Time for which the thread of the handlers has waited for a core.
        probes: Number of runs of a fixed computation, which shows how fast the host is.
        probes_s: Their CPU time.
        memory_bytes: Memory of the process without files; 0 if it is unknown.
        memory_limit_bytes: Limit of its container or host.
        copy_share: Further memory that a digest, a snapshot or a switch needs, as a share of `memory_bytes`.
        history_end: End of the history of its service, while it builds its state from that; otherwise 0.
        entries: Sizes of the largest collections in the state, such as `Auctions.bids`.
    """

    version: int
    replica: int
    run: int
    position: _Count
    schemas: tuple[int, ...] = ()
    handlers: Annotated[tuple[HandlerSample, ...], Meta(max_length=HANDLERS_MAX)] = ()
    running: _Text = ""
    running_time_ns: _Count = 0
    inside: _Text = ""
    where: _Text = ""
    is_halted: bool = False
    waited_s: _Seconds = 0.0
    probes: _Count = 0
    probes_s: _Seconds = 0.0
    memory_bytes: _Count = 0
    memory_limit_bytes: _Count = 0
    copy_share: Annotated[float, Meta(ge=0, le=1000)] = 0.0
    history_end: _Count = 0
    entries: Annotated[dict[_Text, _Count], Meta(max_length=ATTRIBUTES_MAX)] = {}

    @property
    def progress(self) -> tuple[int, int, int]:
        """A value that changes when the replica finishes anything."""
        return self.run, self.position, sum(one.count for one in self.handlers)


class Arrival(Struct, frozen=True, kw_only=True, gc=False):
    """A sample, with the leader's monotonic time, log time and commit position at its arrival."""

    at_s: float
    time_ns: int
    commit: int
    sample: ReplicaSample


class ServiceLook(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """One service, as the leader has seen it.

    Attributes:
        agree: Number of replicas that it needs for an answer.
        is_switching: Whether nobody answers, because the state passes to another version.
        answered: The log shows that enough replicas have processed the inputs before this position.
        inputs: Number of inputs that this node has admitted, of the schemas that the service handles.
        last_input: Position of the newest one; -1 for none.
        connected: Replicas of the active version that are connected.
        arrivals: Newest sample of each replica of that version, by its number.
    """

    name: str
    epoch: int
    agree: int = 1
    is_switching: bool = False
    answered: int = 0
    inputs: int = 0
    last_input: int = -1
    connected: tuple[int, ...] = ()
    arrivals: dict[int, Arrival] = {}


class DiskLook(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """The disk of a node. The flags are those of its status.

    Attributes:
        room_bytes: Free space above the reserve.
        log_bytes: Size of the stored log.
        log_may_grow_bytes: Growth after which trims limit that size.
        holder: Who keeps the log from being trimmed, as the subject of a sentence; empty for nobody.
    """

    room_bytes: int = 0
    log_bytes: int = 0
    log_may_grow_bytes: int = 0
    holder: str = ""
    is_filling: bool = False
    is_low: bool = False
    is_full: bool = False


class Look(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """Everything that a node has seen at one moment.

    Attributes:
        at_s: Its monotonic time.
        term: Term in which it leads; 0 while it does not.
        clock_ahead_s: Time by which the log's clock is ahead of its wall clock; negative if it is behind.
        services: Services in use, by id; only on a leader.
    """

    at_s: float
    node: int
    term: int = 0
    commit: int = 0
    clock_ahead_s: float = 0.0
    disk: DiskLook = DiskLook()
    services: dict[int, ServiceLook] = {}


class Samples(Struct, frozen=True, kw_only=True):
    """The history of a node, oldest look first. `sequencer.performance.judge` takes its `looks`."""

    looks: tuple[Look, ...]
