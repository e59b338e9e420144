"""Finds the class of a payload among known message classes, for tools that show or export the log."""

from collections.abc import Collection, Iterable
from types import ModuleType

import msgspec

from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine.messages import is_message, schema_of
from sequencer.types import service_id


class MessageTypes:
    """Known message classes.

    Attributes:
        classes: Class of the newest version, by schema id.
        services: Names of services by id. State machines in added modules contribute their default names.
    """

    def __init__(self, classes: Iterable[type[msgspec.Struct]] = ()) -> None:
        self.classes: dict[int, type[msgspec.Struct]] = {}
        self.services: dict[int, str] = {}
        self._versions: dict[tuple[int, int], type[msgspec.Struct]] = {}
        for struct in classes:
            self.add(struct)

    def add(self, struct: type[msgspec.Struct]) -> None:
        """Add a message class, unless a class of this version is known."""
        schema = schema_of(struct, "types")
        self._versions.setdefault((schema.schema_id, schema.version), struct)
        known = self.classes.get(schema.schema_id)
        if known is None or schema_of(known, "types").version < schema.version:
            self.classes[schema.schema_id] = struct

    def add_modules(self, modules: Iterable[ModuleType]) -> None:
        """Add the message classes that these modules define or import."""
        for found in [one for module in modules for one in vars(module).values()]:
            if is_message(found):
                self.add(found)
            elif StateMachine in getattr(found, "__mro__", ())[1:]:
                name = found._spec.name.lower()
                self.services[service_id(name)] = name
                for struct in (*found._spec.handlers, *found._spec.answers):
                    self.add(struct)

    def decode(self, schema_id: int, version: int, payload: bytes) -> msgspec.Struct | None:
        """Decode a payload, and upcast an older version if possible; None if no known class can read it."""
        if (struct := self.classes.get(schema_id)) is None:
            return None
        schema = schema_of(struct, "types")
        try:
            if version in schema.upcasters:
                old, upcast = schema.upcasters[version]
                return upcast(msgspec.msgpack.decode(payload, type=old))
            own = self._versions.get((schema_id, version))
            return None if own is None else msgspec.msgpack.decode(payload, type=own)
        except Exception:  # noqa: BLE001  # upcasters and the checks of a class are the user's code
            return None

    def _fields_by_version(self, schema_id: int) -> dict[int, Collection[str]]:
        """Return the fields that `decode` gives the versions of a message."""
        found: dict[int, Collection[str]] = {
            version: one.__struct_fields__
            for (schema, version), one in self._versions.items()
            if schema == schema_id
        }
        if (struct := self.classes.get(schema_id)) is not None:
            found |= dict.fromkeys(schema_of(struct, "types").upcasters, struct.__struct_fields__)
        return found

    def table_class(self, schema: int) -> type[msgspec.Struct] | None:
        """Return the class whose fields are the columns of an export; None for an unknown schema."""
        return self.classes.get(schema)

    def show(self, schema_id: int, version: int, payload: bytes) -> str:
        """Format a payload: with its class, else as plain msgpack, else as bytes."""
        if (message := self.decode(schema_id, version, payload)) is not None:
            return repr(message)
        try:
            plain = msgspec.msgpack.decode(payload)
        except msgspec.MsgspecError, TypeError, ValueError, RecursionError:
            plain = payload
        return f"schema {schema_id} version {version}: {plain!r}"
