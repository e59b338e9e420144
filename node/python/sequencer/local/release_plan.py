"""Plans the release of the project in the current directory: changes, order, revert, and what was not checked.

It only reads. The order comes from the function with which the cluster refuses a program.

Invariant: a plan passes only if each program can take over, nothing is known to break, and each check that the given
sources allow had a result. What they do not allow is named in `skipped`.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from sequencer._problems import Problem, Step
from sequencer.catalogue.changes import Change, message_changes
from sequencer.catalogue.check import SchemaFinding, beyond_contract, unchecked_programs, without_accepted
from sequencer.catalogue.contract import CLIENTS, Conflict, deployed_as, unread_outputs
from sequencer.catalogue.order import CYCLE_ADVICE, Order, Turn, after_release, release_order
from sequencer.catalogue.values import Catalogue, Part
from sequencer.local.declarations import accepted_schemas, project_parts
from sequencer.local.deployed_code import Backup, ask_deployed
from sequencer.local.manifests import load_list
from sequencer.local.service_plan import ServicePlan, plan_service


class Program(Struct, frozen=True, kw_only=True):
    """What the release changes in one service, gateway or reader.

    Attributes:
        program: Such as `service ledger`.
        is_new: Whether the catalogue lacks it.
        active, version: Version of a service today, if that is known, and in the project.
        state, evidence: As in `ServicePlan`.
    """

    program: str
    is_new: bool
    messages: tuple[Change, ...]
    active: int | None = None
    version: int | None = None
    state: tuple[Change, ...] | None = None
    evidence: tuple[str, ...] = ()

    @property
    def switches(self) -> bool:
        """Whether it is known to get another version."""
        return self.active not in (None, self.version)

    @property
    def is_changed(self) -> bool:
        """Whether its messages, its version or the types of its state change. Its rules may change in any case."""
        return self.is_new or self.switches or bool(self.messages or self.state)


class Course(Struct, frozen=True):
    """The changed programs in the order in which they take over, and why the `stuck` ones cannot."""

    turns: tuple[Turn, ...]
    stuck: tuple[str, ...]
    problems: tuple[Problem, ...]


class Plan(Struct, frozen=True, kw_only=True):
    """A plan, as `sequencer plan -o json` prints it.

    Attributes:
        ok: Whether it has passed. A release without a revert may pass.
        revert: The way back after the whole release; None if the release itself is stuck.
        breaks: Harm that the order does not prevent.
        unchecked: Checks without a result.
        skipped: Checks whose source was not given.
    """

    ok: bool
    programs: tuple[Program, ...]
    release: Course
    revert: Course | None
    breaks: tuple[Problem, ...]
    unchecked: tuple[Problem, ...]
    notes: tuple[Problem, ...]
    skipped: tuple[Problem, ...]


def plan_release(
    catalogue: Catalogue,
    *,
    versions: Mapping[str, int],
    deployed: Path | None = None,
    backup: Backup | None = None,
    accept: Collection[str] = (),
) -> Plan:
    """Import the project, and plan its release.

    Args:
        versions: Active version of each service for which it is known.
        deployed: Directory with the project as it runs today.
        accept: Messages and programs whose problems a person has accepted; they become notes.

    Raises:
        ConfigError: A project is invalid, or its code cannot be imported.
        FailedError: `accept` has an unknown name.
    """
    project = load_list()
    new = project_parts(project, catalogue)
    schemas = accepted_schemas(accept, new, catalogue)
    olds = {str(one): deployed_as(one, catalogue) for one in new}
    answers = (
        {}
        if deployed is None
        else ask_deployed(deployed, {it.name: it.version for it in project.services}, backup)
    )
    services = {
        str(part): plan_service(
            project.service(part.name),
            (olds[str(part)], part),
            active=versions.get(part.name),
            deployed=answers.get(part.name),
            backup=backup,
            unread=unread_outputs(part, catalogue),
        )
        for part in new
        if part.kind == "service" and _runs(part, catalogue)
    }
    programs = tuple(_program(one, olds[str(one)], services.get(str(one)), catalogue) for one in new)
    changed = [part for part, one in zip(new, programs, strict=True) if one.is_changed and part.entries]
    order = release_order(changed, catalogue, schemas)
    back = release_order([olds[str(one)] for one in changed], after_release(changed, catalogue))
    no_way_back = [one for service in services.values() for one in service.no_way_back]

    told = {(one.schema, one.reader, one.field) for one in order.refused}
    findings = [
        one
        for one in beyond_contract(new, catalogue, is_project=True, allows_revert=True)
        if (one.schema, one.who, one.field) not in told
    ]
    harmful = [one for one in findings if one.is_break and one.schema not in schemas]
    own = [one for service in services.values() for one in service.breaks]
    open_ = unchecked_programs(new, catalogue) + [
        one for service in services.values() for one in service.unchecked
    ]
    if deployed is not None:
        open_ += [_not_deployed(one, deployed) for one in services.values() if one.entry.name not in answers]
    breaks, unchecked = (
        [*without_accepted(own, accept), *map(_finding, harmful)],
        without_accepted(open_, accept),
    )
    notes = [_finding(one) for one in findings if one not in harmful]
    notes += [one for one in (*own, *open_) if one not in (*breaks, *unchecked)]
    return Plan(
        ok=not (order.stuck or breaks or unchecked),
        programs=programs,
        release=_course(order),
        revert=None if order.stuck else _course(back, no_way_back),
        breaks=tuple(breaks),
        unchecked=tuple(unchecked),
        notes=(*notes, *_outsiders(new, catalogue)),
        skipped=tuple(_skipped(deployed, backup)),
    )


def stored_versions(backup: Backup) -> dict[str, int]:
    """Return the version of each service in a backup, as its last transfer has left it. The drill verifies that."""
    # The libraries of the stores load slowly.
    from sequencer.backup import BackupStores, LogPoint, core_state_at
    from sequencer.state_machine.versions import LogVersion

    core = core_state_at(BackupStores(backup.stores).stores, backup.cluster, LogPoint())
    bases = {number: LogVersion.read(base[2]).version for number, base in core.bases().items()}
    return {name: bases.get(number, 1) for number, name, _ in core.services()}


def _runs(part: Part, catalogue: Catalogue) -> bool:
    is_declared = any(str(one) == str(part) and one.is_current for one in catalogue.parts)
    return is_declared or str(part) in catalogue.unknown


def _program(part: Part, old: Part, service: ServicePlan | None, catalogue: Catalogue) -> Program:
    messages = tuple(message_changes(old, part, catalogue))
    if service is None:
        return Program(program=str(part), is_new=not _runs(part, catalogue), messages=messages)
    return Program(
        program=str(part),
        is_new=False,
        messages=messages,
        active=service.active,
        version=service.entry.version,
        state=service.state,
        evidence=tuple(service.evidence),
    )


def _course(order: Order, more: Sequence[Problem] = ()) -> Course:
    problems = [_conflict(one) for one in order.refused]
    if order.cycle:
        names = sorted({one.other for one in order.cycle})
        text = f"{' and '.join(names)} wait for each other: {'; '.join(one.text for one in order.cycle)}."
        facts = {"programs": names, "messages": sorted({one.message for one in order.cycle})}
        problems.append(Problem("cycle", text, facts, (Step(CYCLE_ADVICE),)))
    return Course(order.turns, order.stuck, (*problems, *more))


def _conflict(one: Conflict) -> Problem:
    return Problem("conflict", f"{one.text}.", one.facts, one.steps)


def _finding(one: SchemaFinding) -> Problem:
    too = " The deployed code has this break too." if one.is_deployed else ""
    facts = {name: getattr(one, name) for name in ("schema", "message", "field", "who")}
    consent = [f"If all clients are ready for it, pass --accept {one.message}."] * (
        one.is_break and one.who == CLIENTS
    )
    return Problem("message", f"{one.message}: {one.text}.{too}", facts, (*one.steps, *map(Step, consent)))


def _not_deployed(service: ServicePlan, directory: Path) -> Problem:
    text = f"it runs, but the project in {directory} does not list it"
    return service.problem("other_code_deployed", text, "Give --deployed the code that runs.")


def _outsiders(new: Sequence[Part], catalogue: Catalogue) -> Iterator[Problem]:
    running = {*(str(one) for one in catalogue.parts if one.is_current), *catalogue.unknown}
    if names := sorted(running - set(map(str, new))):
        text = (
            f"These programs are not in the project, and are assumed to stay as they are: {', '.join(names)}."
        )
        yield Problem("outside_project", text, {"programs": names})


def _skipped(deployed: Path | None, backup: Backup | None) -> Iterator[Problem]:
    if deployed is None:
        advice = Step("Name the code that runs with --deployed.")
        yield Problem("no_deployed_code", "The types of the state.", steps=(advice,))
    if backup is None:
        yield Problem("no_backup", "The results of the code.", steps=(Step("Name a backup with --store."),))
