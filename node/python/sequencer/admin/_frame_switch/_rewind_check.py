"""Decides whether a return to the replicas of a lower version would rewrite the state of a service.

A rewind, and a forced promotion of a lower version, return to the state that these replicas have computed. That is the
intent if both versions compute their own state from the log. But once a version that continues the state of the
previous one has run, it holds the only state that agrees with the outputs in the log.

The log says whether a version continues the state, unless it was promoted unseen. Then only its replicas know. The
leader remembers the switches that have converted the state, also after the log was trimmed.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import pairwise

from sequencer._problems import Problem, Step
from sequencer._records._bodies import continues_state, is_take_over, read_promotion
from sequencer._records._switch_records import Converted, SwitchKind, SwitchMethod, read_records
from sequencer.admin._own_state import OwnState
from sequencer.errors import SubscriptionEndedError
from sequencer.hosting.service_frames import frames_of_service
from sequencer.node.service_view import ServiceView, SwitchEntry, SwitchOutcome
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import AT, EPOCH, KIND, PAYLOAD, SEQUENCE
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, Position
from sequencer.verdict.service_facts import (
    RECORD_METHODS,
    begun_switches,
    continued_version,
    read_replicas,
    runner_before,
    runner_of,
    start_words,
    step,
)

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
    is_rewind: bool = False


@dataclass(frozen=True)
class History:
    """The epochs of a service, as far as the log shows them.

    Attributes:
        epochs: The epochs that were not cancelled, oldest first.
        is_trimmed: Whether the log begins behind the registration of the service.
        view: The leader's view, with the reports of the replicas; None if there is none.
    """

    name: str
    epochs: list[_Epoch]
    is_trimmed: bool
    view: ServiceView | None


def read_history(
    read_log: Callable[[int], Iterable[tuple[Position, bytes]]],
    *,
    name: str,
    service: int,
    registered_at: int,
    view: ServiceView | None,
) -> History:
    """Read the epochs of a service from the log.

    Args:
        read_log: Returns the parts of the log from a position to its end, each with its position.
    """
    try:
        epochs, is_trimmed = _read_epochs(read_log(registered_at), service), False
    except SubscriptionEndedError as error:
        if error.reason != "trimmed":
            raise
        epochs, is_trimmed = _read_epochs(read_log(error.position), service), True
    return History(name, epochs, is_trimmed, view)


# fault: rewind-is-not-checked/1
def find_rewind_harm(history: History) -> Problem | None:
    """Return why a rewind is refused, and what to do instead; None if it is harmless."""
    if len(history.epochs) == 1 and history.is_trimmed:
        text = (
            "The log was trimmed, and does not show whether the active version continues the state of the previous "
            "one."
        )
        advice = Step("If it does, use {command}.", "service rollback", (history.name,))
        return Problem("may_lose_state", text, {"service": history.name}, (advice,))
    if len(history.epochs) == 1:
        return None
    before, newest = history.epochs[-2:]
    code, runner = newest.version
    if code != runner and newest.version != before.version:
        text = (
            f"The service has already rolled back to version {code}. A rewind would bring back the withdrawn version "
            f"{runner}."
        )
        advice = Step("If you want that", "service force-promote", (history.name, "--version", str(runner)))
        return Problem("already_returned", text, {"service": history.name}, (advice,))
    if runner == before.version.runner:
        # The same replicas continue, with their state.
        return None
    if before.is_continued and runner < before.version.runner:
        text = f"The service was already rewound from {before.version}, whose replicas have no state behind that."
        advice = Step("Promote a new version instead.")
        return Problem("already_returned", text, {"service": history.name}, (advice,))
    if newest.is_rewind:
        text = "The service was rewound already, and another rewind would undo that."
        advice = Step("If you want the other version back, name it with {command}.", "service force-promote")
        return Problem("already_returned", text, {"service": history.name}, (advice,))
    return _find_loss(history, before, newest)


def find_promotion_harm(history: History, runner: int) -> Problem | None:
    """Return why the replicas of version `runner` must not be promoted; None if there is no reason.

    They have no part in the state of the epochs that higher versions have run since their last one.
    """
    for before, epoch in reversed(list(pairwise(history.epochs))):
        if epoch.version.runner <= runner:
            break
        if (loss := _find_loss(history, before, epoch)) is not None:
            return loss
    return None


# fault: rewind-is-not-checked/2
def find_rewind_obstacle(view: ServiceView, own: OwnState, *, discard_state: bool) -> Problem | None:
    """Return why the history, or a lack of log, rules out a rewind, and what to do instead; None if nothing does."""
    if view.switch is not None:
        # The checks below would be of another epoch than the one that the rewind ends.
        text = f"A switch to version {view.switch.version} is pending."
        advice = step(view, "Wait for its end, or cancel it with {command}.", "abort NAME")
        return Problem("switch_unfinished", text, {"service": view.name}, (advice,))
    if view.until is not None and not discard_state:
        # A take-over would give this epoch to replicas that stop at the rewind, so that nobody could end it.
        text = f"Version {view.version} has not ended its epoch for the switch at position {view.until} yet."
        steps = (
            step(view, "Wait for that, or cancel a switch that is still ahead with {command}.", "abort NAME"),
            Step(
                "If that version does not run, {command} names the next step.", "service status", (view.name,)
            ),
        )
        return Problem("switch_unfinished", text, {"service": view.name}, steps)
    begun, discard = begun_switches(view), " --discard-state" if discard_state else ""
    if begun and begun[-1].version == begun[-1].continues and begun[-1].outcome is SwitchOutcome.CONVERTED:
        text = f"The previous epoch belongs to version {view.version} too."
        advice = Step("Name another version with {command}.", "service force-promote")
        if before := continued_version(view):
            how = f"Return to version {before}, and to its own state, with {{command}}."
            advice = step(view, how, f"force-promote NAME --version {before}{discard}")
        return Problem("same_version", text, {"service": view.name}, (advice,))
    if begun and begun[-1].kind is SwitchKind.REWIND:
        # Without this, a repeated command would bring back the version that the first one has left.
        left = begun[-1].continues
        text = f"It was rewound to version {begun[-1].version} already."
        advice = step(
            view, f"If you want version {left} back", f"force-promote NAME --version {left}{discard}"
        )
        return Problem("already_returned", text, {"service": view.name}, (advice,))
    if begun and begun[-1].method is SwitchMethod.FRAME_CONTINUED and view.k == 0 and not discard_state:
        able = [one for one in view.connected or () if one.is_active and not one.needs_other_code]
        if able and begun[-1].version > begun[-1].continues:
            text = (
                f"Version {view.version} continues the state of the previous version, and replica {able[0].replica} "
                "may answer with it at any moment."
            )
            advice = step(
                view,
                "Return to older code, and keep the state, with {command}, or stop the replicas of version "
                f"{view.version} first.",
                "rollback NAME",
            )
            return Problem("may_lose_state", text, {"service": view.name}, (advice,))
    if not begun:
        return None
    last, runner = begun[-1], runner_before(begun)
    is_running = any(one.version == runner for one in read_replicas(view))
    rollback = step(view, "To return to older code, and keep the present state", "rollback NAME")
    if not _has_converted(last):
        # A base of the active version releases the log from which the previous one would compute its state.
        if view.base is None or view.base.epoch != last.epoch or (discard_state and is_running):
            return None
        regardless = Step(f"--discard-state rewinds regardless, while a replica of version {runner} runs.")
        return own.find_lack(runner, rollback, regardless, is_new=True)
    if not discard_state and last.kind is SwitchKind.ROLLBACK:
        text = (
            f"It was rolled back from version {last.continues}, whose own state lacks the changes since then."
        )
        how = "Bring that version back, and keep the state, with {command}."
        again = step(view, how, f"force-promote NAME --version {last.continues}")
        advice = Step(
            "You can also deploy corrected code as a higher version. --discard-state rewinds regardless."
        )
        return Problem(
            "loses_state", text, {"service": view.name}, (again, advice) if last.run_by is None else (advice,)
        )
    if not discard_state:
        text = (
            f"Version {last.version} continues the state of version {last.continues}, whose own state lacks the "
            "changes since then."
        )
        steps = (
            step(view, "Return to older code, and keep the state, with {command}.", "rollback NAME"),
            Step("--discard-state rewinds regardless."),
        )
        return Problem("loses_state", text, {"service": view.name}, steps)
    if last.kind is SwitchKind.ROLLBACK:
        rollback = Step("Deploy corrected code as a higher version instead.")
    if (lack := own.find_lack(runner, rollback)) is not None:
        return lack
    if is_running:
        return None
    text = f"No replica of version {runner} runs, so nothing would answer."
    advice = step(view, "Start one first: {command}.", start_words(view, runner))
    return Problem("no_replica", text, {"service": view.name}, (advice,))


def find_promotion_obstacle(view: ServiceView, runner: int) -> Problem | None:
    """Return why no frame may promote the replicas of a version, given their state; None if one may."""
    if runner > runner_of(view) and (why := _why_without_state(view, runner)):
        return Problem(
            "no_replica", f"None of its replicas has a state to answer with: {why}.", {"service": view.name}
        )
    conversions = [one for one in view.history if _has_converted(one)]
    if runner == runner_of(view) or not conversions:
        return None
    if runner < runner_of(view) and any((one.run_by or one.version) > runner for one in conversions):
        text = (
            "A higher version continues the state, and the replicas of this one lack the changes since then."
        )
        advice = step(
            view,
            "Return to its code, and keep the state, with {command}.",
            f"rollback NAME --to-version {runner}",
        )
        return Problem("loses_state", text, {"service": view.name}, (advice,))
    if not any(one.version == runner for one in read_replicas(view)):
        text = "None of its replicas runs, so nothing would answer."
        advice = step(view, "Start one first: {command}.", start_words(view, runner))
        return Problem("no_replica", text, {"service": view.name}, (advice,))
    return None


def _why_without_state(view: ServiceView, runner: int) -> str:
    """Return what stops the connected replicas of a version, if it stops all of them, and no frame helps."""
    replicas = [one for one in view.connected or () if LogVersion.read(one.version or 0).runner == runner]
    if not replicas or not all(one.needs_other_code for one in replicas):
        return ""
    return f"replica {replicas[0].replica} reports: {replicas[0].reason.rstrip('.')}"


def _has_converted(entry: SwitchEntry) -> bool:
    return entry.method in RECORD_METHODS and entry.outcome is SwitchOutcome.CONVERTED


def _find_loss(history: History, before: _Epoch, newest: _Epoch) -> Problem | None:
    """Return why a return to the previous epoch would lose state; None if its replicas still have the right state."""
    # A take-over puts outputs of the newest version into the epoch before.
    if not (newest.has_run or before.is_taken_over):
        return None
    runner = newest.version.runner
    who = f"Version {runner}" if runner else "The active version"
    reports = [] if history.view is None else [one.report for one in read_replicas(history.view)]
    canaries = (one.canary for one in reports if one is not None and one.canary is not None)
    if newest.is_continued or any(one.epoch == newest.number and one.continues for one in canaries):
        text = f"{who} continues the state of the previous version, whose own replicas lack the changes since then."
        advice = Step(
            "Return to the previous code, and keep the state, with {command}, or promote a corrected version.",
            "service rollback",
            (history.name,),
        )
        return Problem("loses_state", text, {"service": history.name}, (advice,))
    if before.is_taken_over:
        text = f"{who} has taken over from the previous version, whose own state may contradict the outputs since then."
        advice = Step("Promote a corrected version instead.")
        return Problem("may_lose_state", text, {"service": history.name}, (advice,))
    if history.view is None or history.view.reports is None or not all(reports):
        text = (
            f"{who} may continue the state of the previous version, and its replicas have not all reported."
        )
        return Problem("may_lose_state", text, {"service": history.name})
    return None


def _read_epochs(parts: Iterable[tuple[Position, bytes]], service: int) -> list[_Epoch]:
    """Return the epochs that were not cancelled; the first one began before these parts of the log."""
    epochs = [_Epoch()]
    for at, frames in parts:
        records = read_records(frames, at, service=service)
        conversions = {int(start): one for start, _, one in records if isinstance(one, Converted)}
        # Decoding all outputs would be slow, and the first one of an epoch is enough.
        if not conversions and (epochs[-1].has_run or len(epochs) == 1):
            kinds = (frames_of_service(frames, at, service=service, kind=kind) for kind in _SWITCHES)
            if not any(kinds):
                continue
        items: dict[int, Input | Converted] = {
            one[AT]: one for one in frames_of_service(frames, at, service=service)
        }
        for _, one in sorted((items | conversions).items()):
            if isinstance(one, Converted):
                epochs.append(
                    _Epoch(one.epoch, LogVersion.read(one.version), is_continued=True, has_run=True)
                )
            else:
                _note(epochs, one)
    return epochs


def _note(epochs: list[_Epoch], item: Input) -> None:
    kind, number = item[KIND], item[EPOCH]
    if kind == FrameKind.PROMOTE:
        version = LogVersion.read(read_promotion(item[PAYLOAD]))
        epochs.append(
            _Epoch(number, version, is_continued=continues_state(item[PAYLOAD], sequence=item[SEQUENCE]))
        )
    elif kind == FrameKind.ROLLBACK:
        version = epochs[-2].version if len(epochs) > 1 else LogVersion.of(0)
        epochs.append(_Epoch(number, version, is_rewind=True))
    elif kind == FrameKind.CANCEL:
        epochs[1:] = [one for one in epochs[1:] if one.number != number]
    elif kind in (FrameKind.OUTPUT, FrameKind.PROGRESS, FrameKind.DIVERGENCE_REPORT):
        epoch = next((one for one in reversed(epochs) if one.number == number), epochs[0])
        if kind != FrameKind.DIVERGENCE_REPORT:
            epoch.has_run = True
        elif is_take_over(item[PAYLOAD]):
            epoch.is_taken_over = True
