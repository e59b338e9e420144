"""Decodes payloads to named fields for display, as far as their types are known."""

import sys
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from sequencer.canary.differences import Answer
from sequencer.state_machine import StateMachine, schema_of
from sequencer.state_machine.message_types import MessageTypes

_TEXT_MAX = 200


class Decoding:
    """Message classes that the state machines handle or have emitted, and those in their modules.

    A payload of an unknown class is decoded as plain msgpack, which contains field names only if it was encoded with
    them.
    """

    def __init__(
        self,
        machines: Sequence[type[StateMachine]],
        emitted: Mapping[tuple[int, int], type[msgspec.Struct]],
    ) -> None:
        types = MessageTypes()
        types.add_modules(filter(None, (sys.modules.get(machine.__module__) for machine in machines)))
        self._classes = {schema_of(one, "types")[:2]: one for one in types.classes.values()}
        for machine in machines:
            spec = machine._spec
            for message in (*spec.handlers, *spec.answers):
                schema = schema_of(message, machine.__qualname__)
                self._classes[schema.schema_id, schema.version] = message
                for version, (old, _) in schema.upcasters.items():
                    self._classes[schema.schema_id, version] = old
        self._classes |= emitted

    def read(self, schema_id: int, schema_version: int, payload: bytes) -> Answer:
        """Decode a payload."""
        known = self._classes.get((schema_id, schema_version))
        fields = None if known is None else _fields(payload, known)
        return Answer(
            schema_id=schema_id,
            schema_version=schema_version,
            name=known.__qualname__ if known is not None and fields is not None else None,
            fields=_fields(payload, None) if fields is None else fields,
            payload=payload,
        )


def _fields(payload: bytes, known: type[msgspec.Struct] | None) -> dict[str, str] | None:
    try:
        value = msgspec.msgpack.decode(payload, type=object if known is None else known)
    except (msgspec.MsgspecError, ValueError):
        return None
    return dict(_flatten(value, ""))


def _flatten(value: object, path: str) -> Iterator[tuple[str, str]]:
    """Return every leaf value with its path."""
    parts: list[tuple[str, object]]
    if isinstance(value, msgspec.Struct):
        parts = [(name, getattr(value, name)) for name in value.__struct_fields__]
    elif isinstance(value, Mapping):
        parts = [(str(key), part) for key, part in value.items()]
    elif isinstance(value, Sequence) and not isinstance(value, str | bytes | bytearray):
        parts = [(str(index), part) for index, part in enumerate(value)]
    else:
        parts = []
    if not parts:
        text = repr(value)
        yield path or "value", text if len(text) <= _TEXT_MAX else text[: _TEXT_MAX - 3] + "..."
    for name, part in parts:
        yield from _flatten(part, f"{path}.{name}" if path else name)
