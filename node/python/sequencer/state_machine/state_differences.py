"""Names the attributes in which two states differ, with both values."""

import reprlib
from collections.abc import Iterator, Mapping
from itertools import islice

import msgspec

_SHOWN = 5
_MISSING = object()
_SHORT = reprlib.Repr()
_SHORT.maxstring = _SHORT.maxother = 120


def state_differences(found: Mapping[str, bytes], expected: Mapping[str, bytes]) -> list[str]:
    """Describe the first differences between two results of `Kernel.state_parts`."""
    lines = (
        line
        for name in {**found, **expected}
        if found.get(name) != expected.get(name)
        for line in _differences(name, _decode(found.get(name)), _decode(expected.get(name)), is_top=True)
    )
    return list(islice(lines, _SHOWN))


def _decode(part: bytes | None) -> object:
    try:
        return _MISSING if part is None else msgspec.msgpack.decode(part)
    except msgspec.MsgspecError, TypeError:
        # Without its types, a dict whose keys are structs cannot be decoded. The other attributes still can.
        try:
            attributes = msgspec.msgpack.decode(part or b"", type=dict[str, msgspec.Raw])
        except msgspec.MsgspecError:
            return part
        return {name: _decode(bytes(value)) for name, value in attributes.items()}


def _differences(path: str, found: object, expected: object, *, is_top: bool = False) -> Iterator[str]:
    if isinstance(found, list) and isinstance(expected, list):
        found, expected = dict(enumerate(found)), dict(enumerate(expected))
    if isinstance(found, dict) and isinstance(expected, dict):
        for key in found | expected:
            inner = f"{path}.{key}" if is_top else f"{path}[{key!r}]"
            yield from _differences(inner, found.get(key, _MISSING), expected.get(key, _MISSING))
        if found.keys() == expected.keys() and list(found) != list(expected):
            yield f"{path} has the order {_show(list(found))} instead of {_show(list(expected))}"
    # Unlike `==`, this distinguishes 1 from 1.0, and treats NaN as equal to itself.
    elif repr(found) != repr(expected):
        yield f"{path} is {_show(found)} instead of {_show(expected)}"


def _show(value: object) -> str:
    return "missing" if value is _MISSING else _SHORT.repr(value)
