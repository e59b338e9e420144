"""Checks that the log alone determines the outputs and the state, by replays of several kinds."""

from collections.abc import Sequence
from itertools import pairwise

from sequencer.state_machine import Input, Kernel, Progress, StoppedError
from sequencer.state_machine.state_differences import state_differences
from sequencer.testing._replicas import CAUSES, ReplayMismatchError, Replicas
from sequencer.testing._set_order import reorder_sets
from sequencer.testing._zones import running_as
from sequencer.types import Position

_SNAPSHOTS = 4


def check_replay(replicas: Replicas, inputs: Sequence[Input], skips: frozenset[int]) -> None:
    """Replay the part of a log that the replicas have applied: in one piece, and with several restarts from snapshots.

    Raises:
        ReplayMismatchError: An output or the final state differs.
    """
    running = replicas.kernels[0]
    whole, until = replicas.make_kernel(0, skips=skips), running.position
    log = [item for item in inputs if whole.position <= item[0] < until]
    _apply(whole, log, until, "without restarts")
    _compare(whole, running, "without restarts")
    how = "with restarts from snapshots"
    _compare(_replay_in_parts(replicas, log, until, skips, how), running, how)


def _replay_in_parts(
    replicas: Replicas, log: Sequence[Input], until: Position, skips: frozenset[int], how: str
) -> Kernel:
    count = len(log)
    cuts = sorted({0, *(count * part // _SNAPSHOTS for part in range(1, _SNAPSHOTS)), count})
    kernel = replicas.make_kernel(0, skips=skips)
    for first, last in pairwise(cuts):
        upto = Position(log[last][0]) if last < count else until
        _apply(kernel, log[first:last], upto, how)
        kernel = replicas.make_kernel(0, kernel.snapshot(), skips)
        for machine in kernel.machines:
            reorder_sets(machine)
    return kernel


def _apply(kernel: Kernel, log: Sequence[Input], upto: Position, how: str) -> None:
    try:
        # Use another time zone than the replica to compare with.
        with running_as(kernel.replica + 1):
            kernel.apply(log, upto)
    except StoppedError as error:
        raise ReplayMismatchError(
            f"a replay stopped at an input that the service had handled: {error}", position=error.position
        ) from error
    found = kernel.divergence
    if found is not None:
        raise ReplayMismatchError(
            f"a replay {how} computed a different output {found.k} of service {kernel.name} for the input at "
            f"{found.cause}: {kernel.describe_divergence()}; {CAUSES}",
            position=found.cause,
        )


def _compare(replayed: Kernel, running: Kernel, how: str) -> None:
    if running.stopped is not None:
        # The state may be partially changed.
        return
    if _state(running) != _state(replayed):
        found = (
            "; ".join(state_differences(replayed.state_parts(), running.state_parts()))
            or "its outputs differ"
        )
        raise ReplayMismatchError(
            f"a replay {how} computed a different state at {running.position}: {found}; {CAUSES}",
            position=running.position,
        )


def _state(kernel: Kernel) -> Progress | None:
    return kernel.measure() if kernel.is_registered else None
