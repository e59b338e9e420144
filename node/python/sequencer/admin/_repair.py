"""Has the replicas compute the state again, shows what that changes, and switches to it after the consent.

Invariant: the switch enters the log only with a consent to each loss, and for the epoch and code that were shown.
"""

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Final

from msgspec import structs

from sequencer._problems import Step, as_sentences, problem_of
from sequencer._records._switch_records import SwitchKind
from sequencer.admin._log import Appended
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._service_routes import ServiceRoutes, as_fields
from sequencer.admin._switch import Switch
from sequencer.admin._switch_decision import follow_switch
from sequencer.admin._switch_request import REHEARSAL_S, UnmetConditionsError
from sequencer.admin._waiting import wait_for
from sequencer.canary import Gates
from sequencer.catalogue.values import Use
from sequencer.errors import RefusedError, SequencerError
from sequencer.types import Position
from sequencer.verdict import Terms, Verdict
from sequencer.verdict._values import UNCOMPARED, RepairReport
from sequencer.verdict.consents import accept_words
from sequencer.verdict.repairs import epoch_versions
from sequencer.verdict.service_facts import REPORT_AGE_S_MAX, advised_steps, read_replicas

_ROWS_BYTES_PER_S: Final = 512 << 10
"""Least rate at which a replica loads, compares and stores rows on a crowded host. It reports no progress meanwhile."""
_STEPS: Final = {
    "service": "has booked the values in the log. Send it correcting messages.",
    "reader": "has passed on the values in the log, and a rebuild would read them again. Send correcting messages that "
    "it handles, or correct its target.",
    "gateway": "has sent the values in the log to its clients. Tell them the right ones.",
}


@dataclass(frozen=True, kw_only=True)
class Repair:
    """A repair, as far as the caller has waited for it.

    Attributes:
        epoch: The wrong epoch.
        version: Version whose code computes the state.
        report: What a replica has found: the rows and outputs that differ, and the inputs with other decisions. None
            if the call has found the switch pending.
        replica: Number of that replica.
        programs: The step for each program that has read a differing output, by its kind and name.
        switch: None until the switch is in the log.
    """

    epoch: int
    version: int
    report: RepairReport | None = None
    replica: int = 0
    programs: tuple[tuple[str, str], ...] = ()
    switch: Switch | None = None


def repair(
    log: ServiceLog,
    routes: ServiceRoutes,
    epoch: int | None,
    version: int | None,
    accept: tuple[str, ...],
    wait_s: float,
    on_progress: Callable[[Repair], None],
) -> Repair:
    """Repair a service; `Service.repair` describes the arguments."""
    routes.require("A repair")
    log.require_open()
    view = routes.view()
    version = version or view.version
    others = [number for number, one in epoch_versions(view).items() if one != version]
    found = Repair(epoch=epoch or max(others, default=view.epoch), version=version)

    def follow(switch: Switch) -> Repair:
        def tell(step: Switch) -> None:
            on_progress(replace(found, switch=step))

        return replace(found, switch=follow_switch(log, routes, switch, wait_s=wait_s, on_progress=tell))

    if (pending := view.switch) is not None and (pending.kind, pending.version) == (
        SwitchKind.REPAIR,
        version,
    ):
        request = Appended(outcome="already_admitted", last=pending.epoch)
        return follow(
            Switch(request=request, version=version, epoch=pending.epoch, start=Position(pending.at))
        )
    rows = (one.report.table_bytes for one in read_replicas(view) if one.report is not None)
    patience_s = (wait_s or REHEARSAL_S) + max(rows, default=0) / _ROWS_BYTES_PER_S
    terms = Terms(version=version, repair=found.epoch, may_lose=accept)
    verdict, terms = _compute(log, routes, terms, patience_s)
    if verdict.rehearsed_at is not None:
        shown = max(verdict.reports, key=lambda one: one.repair.decided if one.repair else 0)
        assert shown.repair is not None  # noqa: S101  # the verdict says so
        programs = tuple(_programs(log, shown.repair))
        on_progress(found := replace(found, report=shown.repair, replica=shown.replica, programs=programs))
        if _is_needless(verdict, shown.repair):
            return found
    if not verdict.is_ready:
        raise _refusal(log, verdict, terms)
    try:
        appended, facts = routes.post("switch", **as_fields(terms), epoch=verdict.epoch, code=verdict.code)
    except RefusedError as error:
        if error.kind != "not_ready_to_switch":
            raise
        raise _refusal(
            log, structs.replace(verdict, unmet=tuple(error.body["facts"]["unmet"])), terms
        ) from error
    start = appended.position or Position(0)
    return follow(
        Switch(request=appended, version=version, epoch=facts["epoch"], start=start, lost=verdict.lost)
    )


