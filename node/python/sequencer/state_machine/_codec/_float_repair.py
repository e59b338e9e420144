"""Restores ints that were saved in `float` fields by an earlier release.

That release encoded such values as ints, and `msgspec` decodes them as floats. Outputs encode an int and a float
differently. Without this repair, a replica that starts from such a snapshot would differ from replicas that have run
since before it.
"""

import dataclasses
from collections import deque
from typing import Any

import msgspec


def with_whole_numbers(found: Any, written: Any) -> Any:  # noqa: ANN401  # any state
    """Replace floats by ints where the snapshot has ints.

    Args:
        found: State, decoded by its declared type; it may be modified.
        written: The same state, decoded without a type.

    Returns:
        State to use instead of `found`.
    """
    match found:
        case float():
            return written if type(written) is int else found
        case list() if isinstance(written, list):
            found[:] = map(with_whole_numbers, found, written, strict=False)
        case deque() if isinstance(written, list):
            return deque(map(with_whole_numbers, found, written, strict=False), found.maxlen)
        case tuple() if isinstance(written, list | tuple):
            items = map(with_whole_numbers, found, written, strict=False)
            return type(found)._make(items) if hasattr(found, "_make") else tuple(items)
        case dict() if isinstance(written, dict):
            pairs = zip(found.items(), written.items(), strict=True)
            return {
                with_whole_numbers(k, key): with_whole_numbers(v, value) for (k, v), (key, value) in pairs
            }
        case msgspec.Struct():
            config = found.__struct_config__
            if isinstance(written, list):
                written = dict(
                    zip(found.__struct_encode_fields__, written[config.tag is not None :], strict=False)
                )
            for name, encoded in zip(found.__struct_fields__, found.__struct_encode_fields__, strict=True):
                if encoded in written:
                    value = with_whole_numbers(getattr(found, name), written[encoded])
                    msgspec.structs.force_setattr(found, name, value)
        case _ if dataclasses.is_dataclass(found) and isinstance(written, dict):
            for name in written.keys() & {field.name for field in dataclasses.fields(found)}:
                object.__setattr__(found, name, with_whole_numbers(getattr(found, name), written[name]))
        case _:
            pass
    return found
