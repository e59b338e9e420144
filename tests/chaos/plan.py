"""Plans the faults of a run: their kinds, targets, times and lengths follow from the seed.

A run is a sequence of rounds. In each round up to three targets fail, at overlapping or separate times; the next round
starts when all have recovered. The first rounds contain the faults that every run must have, in an order that depends
on the seed.
"""

import math
import random
import subprocess
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Final

LENGTH_S_MIN: Final = 0.1
LENGTH_S_MAX: Final = 30.0
AT_ONCE_MAX: Final = 3
START_S_MAX: Final = 1.0
CALM_S: Final = 4.0
"""Longest recovery after a round, for planning."""


class Kind(StrEnum):
    """Kinds of faults."""

    OUTAGE = "outage"
    """The network link of the target drops all packets."""
    PAUSE = "pause"
    """The process of the target is stopped (SIGSTOP), and continued later."""
    KILL = "kill"
    """The process of the target is killed (`kill -9`), and restarted later."""
    FULL_DISK = "full disk"
    """Another file fills the disk of the target, and is removed later."""


LEADER: Final = "leader"
EVERYBODY: Final = "everybody"
"""Target of an outage of the whole network."""
NODES: Final = (LEADER, "follower 1", "follower 2")
"""Nodes by their roles at the start of a round."""
OTHERS: Final = ("risk 0", "risk 1", "matching 0", "matching 1", "gateway east", "gateway west")


@dataclass(frozen=True)
class Fault:
    """One fault of a round.

    Attributes:
        start_s: Start, in seconds after the start of the round.
        length_s: Duration in seconds.
    """

    kind: Kind
    target: str
    start_s: float
    length_s: float

    @property
    def end_s(self) -> float:
        """Return the end, in seconds after the start of the round."""
        return self.start_s + self.length_s

    def __str__(self) -> str:
        return f"{self.kind} of {self.target} ({self.start_s:.1f} to {self.end_s:.1f} s)"


Round = tuple[Fault, ...]

ALWAYS: Final[tuple[Round, ...]] = (
    (Fault(Kind.OUTAGE, EVERYBODY, 0.0, LENGTH_S_MAX),),
    (Fault(Kind.OUTAGE, LEADER, 0.0, 8.0), Fault(Kind.PAUSE, "gateway east", 0.5, 4.0)),
    (Fault(Kind.FULL_DISK, LEADER, 0.0, 4.0), Fault(Kind.KILL, LEADER, 1.0, 0.5)),
    tuple(Fault(Kind.FULL_DISK, node, 0.0, 3.0) for node in NODES),
    (Fault(Kind.PAUSE, LEADER, 0.0, 3.0), Fault(Kind.KILL, "risk 0", 0.2, 1.0)),
    (Fault(Kind.KILL, LEADER, 0.0, 0.5), Fault(Kind.KILL, "gateway west", 0.0, 0.5)),
    tuple(Fault(Kind.KILL, node, 0.0, 0.5) for node in NODES),
)


def make_plan(seed: int, seconds: float) -> list[Round]:
    """Plan the rounds of a run.

    Args:
        seconds: Longest duration of all rounds together, including the recovery after each.
    """
    chance = random.Random(seed)  # noqa: S311  # repeatable by its seed
    rounds = chance.sample(ALWAYS, len(ALWAYS))
    left_s = seconds - sum(map(_takes_s, rounds))
    while True:
        following = _make_round(chance)
        left_s -= _takes_s(following)
        if left_s < 0:
            return rounds
        rounds.append(following)


def may_interrupt(faults: Round) -> bool:
    """Return whether a round may interrupt the service, because too few processes remain to take over.

    Two of three nodes, one replica of each service and one gateway suffice. While a disk is full, messages may be
    refused.
    """
    hit = {fault.target for fault in faults}
    if EVERYBODY in hit or any(fault.kind is Kind.FULL_DISK for fault in faults):
        return True
    pairs = (set(OTHERS[at : at + 2]) for at in range(0, len(OTHERS), 2))
    return len(hit & set(NODES)) > 1 or any(pair <= hit for pair in pairs)


def seed_of_commit(directory: Path) -> int:
    """Return a seed from the checked-out commit, so that each commit gets new faults; 1 outside of a repository."""
    command = ["git", "-C", str(directory), "rev-parse", "--verify", "--short=8", "HEAD"]
    try:
        found = subprocess.run(command, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        return 1
    return int(found.stdout[:8], 16) if found.returncode == 0 else 1


def _make_round(chance: random.Random) -> Round:
    targets = chance.sample([*NODES, *NODES, *OTHERS], chance.randint(1, AT_ONCE_MAX))
    faults = [_make_fault(chance, target) for target in targets]
    # A target may have several faults at once, but only one of each kind.
    return tuple({(fault.kind, fault.target): fault for fault in faults}.values())


def _make_fault(chance: random.Random, target: str) -> Fault:
    kind = chance.choice([one for one in Kind if target in NODES or one is not Kind.FULL_DISK])
    # The length is distributed evenly over the orders of magnitude, so short faults are as frequent as long ones.
    length_s = math.exp(chance.uniform(math.log(LENGTH_S_MIN), math.log(LENGTH_S_MAX)))
    return Fault(kind, target, round(chance.uniform(0, START_S_MAX), 1), round(length_s, 1))


def _takes_s(faults: Round) -> float:
    return max(fault.end_s for fault in faults) + CALM_S
