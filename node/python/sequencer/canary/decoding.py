"""Decodes payloads to named fields, as far as their types are known: as text for display, and exactly."""

import contextlib
import sys
import zlib
from collections.abc import Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

import msgspec

from sequencer.canary.differences import Answer
from sequencer.state_machine import StateMachine, schema_of
from sequencer.state_machine.message_types import MessageTypes

type Classes = Mapping[tuple[int, int], type[msgspec.Struct]]
"""Message classes by schema id and version."""
NO_CLASSES: Final[Classes] = MappingProxyType({})
_TEXT_MAX = 200
_UNREADABLE = (msgspec.MsgspecError, ValueError, RecursionError)


class Leaf(NamedTuple):
    """One value in a payload.

    Attributes:
        path: Path as in `Answer.fields`.
        keys: The same path, without ambiguity.
        value: The value in msgpack, so that 1, 1.0 and True differ.
    """

    path: str
    keys: tuple[str, ...]
    value: bytes


class Decoding:
    """Message classes that the state machines handle or have emitted, and those in their modules.

    A payload of an unknown class is decoded as plain msgpack, which contains field names only if it was encoded with
    them.

    Args:
        declared: Classes for the payloads that this code has no class for. The caller may add more later.
    """

    def __init__(
        self,
        machines: Sequence[type[StateMachine]],
        emitted: Classes,
        declared: Classes = NO_CLASSES,
    ) -> None:
        self._declared = declared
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
        self.learn(emitted)

    def learn(self, emitted: Classes) -> None:
        """Use these classes from now on, by schema id and version."""
        self._classes |= emitted

    def _class_of(self, schema_id: int, schema_version: int) -> type[msgspec.Struct] | None:
        key = schema_id, schema_version
        return self._classes.get(key) or self._declared.get(key)

    def names(self, schema_id: int) -> set[str]:
        """Return the names of the classes that this code has for any version of a schema."""
        return {one.__qualname__ for (schema, _), one in self._classes.items() if schema == schema_id}

    def leaves(self, schema_id: int, schema_version: int, payload: bytes) -> list[Leaf] | None:
        """Return everything that a payload contains, also what its class ignores; None if it is not msgpack."""
        typed = None
        with contextlib.suppress(*_UNREADABLE):
            typed = msgspec.msgpack.decode(payload, type=self._class_of(schema_id, schema_version) or object)
        try:
            return list(_leaves(msgspec.msgpack.decode(payload), typed, "", ()))
        except _UNREADABLE:
            return None

    def read(self, schema_id: int, schema_version: int, payload: bytes) -> Answer:
        """Decode a payload. The result has the fields of the payload, even if its class has more or fewer."""
        known = self._class_of(schema_id, schema_version)
        fields = None if known is None else _fields(payload, known)
        if fields is not None:
            fields = _as_sent(fields, self.leaves(schema_id, schema_version, payload) or ())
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
        return dict(_flatten(value, ""))
    except _UNREADABLE:
        return None


def _as_sent(fields: dict[str, str], leaves: Sequence[Leaf]) -> dict[str, str]:
    """Drop the defaults that a class has added, and add the values that it has ignored."""
    sent = {path for leaf in leaves for path in _outwards(leaf.path)}
    found = {path: text for path, text in fields.items() if path in sent}
    for leaf in leaves:
        if found.keys().isdisjoint(_outwards(leaf.path)):
            found.update(_flatten(msgspec.msgpack.decode(leaf.value), leaf.path))
    return found


def _outwards(path: str) -> Iterator[str]:
    """Yield a path, and those of the values that contain it."""
    while path:
        yield path
        path = path.rpartition(".")[0]


def _leaves(found: object, typed: object, path: str, keys: tuple[str, ...]) -> Iterator[Leaf]:
    """Return the leaves of a plain value; `typed` is the same value with its classes, which name the fields."""
    parts: list[tuple[object, object]] = []
    if isinstance(found, dict):
        parts = list(found.items())
    elif isinstance(found, list):
        parts = list(enumerate(found))
    if not parts:
        yield Leaf(path or "value", keys, msgspec.msgpack.encode(found))
    named = _named_parts(typed, [key for key, _ in parts])
    for key, part in parts:
        name, inner = named.get(key, (key, None))
        below = f"{path}.{name}" if path else str(name)
        yield from _leaves(part, inner, below, (*keys, repr(name)))


def _named_parts(typed: object, keys: list[object]) -> dict[object, tuple[object, object]]:
    """Return name and value of the parts of a decoded value, by their key or index in the payload."""
    if isinstance(typed, msgspec.Struct):
        fields = [(name, getattr(typed, name)) for name in typed.__struct_fields__]
        config = typed.__struct_config__
        if config.array_like:
            return dict(enumerate(fields, start=config.tag is not None))
        return dict(zip(typed.__struct_encode_fields__, fields, strict=True))
    if isinstance(typed, Mapping) and len(typed) == len(keys):
        return dict(zip(keys, typed.items(), strict=True))
    if isinstance(typed, list | tuple):
        return {index: (index, part) for index, part in enumerate(typed)}
    return {}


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
        if len(text) > _TEXT_MAX:
            # The checksum shows that two texts differ behind the cut.
            text = f"{text[: _TEXT_MAX - 20]}... (crc32 {zlib.crc32(text.encode()):08x})"
        yield path or "value", text
    for name, part in parts:
        yield from _flatten(part, f"{path}.{name}" if path else name)
