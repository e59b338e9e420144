"""Decides whether a program may become active beside the others.

Invariant: each active program reads whatever any active program may send. A candidate is refused only for a break that
it adds, so the code that the catalogue names may always start again.

Clients declare nothing, and neither does a service in Rust; one that is switching has not declared its next version
yet. They are all assumed to have today's forms: those of the code that the candidate replaces. Clients count only as
senders, because their reading holds up nobody.
"""

from collections.abc import Iterator
from typing import Final

import msgspec
from msgspec import Struct

from sequencer._problems import Step, as_sentences
from sequencer.catalogue.compatibility import Difference, differences, unmatched_fields
from sequencer.catalogue.forms import Form
from sequencer.catalogue.values import READS, WRITES, Catalogue, Entry, Part, Use

CLIENTS: Final = "clients"
_ONCE: Final = "once="
"""Stands for the field in a conflict about the keys of requests."""


class Conflict(Struct, frozen=True, kw_only=True):
    """A message that a reader may fail on, or misread. The candidate is the sender or the reader.

    Attributes:
        message: Name of the message.
        version: Schema version in which it is sent.
        sender: A program such as `service ledger`, or `clients`.
        other: The one of both that is not the candidate, and so must change first.
        field: Path of the field; empty if the reader lacks the whole version.
        reason: Why the reader fails, as a clause.
        is_newer: Whether the reader knows only lower versions.
        is_assumed: Whether `other` has no declaration, so that it may well be ready.
        is_switching: Whether it has had one, and so is about to declare its next version.
        is_silent: Whether the reader would decode the message, and get a wrong value.
        is_default: Whether that value is only the default of a field that the sender omits.
        is_dropped: Whether the reader would decode the message, and no service would get the field.
    """

    schema: int
    message: str
    version: int
    sender: str
    reader: str
    other: str
    field: str = ""
    reason: str
    is_newer: bool = False
    is_assumed: bool = False
    is_switching: bool = False
    is_silent: bool = False
    is_default: bool = False
    is_dropped: bool = False

    @property
    def is_about_keys(self) -> bool:
        """Whether both programs would handle the message with `once`."""
        return self.field == _ONCE

    @property
    def text(self) -> str:
        """The conflict as a sentence without a full stop."""
        if self.is_about_keys:
            return f"{self.reader} and {self.other} would disagree on some repeats of {self.message}: {self.reason}"
        sends = f"{self.sender} may send" if self.sender == CLIENTS else f"{self.sender} sends"
        doubt = "might" if self.is_assumed and self.other == self.reader else "would"
        return f"{self.reader} {doubt} not read {self.message} as {sends} it: {self.reason}"

    @property
    def steps(self) -> tuple[Step, ...]:
        """Who must go first."""
        if self.is_about_keys:
            first = "Let one of them handle the other's answer instead, which comes once."
        elif self.other == CLIENTS and self.is_dropped:
            first = "Stop each client whose class has this field, and then accept the loss."
        elif self.other == CLIENTS:
            first = f"Keep reading {self.message} as the active code does."
        elif self.is_switching:
            first = f"Wait until {self.other} has switched. If replicas with its older code still run, replace them."
        elif self.is_assumed:
            first = f"Make sure that the code of {self.other} is ready for this: it declares no messages."
        elif self.other == self.reader:
            first = f"Deploy {self.reader} first, with code that reads the new {self.message}."
            kind, _, name = self.reader.partition(" ")
            if kind != "service":
                return Step(first), Step("If it is gone for good", "schema forget", (name,))
        else:
            first = (
                f"Deploy {self.sender} first, with code that sends {self.message} in a form that both read."
            )
        return (Step(first),)

    @property
    def advice(self) -> str:
        """The steps as sentences."""
        return as_sentences(self.steps)

    @property
    def steps_for_build(self) -> tuple[Step, ...]:
        """As `steps`, for a new build of the active version, which can accept no loss."""
        keep = "Run code that keeps the field. Then remove it in a higher version, whose promotion can accept the loss."
        return (Step(keep),) if self.is_dropped and self.other == CLIENTS else self.steps

    @property
    def facts(self) -> dict[str, object]:
        """The facts of its problem."""
        return {name: getattr(self, name) for name in ("schema", "message", "field", "sender", "reader")}

    @property
    def consent(self) -> str:
        """The name by which a person accepts the conflict."""
        return f"{self.message} from {self.sender} to {self.reader}"


