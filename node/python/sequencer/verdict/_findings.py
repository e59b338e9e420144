"""Judges what the replicas of the next version have found: differences, losses, and messages that they cannot read."""

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from sequencer._problems import Step
from sequencer.canary._report import CanaryReport, CanaryState, Gates, Unmet, find_unmet
from sequencer.canary.differences import What
from sequencer.verdict._case import Case
from sequencer.verdict._values import Terms
from sequencer.verdict.consents import NEWER_OUTPUTS, NO_WAY_BACK, accepting
from sequencer.verdict.service_facts import DISPUTED_ANSWERS

_CORRECT: Final = Step(
    "Correct the code, or declare intended differences with --expect, and restart the replicas."
)
_READERS: Final = Step(
    f"If all services and gateways read the new schema version, pass {accepting(NEWER_OUTPUTS)}."
)
_SOURCE: Final = "the log from which it has computed its state"
_UNACCEPTABLE: Final = 2**32 - 1
"""Count of an objection that no gate accepts, such as a violated invariant."""


def has_compared_enough(case: Case, gates: Gates) -> bool:
    """Return False if the findings so far fail the gates, so that another rehearsal would be wasted."""
    if any(one.canary is not None and not one.canary.rounds for one in case.reports):
        # A standby compares nothing before its first round.
        return True
    return all(
        one.canary is not None
        and one.canary.compared >= gates.min_messages
        and one.canary.seconds >= gates.min_seconds
        and not _differs(one.canary, gates)
        and not (one.canary.control or one.canary.mismatches or one.canary.violations)
        for one in case.reports
    )


def judge_schemas(case: Case, *, has_contract: bool) -> tuple[list[Unmet], list[str]]:
    """Return the messages that the next version would skip although the cluster admits them: obstacles, and losses.

    Args:
        has_contract: Whether the replicas know what other services send today. Otherwise the highest version that was
            ever registered counts.
    """
    obstacles: list[Unmet] = []
    lost: list[str] = []
    if case.run_by is not None:
        # The trial of a return has compared the schemas.
        return obstacles, lost
    view, reads = case.view, {one.id: one.version for one in case.reports[0].schemas}
    registered = {one.id: one for one in view.schemas}
    handled = {schema.id: schema for one in case.old if one.report for schema in one.report.schemas}
    for schema in handled.values():
        if (owner := registered.get(schema.id)) is None:
            continue
        name, newest = schema.name or f"schema {schema.id}", min(schema.version, owner.version)
        if schema.id not in reads:
            # A comparison of answers does not show this for a rare message.
            is_waiting = case.is_halted and not case.is_rollback
            lost.append(f"{'waiting' if is_waiting else 'future'} messages of type {name}")
        elif reads[schema.id] >= newest or (case.is_rollback and not owner.emitter):
            # A rollback lowers the schemas of clients.
            continue
        elif owner.emitter == view.id:
            lost.append(f"future messages of type {name} in schema version {newest}")
        elif not (has_contract and owner.emitter):
            text = (
                f"the cluster admits {name} in schema version {newest}, but version {case.version} reads it only up "
                f"to {reads[schema.id]}, so it would skip acknowledged messages"
            )
            advice = f"Deploy code that reads {name} in schema version {newest}, as a higher version."
            obstacles.append(
                Unmet("would_skip_messages", text, {"schema": schema.id}, [Step(advice)], is_lasting=True)
            )
    return obstacles, lost


def lost_source(case: Case) -> list[str]:
    """Return a loss if the log is gone from which a version has computed its state.

    Invariant: without consent, no version becomes active whose state would end with its replicas. Such a version takes
    no snapshot before its promotion.
    """
    return [_SOURCE] if case.view.kept_from > case.view.registered_at else []


def judge_losses(case: Case, lost: Sequence[str], messages: Sequence[str], terms: Terms) -> Iterator[Unmet]:
    """Yield the losses that the caller has not accepted. `messages` are those that are types of messages."""
    if "*" not in terms.may_lose and (names := [one for one in lost if one not in terms.may_lose]):
        flags = accepting(*names)
        advice = f"Convert attributes in a method marked with `@migrates`, or accept the loss with {flags}."
        if case.is_rollback:
            advice += " Of a table, this may be a few rows: the log of the active replicas then counts them."
        step = Step(advice)
        if set(messages).intersection(names):
            step = Step(
                f"Keep the handlers of these messages in a higher version, or accept the loss with {flags}."
            )
        if _SOURCE in names:
            step = Step(
                f"That log is trimmed before position {case.view.kept_from}, so only its running replicas have the "
                "state. If all of them end before their first snapshot behind the promotion, only a rewind to version "
                f"{case.view.version} is left. Accept that with {flags}, and run {{command}} then.",
                "service snapshot",
            )
        if DISPUTED_ANSWERS in names:
            step = Step(
                f"No replica of version {case.view.version} computes the answers in the log again. Those answers stay: "
                f"list them with {{command}}, and accept the loss with {flags}.",
                "replay",
            )
        yield Unmet(
            "would_lose",
            f"version {case.version} would lose {', '.join(names)}",
            {"lost": names},
            [step],
            is_lasting=True,
        )


