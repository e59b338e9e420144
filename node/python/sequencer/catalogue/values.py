"""The catalogue as values, and its encodings: the record `declared`, and the answer to a lookup."""

import hashlib
import struct
from collections.abc import Iterable, Iterator, Mapping
from enum import IntFlag
from typing import Any, Final, Literal, NamedTuple

from msgspec import Struct

from sequencer import _native
from sequencer._problems import Step
from sequencer.catalogue.forms import Form, read_form
from sequencer.errors import FailedError

CATALOGUE_CLUSTER_VERSION: Final = 4
type PartKind = Literal["service", "reader", "gateway"]

_ENTRY = struct.Struct("<HHBI")


class Use(IntFlag):
    """What a program does with a message; the numbers are those on the wire."""

    HANDLES = 1
    """It decodes the message, or upcasts this version of it."""
    ANSWERS = 2
    """The same, for a query."""
    EMITS = 4
    """It has sent the message, or its source plainly does."""
    REPLIES = 8
    """It answers a query with the message."""
    FROM_CLIENTS = 16
    """The service registers the schema for clients."""
    MENTIONS = 32
    """Its code names the class, and does not handle it. Most such classes are outputs."""
    PAST = 128
    """Only earlier code of the service has declared this form."""


READS: Final = Use.HANDLES | Use.ANSWERS
WRITES: Final = Use.EMITS | Use.REPLIES | Use.MENTIONS


class Entry(Struct, frozen=True):
    """One version of a message, as one program has it."""

    schema: int
    version: int
    uses: Use
    form: Form


class Part(Struct, frozen=True):
    """The declaration of a service, reader or gateway.

    Attributes:
        entries: The current ones first, and then those of earlier code, the newest first.
        is_current: False for a deleted service, and for one whose active version has declared nothing.
    """

    kind: PartKind
    name: str
    entries: tuple[Entry, ...] = ()
    is_current: bool = True

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"

    def current(self, uses: Use) -> list[Entry]:
        """Return the entries of the running code that have one of these uses."""
        return [
            one for one in self.entries if self.is_current and one.uses & uses and Use.PAST not in one.uses
        ]


class Owner(NamedTuple):
    """Registration of a schema: the newest version, and the id of the service that emits it; None for clients."""

    version: int
    service: int | None


class Catalogue(Struct, frozen=True):
    """The catalogue of a cluster.

    Attributes:
        owners: Registered schemas, by id.
        services: Names of all services, by id.
        cluster_version: Version of the cluster; 0 if its leader is of a release without a catalogue.
        unknown: Services whose next messages no declaration describes, as `service NAME`: they are switching, their
            replicas differ in their messages, or their active version has declared nothing. A leader before release
            0.4.0 names none.
        position: Position of the newest declaration or switch; 0 from such a leader.
        declared_at: Position of each program's newest declaration.
    """

    parts: tuple[Part, ...] = ()
    owners: dict[int, Owner] = {}
    services: dict[int, str] = {}
    cluster_version: int = 0
    unknown: tuple[str, ...] = ()
    position: int = 0
    declared_at: dict[str, int] = {}

    def owner_name(self, schema: int) -> str | None:
        """Return `service NAME` or `clients`; None if the schema has no owner."""
        if (owner := self.owners.get(schema)) is None:
            return None
        return (
            "clients"
            if owner.service is None
            else f"service {self.services.get(owner.service, owner.service)}"
        )

    def is_writer(self, part: Part, entry: Entry) -> bool:
        """Return whether a part sends the message. A mere mention counts unless somebody else owns the schema."""
        if entry.uses & WRITES != Use.MENTIONS:
            return bool(entry.uses & WRITES)
        return self.may_send(part, entry.schema)

    def may_send(self, part: Part, schema: int) -> bool:
        """Return whether a schema belongs to a part, or to nobody. Gateways and readers send as clients."""
        return self.owner_name(schema) in (None, str(part) if part.kind == "service" else "clients")

    def partners(self) -> dict[int, dict[int, str]]:
        """Return for each service the names of those others that get its outputs, and whose outputs lead back to it.

        Both ways may pass further services and readers. All keys are ids of services.
        """
        parts = [part for part in self.parts if part.kind != "gateway"]
        handled = {str(part): {one.schema for one in part.current(Use.HANDLES)} for part in parts}
        reached: dict[str, set[str]] = {}
        for part in parts:
            sent = {one.schema for one in part.current(WRITES) if self.is_writer(part, one)}
            reached[str(part)] = {name for name, schemas in handled.items() if schemas & sent}
        for middle, further in reached.items():
            for ends in reached.values():
                if middle in ends:
                    ends |= further
        ends_of = {one: reached.get(f"service {name}", set()) for one, name in self.services.items()}
        return {
            own: {
                other: name
                for other, name in self.services.items()
                if other != own
                and f"service {name}" in ends_of[own]
                and f"service {own_name}" in ends_of[other]
            }
            for own, own_name in self.services.items()
        }

    def forms(self) -> dict[int, dict[int, list[Form]]]:
        """Return the known forms by schema and version. Those of writers come first, and then those of newer code."""
        entries = [(part, entry) for part in self.parts for entry in part.entries]
        entries.sort(
            key=lambda it: (
                not self.is_writer(*it),
                it[0].kind != "service",
                Use.PAST in it[1].uses or not it[0].is_current,
                Use.FROM_CLIENTS not in it[1].uses,
            )
        )
        found: dict[int, dict[int, list[Form]]] = {}
        for _, entry in entries:
            forms = found.setdefault(entry.schema, {}).setdefault(entry.version, [])
            if (form := entry.form.bare) not in forms:
                forms.append(form)
        return found

    def names(self) -> dict[int, str]:
        """Return the name of each message, by schema id."""
        return {schema: versions[max(versions)][0].name for schema, versions in self.forms().items()}

    def find(self, name: str) -> int:
        """Return the schema id for the name of a message, or for an id as text.

        Raises:
            FailedError: No message has this name, or several have.
        """
        names = self.names()
        found = [
            schema for schema in sorted({*names, *self.owners}) if name in (names.get(schema), str(schema))
        ]
        if len(found) > 1:
            raise FailedError(
                f"The schemas {', '.join(map(str, found))} have the name {name}. Use one of these ids."
            )
        if not found:
            known = f"It has {', '.join(sorted(set(names.values())))}." if names else self.why_empty()
            raise FailedError(f"The catalogue has no message {name!r}. {known}")
        return found[0]

    def why_empty(self) -> str:
        """Return sentences that explain a catalogue without messages."""
        if self.cluster_version < CATALOGUE_CLUSTER_VERSION:
            step = Step(
                "upgrade all members, and run {command}. Until then, name classes as MODULE:CLASS.",
                "finalize",
            )
            return f"A catalogue needs cluster version {CATALOGUE_CLUSTER_VERSION}: {step.render()}"
        return "No service has declared its messages yet. Start one, or upgrade its replicas."