# fault: unread-output-is-passed/2
def conflicts(candidate: Part, catalogue: Catalogue) -> list[Conflict]:
    """Return the breaks that a program adds if it replaces the one of its name, or joins as a new one."""
    deployed = deployed_as(candidate, catalogue)
    known = set(map(_identity, _breaks(deployed, deployed, catalogue)))
    found = {_identity(one): one for one in _breaks(candidate, deployed, catalogue)}
    switching = {str(one) for one in catalogue.parts}.intersection(catalogue.unknown)
    return [
        msgspec.structs.replace(one, is_switching=one.other in switching)
        for key, one in found.items()
        if key not in known
    ]


def lost_handlers(candidate: Part, catalogue: Catalogue) -> list[Conflict]:
    """Return the messages that somebody may send, and for which only the declared code of a service has a method."""
    read = {one.schema for one in candidate.current(READS)}
    senders = {schema: CLIENTS for schema, owner in catalogue.owners.items() if owner.service is None}
    for part in catalogue.parts:
        senders = {one.schema: str(part) for one in _sent(part, catalogue)} | senders
    lost = {
        one.schema: one for one in deployed_as(candidate, catalogue).current(READS) if one.schema not in read
    }
    return [
        Conflict(
            schema=schema,
            message=one.form.name,
            version=one.version,
            sender=senders[schema],
            reader=str(candidate),
            other=senders[schema],
            reason="it lacks the handler that the running replicas have",
        )
        for schema, one in lost.items()
        if schema in senders
    ]


def lost_fields(candidate: Part, catalogue: Catalogue) -> list[Conflict]:
    """Return the fields that a gateway, a reader or a client may send, and that no service would read after a switch.

    The sender refuses such values, but learns of the switch only after it. A program cannot drop a required field
    first, so that counts only for clients, for which a person must answer anyway.
    """
    deployed = deployed_as(candidate, catalogue)

    def forms(part: Part, sent: Entry) -> list[Form]:
        key = sent.schema, sent.version
        return [one.form for one in part.current(Use.HANDLES) if (one.schema, one.version) == key]

    def lost(sender: str, sent: Entry) -> set[str]:
        own, active = forms(candidate, sent), forms(deployed, sent)
        if not (own and active):
            return set()
        services = (one for one in catalogue.parts if one.kind == "service" and str(one) != str(candidate))
        readers = own + [form for one in services for form in forms(one, sent)]
        ignored = set.intersection(*(unmatched_fields(sent.form, one)[0] for one in readers))
        return ignored if sender == CLIENTS else ignored & unmatched_fields(own[0], active[0])[1]

    programs = (part for part in catalogue.parts if part.kind != "service")
    messages = [(str(part), one) for part in programs for one in _sent(part, catalogue)]
    messages += [
        (CLIENTS, one) for one in deployed.current(Use.HANDLES) if _sender(one, catalogue) == CLIENTS
    ]
    return [
        Conflict(
            schema=sent.schema,
            message=sent.form.name,
            version=sent.version,
            sender=sender,
            reader=str(candidate),
            other=sender,
            field=sent.form.name + path,
            reason=f"`{sent.form.name}{path}` would lose its value, because no service would read it",
            is_dropped=True,
        )
        for sender, sent in messages
        for path in sorted(lost(sender, sent))
    ]


def is_unchanged(candidate: Part, catalogue: Catalogue) -> bool:
    """Return whether a candidate only reads and sends what its program does today, whatever the others become."""
    deployed = deployed_as(candidate, catalogue)

    def forms(part: Part, uses: Use) -> set[tuple[int, int, str]]:
        return {(one.schema, one.version, one.form.to_text()) for one in part.current(uses)}

    is_read_alike = forms(candidate, READS) == forms(deployed, READS)
    return (
        str(candidate) not in catalogue.unknown
        and is_read_alike
        and forms(candidate, WRITES) <= forms(deployed, WRITES)
    )


def unread_outputs(candidate: Part, catalogue: Catalogue) -> dict[int, int]:
    """Return the schemas of which the log may hold outputs that a candidate cannot read, also in earlier forms.

    Each has the position of its sender's newest declaration. Without a conflict, no such output lies behind that.
    """
    return {
        entry.schema: catalogue.declared_at.get(str(part), 0)
        for part in catalogue.parts
        for entry in part.entries
        if part.kind == "service" and catalogue.is_writer(part, entry) and unread(entry, candidate)
    }


def deployed_as(candidate: Part, catalogue: Catalogue) -> Part:
    """Return the last declaration of a candidate's program; one without entries for a new program."""
    last = next((one for one in catalogue.parts if str(one) == str(candidate)), None)
    is_running = last is not None and (last.is_current or str(last) in catalogue.unknown)
    return Part(candidate.kind, candidate.name, last.entries if last and is_running else ())


