"""What the native scan of the crate `sequencer-analysis` returns."""

from msgspec import Struct

from sequencer.analysis._values import Period, RoundTrips, Traffic
from sequencer.types import Position


class SampledPeriod(Period, frozen=True, kw_only=True):
    """A period with up to 64 times, each with the shortest wait of the outputs up to the next one."""

    points: list[tuple[int, int]]


class Periods(Struct, frozen=True):
    """The number of periods, and those with the highest peaks, in that order."""

    count: int
    worst: list[SampledPeriod]


class Waits(Struct, frozen=True):
    """Periods in which the inputs of a service waited.

    Attributes:
        stalls: The service sent nothing for 5 s or more.
        lags: Ten or more outputs in a row were 2 s late or more, for 10 s or more.
        backlogs: Ten or more outputs in a row were 0.1 s late or more, for 30 s or more.
    """

    stalls: Periods
    lags: Periods
    backlogs: Periods


class Missed(Struct, frozen=True):
    """Inputs of one schema without an answer; see `UnansweredInputs`."""

    schema: int
    answered: int
    count: int
    position: int
    time_ns: int


class Service(Struct, frozen=True):
    """Figures of one service; see `ServiceAnalysis`."""

    total: RoundTrips
    timeline: list[tuple[int, RoundTrips]] | None
    last_output_ns: int | None
    last_progress_ns: int | None
    waits: Waits
    unanswered: list[Missed]


class ChainEnds(Struct, frozen=True):
    """First and last frame of a chain."""

    root: Position
    last: Position


class Measured(Struct, frozen=True):
    """Figures of the log; see `Analysis`.

    Attributes:
        chains: The slowest first, by times that are estimates for old causes.
        jumps: Periods without a frame, although ticks were due.
    """

    frames: int
    first_ns: int
    last_ns: int
    width_ns: int
    traffic: list[tuple[int, Traffic]]
    schemas: dict[int, int]
    services: dict[int, Service]
    chains: list[ChainEnds]
    jumps: Periods
