"""Determines the switch that a caller asks about, and whether the log allows it."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import msgspec

from sequencer._problems import Step
from sequencer._records._switch_records import SWITCH_CLUSTER_VERSION, SwitchMethod
from sequencer.canary._report import Unmet, invariant_of
from sequencer.node.service_view import ServiceView, SwitchOutcome
from sequencer.verdict._values import ReplicaReport, Terms
from sequencer.verdict.service_facts import (
    Replica,
    continued_version,
    halt_of,
    last_change,
    read_replicas,
    runner_of,
    start_words,
    step,
    trusted_replicas,
)


@dataclass(frozen=True)
class Case:
    """The switch that is judged.

    Attributes:
        old: Replicas that have the state of the current epoch.
        new: Replicas that would answer; for a return inside their process, these are the old ones.
        reports: The reports of `new`, as far as they have sent any.
    """

    view: ServiceView
    version: int
    run_by: int | None
    replicas: list[Replica]
    old: list[Replica]
    new: list[Replica]
    reports: list[ReplicaReport]
    is_halted: bool

    @property
    def is_rollback(self) -> bool:
        """Whether the version is older than the replicas that answer, and not newer than their code."""
        return 0 < self.version < runner_of(self.view) and self.version <= self.view.version

    @property
    def start_step(self) -> Step:
        """How to start a replica of the version."""
        purpose = f"Start a replica with the code of version {self.version}: {{command}}."
        return step(self.view, purpose, start_words(self.view, self.version))

    # fault: old-code-needs-the-new-packages/2
    @property
    def restart_advice(self) -> tuple[Step, ...]:
        """How to replace the version's replicas by standbys."""
        return Step("Stop them, and use neither --previous nor --recompute."), self.start_step


def read_case(view: ServiceView, terms: Terms) -> Case:
    """Choose the version, if the caller has left it open, and the replicas that would run it."""
    replicas = read_replicas(view)
    trusted = {one.replica for one in trusted_replicas(view)}
    old = [one for one in replicas if one.is_active and one.number in trusted]
    version = terms.version or (
        continued_version(view) if terms.rollback else _newest_version(view, replicas)
    )
    new, run_by = [one for one in replicas if one.version == version], None
    is_halted = halt_of(view) is not None
    # Replicas of the older version bring back its dependencies too, so they are preferred to a copy of its code.
    has_standby = any(one.report is not None and SwitchMethod.TRANSFER in one.report.methods for one in new)
    has_copy = any(one.report is not None and version in one.report.previous for one in old)
    # Inside their process, replicas try the return only to the version that has answered before theirs.
    is_before = continued_version(view) in (0, version)
    may_return = has_copy and is_before and not is_halted and not _has_crossed_as_data(view, version)
    if version < view.version and may_return and (terms.is_planned or not has_standby):
        new, run_by = old, runner_of(view)
    elif version < view.version and has_standby:
        # A replica that computes its own state since a frame switch takes no part, and does not need to.
        new = [one for one in new if one.report is None or one.report.methods or one.report.problem]
    violated = {name for one in old if one.report is not None for name in one.report.violated}
    reports = [_without_inherited(one.report, violated) for one in new if one.report is not None]
    return Case(view, version, run_by, replicas, old, new, reports, is_halted)


def _without_inherited(report: ReplicaReport, violated: set[str]) -> ReplicaReport:
    """Drop the violations that the active version has too, unless the new code has caused them itself."""
    if (canary := report.canary) is None or not (inherited := violated.difference(canary.broken or ())):
        return report
    own = [one for one in canary.violations if invariant_of(one) not in inherited]
    return msgspec.structs.replace(report, canary=msgspec.structs.replace(canary, violations=own))


def _has_crossed_as_data(view: ServiceView, version: int) -> bool:
    """Return whether the state was transferred since a version has last answered.

    That version may then have had other packages, so a copy of its code in the active replicas need not behave like it.
    """
    for entry in reversed(view.history):
        if entry.outcome is SwitchOutcome.CONVERTED and entry.method is SwitchMethod.TRANSFER:
            return True
        if entry.outcome is SwitchOutcome.CONVERTED and entry.continues == version:
            break
    return False


def _newest_version(view: ServiceView, replicas: Sequence[Replica]) -> int:
    """Return the highest version above the active one that runs, preferably not withdrawn; else the active one."""
    withdrawn = {one.version for one in view.withdrawn}
    higher = {one.version for one in replicas if one.version > runner_of(view)}
    active = runner_of(view) if view.epoch > 1 else 0
    return max(higher - withdrawn or higher, default=active)


def judge_log(case: Case, terms: Terms) -> Iterator[Unmet]:
    """Yield the reason why the log does not allow the switch, whatever the replicas report."""
    view, version = case.view, case.version
    cancel = step(view, "Wait for it, or cancel it with {command}.", "abort NAME")
    start = step(view, "Start a new version with {command}.", start_words(view, runner_of(view) + 1))
    facts = {"active": view.version}
    if view.cluster_version < SWITCH_CLUSTER_VERSION:
        text = (
            f"the cluster has version {view.cluster_version}, and this switch needs {SWITCH_CLUSTER_VERSION}"
        )
        finalize = Step("Upgrade all nodes, and run {command}.", "finalize")
        yield Unmet(
            "not_finalized", text, {"cluster_version": view.cluster_version}, [finalize], is_lasting=True
        )
    elif view.switch is not None:
        text = f"the switch to version {view.switch.version} is pending"
        yield Unmet("switch_unfinished", text, {"pending": view.switch.version}, [cancel])
    elif view.until is not None:
        text = f"version {view.version} has not ended its epoch for the switch at position {view.until} yet"
        look = Step(
            "{command} names the next step if that version does not run.", "service status", (view.name,)
        )
        yield Unmet("switch_unfinished", text, facts | {"position": view.until}, [cancel, look])
    elif terms.rollback and not terms.version and version > view.version:
        text = f"the service has returned to version {view.version} already"
        further = step(
            view,
            "To go back further, name the version: {command}.",
            "rollback NAME --to-version VERSION",
        )
        yield Unmet("already_returned", text, facts, [further], is_lasting=True)
    elif terms.rollback and not version:
        text = f"the log names no version before version {view.version}"
        steps = [] if view.epoch == 1 else [Step("Name the version with --to-version.")]
        yield Unmet("no_earlier_version", text, facts, steps, is_lasting=True)
    elif not version:
        yield Unmet("no_replica", "no replica of a new version is connected to the leader", facts, [start])
    elif version == view.version and view.run_by is None:
        entry = last_change(view)
        since = "" if entry is None else f", since position {entry.start}"
        yield Unmet("already_active", f"version {version} is active already{since}", facts, is_lasting=True)
    elif terms.rollback and not case.is_rollback:
        text = f"version {version} is not below the active version {view.version}"
        yield Unmet("no_earlier_version", text, facts, is_lasting=True)
    elif version == view.run_by:
        text = f"the service has returned from version {version} to {view.version}"
        yield Unmet("already_returned", text, facts, [start], is_lasting=True)
