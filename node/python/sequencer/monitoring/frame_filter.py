"""Selects the frames that `sequencer subscribe` and `sequencer log dump` print."""

from collections.abc import Collection, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING

from sequencer._native import Frame
from sequencer._problems import Problem, Step
from sequencer._records._bodies import read_record
from sequencer._records._switch_records import RECORD_NAMES
from sequencer.errors import ConfigError
from sequencer.monitoring.frames import (
    KINDS,
    WITH_MESSAGES,
    heartbeat_text,
    is_from_service,
    kind_name,
    message_of,
)
from sequencer.types import FrameKind, parse_service

if TYPE_CHECKING:
    from sequencer.monitoring._field_conditions import FieldCondition
    from sequencer.state_machine.message_types import MessageTypes

HEARTBEAT = "heartbeat"
"""In the log, a heartbeat is a message. A filter treats it as a kind of its own."""
_OF_STORES = ("stored", "store_released", "restored", "declared", "undeclared", "schema_released")
_OF_READERS = ("reader_cursor", "reader_order")
Kind = StrEnum("Kind", [*KINDS, HEARTBEAT, *RECORD_NAMES, *_OF_STORES, *_OF_READERS])  # type: ignore[misc]  # the members are computed
"""Kinds of frames, and names of the typed records, which all have the kind `cluster_version`."""


class FrameFilter:
    """A frame matches if it has one of the kinds, one of the classes and one of the services. An empty list allows all.

    Args:
        conditions: As FIELD=VALUE. The message in a frame must meet all of them.
        since_ns: Oldest timestamp.
        classes: Names of classes in `types`, or schema ids.
        services: Names or ids of services.

    Attributes:
        schemas: Schema ids of the classes.
        types: Classes with which the conditions decode messages.
        conditions: The parsed conditions.
        undecodable: Number of messages that only the conditions have refused, because no class could read them.

    Raises:
        ConfigError: A class is unknown, or a condition is invalid.
    """

    def __init__(
        self,
        kinds: Sequence[Kind],
        classes: Sequence[str],
        services: Sequence[str],
        types: MessageTypes | None,
        *,
        conditions: Sequence[str] = (),
        since_ns: int = 0,
    ) -> None:
        self.types, self.since_ns, self.undecodable = types, since_ns, 0
        self.conditions: list[FieldCondition] = []
        if conditions:
            # Import the SDK only here, because it loads slowly.
            from sequencer.monitoring import _field_conditions

            self.conditions = list(map(_field_conditions.FieldCondition, conditions))
        self._kinds = frozenset(kinds)
        self.schemas = {schema for name in classes for schema in _schemas_of(name, types)}
        self._services = {parse_service(one): one for one in services}
        self._seen: set[int] = set()

    def select(self, frames: list[Frame]) -> list[Frame]:
        """Return the frames that pass the filter."""
        if self.since_ns:
            frames = [frame for frame in frames if frame.timestamp_ns >= self.since_ns]
        if self._services or self.schemas or self._kinds:
            frames = list(filter(self._is_selected, frames))
        return self._meeting_conditions(frames) if self.conditions else frames

    def _meeting_conditions(self, frames: list[Frame]) -> list[Frame]:
        # A search spends its time in this loop, so the usual frame needs few calls.
        found, types, (first, *others) = [], self.types, self.conditions
        query = FrameKind.SEQUENCED_QUERY
        for frame in frames:
            if (kind := frame.kind) not in WITH_MESSAGES:
                continue
            if types is None or kind == query:
                message = message_of(frame, types)
            else:
                message = types.decode(frame.schema_id, frame.schema_version, frame.payload)
            if message is None:
                self.undecodable += frame.schema_id != 0
            elif first.holds(message) and all(one.holds(message) for one in others):
                found.append(frame)
        return found

    def unknown_fields(self) -> list[str]:
        """Return the fields of the conditions that no known class has, among the selected ones."""
        known = {
            name for versions in self._fields().values() for fields in versions.values() for name in fields
        }
        return [one.field for one in self.conditions if one.field not in known]

    def blind_spots(self) -> list[str]:
        """Return a sentence for each version of a message that lacks a searched field of a newer version."""
        return [
            f"Version {version} of {name} has no field `{one.field}`, so those messages cannot match. To search them "
            "too, give the command the module with their upcaster, as `--types`."
            for one in self.conditions
            for name, versions in self._fields().items()
            for version, fields in sorted(versions.items())
            if one.field not in fields and one.field in versions[max(versions)]
        ]

    def _fields(self) -> dict[str, dict[int, Collection[str]]]:
        """Return the fields of the selected messages as they are decoded, by name and version."""
        if (types := self.types) is None:
            return {}
        selected = (item for item in types.classes.items() if not self.schemas or item[0] in self.schemas)
        return {
            f"{struct.__name__} (schema {schema})": types._fields_by_version(schema)
            for schema, struct in selected
        }

    def _is_selected(self, frame: Frame) -> bool:
        if self._services:
            if not (is_from_service(frame) and frame.source_id in self._services):
                return False
            self._seen.add(frame.source_id)
        if self.schemas and not (frame.kind in WITH_MESSAGES and frame.schema_id in self.schemas):
            return False
        if (
            frame.kind == FrameKind.CLUSTER_VERSION
            and (record := read_record(frame))
            and record.name in self._kinds
        ):
            return True
        return (
            not self._kinds or (HEARTBEAT if heartbeat_text(frame) else kind_name(frame.kind)) in self._kinds
        )

    def services_outside(self, known: Collection[int]) -> list[str]:
        """Return the selected services, as they were given, whose ids are not among the known ones."""
        return [given for number, given in self._services.items() if number not in known]

    def unseen_services(self) -> list[str]:
        """Return the selected services of which `select` has seen no frame."""
        return self.services_outside(self._seen)


def _schemas_of(name: str, types: MessageTypes | None) -> list[int]:
    if name.isascii() and name.isdigit() and len(name) <= 5 and int(name) < 2**16:
        return [int(name)]
    known = {} if types is None else {schema: one.__name__ for schema, one in types.classes.items()}
    if name not in known.values():
        text = f"{name!r} is neither a schema id nor a known class."
        steps = (
            Step("See {command}, or name its module with --types.", "schema list"),
            Step(f"Known classes: {', '.join(sorted(known.values())) or 'none'}."),
        )
        raise Problem("unknown_class", text, {"class": name}, steps).error(ConfigError, path="class")
    return [schema for schema, one in known.items() if one == name]
