"""Decodes messages with the user's classes where they are given, and otherwise with classes built from a catalogue."""

from collections.abc import Callable, Collection
from typing import Any

import msgspec
from msgspec import Struct

from sequencer.catalogue.classes import build_class
from sequencer.catalogue.forms import Field, Form, Record
from sequencer.catalogue.values import Catalogue, Part
from sequencer.state_machine import message, schema_of
from sequencer.state_machine.message_check import check_nothing_ignored
from sequencer.state_machine.message_types import MessageTypes
from sequencer.types import service_id

_ERRORS = (msgspec.MsgspecError, TypeError, ValueError, ArithmeticError, RecursionError)


class CatalogueTypes(MessageTypes):
    """The user's classes, which take precedence, and those of a catalogue.

    Attributes:
        catalogue: What is known so far.
    """

    def __init__(self, catalogue: Catalogue, own: MessageTypes | None = None) -> None:
        super().__init__()
        self._own = own or MessageTypes()
        self.services = self._own.services | catalogue.services
        self._use(catalogue)

    def learn(self, part: Part) -> None:
        """Add a declaration from the log, for a tool that follows it. Earlier ones stay, for the frames before it."""
        if part.kind == "service":
            self.services[service_id(part.name)] = part.name
        if part not in self.catalogue.parts:
            self._use(msgspec.structs.replace(self.catalogue, parts=(part, *self.catalogue.parts)))

    def _use(self, catalogue: Catalogue) -> None:
        self.catalogue, self._forms = catalogue, catalogue.forms()
        self._decoders: dict[tuple[int, int], list[Callable[[bytes], Struct]]] = {}
        for schema, versions in self._forms.items():
            # Clients may not send a version yet that only a reader has declared.
            owner = catalogue.owners.get(schema)
            version = owner.version if owner is not None and owner.version in versions else max(versions)
            if (struct := _message_class(versions[version][0], schema, version)) is not None:
                self.classes[schema] = struct
        self.classes |= self._own.classes

    def decode(self, schema_id: int, version: int, payload: bytes) -> Struct | None:
        """Decode a payload; None if no class can read it. Among several forms, one that ignores no field wins."""
        if (
            schema_id in self._own.classes
            and (own := self._own.decode(schema_id, version, payload)) is not None
        ):
            return own
        if (decoders := self._decoders.get((schema_id, version))) is None:
            built = (build_class(form) for form in self._forms.get(schema_id, {}).get(version, ()))
            decoders = [msgspec.msgpack.Decoder(one).decode for one in built if one is not None]
            self._decoders[schema_id, version] = decoders
        first = None
        for decode in decoders:
            try:
                decoded = decode(payload)
                first = decoded if first is None else first
                if len(decoders) > 1:
                    check_nothing_ignored(msgspec.msgpack.decode(payload), decoded)
            except _ERRORS:
                continue
            return decoded
        return first

    def _fields_by_version(self, schema_id: int) -> dict[int, Collection[str]]:
        declared: dict[int, Collection[str]] = {
            version: {field.attribute or field.name for form in forms for field in form.root.fields}
            for version, forms in self._forms.get(schema_id, {}).items()
        }
        return declared | self._own._fields_by_version(schema_id)

    def table_class(self, schema: int) -> type[Struct] | None:
        """Return a class for an export: the user's, or else one with the fields of all known forms.

        The catalogue has no upcasters. So each field is unset in the messages that lack it, and a field that had
        another type gets a second name, such as `price_v1`.
        """
        if schema in self._own.classes or schema not in self.classes:
            return self.classes.get(schema)
        versions = self._forms[schema]
        forms = [(version, form) for version in sorted(versions, reverse=True) for form in versions[version]]
        if len(forms) == 1:
            return self.classes[schema]
        return self._joined(schema, forms)

    def _joined(self, schema: int, forms: list[tuple[int, Form]]) -> type[Struct] | None:
        columns: dict[str, Any] = {}
        shapes: dict[str, object] = {}
        readers: dict[int, list[tuple[Callable[[bytes], Struct], dict[str, str]]]] = {}
        for version, form in forms:
            if (struct := build_class(form)) is None:
                continue
            names = {}
            for field, own in zip(form.root.fields, msgspec.structs.fields(struct), strict=True):
                name, shape = own.name, _whole_shape(field, form)
                while shapes.setdefault(name, shape) != shape:
                    name += f"_v{version}"
                columns.setdefault(name, own.type)
                names[own.name] = name
            readers.setdefault(version, []).append((msgspec.msgpack.Decoder(struct).decode, names))
        fields = [(name, kind, None) for name, kind in columns.items()]
        joined = msgspec.defstruct(forms[0][1].name, fields, frozen=True)
        # No frame has the version of this class, so each one passes through an upcaster.
        upcasters = schema_of(message(schema=schema, version=2**16 - 1)(joined), "export").upcasters
        for version, choices in readers.items():
            upcasters[version] = (msgspec.Raw, _joining(joined, choices))  # type: ignore[assignment]  # any type decodes
        return joined


def _joining(
    joined: type[Struct], choices: list[tuple[Callable[[bytes], Struct], dict[str, str]]]
) -> Callable[[bytes], Struct]:
    def join(payload: bytes) -> Struct:
        reasons = []
        for decode, names in choices:
            try:
                decoded = decode(payload)
                check_nothing_ignored(msgspec.msgpack.decode(payload), decoded)
            except _ERRORS as error:
                reasons.append(str(error))
            else:
                return joined(**{column: getattr(decoded, name) for name, column in names.items()})
        raise msgspec.ValidationError(reasons[0])

    return join


def _whole_shape(field: Field, form: Form) -> object:
    """Return a value that is equal for fields whose types are equal at every depth."""
    records: dict[str, Record] = {}
    waiting = [field.shape]
    for shape in waiting:
        waiting += shape.of
        if shape.kind == "record" and shape.name not in records:
            records[shape.name] = form.records[shape.name]
            waiting += [one.shape for one in records[shape.name].fields]
    return field.shape, records


def _message_class(form: Form, schema: int, version: int) -> type[Struct] | None:
    struct = build_class(form)
    return struct and message(schema=schema, version=version)(struct) if version else None
