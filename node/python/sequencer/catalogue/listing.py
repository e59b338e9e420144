"""The catalogue by message, as `sequencer schema list` and `show` print it. `check` reads this JSON back."""

from collections.abc import Collection
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from sequencer.catalogue.classes import json_schema
from sequencer.catalogue.forms import Form, Served, is_complete
from sequencer.catalogue.values import READS, Catalogue, Entry, Owner, Part, PartKind, Use
from sequencer.types import service_id


class User(Struct, frozen=True, omit_defaults=True):
    """A program that has declared a form.

    Attributes:
        uses: Names of `Use`, in lower case. `past` marks code that no longer runs.
        once_ns: Lifetime of the message's keys in this service; absent without `once`.
        served: Its JSON on the routes of this HTTP gateway.
    """

    kind: PartKind
    name: str
    uses: list[str]
    once_ns: int = 0
    served: tuple[Served, ...] = ()


class Variant(Struct, frozen=True):
    """One form of one version of a message, with its JSON Schema; None if JSON cannot describe it."""

    version: int
    users: list[User]
    json_schema: dict[str, Any] | None
    form: Form


class Message(Struct, frozen=True):
    """A schema.

    Attributes:
        name: None if nobody has described the message.
        owner: `clients`, or `service NAME`; None if the schema is not registered.
        version: Newest version that the owner may send.
        forms: The newest version first, and in each version the form of its writer.
    """

    schema: int
    name: str | None
    owner: str | None
    version: int | None
    forms: list[Variant]

    def users(self, *uses: str) -> list[str]:
        """Return the names of the running programs that have one of these uses."""
        found = (user for one in self.forms for user in one.users if "past" not in user.uses)
        return sorted({user.name for user in found if {*uses} & {*user.uses}})


class Listing(Struct, frozen=True):
    """Some or all messages of a catalogue. Release 0.3.0 writes only the first two fields.

    Attributes:
        declared: All programs whose running code has a declaration, also those without one of these messages.
        unknown, position: As in `Catalogue`.
    """

    cluster_version: int
    messages: list[Message]
    declared: list[tuple[PartKind, str]] | None = None
    unknown: tuple[str, ...] = ()
    position: int = 0
    has_all: bool = True


def to_listing(catalogue: Catalogue, schemas: Collection[int] | None = None) -> Listing:
    """Order a catalogue by message."""
    forms, names = catalogue.forms(), catalogue.names()
    users: dict[tuple[int, int, str], list[User]] = {}
    for part in catalogue.parts:
        for entry in part.entries:
            uses = entry.uses if part.is_current else entry.uses | Use.PAST
            if not catalogue.is_writer(part, entry):
                uses &= ~Use.MENTIONS
            if uses & (READS | Use.EMITS | Use.REPLIES | Use.MENTIONS):
                names_of_uses = [str(one.name).lower() for one in uses]
                user = User(part.kind, part.name, names_of_uses, entry.form.once_ns, entry.form.served)
                text = entry.form.bare.to_text()
                users.setdefault((entry.schema, entry.version, text), []).append(user)
    messages = []
    for schema in sorted({*forms, *catalogue.owners} if schemas is None else schemas):
        variants = [
            Variant(version, users.get((schema, version, form.to_text()), []), json_schema(form), form)
            for version, known in sorted(forms.get(schema, {}).items(), reverse=True)
            for form in known
        ]
        owner = catalogue.owners.get(schema)
        messages.append(
            Message(
                schema, names.get(schema), catalogue.owner_name(schema), owner and owner.version, variants
            )
        )
    declared = sorted((one.kind, one.name) for one in catalogue.parts if one.is_current)
    return Listing(
        catalogue.cluster_version, messages, declared, catalogue.unknown, catalogue.position, schemas is None
    )


def read_listing(text: str, *, needs_all: bool = False) -> Catalogue:
    """Decode the JSON of a `Listing`.

    Raises:
        ValueError: The text is something else, or has only some messages although the caller needs all.
    """
    listing = msgspec.json.decode(text, type=Listing)
    if needs_all and not listing.has_all:
        raise ValueError("it has only one message")
    entries: dict[tuple[PartKind, str], list[Entry]] = {key: [] for key in listing.declared or ()}
    owners: dict[int, Owner] = {}
    services: dict[int, str] = {}
    for message in listing.messages:
        if message.owner is not None and message.version is not None:
            name = message.owner.removeprefix("service ")
            service = None if message.owner == "clients" else service_id(name)
            owners[message.schema] = Owner(message.version, service)
            services |= {} if service is None else {service: name}
        for variant in message.forms:
            served = (one.form for user in variant.users for one in user.served)
            if not all(map(is_complete, (variant.form, *served))):
                raise ValueError(f"a form of schema {message.schema} is incomplete")
            for user in variant.users:
                uses = Use(sum(one for one in Use if str(one.name).lower() in user.uses))
                form = replace(variant.form, once_ns=user.once_ns, served=user.served)
                entry = Entry(message.schema, variant.version, uses, form)
                entries.setdefault((user.kind, user.name), []).append(entry)
    declared = listing.declared
    if declared is None:
        declared = [key for key, found in entries.items() if any(Use.PAST not in one.uses for one in found)]
    parts = tuple(Part(*key, tuple(found), key in declared) for key, found in entries.items())
    return Catalogue(parts, owners, services, listing.cluster_version, listing.unknown, listing.position)
