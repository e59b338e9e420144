"""Waits until the log has decided a switch that began with a record, and until the service answers again.

Invariant: the result comes from the committed history of the service. So it is the same for the caller who began the
switch, and for one who repeats an interrupted command.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from sequencer._problems import Problem, Step
from sequencer._records._switch_records import SwitchKind, VoidReason
from sequencer.admin._service_health import describe_void, judge_service
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._service_routes import ServiceRoutes
from sequencer.admin._switch import Switch
from sequencer.admin._waiting import wait_for
from sequencer.errors import FailedError, UnavailableError
from sequencer.node.service_view import ServiceView, SwitchEntry, SwitchOutcome
from sequencer.types import Position, with_service_name
from sequencer.verdict.service_facts import halt_of, step

_PROBE_S: Final = 1.0
"""Time after which a query is given up, to look whether the new version has halted."""


class SwitchVoidError(FailedError):
    """A switch was in the log, but did not happen. The version that was active before is still active.

    Attributes:
        epoch: Number that the switch has used up.
        reason: `failed`, `deadline`, `cancelled` or `differs`.
    """

    def __init__(self, message: str, *, epoch: int, reason: str) -> None:
        super().__init__(message)
        self.epoch, self.reason = epoch, reason


def follow_switch(
    log: ServiceLog,
    routes: ServiceRoutes,
    switch: Switch,
    *,
    wait_s: float,
    on_progress: Callable[[Switch], None],
) -> Switch:
    """Wait for the decision, and then for an answer; each at most `wait_s` seconds. With 0, return at once.

    Raises:
        SwitchVoidError: The switch did not happen.
        UnavailableError: It is not decided in time; or it has happened, and the service does not answer.
    """
    on_progress(switch)
    if not wait_s:
        return switch
    view, entry = _wait_for_decision(log, routes, switch, wait_s)
    if entry.outcome is SwitchOutcome.VOID:
        raise _explain_void(view, entry).error(SwitchVoidError, epoch=entry.epoch, reason=str(entry.reason))
    on_progress(switch := replace(switch, start=Position(entry.start or entry.at), is_converted=True))
    _wait_for_answer(log, routes, switch, wait_s)
    on_progress(switch := replace(switch, is_answering=True))
    return switch


def _wait_for_decision(
    log: ServiceLog, routes: ServiceRoutes, switch: Switch, wait_s: float
) -> tuple[ServiceView, SwitchEntry]:
    view: ServiceView | None = None

    def look() -> SwitchEntry | None:
        nonlocal view
        try:
            view = routes.view()
        except UnavailableError:
            view = None
            return None
        entry = next((one for one in view.history if one.epoch == switch.epoch), None)
        return None if entry is None or entry.outcome is SwitchOutcome.PENDING else entry

    entry = wait_for(look, clock=log.admin.environment.clock, timeout_s=wait_s)
    if entry is not None and view is not None:
        return view, entry
    what = f"The switch of {log.name} to version {switch.version} is in the log"
    if view is None or view.switch is None:
        text = f"{what}, but no leader says how it has ended."
        advice = Step("Repeat this command once the cluster has a leader.")
    else:
        stage = "exported its state" if view.switch.exported_at is None else "converted the state"
        who = view.version if view.switch.exported_at is None else switch.version
        left_s = max(0.0, (view.switch.deadline_ns - view.time_ns) / 1e9)
        text = (
            f"{what}, but version {who} has not {stage} after {wait_s:g} s. The switch is void in {left_s:.0f} s "
            "unless it succeeds."
        )
        advice = step(view, "Repeat this command to wait for it, or cancel it with {command}.", "abort NAME")
    raise Problem("change_unconfirmed", text, {"service": log.name}, (advice,)).error(
        UnavailableError, retry_after_s=1.0
    )


def _wait_for_answer(log: ServiceLog, routes: ServiceRoutes, switch: Switch, wait_s: float) -> None:
    clock = log.admin.environment.clock
    deadline_s = clock.monotonic() + wait_s
    while (why := log.admin.log.probe(log.id, timeout_s=min(wait_s, _PROBE_S))) is not None:
        what = f"Version {switch.version} is active from position {switch.start} on, but {log.name} does not answer"
        try:
            view = routes.view()
        except UnavailableError as error:
            raise UnavailableError(f"{what}. {error}", retry_after_s=1.0) from error
        if halt_of(view) is not None or clock.monotonic() >= deadline_s:
            why = judge_service(view).why or f"{with_service_name(why, log.id, log.name)}."
            text = f"{what}: {why}"
            advice = Step("{command} names the next step.", "service status", (view.name,))
            raise Problem("silent_after_switch", text, {"service": log.name}, (advice,)).error(
                UnavailableError, retry_after_s=1.0
            )
        clock.sleep(0.02)


def _explain_void(view: ServiceView, entry: SwitchEntry) -> Problem:
    advice = {
        VoidReason.FAILED: "Run {command} again: it rehearses the switch on the current state, and names the next "
        "step.",
        VoidReason.DEADLINE: "Check that the replicas of both versions run, and run {command} again. --timeout "
        "allows a longer pause.",
        VoidReason.DIFFERS: "Make the conversion deterministic, restart the replicas with that code, and run "
        "{command}.",
    }.get(entry.reason or VoidReason.CANCELLED, "")
    stays = "stays halted" if halt_of(view) is not None else "goes on"
    text = (
        f"The switch of {view.name} to version {entry.version} did not happen, because {describe_void(entry)}. "
        f"Version {entry.continues} {stays}, with its state."
    )
    again = step(
        view,
        advice,
        f"rollback NAME --to-version {entry.version}"
        if entry.kind is SwitchKind.ROLLBACK
        else f"promote NAME --version {entry.version}",
    )
    if entry.kind is SwitchKind.REPAIR:
        again = step(
            view,
            "To see the cause, or to try again, run {command}.",
            f"repair NAME --version {entry.version}",
        )
    facts = {"service": view.name, "epoch": entry.epoch, "reason": entry.reason}
    return Problem("switch_void", text, facts, (again,) if advice else ())
