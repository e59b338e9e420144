"""Settings and results of a sweep."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from msgspec import Struct

from sequencer.capacity._law import Scalability
from sequencer.errors import ConfigError
from sequencer.node.config import Durability

WINDOW_MIN: Final = 16
"""Gives the five points that the fit needs."""
_WINDOW_MAX: Final = 65_536


@dataclass(frozen=True, kw_only=True)
class Sweep:
    """How a sweep runs. A step measures one number of messages in flight, and a round has one step for each number.

    Attributes:
        window: Largest number of messages in flight, at least 16. The numbers are the powers of two up to it. They end
            earlier if the rate has stopped rising and a round trip takes a tenth of a step, or if messages are lacking.
        seconds: Duration of a step, which runs in slices of 50 ms. It is longer if three round trips are, and
            shorter if the messages run out.
        rounds: Number of rounds. Each has a new cluster and an empty state, and begins with the first message.
        repeat: Whether a round begins again with the first message after the last one.
        nodes: Number of nodes.
        durability: When the nodes acknowledge.
        replicas: Number of replicas.
        parent: Parent directory of the cluster's files; None for the temporary directory of the system.

    Raises:
        ConfigError: A value is out of bounds.
    """

    window: int = 1024
    seconds: float = 0.5
    rounds: int = 5
    repeat: bool = False
    nodes: int = 3
    durability: Durability = Durability.MEMORY
    replicas: int = 1
    parent: Path | None = None

    def __post_init__(self) -> None:
        bounds = {
            "window": (WINDOW_MIN, _WINDOW_MAX),
            "seconds": (0.01, 600),
            "rounds": (1, 100),
            "replicas": (1, 9),
        }
        for name, (low, high) in bounds.items():
            if not low <= (value := getattr(self, name)) <= high:
                raise ConfigError(f"A sweep needs `{name}` from {low} to {high:,}, not {value}.", path=name)


class Cores(Struct, frozen=True, kw_only=True):
    """CPU time per second during a step; 1 is one whole core.

    Attributes:
        replica: Of the busiest replica.
        node: Of the busiest node.
        generator: Of the thread that sends the messages.
        sweep: Of all replicas, all nodes and that thread.
        host: Of all programs on the cores that the sweep may use.
    """

    replica: float
    node: float
    generator: float
    sweep: float
    host: float


class SweepPoint(Struct, frozen=True, kw_only=True):
    """Figures for one number of messages in flight.

    Attributes:
        per_s: Messages per second: the geometric mean of the rounds.
        rounds_per_s: The same in each round.
        p50_us: Median time from sending a message until the service is known to have processed it.
        p99_us: The 99th percentile of that time.
        seconds: Mean duration of the step.
    """

    in_flight: int
    per_s: float
    rounds_per_s: tuple[float, ...]
    p50_us: float
    p99_us: float
    seconds: float
    cores: Cores


class HandlerCost(Struct, frozen=True, kw_only=True):
    """Cost of one handler in the last round, with the decoding and validation of its input, from a replica's samples.

    Attributes:
        name: Class and method, such as `Ledger.transfer`.
        count: Number of its inputs.
        mean_us: CPU time for one input, over all steps and with the cost of measuring.
        share: Its part of the time of all handlers, from 0 to 1.
    """

    name: str
    count: int
    mean_us: float
    share: float


FindingKind = Literal[
    "capacity",
    "service_limits",
    "generator_limits",
    "node_limits",
    "host_limits",
    "no_limit",
    "law",
    "peak",
    "no_peak",
    "uncertain_point",
    "bad_fit",
    "handlers",
    "busy_host",
    "slowing",
    "unanswered",
    "repeated",
    "short_steps",
    "short_range",
]


class SweepFinding(Struct, frozen=True):
    """One part of the verdict: a word for programs, and sentences for people."""

    kind: FindingKind
    text: str


class SweepResult(Struct, frozen=True, kw_only=True):
    """Result of a sweep; `sequencer bench --sweep -o json` prints it.

    Attributes:
        service: Name of the service.
        cores: Number of cores that the sweep could use.
        points: By rising number of messages in flight.
        handlers: Highest share first; empty if the replica has reported none.
        inputs: Number of messages in all rounds, by class. A message without a class is named like `schema 101`.
        outputs: The same for the outputs of the service.
        unanswered: Part of the messages that had no output, from 0 to 1. The output of a timer counts for the message
            at which it was due.
        passes: Largest number of times that one round has sent the same message.
        drift: Relative change of the rate from the start of a round to its end: the least one of all rounds. It is 0
            if they disagree about the direction, or are fewer than three.
        window: That of the `Sweep`; the points may end below it.
        findings: The verdict. The last one states the capacity.
    """

    service: str
    nodes: int
    durability: Durability
    replicas: int
    cores: int
    points: tuple[SweepPoint, ...]
    law: Scalability
    handlers: tuple[HandlerCost, ...]
    inputs: dict[str, int]
    outputs: dict[str, int]
    unanswered: float
    passes: int
    drift: float
    window: int = 0
    findings: tuple[SweepFinding, ...] = ()
