"""What the replays of all chains share, and what remains of each one when its kernel is gone."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from sequencer.canary.differences import Difference
from sequencer.replay._chains import Chain
from sequencer.replay._code import Code
from sequencer.replay._epochs import Epochs
from sequencer.replay._log_history import LogHistory, Survey
from sequencer.replay._report import Violation
from sequencer.types import Position

Watcher = Callable[[str, Position], None]


class Scope(NamedTuple):
    """Log, code and options of one replay. `is_partial` says that the log may go on behind the survey."""

    code: Code
    log: LogHistory
    survey: Survey
    epochs: Epochs
    skips: dict[int, Position]
    compare_from: Position
    has_digests: bool
    watch: Watcher
    is_partial: bool


class Outcome(NamedTuple):
    """Result of the replay of one chain; `ReplayReport` describes most fields.

    Attributes:
        is_from_empty: Whether it began with empty state.
        epoch: Epoch that the kernel has reached.
        outputs: Number of outputs that were read, by epoch, including its end.
        taken_over: Number of compared outputs that it has sent in epochs of other chains, by epoch.
        digests: Number of compared digests, by epoch.
        undigested: Number of messages behind the last of them.
    """

    chain: Chain
    is_from_empty: bool
    begin: Position
    end: Position
    epoch: int
    messages: int
    bad_inputs: int
    waiting: int
    outputs: Mapping[int, int]
    taken_over: Mapping[int, int]
    digests: Mapping[int, int]
    undigested: int
    difference: Difference | None
    following: int
    violation: Violation | None
    stopped_at: int | None
    is_end_compared: bool
