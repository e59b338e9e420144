"""Finds a value of a message that none of its readers would get.

The message is decoded with the classes of its sender and of each reader, and the results are compared field by field.

Invariant: if nothing is found, each value of the message equals its sender's default in a field that no reader has, or
reaches at least one reader unchanged, in the field of its name.
"""

import enum
from collections.abc import Sequence
from functools import lru_cache
from numbers import Number
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import FieldInfo

from sequencer.catalogue.classes import build_class
from sequencer.catalogue.compatibility import may_drop_values
from sequencer.catalogue.forms import Form

_ERRORS: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


class DroppedValues:
    """The search in the messages of one class."""

    def __init__(self, written: type[Struct], read: Sequence[type[Struct]]) -> None:
        self._written = msgspec.msgpack.Decoder(written)
        self._read = [msgspec.msgpack.Decoder(one) for one in read]

    @classmethod
    def between(cls, written: Form, read: Sequence[Form]) -> DroppedValues | None:
        """Return the search; None if there is no reader, or if one of them gets all values of each message."""
        if not read or not all(may_drop_values(written, one) for one in read):
            return None
        own, *others = (build_class(one) for one in (written, *read))
        readers = [one for one in others if one is not None]
        return None if own is None or len(readers) < len(others) else cls(own, readers)

    def find(self, payload: bytes | bytearray | memoryview) -> str | None:
        """Return the path of the first such value, such as `lines[].currency`.

        A reader that cannot decode the message gets none of its values, and says so. If none can, the result is None.
        """
        try:
            written = self._written.decode(payload)
        except _ERRORS:
            return None
        read = []
        for decoder in self._read:
            try:
                read.append(decoder.decode(payload))
            except _ERRORS:
                continue
        found = _dropped(written, read) if read else None
        return None if found is None else found.removeprefix(".")


def _dropped(value: object, read: Sequence[Any]) -> str | None:
    """Return the path of a dropped part of a value, given what each reader has in its place; empty for all of it."""
    if isinstance(value, Struct):
        # A reader with `Any`, a dict or a list in place of the record takes whatever it has.
        return _dropped_field(value, read) if all(isinstance(one, Struct) for one in read) else None
    if not isinstance(value, list | tuple | dict):
        return None if any(_is_kept(value, one) for one in read) else ""
    if not all(isinstance(one, list | tuple | dict) for one in read):
        return None
    items = _items(value)
    if not (whole := [_items(one) for one in read if len(one) == len(items)]):
        return ""
    for item, *others in zip(items, *whole, strict=True):
        if (path := _dropped(item, others)) is not None:
            return f"[]{path}"
    return None


def _dropped_field(value: Struct, read: Sequence[Struct]) -> str | None:
    for place, field in _fields(type(value)).items():
        own = getattr(value, field.name)
        known = [
            getattr(one, other.name)
            for one in read
            if (other := _fields(type(one)).get(place)) is not None
            and (other.encode_name == field.encode_name or other.name == field.name)
        ]
        if known and (path := _dropped(own, known)) is not None:
            return f".{field.name}{path}"
        if not known and (not _is_default(field, own) or _may_be_renamed(own, value, read)):
            return f".{field.name}"
    return None


@lru_cache(maxsize=1024)
def _fields(struct: type[Struct]) -> dict[int | str, FieldInfo]:
    """Return the fields of a class by their place in a payload."""
    is_array = struct.__struct_config__.array_like
    return {at if is_array else one.encode_name: one for at, one in enumerate(msgspec.structs.fields(struct))}


def _items(container: list[Any] | tuple[Any, ...] | dict[Any, Any]) -> Sequence[Any]:
    return [*container.values()] if isinstance(container, dict) else container


def _may_be_renamed(default: object, record: Struct, read: Sequence[Struct]) -> bool:
    """Return whether a reader fills a field that the sender lacks with another value than this default.

    An empty default is no value. 0 is one, but only in place of a number.
    """
    if not (default or isinstance(default, Number)):
        return False
    sent = {field.encode_name for field in _fields(type(record)).values()}
    filled = (
        getattr(one, field.name)
        for one in read
        for field in _fields(type(one)).values()
        if field.encode_name not in sent
    )
    return any((default or isinstance(one, Number)) and _plain(one) != _plain(default) for one in filled)


def _plain(value: object) -> object:
    return value.value if isinstance(value, enum.Enum) else value


def _is_default(field: FieldInfo, value: object) -> bool:
    default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
    return bool(value is default or value == default)


def _is_kept(value: object, read: object) -> bool:
    """Return whether a reader has a single value. It may convert the type, such as a text to a date."""
    value, read = _plain(value), _plain(read)
    if value is msgspec.UNSET or value != value:  # NaN
        return True
    is_comparable = type(value) is type(read) or None in (value, read) or type(read) is float
    return not is_comparable or value == read
