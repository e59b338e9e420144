"""Predicts what new code does to the results and the state of one running service.

Under an unchanged version, the code must reproduce the log, so the drill decides. Another version may differ, but it
must continue the state: the deployed code computes that from the backup, and the new code rehearses the switch.

Invariant: a change that may matter and was not tried is `unchecked`.
"""

import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from functools import partial

from sequencer._problems import Problem, Step
from sequencer._project import PROJECT_FILE, ServiceEntry
from sequencer.canary._rehearsal import rehearse_transfer
from sequencer.catalogue.changes import Change, changes
from sequencer.catalogue.values import Part, Use
from sequencer.errors import SequencerError
from sequencer.local.deployed_code import IF_ASSIGNED, Backup, DeployedService, state_types
from sequencer.service.machine_loader import load_machines, python_machines
from sequencer.state_machine import Kernel, PoisonError
from sequencer.state_machine._errors import UnfitSnapshotError
from sequencer.types import service_id


@dataclass
class ServicePlan:
    """The prediction for one service.

    Attributes:
        active: Version that answers today; None if that is unknown.
        unread: Schemas of which the log may hold outputs that the new code cannot read.
        state: Changes of the types of its state; None without the deployed code.
        evidence: What the backup has shown, as sentences.
        no_way_back: Why a rollback would not restore the state.
    """

    entry: ServiceEntry
    active: int | None
    unread: Collection[int] = ()
    state: tuple[Change, ...] | None = None
    evidence: list[str] = field(default_factory=list)
    breaks: list[Problem] = field(default_factory=list)
    unchecked: list[Problem] = field(default_factory=list)
    no_way_back: list[Problem] = field(default_factory=list)

    def problem(self, code: str, text: str, *steps: str | Step) -> Problem:
        """Return a problem of this service, whose name begins the text."""
        name = f"service {self.entry.name}"
        ways = tuple(one if isinstance(one, Step) else Step(one) for one in steps)
        return Problem(code, f"{name}: {text.rstrip('.')}.", {"program": name}, ways)

    def needs_version(self, why: str) -> None:
        """Note that the code cannot run under the active version."""
        advice = f"If that is intended, set version = {self.entry.version + 1} in {PROJECT_FILE}."
        self.breaks.append(self.problem("needs_version", f"{why}, but its version stays", advice))


def plan_service(
    entry: ServiceEntry,
    parts: tuple[Part, Part],
    *,
    active: int | None,
    deployed: DeployedService | None,
    backup: Backup | None,
    unread: Collection[int] = (),
) -> ServicePlan:
    """Return the prediction. `parts` are the deployed declaration and the new one."""
    found = ServicePlan(entry, active or (deployed.version if deployed else None), unread)
    if deployed is not None and deployed.version != found.active:
        text = f"version {found.active} is active, but the deployed code has version {deployed.version}"
        found.unchecked.append(
            found.problem("other_code_deployed", text, "Give --deployed the code that runs.")
        )
        deployed = None
    if deployed is not None:
        found.state = changes(deployed.types, state_types(load_machines(entry.entrypoints)))
    if found.active == entry.version:
        _keep_version(found, parts, backup)
    elif found.active is not None:
        _switch_version(found, found.active, deployed, backup)
    return found


def _keep_version(found: ServicePlan, parts: tuple[Part, Part], backup: Backup | None) -> None:
    # A digest covers the names of all attributes, but only the pending timers.
    certain = [
        one for one in found.state or () if ".timers(" not in one.name and not one.name.endswith(IF_ASSIGNED)
    ]
    attributes = [one.name for one in certain if one.sign != "~"]
    if outputs := ", ".join(_rewritten_outputs(*parts)):
        found.needs_version(f"it writes {outputs} in another form")
    elif attributes:
        found.needs_version(f"its state gains or loses {', '.join(attributes)}")
    elif backup is not None:
        if difference := _drill(found, found.entry.version, backup):
            found.needs_version(difference)
    elif names := ", ".join(one.name for one in found.state or () if one.sign != "+"):
        text = f"only the real state shows whether it fits the new type of {names}"
        found.unchecked.append(found.problem("state_untried", text, "Name a backup with --store."))


