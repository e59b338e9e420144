"""Reads JSON that people and their programs write: in UTF-8, with or without a byte-order mark, and no field twice."""

import json
import re
from collections import Counter
from itertools import accumulate
from typing import Any, Final, NoReturn

from sequencer._text._text_files import EncodingError, decode_text

DEPTH_MAX: Final = 100
"""Deepest nesting of objects and arrays. Python's stack limits a replica to several hundred levels."""

_STRING: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"?')
_NO_BRACKETS: Final = bytes(set(range(256)) - set(b"[]{}"))


class JsonError(ValueError):
    """A text is refused. The message says where, and begins in lower case."""


def parse_json(data: bytes, depth_max: int = DEPTH_MAX) -> Any:  # noqa: ANN401  # JSON
    """Return the value in a text.

    Raises:
        JsonError: The text is no JSON in UTF-8, is nested too deeply, or has a field twice.
    """
    if data.count(b"[") + data.count(b"{") > depth_max and max(depths(data)) > depth_max:
        raise JsonError(f"the JSON is nested more than {depth_max} levels deep.")
    try:
        return _DECODE(decode_text(data))
    except JsonError:
        raise
    except EncodingError as error:
        raise JsonError(f"the text cannot be read: {error}.") from None
    except json.JSONDecodeError as error:
        raise JsonError(f"the text is not valid JSON. {_explain(error)}") from error
    except ValueError:
        raise JsonError("the JSON has a number with too many digits.") from None


def depths(data: bytes) -> list[int]:
    """Return the number of open objects and arrays at the start of a piece of JSON, 0, and behind each bracket."""
    brackets = _STRING.sub(b"", data).translate(None, _NO_BRACKETS)
    return list(accumulate((1 if one in b"[{" else -1 for one in brackets), initial=0))


def _without_repeats(pairs: list[tuple[str, object]]) -> dict[str, object]:
    found = dict(pairs)
    if len(found) < len(pairs):
        ((name, _),) = Counter(name for name, _ in pairs).most_common(1)
        raise JsonError(f"the field {name!r} is given more than once.")
    return found


def _refuse_constant(name: str) -> NoReturn:
    raise JsonError(
        f'{name} is not a number in JSON. Write a finite number, or "{name}" if its field admits that.'
    )


def _explain(error: json.JSONDecodeError) -> str:
    """Name the place and the character, which may be invisible or look like another one."""
    found = error.doc[error.pos : error.pos + 1]
    if not found:
        return "It ends before its object is closed."
    place = f"column {error.colno}" if error.lineno == 1 else f"its line {error.lineno}, column {error.colno}"
    return f"{error.msg.removesuffix(' at')} at {place}, which is {found!a}."


_DECODE: Final = json.JSONDecoder(object_pairs_hook=_without_repeats, parse_constant=_refuse_constant).decode
