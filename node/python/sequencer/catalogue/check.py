"""Compares the declarations of new code with a catalogue, and finds the changes that would break somebody.

1. The contract must let all programs take over in some order; see `order`.
2. Each new reader of a message must read what the log may hold: all forms that its writers have declared so far. For a
   message of clients, these are the forms that the services have accepted.
3. Clients declare nothing. So the deployed class of an output or answer counts as a reader, too.
4. A service may emit only schemas that nobody else owns or emits.
5. The JSON of an HTTP gateway stays valid for its callers; see `callers`.
6. A program whose deployed code the catalogue may lack is unchecked, which is no pass.

The cluster enforces only rule 1. A break that the deployed code has as well is only a note: otherwise one accepted
change would fail every later check.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import force_setattr

from sequencer._problems import Problem, Step, as_sentences
from sequencer.catalogue.callers import broken_json, is_unknown_json
from sequencer.catalogue.compatibility import differences
from sequencer.catalogue.contract import CLIENTS, Conflict, deployed_as, unread
from sequencer.catalogue.order import CYCLE_ADVICE, after_release, release_order, standing_conflicts
from sequencer.catalogue.values import READS, WRITES, Catalogue, Entry, Part, Use

_BEHIND_THEM: Final = "It takes over behind these messages. A replay of them needs the code of their time."


class SchemaFinding(Struct, frozen=True, kw_only=True):
    """One result of a check.

    Attributes:
        message: Name of the message.
        who: The program that would break.
        field: Path of the field; empty if the finding concerns the whole message.
        advice: The steps as sentences.
        is_break: Whether the check fails; otherwise the finding is a note.
        is_deployed: Whether it is a note only because the deployed code has this break too.
    """

    schema: int
    message: str
    who: str
    field: str = ""
    text: str
    advice: str = ""
    is_break: bool = True
    is_deployed: bool = False
    steps: tuple[Step, ...]

    def __post_init__(self) -> None:
        force_setattr(self, "advice", as_sentences(self.steps))


class Report(Struct, frozen=True):
    """The findings of a check, the ids of the schemas that both sides have, and the unchecked programs."""

    findings: list[SchemaFinding]
    compared: list[int]
    unchecked: list[Problem]


def check(new: Sequence[Part], catalogue: Catalogue, *, is_project: bool = False) -> Report:
    """Check the parts of a project, which replace those of the same names, against a catalogue.

    Args:
        is_project: Whether these are all parts of the project, so that a missing one may have been removed.
    """
    findings = [*_by_contract(new, catalogue), *beyond_contract(new, catalogue, is_project=is_project)]
    known = {entry.schema for part in catalogue.parts for entry in part.entries}
    compared = known & {entry.schema for part in new for entry in part.entries}
    return Report(_ordered(findings), sorted(compared), unchecked_programs(new, catalogue))


def beyond_contract(
    new: Sequence[Part], catalogue: Catalogue, *, is_project: bool, allows_revert: bool = False
) -> list[SchemaFinding]:
    """Return the findings of rules 2 to 5.

    Args:
        allows_revert: Whether the return of an output to an earlier form is only a note, as the cluster permits it.
    """
    replaced = {(one.kind, one.name) for one in new}
    deployed = {(one.kind, one.name): one for one in catalogue.parts}
    others = [one for one in catalogue.parts if (one.kind, one.name) not in replaced]
    findings: list[SchemaFinding] = []
    for part in new:
        before = deployed.get((part.kind, part.name), Part(part.kind, part.name))
        findings += _renumbered(part, before)
        findings += _old_frames(part, before, catalogue, allows_revert=allows_revert)
        findings += _dropped_inputs(part, before, [*new, *others], catalogue)
        findings += (
            SchemaFinding(
                schema=schema,
                message=catalogue.names()[schema],
                who=CLIENTS,
                field=field,
                text=text,
                steps=(Step(advice),),
            )
            for schema, field, text, advice in broken_json(part, before)
        )
        for entry in part.current(WRITES):
            if catalogue.is_writer(part, entry):
                findings += _ownership(part, entry, new, catalogue)
                findings += _clients(part, entry, before, allows_revert=allows_revert)
    return _ordered([*findings, *_lost_outputs(new, others, catalogue, is_project=is_project)])


def unchecked_programs(new: Sequence[Part], catalogue: Catalogue) -> list[Problem]:
    """Return the programs whose deployed messages are unknown. Only a service can be known to be new."""
    declared = {str(one) for one in catalogue.parts if one.is_current}
    found = []
    for part in new:
        # A leader that names the position also names all services without a declaration.
        is_new = part.kind == "service" and catalogue.position > 0 and str(part) not in catalogue.unknown
        if part.kind == "service" and not part.entries:
            why, advice = "its code declares no messages, as in Rust", "If its messages are unchanged"
        elif str(part) in declared and str(part) in catalogue.unknown:
            why, advice = "it is switching its version", "Wait for the switch. To go on nevertheless"
        elif str(part) not in declared and not is_new:
            why = "the catalogue lacks its deployed messages"
            advice = "If it runs, its log says why it has not declared them. If it is new"
        elif is_unknown_json(part, deployed_as(part, catalogue)):
            why = "its messages change, and the catalogue lacks its deployed routes"
            advice = "Run its deployed code with this release first. If its callers are ready"
        else:
            continue
        step = Step(f"{advice}, pass --accept {part.name}.")
        found.append(Problem("undeclared", f"{part}: {why}.", {"program": str(part)}, (step,)))
    return found


def without_accepted(problems: Iterable[Problem], names: Collection[str]) -> list[Problem]:
    """Return the problems of all programs but those with these names."""
    return [one for one in problems if one.facts["program"].partition(" ")[2] not in names]


def _ordered(findings: Iterable[SchemaFinding]) -> list[SchemaFinding]:
    unique = {(one.schema, one.who, one.field, one.text): one for one in findings}
    return sorted(unique.values(), key=lambda one: (not one.is_break, one.schema, one.who))


def _by_contract(new: Sequence[Part], catalogue: Catalogue) -> Iterator[SchemaFinding]:
    def finding(
        one: Conflict, *steps: Step, is_break: bool = True, is_deployed: bool = False
    ) -> SchemaFinding:
        return SchemaFinding(
            schema=one.schema,
            message=one.message,
            who=one.reader,
            field=one.field,
            text=one.text,
            steps=steps,
            is_break=is_break,
            is_deployed=is_deployed,
        )

    order, before = release_order(new, catalogue), standing_conflicts(catalogue, catalogue.parts)
    for one in standing_conflicts(after_release(new, catalogue), new):
        if one in before:
            yield finding(one, *one.steps, is_break=False, is_deployed=True)
    for turn in order.turns:
        yield from (
            finding(one, Step(f"Deploy {one.other} before {turn.program}."), is_break=False)
            for one in turn.waits
        )
    yield from (
        finding(one, Step(f"The programs wait for each other. {CYCLE_ADVICE}")) for one in order.cycle
    )
    # Rule 2 covers the messages of clients, in all their forms.
    yield from (finding(one, *one.steps) for one in order.refused if one.other != CLIENTS)


def _advice(written: Entry, reader: Part, field: str) -> str:
    newest = max(one.version for one in reader.current(READS) if one.schema == written.schema)
    if written.version > newest:
        return f"Give {reader} version {written.version} of the class, and deploy it before the writer."
    if not field or written.version < newest:
        return (
            f"Keep the class of version {written.version} unchanged, and convert it with "
            f"`@upcast(..., from_version={written.version})`."
        )
    return _new_version(newest)


def _new_version(version: int) -> str:
    return (
        f"Undo the change, or give a new field a default. Otherwise make it version {version + 1}, with "
        f"`@upcast(..., from_version={version})`."
    )


def _logged(catalogue: Catalogue) -> Iterator[Entry]:
    """Return the forms that frames in the log, or running clients, may have."""
    for part in catalogue.parts:
        for entry in part.entries:
            owner = catalogue.owners.get(entry.schema)
            is_accepted = (
                part.kind == "service" and entry.uses & READS and (owner is None or owner.service is None)
            )
            # Without a registration, no frame has the schema. But a query needs none.
            is_sent = owner is not None and entry.version <= owner.version
            if (is_accepted and (is_sent or Use.ANSWERS in entry.uses)) or (
                is_sent and catalogue.is_writer(part, entry)
            ):
                yield entry


def _renumbered(part: Part, before: Part) -> Iterator[SchemaFinding]:
    """Find classes with another schema id, which all other rules would take for one dropped and one new message."""
    old, new = ({one.schema: one.form.name for one in it.current(READS | WRITES)} for it in (before, part))
    added = {name: schema for schema, name in new.items() if schema not in old}
    for schema, name in old.items():
        if schema not in new and name in added:
            yield SchemaFinding(
                schema=schema,
                message=name,
                who=str(part),
                text=f"{part} gives it the schema id {added[name]}, but the log and running programs have {schema}",
                steps=(Step("Undo the change. If this is a new message, give its class another name."),),
            )


def _old_frames(
    part: Part, before: Part, catalogue: Catalogue, *, allows_revert: bool
) -> Iterator[SchemaFinding]:
    reads_already = {one.schema for one in before.current(READS)}
    own = [one for one in before.entries if one.uses & READS]
    for written in _logged(catalogue):
        # What another service accepts from clients tells less than what this one has accepted itself.
        if (
            not written.uses & WRITES
            and written not in own
            and any(one.schema == written.schema for one in own)
        ):
            continue
        known, owner = unread(written, before), catalogue.owners.get(written.schema)
        is_passed = (
            allows_revert
            and owner is not None
            and owner.service is not None
            and all(
                one.version <= written.version for one in part.current(READS) if one.schema == written.schema
            )
        )
        for field, reason in unread(written, part):
            # No old frame reaches a part that begins to read a message now, unless it asks for history.
            is_outdated = Use.PAST in written.uses and written.schema not in reads_already
            yield SchemaFinding(
                schema=written.schema,
                message=written.form.name,
                who=str(part),
                field=field,
                text=f"{part} would not read messages of version {written.version} as they have been sent: {reason}",
                steps=(Step(_BEHIND_THEM if is_passed else _advice(written, part, field)),),
                is_break=(field, reason) not in known and not (is_outdated or is_passed),
                is_deployed=(field, reason) in known,
            )


def _clients(part: Part, entry: Entry, before: Part, *, allows_revert: bool) -> Iterator[SchemaFinding]:
    is_revert = allows_revert and any(
        Use.PAST in one.uses
        and (one.schema, one.version, one.form) == (entry.schema, entry.version, entry.form)
        for one in before.entries
    )
    for old in before.current(WRITES) if part.kind == "service" else ():
        if old.schema != entry.schema:
            continue
        facts = {"schema": entry.schema, "message": entry.form.name, "who": "clients"}
        if old.version != entry.version:
            yield SchemaFinding(
                **facts,  # type: ignore[arg-type]  # by name
                text=f"{part} will send version {entry.version} instead of {old.version}",
                steps=(
                    Step(
                        "Update the clients that decode this message first. Then promote with `--accept newer-outputs`."
                    ),
                ),
                is_break=False,
            )
            continue
        advice = (
            "Return these clients to the earlier class too." if is_revert else _new_version(entry.version)
        )
        for who, written, read in (
            (f"clients with the deployed class would not read what {part} sends", entry.form, old.form),
            ("clients with the new class would not read the messages in the log", old.form, entry.form),
        ):
            for one in differences(written, read):
                text = f"{who}: `{one.field}` {one.text}"
                yield SchemaFinding(
                    **facts,  # type: ignore[arg-type]  # by name
                    field=one.field,
                    text=text,
                    steps=(Step(advice),),
                    is_break=not is_revert,
                )


def _ownership(
    part: Part, entry: Entry, new: Sequence[Part], catalogue: Catalogue
) -> Iterator[SchemaFinding]:
    if Use.EMITS not in entry.uses:
        return
    owner = catalogue.owner_name(entry.schema)
    rivals = [
        str(other)
        for other in new
        if other is not part
        and "service" in (part.kind, other.kind)
        and any(one.schema == entry.schema for one in other.current(Use.EMITS))
    ]
    if rivals and owner != str(part):
        text = f"{part} sends it, and so does {rivals[0]}"
        advice = Step("Give each its own class and schema id.")
    elif not catalogue.may_send(part, entry.schema):
        step = "deploy the services without it in `clientSchemas`"
        if owner != "clients":
            step = f"delete {owner}, or deploy it without this output"
        text = f"{part} sends it, but the schema belongs to {owner}"
        purpose = f"Use another schema id. If that owner is wrong, {step}; then run {{command}}."
        advice = Step(purpose, "schema release", (str(entry.schema),))
    else:
        return
    yield SchemaFinding(
        schema=entry.schema, message=entry.form.name, who=str(part), text=text, steps=(advice,)
    )


def _lost_outputs(
    new: Sequence[Part], others: Sequence[Part], catalogue: Catalogue, *, is_project: bool
) -> Iterator[SchemaFinding]:
    """Find the parts that would wait for an output that the project no longer sends."""
    sent = {one.schema for part in new for one in part.current(WRITES) if catalogue.is_writer(part, one)}
    for writer in catalogue.parts:
        if writer not in others:
            readers, why = [*new, *others], f"the new code of {writer} does not seem to send it"
            advice = "Make sure that nobody still waits for it."
        elif is_project:
            readers, why = [*new], f"the project does not list {writer}, which sends it"
            advice = f"Unless another project runs {writer}, make sure that nobody still waits for it."
        else:
            continue
        lost = {one.schema for one in writer.current(Use.EMITS) if writer.kind == "service"} - sent
        for reader in readers:
            for entry in reader.current(Use.HANDLES):
                if entry.schema in lost:
                    yield SchemaFinding(
                        schema=entry.schema,
                        message=catalogue.names()[entry.schema],
                        who=str(reader),
                        text=f"{reader} handles it, but {why}",
                        steps=(Step(advice),),
                        is_break=False,
                    )


def _dropped_inputs(
    part: Part, before: Part, parts: Sequence[Part], catalogue: Catalogue
) -> Iterator[SchemaFinding]:
    answered = {one.schema for one in part.current(Use.ANSWERS)}
    handled = {one.schema for other in parts for one in other.current(Use.HANDLES)}
    for entry in before.current(READS) if part.kind == "service" else ():
        is_query = Use.ANSWERS in entry.uses
        if entry.schema not in (answered if is_query else handled):
            yield SchemaFinding(
                schema=entry.schema,
                message=catalogue.names()[entry.schema],
                who="clients",
                text=f"{part} no longer answers this query"
                if is_query
                else "nobody will handle this message any more",
                steps=(Step("Make sure that nobody still sends it."),),
                is_break=False,
            )