def activated(candidate: Part, catalogue: Catalogue) -> Catalogue:
    """Return the catalogue in which a candidate is active, for the check of the next one. It has no past forms."""
    others = tuple(one for one in catalogue.parts if str(one) != str(candidate))
    owners = dict(catalogue.owners)
    for entry in candidate.current(Use.FROM_CLIENTS):
        if entry.schema in owners and owners[entry.schema].service is None:
            owners[entry.schema] = owners[entry.schema]._replace(version=entry.version)
    unknown = tuple(one for one in catalogue.unknown if one != str(candidate))
    return msgspec.structs.replace(catalogue, parts=(*others, candidate), owners=owners, unknown=unknown)


def unread(written: Entry, reader: Part) -> list[tuple[str, str]]:
    """Return field and reason for each failure of a program on a message; none if it does not read the schema."""
    return [(one.field, one.text) for one in _failures(written, reader)]


def _failures(written: Entry, reader: Part) -> list[Difference]:
    """As `unread`. Each text is a whole clause."""
    own = {one.version: one.form for one in reader.current(READS) if one.schema == written.schema}
    if not own:
        return []
    if written.version in own:
        found = differences(written.form, own[written.version])
        return [one._replace(text=f"`{one.field}` {one.text}") for one in found]
    if written.version > max(own):
        return [Difference("", f"it knows only version {max(own)}, and not version {written.version}")]
    return [Difference("", f"it has no upcaster from version {written.version}")]


def _identity(one: Conflict) -> tuple[object, ...]:
    return one.schema, one.version, one.sender, one.reader, one.field, one.reason


def _sent(part: Part, catalogue: Catalogue) -> list[Entry]:
    return [one for one in part.current(WRITES) if catalogue.is_writer(part, one)]


def _sender(entry: Entry, catalogue: Catalogue) -> str | None:
    """Return the owner of a schema, if the leader admits this version of it."""
    owner = catalogue.owners.get(entry.schema)
    return catalogue.owner_name(entry.schema) if owner and entry.version <= owner.version else None


def _breaks(part: Part, deployed: Part, catalogue: Catalogue) -> Iterator[Conflict]:
    """Yield all breaks between one program and the others."""
    name, sent = str(part), _sent(part, catalogue)
    unknown = [one for one in catalogue.unknown if one != name]
    for other in catalogue.parts:
        if str(other) != name and str(other) not in unknown:
            yield from _between(sent, name, other, str(other), other=str(other))
            yield from _between(_sent(other, catalogue), str(other), part, name, other=str(other))
            yield from _shared_keys(part, other)
    # No service reads the answer to a query.
    outputs = [one for one in _sent(deployed, catalogue) if one.uses & WRITES != Use.REPLIES]
    todays_reader = Part(
        part.kind, part.name, tuple(msgspec.structs.replace(one, uses=Use.HANDLES) for one in outputs)
    )
    for service in unknown:
        yield from _between(sent, name, todays_reader, service, other=service, is_assumed=True)
    for entry in deployed.current(Use.HANDLES):
        sender = _sender(entry, catalogue)
        # A gateway or reader sees the messages of clients, but it is the service that accepts them.
        if sender is not None and (sender in unknown or (sender == CLIENTS and part.kind == "service")):
            yield from _between([entry], sender, part, name, other=sender, is_assumed=True)


def _shared_keys(part: Part, other: Part) -> Iterator[Conflict]:
    """Yield the requests whose keys two services would keep."""
    theirs = {one.schema: one.form.once_ns for one in other.current(Use.HANDLES)}
    for entry in {one.schema: one for one in part.current(Use.HANDLES)}.values():
        if entry.form.once_ns and theirs.get(entry.schema):
            yield Conflict(
                schema=entry.schema,
                message=entry.form.name,
                version=entry.version,
                sender=CLIENTS,
                reader=str(part),
                other=str(other),
                field=_ONCE,
                reason="both handle it with `once`",
            )


def _between(
    sent: list[Entry], sender: str, reads: Part, reader: str, *, other: str, is_assumed: bool = False
) -> Iterator[Conflict]:
    for entry in sent:
        for failure in _failures(entry, reads):
            yield Conflict(
                schema=entry.schema,
                message=entry.form.name,
                version=entry.version,
                sender=sender,
                reader=reader,
                other=other,
                field=failure.field,
                reason=failure.text,
                is_newer=all(
                    one.version < entry.version for one in reads.current(READS) if one.schema == entry.schema
                ),
                is_assumed=is_assumed,
                is_silent=failure.is_silent,
                is_default=failure.is_default,
            )
