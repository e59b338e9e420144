"""Writes a table that was read from TOML as TOML again, with one line for each of its keys."""

import json
import re
from collections.abc import Mapping
from datetime import date, time


def toml_text(table: Mapping[str, object]) -> str:
    """Encode a table. Nested tables become inline tables."""
    return "".join(f"{_pair(key, value)}\n" for key, value in table.items())


def _pair(key: str, value: object) -> str:
    return f"{key if re.fullmatch(r'[A-Za-z0-9_-]+', key) else _value(key)} = {_value(value)}"


def _value(value: object) -> str:
    match value:
        case dict():
            return f"{{{', '.join(_pair(*item) for item in value.items())}}}"
        case list():
            return f"[{', '.join(map(_value, value))}]"
        case date() | time():
            return value.isoformat()
        case float():
            return repr(value)
        case _:
            # TOML has the escapes of JSON, but no pairs of surrogates, and no plain DEL.
            return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