def judge_comparison(case: Case, terms: Terms, gates: Gates, *, known: set[str]) -> Iterator[Unmet]:
    """Yield the gates that a replica does not pass, and findings that only the log remembers.

    Args:
        known: Reasons that the caller has already; they are not repeated for each replica.
    """
    differing = max((one.canary.differing for one in case.reports if one.canary), default=0)
    for report in case.reports:
        canary = report.canary
        if canary is not None and terms.rehearsed_since:
            # That rehearsal ends only after the code has returned from all inputs before it.
            canary = msgspec.structs.replace(canary, overdue_at=None)
        reasons = (
            [Unmet("not_comparing", "it has compared nothing yet")]
            if canary is None
            else _unmet(case, canary, gates)
        )
        is_failed = canary is not None and _has_failed(canary)
        is_failed |= canary is not None and _differs(canary, gates)
        steps = () if canary is None else tuple(_steps(canary, gates, differing))
        if canary is not None and canary.control:
            # A correct copy of the old code differs too if a dependency has changed. A standby needs no copy.
            steps = case.restart_advice
        for why in reasons:
            if why.text not in known:
                yield why.of_replica(report.replica, steps, is_lasting=is_failed)
    codes, canaries = {one.code for one in case.reports}, [one.canary for one in case.reports if one.canary]
    if any(_differs(one, gates) or _has_failed(one) for one in canaries):
        # The replicas still know their findings.
        return
    allowed = min(map(gates.differences_allowed, canaries), default=gates.max_differences)
    for found in case.view.objections:
        # fault: version-is-blamed-for-an-earlier-one, failure-burns-the-version-number
        is_current = (found.version, found.epoch) == (case.version, case.view.epoch) and found.code in codes
        if is_current and (found.count == _UNACCEPTABLE or found.count > allowed):
            count = "a fault" if found.count == _UNACCEPTABLE else f"{found.count} differences"
            yield Unmet(
                "objection",
                f"a replica with this code has found {count}, first at position {found.cause}: {found.text}",
                {"position": found.cause},
                [_CORRECT],
                is_lasting=True,
            )


def _steps(canary: CanaryReport, gates: Gates, differing: int) -> Iterator[Step]:
    rehearsal = canary.rehearsal
    if _differs(canary, gates) and any(one.what is What.STOP for one in canary.differences):
        yield Step(
            "Its code fails at a message: {command} says how.", "service canary diff", (canary.service,)
        )
    if _has_failed(canary) or _differs(canary, gates):
        yield _CORRECT
    if _differs(canary, gates) and not canary.has_rounds:
        # A state of its own stays different, so that further messages add to the count.
        yield Step(
            "To accept the other answers as they are, pass a limit with room for the messages that still arrive, such "
            f"as --max-differences {10 ** len(str(2 * differing))}."
        )
    if gates.needs_way_back and rehearsal is not None and (rehearsal.way_back or rehearsal.lost):
        yield Step(
            f"Make a rollback possible with `@migrates(to_version=...)`, or do without one: {accepting(NO_WAY_BACK)}."
        )
    if 0 < gates.max_starts < canary.starts:
        yield Step(
            f"Find the cause of the restarts in its log. To accept them, pass --max-starts {canary.starts}."
        )
    if canary.newer and not gates.readers_know:
        yield _READERS


def _unmet(case: Case, canary: CanaryReport, gates: Gates) -> Iterator[Unmet]:
    """Yield the gates that one replica does not pass. A standby needs the active replicas' time for a message."""
    if gates.max_p99_ratio and canary.p99_us is None and canary.own_p99_us is not None:
        times = [one.report.p99_us for one in case.old if one.report and one.report.p99_us is not None]
        if not times:
            yield Unmet(
                "report_missing",
                f"no replica of version {case.view.version} has reported its time for a message yet",
            )
        canary = msgspec.structs.replace(canary, p99_us=(canary.own_p99_us, max(times)) if times else None)
    yield from find_unmet(canary, gates)


def _differs(canary: CanaryReport, gates: Gates) -> bool:
    return canary.differing > gates.differences_allowed(canary)


def _has_failed(canary: CanaryReport) -> bool:
    return canary.state is CanaryState.FAILED or bool(
        canary.control or canary.violations or canary.mismatches
    )


def judge_successor(case: Case, gates: Gates) -> Iterator[Unmet]:
    """Yield the conditions for a promotion that need no comparison, and so hold after a halt too."""
    for report in case.reports:
        if (canary := report.canary) is None:
            continue
        for why in canary.violations:
            yield Unmet("invariant_violated", why).of_replica(report.replica)
        for schema in () if gates.readers_know else canary.newer:
            text = f"version {case.version} emits {schema.name} in schema version {schema.version}"
            yield Unmet("newer_output", text, {"schema": schema.schema_id}, [_READERS])