def _compute(
    log: ServiceLog, routes: ServiceRoutes, terms: Terms, patience_s: float
) -> tuple[Verdict, Terms]:
    """Request the computation, and wait while it makes progress. Return the verdict, and the terms that demand it."""
    clock = log.admin.environment.clock

    def judge() -> Verdict:
        return routes.verdict(terms, Gates())

    def request() -> int:
        position: int = routes.post("rehearse", version=terms.version, repair=terms.repair)[1]["position"]
        return position

    # A replica may be about to report, and the leader may still list one that has ended.
    wait_for(lambda: (one := judge()).may_rehearse or one.is_blocked, clock=clock, timeout_s=REPORT_AGE_S_MAX)
    if not (first := judge()).may_rehearse:
        return first, terms
    terms = structs.replace(terms, rehearsed_since=request())
    asked_s = moved_s = clock.monotonic()
    positions: list[int | None] = []
    while (verdict := judge()).rehearsed_at is None and verdict.epoch == first.epoch:
        now_s, before = clock.monotonic(), positions
        positions = [None if one.repair is None else one.repair.position for one in verdict.reports]
        moved_s = moved_s if positions == before else now_s
        if now_s - moved_s > patience_s or not verdict.reports:
            break
        if None in positions and now_s - asked_s > REPORT_AGE_S_MAX:
            # A replica that has started behind the request never reads it.
            asked_s = now_s
            with contextlib.suppress(SequencerError):
                request()
        clock.sleep(0.1)
    if verdict.epoch != first.epoch:
        verdict = structs.replace(
            verdict, is_ready=False, rehearsed_at=None, unmet=("another switch has come first",)
        )
    return verdict, terms


def _is_needless(verdict: Verdict, report: RepairReport) -> bool:
    """Return whether the service answers with this code and this state already."""
    is_same = not (report.attributes or report.problem or report.decided or UNCOMPARED in report.losses)
    return is_same and verdict.version == verdict.continues and not verdict.is_halted


def _programs(log: ServiceLog, report: RepairReport) -> Iterator[tuple[str, str]]:
    names = {one.schema: one.name for one in report.outputs}
    for part in log.admin.schemas.catalogue().parts if names else ():
        read = sorted(
            {names[one.schema] for one in part.entries if one.uses & Use.HANDLES and one.schema in names}
        )
        if read and (part.kind, part.name) != ("service", log.name):
            yield str(part), f"It reads {', '.join(read)}, and {_STEPS[part.kind]}"


def _refusal(log: ServiceLog, verdict: Verdict, terms: Terms) -> UnmetConditionsError:
    steps = advised_steps(verdict)
    flags = ("--epoch", str(terms.repair), "--version", str(verdict.version))
    if verdict.problems and all(one.code == "would_lose" for one in verdict.problems):
        purpose = "If these differences are right, and no message has corrected them yet, run {command}."
        steps = (Step(purpose, "service repair", (log.name, *flags, *accept_words(verdict.lost))),)
    elif not (steps or verdict.is_blocked):
        purpose = "The replicas go on. See their logs, or run {command} with a higher --wait."
        steps = (Step(purpose, "service repair", (log.name, *flags)),)
    error = UnmetConditionsError(f"{log.name} is not repaired", list(verdict.unmet), as_sentences(steps))
    facts = {
        "unmet": list(verdict.unmet),
        "reasons": [one.code for one in verdict.problems],
        "lost": list(verdict.lost),
    }
    return structs.replace(problem_of(error), facts=facts, steps=steps).attach(error)
