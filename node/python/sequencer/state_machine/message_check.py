"""Checks a message before it is published, because a struct does not check the values that it is created with.

Invariant: a typed message enters the log only if its own class decodes it, and ignores no part of it. A service would
skip any other message, or read a default in place of a misspelt field.
"""

import dataclasses
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, Final

import msgspec

from sequencer.errors import RejectedError
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine.time_zones import check_zones

_ENCODE: Final = msgspec.msgpack.Encoder().encode
_FAULTS: Final = (msgspec.MsgspecError, TypeError, ValueError, ArithmeticError, RecursionError)


def encode_checked(message: msgspec.Struct) -> bytes:
    """Encode a message, and decode it again as a service does.

    Raises:
        RejectedError: A value does not match its field, at any depth. `kind` is `invalid_message`.
        MisuseError: The class has a field that no service could decode.
    """
    decode = _decoder(type(message))
    try:
        payload = _ENCODE(message)
        decoded = decode(payload)
        # The cheap comparisons come first. Valid messages can fail them too, as with a list in place of a tuple.
        if decoded != message and _ENCODE(decoded) != payload:
            check_nothing_ignored(msgspec.msgpack.decode(payload), decoded)
        check_zones(decoded)
    except _FAULTS as error:
        why = "it is nested too deeply" if isinstance(error, RecursionError) else error
        raise RejectedError(
            f"{type(message).__qualname__} was not sent, because it does not match its class: {why}.",
            kind="invalid_message",
        ) from error
    return payload


def from_json[S: msgspec.Struct](struct: type[S], text: bytes | str) -> S:
    """Decode a message from JSON. Unlike `msgspec.json.decode`, it refuses a field that the class lacks.

    Raises:
        msgspec.DecodeError: The text is no JSON, or does not match the class at some depth.
    """
    message = msgspec.json.decode(text, type=struct)
    check_nothing_ignored(msgspec.json.decode(text), message)
    return message


def check_nothing_ignored(given: object, decoded: object, path: str = "$") -> None:
    """Check that decoding has kept every field, at every depth; `msgspec` ignores unknown fields.

    Args:
        given: Lists, dicts and plain values, as read without a type.
        decoded: The same data, as decoded with a type.
        path: Place of these values in the whole, for the error.

    Raises:
        msgspec.ValidationError: A field is unknown.
    """
    if isinstance(given, dict) and (fields := _fields_of(decoded, given)) is not None:
        for name, value in given.items():
            if name not in fields:
                known = "" if isinstance(decoded, Mapping) else f" (it has {', '.join(fields) or 'none'})"
                raise msgspec.ValidationError(f"`{path}` has no field {name!r}{known}")
            if isinstance(value, dict | list):
                check_nothing_ignored(value, fields[name], f"{path}.{name}")
    elif isinstance(given, list):
        if isinstance(decoded, msgspec.Struct):
            decoded = list(_struct_fields(decoded).values())
            if len(given) > len(decoded):
                raise msgspec.ValidationError(f"`{path}` has {len(decoded)} fields, not {len(given)}")
        if isinstance(decoded, list | tuple):
            for index, (value, kept) in enumerate(zip(given, decoded, strict=False)):
                if isinstance(value, dict | list):
                    check_nothing_ignored(value, kept, f"{path}[{index}]")


def _fields_of(value: object, given: dict[Any, object]) -> Mapping[Any, object] | None:
    """Return the parts of a decoded value by their encoded names; None if it has no named parts."""
    if isinstance(value, msgspec.Struct):
        return _struct_fields(value)
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if not isinstance(value, Mapping):
        return None
    # Decoding keeps the order of keys, but may convert them, for example from text to numbers.
    return dict(zip(given, value.values(), strict=True)) if len(value) == len(given) else value


def _struct_fields(value: msgspec.Struct) -> dict[str, object]:
    """Return the encoded fields of a struct in their order, which begins with its tag."""
    config = value.__struct_config__
    tag: dict[str, object] = {} if config.tag_field is None else {config.tag_field: config.tag}
    return tag | dict(zip(value.__struct_encode_fields__, msgspec.structs.astuple(value), strict=True))


@cache
def _decoder(struct: type[msgspec.Struct]) -> Callable[[bytes], msgspec.Struct]:
    try:
        return msgspec.msgpack.Decoder(struct).decode
    except (TypeError, NameError) as error:
        raise MisuseError(f"no service could decode this class: {error}", path=struct.__qualname__) from error
