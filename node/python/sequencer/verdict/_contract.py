"""Judges the contract: whether the next version reads what the active programs send, and they read what it sends.

The replicas of that version compare their classes with the catalogue, and report the conflicts.

Invariant: a check counts only for the catalogue that the leader has now. A conflict with another program needs a
consent that names it; a consent to every loss does not cover it. No consent lets a version misread a value that
clients send: they learn of a switch only after it, and no notice would tell them.
"""

from collections.abc import Iterator
from typing import NamedTuple

from sequencer._problems import Step
from sequencer.canary._report import Gates, Unmet
from sequencer.catalogue.contract import CLIENTS, Conflict
from sequencer.verdict._case import Case
from sequencer.verdict._values import ContractCheck, Terms
from sequencer.verdict.consents import NEWER_OUTPUTS, accepting


class Contract(NamedTuple):
    """Result of the checks of all replicas.

    Attributes:
        lost: Messages of clients that the version would not read.
        is_checked: Whether the replicas make checks at all.
        catalogue_at, is_stale: As in `Verdict`.
    """

    obstacles: tuple[Unmet, ...] = ()
    lost: tuple[str, ...] = ()
    is_checked: bool = False
    catalogue_at: int | None = None
    is_stale: bool = False


def judge_contract(case: Case, terms: Terms, gates: Gates) -> Contract:
    """Return what the replicas of the next version have found in the catalogue."""
    reported = [one.contracts for one in case.reports if one.contracts is not None]
    checks = [check for one in reported for check in one if check.version == case.version]
    present = case.view.catalogue_at
    switched = case.view.history[-1].at if case.view.history else 0
    is_old = any(one.catalogue_at < (switched if one.is_unchanged else present) for one in checks)
    if is_old or len(checks) < len(reported):
        text = f"version {case.version} has not compared its messages with the catalogue yet"
        return Contract((Unmet("contract_unchecked", text),), is_checked=True, is_stale=True)
    if not checks:
        return Contract()
    # `judge_schemas` compares the versions that the leader admits from clients.
    found = [
        one for check in checks for one in check.conflicts if not (one.other == CLIENTS and one.is_newer)
    ]
    of_clients = [one for one in found if one.other == CLIENTS]
    misread = [one for one in of_clients if one.is_silent and not one.is_default]
    # The code must change for these messages, so no consent is offered.
    barred = {one.schema for one in misread}
    found = [one for one in found if one.schema not in barred]
    lost = {_loss(one): one for one in found if one.other == CLIENTS}
    obstacles = [Unmet("conflict", one.text, one.facts, [_way_out(one)], is_lasting=True) for one in misread]
    obstacles += [
        Unmet("conflict", one.text, one.facts, one.steps, is_lasting=True)
        for name, one in lost.items()
        if {name, "*"}.isdisjoint(terms.may_lose)
    ]
    obstacles += _between_programs([one for one in found if one.other != CLIENTS], terms, gates)
    obstacles += _unlisted(case, checks)
    is_changed = not all(one.is_unchanged for one in checks)
    return Contract(
        tuple(obstacles), tuple(lost), is_checked=True, catalogue_at=present if is_changed else None
    )


def _way_out(conflict: Conflict) -> Step:
    return Step(
        f"Give {conflict.message} a higher version with an upcaster from version {conflict.version}, or keep the "
        "field as the active code has it. Deploy that code as a higher version of the service."
    )


def _loss(conflict: Conflict) -> str:
    if conflict.is_dropped:
        return f"future values of {conflict.field}"
    if conflict.is_default:
        return f"the former default of {conflict.field}"
    return f"future messages of type {conflict.message} that it cannot read"


def _between_programs(found: list[Conflict], terms: Terms, gates: Gates) -> Iterator[Unmet]:
    """Yield obstacles that are not lasting: the other program may be part of the same release."""
    for one in found:
        is_for_the_caller = one.is_assumed and not one.is_switching and one.other == one.reader
        if one.consent in terms.may_lose or (is_for_the_caller and gates.readers_know):
            continue
        flag = accepting(NEWER_OUTPUTS if is_for_the_caller else one.consent)
        steps = *one.steps, Step(f"To switch nevertheless, pass {flag}.")
        yield Unmet("conflict", one.text, one.facts, steps)


def _unlisted(case: Case, checks: list[ContractCheck]) -> Iterator[Unmet]:
    if more := max(one.more for one in checks):
        text = f"version {case.version} has {more} further conflicts"
        yield Unmet("conflict", text, {"more": more}, [Step("{command} lists all of them.", "schema check")])