def read_pages(pages: Iterable[Mapping[str, Any]]) -> Catalogue:
    """Join the answers to a lookup. Entries that only a newer release understands are left out."""
    found = Catalogue()
    for page in pages:
        parts = (
            Part(one["kind"], one["name"], tuple(_entries(one["entries"])), one["is_current"])
            for one in page["parts"]
        )
        services = dict(page["services"])
        found = Catalogue(
            (*found.parts, *parts),
            {schema: Owner(version, service) for schema, version, service in page["schemas"]},
            services,
            page["cluster_version"],
            tuple(f"service {services[one]}" for one in page.get("unknown", ())),
            # A change between two pages must make the whole answer look old.
            found.position or page.get("position", 0),
            found.declared_at | {f"{one['kind']} {one['name']}": one["position"] for one in page["parts"]},
        )
    return found


def declaration_body(part: Part, *, epoch: int, additions: Iterable[Entry] = ()) -> bytes:
    """Encode the record `declared`.

    Args:
        epoch: Epoch of the service, or of the role, in which the sender is active.
        additions: Outputs that appeared only at run time. The digest leaves them out, so a restart does not undo them.
    """
    entries = _encode([*part.entries, *additions])
    return _native.encode_record("declared", entries=entries, **_sender(part, epoch))[2]


def build_body(
    part: Part, *, epoch: int, build: int, checked_from: int = 0, compared: int = 0, catalogue_at: int = 0
) -> bytes:
    """Encode the record `build`. A part without entries leaves the catalogue as it is."""
    evidence = {"checked_from": checked_from, "compared": compared, "catalogue_at": catalogue_at}
    entries = _encode(part.entries)
    return _native.encode_record("build", build=build, entries=entries, **evidence, **_sender(part, epoch))[2]


def is_outdated_check(reply: Mapping[str, Any]) -> bool:
    """Return whether the leader has refused a `build` record because the catalogue has changed since its check."""
    return bool((reply.get("facts") or {}).get("field") == "position of the catalogue")


def declaration_digest(part: Part) -> int:
    """Return the number by which the leader tells declarations apart."""
    return int.from_bytes(hashlib.sha256(_encode(part.entries)).digest()[:8])


def _sender(part: Part, epoch: int) -> dict[str, Any]:
    return {"digest": declaration_digest(part), "epoch": epoch, "part": part.kind, "name": part.name}


def read_declaration(fields: Mapping[str, Any]) -> Part:
    """Decode the fields of a record `declared` in the log."""
    rows, data, at = [], fields["entries"], 0
    while at + _ENTRY.size <= len(data):
        *head, size = _ENTRY.unpack_from(data, at)
        at += _ENTRY.size + size
        rows.append((*head, data[at - size : at].decode(errors="replace")))
    return Part(fields["part"], fields["name"], tuple(_entries(rows)))


def _entries(rows: Iterable[Any]) -> Iterator[Entry]:
    for schema, version, uses, text in rows:
        if (form := read_form(text)) is not None:
            yield Entry(schema, version, Use(uses), form)


def _encode(entries: Iterable[Entry]) -> bytes:
    texts = ((one, one.form.to_text().encode()) for one in entries)
    return b"".join(_ENTRY.pack(one.schema, one.version, one.uses, len(text)) + text for one, text in texts)
