"""Messages that people write as JSON: on the command line, or on standard input.

The functions import the SDK when they need it, because it loads slowly.
"""

import re
from functools import cache
from typing import Final

import msgspec
import typer

from sequencer._text._json_texts import JsonError, parse_json
from sequencer.errors import RejectedError

_NOT_FINITE: Final = re.compile(rb'"(NaN|-?Infinity)"')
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


def _read_object(data: bytes) -> dict[str, object]:
    """Read a JSON object without a type, and say what is wrong with any other text."""
    try:
        given = parse_json(data)
    except JsonError as error:
        is_followed = getattr(error.__cause__, "msg", "") == "Extra data"
        raise typer.BadParameter(
            f"{error}{' Begin each message on a line of its own.' * is_followed}"
        ) from None
    if isinstance(given, list):
        raise typer.BadParameter(
            "the JSON is an array. Write one object for each message; `jq -c '.[]'` converts an array of objects."
        )
    if not isinstance(given, dict):
        raise typer.BadParameter('the JSON is no object. Write the fields by name, as in {"field": 1}.')
    return given