def _rewritten_outputs(deployed: Part, new: Part) -> Iterator[str]:
    """Yield the outputs that have other bytes, whatever their values are."""
    old, now = (
        {
            one.schema: (one.version, [it.name for it in one.form.root.fields if not it.may_be_absent])
            for one in part.current(Use.EMITS)
        }
        for part in (deployed, new)
    )
    for one in new.current(Use.EMITS):
        (version, names), (next_version, next_names) = old.get(one.schema, now[one.schema]), now[one.schema]
        is_same = len(names) == len(next_names) if one.form.root.is_array else names == next_names
        if version != next_version or not is_same:
            yield one.form.name


def _drill(found: ServicePlan, version: int, backup: Backup) -> str:
    """Run the new code as the active version, and return how it differs from the log; empty if nothing shows that."""
    try:
        drilled = backup.drill(found.entry, version)
    except UnfitSnapshotError as error:
        return f"it cannot load {error.path} from the stored snapshot"
    except SequencerError as error:
        found.unchecked.append(found.problem("drill_failed", f"the drill has failed: {error}"))
        return ""
    report, stop = drilled.report, drilled.kernel.stopped
    if report.violation is not None:
        text = f"the stored state violates an invariant: {'; '.join(report.violation.invariants)}"
        found.breaks.append(found.problem("invariant_violated", text))
    elif isinstance(stop, PoisonError) and not stop.handler and stop.schema_id in found.unread:
        found.evidence.append(
            f"It reproduces the backup up to an output at {stop.position} that it cannot decode. Once the sender has "
            "gone back, it begins behind that, with the state of a running replica."
        )
    elif report.difference is not None:
        return f"it differs from the backup at position {report.difference.position} ({report.difference.what.value})"
    elif not drilled.is_active:
        found.unchecked.append(
            found.problem("drill_failed", f"version {version} is not the last one in the backup")
        )
    else:
        found.evidence.append(
            f"It reproduces {report.outputs} outputs and {report.digests} digests of the backup, up to position "
            f"{report.end}."
        )
    return ""


def _switch_version(
    found: ServicePlan, active: int, deployed: DeployedService | None, backup: Backup | None
) -> None:
    entry = found.entry
    if backup is not None and entry.version > active and (difference := _drill(found, active, backup)):
        found.evidence.append(
            f"As version {active}, {difference}. Its canary needs each difference declared."
        )
    if deployed is not None and deployed.export:
        _rehearse(found, deployed.export)
    elif deployed is not None and deployed.why_not:
        found.unchecked.append(found.problem("state_untried", f"its state is unknown: {deployed.why_not}"))
    elif backup is not None or any(one.sign != "+" for one in found.state or ()):
        text = f"nothing shows that version {entry.version} continues the state of version {active}"
        advice = "Name the code that runs with --deployed, and a backup with --store."
        found.unchecked.append(found.problem("state_untried", text, advice))


def _rehearse(found: ServicePlan, export: bytes) -> None:
    entry = found.entry
    machines = python_machines(load_machines(entry.entrypoints))
    resume = partial(
        Kernel.continue_from,
        machines=machines,
        epoch=None,
        service=service_id(entry.name),
        version=entry.version,
    )
    result = rehearse_transfer(export, resume, time.monotonic)
    if result.problem:
        found.breaks.append(found.problem("state_unfit", result.problem))
        return
    found.evidence.append(f"It continues the stored state of position {result.export.position}.")
    if result.lost:
        advice = (
            "Take the values over in a method marked with `@migrates`, or accept the loss at the promotion."
        )
        found.breaks.append(
            found.problem("state_lost", f"the switch would lose {', '.join(result.lost)}", advice)
        )
    if result.way_back or result.lost_back:
        why = result.way_back or f"a rollback would lose {', '.join(result.lost_back)}"
        advice = (
            f"Convert the state back in a method that is marked with `@migrates(to_version={found.active})`."
        )
        found.no_way_back.append(found.problem("no_way_back", why, advice))
