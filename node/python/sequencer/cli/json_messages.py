"""Messages that people write as JSON: on the command line, or on standard input.

The functions import the SDK when they need it, because it loads slowly.
"""

import json
import re
from collections import Counter
from functools import cache
from itertools import accumulate
from typing import Final, NoReturn

import msgspec
import typer

from sequencer._text._text_files import EncodingError, decode_text
from sequencer.errors import RejectedError

DEPTH_MAX: Final = 100
"""Deepest nesting of objects and arrays. Python's stack limits a replica to several hundred levels."""

_STRING: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"?')
_NOT_FINITE: Final = re.compile(rb'"(NaN|-?Infinity)"')
_NO_BRACKETS: Final = bytes(set(range(256)) - set(b"[]{}"))
_fields = cache(msgspec.structs.fields)


def parse_message(struct: type[msgspec.Struct], text: str | bytes) -> msgspec.Struct:
    """Create a message from a JSON object. Its own fields are given by name, even if it is encoded as an array.

    Raises:
        typer.BadParameter: The text is no JSON object, or does not match the class at some depth.
    """
    from sequencer.state_machine.message_check import check_nothing_ignored, encode_checked

    data = text.encode("utf-8", "surrogateescape") if isinstance(text, str) else text
    given = _read_object(data)
    fields, values, where = {one.encode_name: one for one in _fields(struct)}, {}, ""
    try:
        for name, raw in msgspec.json.decode(data, type=dict[str, msgspec.Raw]).items():
            if name not in fields:
                raise msgspec.ValidationError(
                    f"the class has no field {name!r} (it has {', '.join(fields) or 'none'})"
                )
            where = f"{name}: "
            value = values[fields[name].name] = _decode_field(struct, fields[name], raw)
            where = ""
            check_nothing_ignored(given[name], value, name)
        message = struct(**values)
        # An int that exceeds 64 bits fails only here.
        encode_checked(message)
    except (msgspec.MsgspecError, TypeError, ValueError, RejectedError) as error:
        why = error.__cause__ if isinstance(error, RejectedError) else error
        raise typer.BadParameter(f"the fields do not match {struct.__qualname__}: {where}{why}.") from None
    return message


def _decode_field(struct: type[msgspec.Struct], field: msgspec.structs.FieldInfo, raw: msgspec.Raw) -> object:
    try:
        return msgspec.json.decode(raw, type=field.type)
    except msgspec.ValidationError:
        if not _NOT_FINITE.search(raw) or (printed := _printed_types(struct).get(field.encode_name)) is None:
            raise
    # Only the lax mode reads these texts as floats. It would read "1" as a number too, so check all else first.
    msgspec.json.decode(raw, type=printed)
    return msgspec.json.decode(raw, type=field.type, strict=False)


@cache
def _printed_types(struct: type[msgspec.Struct]) -> dict[str, object]:
    from sequencer.catalogue.classes import json_class
    from sequencer.catalogue.forms import describe

    printed = json_class(describe(struct))
    return {} if printed is None else {one.encode_name: one.type for one in _fields(printed)}


def depths(data: bytes) -> list[int]:
    """Return the number of open objects and arrays at the start of a piece of JSON, 0, and behind each bracket."""
    brackets = _STRING.sub(b"", data).translate(None, _NO_BRACKETS)
    return list(accumulate((1 if one in b"[{" else -1 for one in brackets), initial=0))


def _read_object(data: bytes) -> dict[str, object]:
    """Read a JSON object without a type, and say what is wrong with any other text."""
    if max(depths(data)) > DEPTH_MAX:
        raise typer.BadParameter(f"the JSON is nested more than {DEPTH_MAX} levels deep.")
    try:
        given = json.loads(
            decode_text(data), object_pairs_hook=_without_repeats, parse_constant=_refuse_constant
        )
    except EncodingError as error:
        raise typer.BadParameter(f"the text cannot be read: {error}.") from None
    except json.JSONDecodeError as error:
        raise typer.BadParameter(f"the text is not valid JSON. {_explain(error)}") from None
    except ValueError:
        raise typer.BadParameter("the JSON has a number with too many digits.") from None
    if isinstance(given, list):
        raise typer.BadParameter(
            "the JSON is an array. Write one object for each message; `jq -c '.[]'` converts an array of objects."
        )
    if not isinstance(given, dict):
        raise typer.BadParameter('the JSON is no object. Write the fields by name, as in {"field": 1}.')
    return given


def _without_repeats(pairs: list[tuple[str, object]]) -> dict[str, object]:
    found = dict(pairs)
    if len(found) < len(pairs):
        ((name, _),) = Counter(name for name, _ in pairs).most_common(1)
        raise typer.BadParameter(f"the field {name!r} is given more than once.")
    return found


def _refuse_constant(name: str) -> NoReturn:
    raise typer.BadParameter(
        f'{name} is not a number in JSON. Write a finite number, or "{name}" for a float.'
    )


def _explain(error: json.JSONDecodeError) -> str:
    """Name the place and the character, which may be invisible or look like another one."""
    found = error.doc[error.pos : error.pos + 1]
    if not found:
        return "It ends before its object is closed."
    place = f"column {error.colno}" if error.lineno == 1 else f"its line {error.lineno}, column {error.colno}"
    advice = " Begin each message on a line of its own." if error.msg == "Extra data" else ""
    return f"{error.msg.removesuffix(' at')} at {place}, which is {found!a}.{advice}"
