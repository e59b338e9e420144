"""Converts the values in messages for JSON, which lacks some of the forms that msgpack has.

An unset field becomes null. NaN and the infinities become text, because null would mean that there is no value. Bytes
become base64, and a key that is neither text nor an int becomes its JSON text.
"""

import math

import msgspec

from sequencer._text._units import NOT_FINITE


def json_fields(message: msgspec.Struct) -> dict[str, object]:
    """Return the fields of a message by name, even if its class is encoded as an array."""
    return {name: json_value(value) for name, value in msgspec.structs.asdict(message).items()}


def json_value(value: object) -> object:
    """Return a value as None, bools, ints, finite floats, text, lists, tuples and dicts."""
    return None if value is msgspec.UNSET else _repair(msgspec.to_builtins(value, enc_hook=_unpack))


def _unpack(value: object) -> object:
    if isinstance(value, msgspec.msgpack.Ext):
        return {"code": value.code, "data": value.data}
    if isinstance(value, msgspec.Raw):
        try:
            return msgspec.msgpack.decode(value)
        except ValueError, TypeError:
            return bytes(value)
    return repr(value)


def _repair(value: object) -> object:
    if isinstance(value, float) and not math.isfinite(value):
        return NOT_FINITE[str(value)]
    if isinstance(value, list | tuple):
        return type(value)(map(_repair, value))
    if isinstance(value, dict | frozendict):
        return {_key(_repair(key)): _repair(inner) for key, inner in value.items()}
    return value


def _key(key: object) -> object:
    return key if type(key) in (str, int) else msgspec.json.encode(key).decode()
