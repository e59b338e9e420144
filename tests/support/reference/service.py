"""Reference implementation of a service, simple and slow: it computes all state and outputs from the whole log.

Written from docs/internals/exactly-once.md; it shares no code with the kernel. Its state machine is fixed: a message
`n` of schema 1 adds to a sum and has `n % 3` outputs; a multiple of 5 sets a timer that is due `n % 7` ns later and has
one output; a multiple of 11 fails, unless the log skips it. Every output is (cause, sum, what, n).
"""

from dataclasses import dataclass, field

NEW_TERM, MESSAGE, OUTPUT, OUTPUT_END, SKIP, TICK = 1, 2, 3, 4, 7, 11
REGISTRATION, PROMOTE, CANCEL, ROLLBACK = 17, 18, 19, 20


@dataclass(frozen=True)
class Entry:
    """One frame."""

    at: int
    time_ns: int
    kind: int
    number: int = 0
    """Number of a message, epoch of a version switch, or position that a skip frame skips."""
    version: int = 0
    start: int = 0


@dataclass
class TwinEpoch:
    """One epoch; `outputs` are (cause, sum, what, n), and None for its end."""

    number: int
    version: int
    start: int
    outputs: list[tuple[int, int, str, int] | None] = field(default_factory=list)


@dataclass
class Twin:
    """State of the service after a log."""

    total: int = 0
    epochs: list[TwinEpoch] = field(default_factory=list)
    stopped_at: int | None = None


def run(log: list[Entry], end: int) -> Twin:
    """Apply a log from its start to position `end`."""
    twin = Twin()
    skips = {entry.number for entry in log if entry.kind == SKIP}
    timers: list[tuple[int, int, int]] = []
    count = 0

    def emit(cause: int, what: str, n: int) -> None:
        owner = [epoch for epoch in twin.epochs if epoch.start <= cause][-1]
        owner.outputs.append((cause, twin.total, what, n))

    for entry in log:
        _note(twin, entry)
        if not twin.epochs:
            continue
        _end_epochs(twin, entry.at)
        due = sorted(timer for timer in timers if timer[0] <= entry.time_ns)
        timers = [timer for timer in timers if timer not in due]
        for _, _, n in due:
            emit(entry.at, "timer", n)
        if entry.kind != MESSAGE:
            continue
        if entry.number % 11 == 0:
            if entry.at in skips:
                continue
            twin.stopped_at = entry.at
            # A frame takes effect as a whole or not at all, so the outputs of its timers are removed as well.
            for epoch in twin.epochs:
                epoch.outputs = [it for it in epoch.outputs if it is None or it[0] != entry.at]
            return twin
        twin.total += entry.number
        for index in range(entry.number % 3):
            emit(entry.at, f"output {index}", entry.number)
        if entry.number % 5 == 0:
            timers.append((entry.time_ns + entry.number % 7, count, entry.number))
            count += 1
    # Every output caused before `end` has been applied, even if no frame follows.
    _end_epochs(twin, end - 1)
    return twin


def _note(twin: Twin, entry: Entry) -> None:
    epochs = twin.epochs
    if entry.kind == REGISTRATION and not epochs:
        epochs.append(TwinEpoch(1, entry.version, entry.at))
    elif entry.kind == PROMOTE and epochs:
        epochs.append(TwinEpoch(entry.number, entry.version, max(entry.at, entry.start)))
    elif entry.kind == ROLLBACK and len(epochs) > 1:
        epochs.append(TwinEpoch(entry.number, epochs[-2].version, max(entry.at, entry.start)))
    elif entry.kind == CANCEL:
        twin.epochs = [it for it in epochs if it.number != entry.number or it.start <= entry.at]


def _end_epochs(twin: Twin, at: int) -> None:
    for epoch, following in zip(twin.epochs, twin.epochs[1:], strict=False):
        if following.start <= at and (not epoch.outputs or epoch.outputs[-1] is not None):
            epoch.outputs.append(None)
