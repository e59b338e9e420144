"""Decides from the log whether a return to the replicas of a lower version would rewrite the state of a service.

`service rollback`, and `service promote` of such a version, return to the state that these replicas have computed. This
is the intent if both versions compute their own state from the log. But a version that continues the state of the
previous one holds the only state that agrees with the outputs in the log, once it has run.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from sequencer._bodies import CONTINUES, NOBODY, read_promotion
from sequencer.canary.report_file import REPORT, read_report
from sequencer.errors import SubscriptionEndedError
from sequencer.hosting.service_frames import frames_of_service
from sequencer.service._divergence import read_report as read_divergence_report
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import EPOCH, KIND, PAYLOAD, SEQUENCE
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, Position

_SWITCHES = (FrameKind.PROMOTE, FrameKind.ROLLBACK, FrameKind.CANCEL, FrameKind.DIVERGENCE_REPORT)


@dataclass
class _Epoch:
    """One epoch. Number and version are 0 where the frames that were read do not name them."""

    number: int = 0
    version: LogVersion = LogVersion.of(0)  # noqa: RUF009  # immutable
    is_continued: bool = False
    has_run: bool = False
    """Whether the log contains an output or progress of the epoch."""
    is_taken_over: bool = False


def find_rollback_harm(
    read_log: Callable[[int], Iterable[tuple[Position, bytes]]],
    *,
    name: str,
    service: int,
    registered_at: int,
    directory: Path,
) -> str | None:
    """Return why a rollback is refused, and what to do instead; None if it is harmless.

    Args:
        read_log: Returns the parts of the log from a position to its end, each with its position.
        directory: Directory of a local cluster, whose canaries say whether they continue a state.
    """
    epochs, is_trimmed = _read_history(read_log, service, registered_at)
    if len(epochs) == 1 and is_trimmed:
        return (
            "The log was trimmed, and does not show whether the active version continues the state of the previous "
            f"one. If it does, use `sequencer service canary rollback {name}`."
        )
    if len(epochs) == 1:
        return None
    before, newest = epochs[-2:]
    code, runner = newest.version
    if code != runner and newest.version != before.version:
        return (
            f"The service has already returned to version {code}. Another rollback would bring back the withdrawn "
            f"version {runner}. If you want that, run `sequencer service promote {name} --version {runner}`."
        )
    if runner == before.version.runner:
        # The same replicas continue, with their state.
        return None
    if before.is_continued and runner < before.version.runner:
        return (
            f"The service has already rolled back from {before.version}, whose replicas have no state behind that. "
            "Promote a new version instead."
        )
    return _find_loss(before, newest, name, directory)


def find_promotion_harm(
    read_log: Callable[[int], Iterable[tuple[Position, bytes]]],
    *,
    runner: int,
    name: str,
    service: int,
    registered_at: int,
    directory: Path,
) -> str | None:
    """Return why the replicas of a version must not be promoted; None if the log shows no reason.

    They have no part in the state of the epochs that higher versions have run since their last one.

    Args:
        runner: Version of the replicas. The other arguments are those of `find_rollback_harm`.
    """
    epochs, _ = _read_history(read_log, service, registered_at)
    for before, epoch in reversed(list(pairwise(epochs))):
        if epoch.version.runner <= runner:
            break
        if (loss := _find_loss(before, epoch, name, directory)) is not None:
            return loss
    return None


def _find_loss(before: _Epoch, newest: _Epoch, name: str, directory: Path) -> str | None:
    """Return why a return to the previous epoch would lose state; None if its replicas still have the right state."""
    who = f"Version {newest.version.runner}" if newest.version.runner else "The active version"
    if newest.has_run and (newest.is_continued or _is_local_canary(name, directory, newest.number)):
        return (
            f"{who} continues the state of the previous version, whose own replicas lack the changes since "
            f"then. Return to the previous code, and keep the state, with `sequencer service canary rollback "
            f"{name}`. If it has halted, skip the message, or promote a corrected version."
        )
    if newest.has_run and before.is_taken_over:
        return (
            f"{who} has taken over from the previous version, whose own state may contradict the outputs "
            "since then. Promote a corrected version instead."
        )
    return None


def _is_local_canary(name: str, directory: Path, epoch: int) -> bool:
    """Return whether a local replica continues a state in this epoch; `service promote` does not record that."""
    reports = (read_report(path) for path in (directory / "services").glob(f"*/{REPORT}"))
    return any(
        one is not None and (one.service, one.epoch) == (name, epoch) and one.continues for one in reports
    )


def _read_history(
    read_log: Callable[[int], Iterable[tuple[Position, bytes]]], service: int, registered_at: int
) -> tuple[list[_Epoch], bool]:
    """Return the epochs in the log, and whether it was trimmed behind the registration."""
    try:
        return _read_epochs(read_log(registered_at), service), False
    except SubscriptionEndedError as error:
        if error.reason != "trimmed":
            raise
        return _read_epochs(read_log(error.position), service), True


def _read_epochs(parts: Iterable[tuple[Position, bytes]], service: int) -> list[_Epoch]:
    """Return the epochs that were not cancelled; the first one began before these parts of the log."""
    epochs = [_Epoch()]
    for at, frames in parts:
        # Decoding all outputs would be slow, and the first one of an epoch is enough.
        if epochs[-1].has_run or len(epochs) == 1:
            kinds = (frames_of_service(frames, at, service=service, kind=kind) for kind in _SWITCHES)
            if not any(kinds):
                continue
        for item in frames_of_service(frames, at, service=service):
            _note(epochs, item)
    return epochs


def _note(epochs: list[_Epoch], item: Input) -> None:
    kind, number = item[KIND], item[EPOCH]
    if kind == FrameKind.PROMOTE:
        version = LogVersion.read(read_promotion(item[PAYLOAD]))
        epochs.append(_Epoch(number, version, is_continued=item[SEQUENCE] == CONTINUES))
    elif kind == FrameKind.ROLLBACK:
        epochs.append(_Epoch(number, epochs[-2].version) if len(epochs) > 1 else _Epoch(number))
    elif kind == FrameKind.CANCEL:
        epochs[1:] = [one for one in epochs[1:] if one.number != number]
    elif kind in (FrameKind.OUTPUT, FrameKind.PROGRESS, FrameKind.DIVERGENCE_REPORT):
        epoch = next((one for one in reversed(epochs) if one.number == number), epochs[0])
        if kind != FrameKind.DIVERGENCE_REPORT:
            epoch.has_run = True
        elif read_divergence_report(item).replica == NOBODY:
            epoch.is_taken_over = True
