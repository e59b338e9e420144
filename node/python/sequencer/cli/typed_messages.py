"""Message classes on the command line: `--types` for output, and `MODULE:CLASS` with JSON for input.

The functions import the SDK when they need it, because it loads slowly.
"""

import sys
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from sequencer._text_files import EncodingError, read_text_file
from sequencer.cli.exits import FailedError
from sequencer.errors import ConfigError

if TYPE_CHECKING:
    from sequencer.state_machine.message_types import MessageTypes

_PROJECT = Path("pyproject.toml")

TypesOption = Annotated[
    list[str] | None,
    typer.Option(
        "--types",
        metavar="MODULE[:CLASS]",
        help="Module with message classes, or one class; may be repeated. Default: `tool.sequencer.types` in "
        "./pyproject.toml.",
    ),
]


def load_types(names: list[str] | None) -> "MessageTypes | None":
    """Import the named message classes, or those of the project in the current directory; None without any.

    A broken project only causes a warning, so that the log stays readable while its code is edited.

    Raises:
        ConfigError: A named module cannot be imported.
    """
    try:
        wanted = names or _project_types()
        return import_types(wanted) if wanted else None
    except ConfigError as error:
        if names:
            raise
        sys.stderr.write(f"Messages are not decoded. {error}\n")
        return None


def import_types(names: list[str]) -> "MessageTypes":
    """Import modules and single classes."""
    from sequencer.service.machine_loader import load_module
    from sequencer.state_machine.message_types import MessageTypes

    types = MessageTypes(load_message_class(name) for name in names if ":" in name)
    types.add_modules(load_module(name, path="types") for name in names if ":" not in name)
    return types


def load_message_class(name: str) -> type[msgspec.Struct]:
    """Import a class that is named as `module:Class`."""
    from sequencer.service import load_class

    _, found = load_class(name, path="message")
    if not issubclass(found, msgspec.Struct):
        raise FailedError(f"{name} is not a message class, because it is not a msgspec.Struct.")
    return found


def parse_message(struct: type[msgspec.Struct], text: str | bytes) -> msgspec.Struct:
    """Create a message from a JSON object. Fields are given by name, even if the struct is encoded as an array.

    Raises:
        typer.BadParameter: The text does not match the class.
    """
    fields, values, where = {one.encode_name: one for one in msgspec.structs.fields(struct)}, {}, ""
    try:
        for name, raw in msgspec.json.decode(text, type=dict[str, msgspec.Raw]).items():
            if name not in fields:
                raise msgspec.ValidationError(f"the class has no field {name!r}")
            where = f"{name}: "
            values[fields[name].name] = msgspec.json.decode(raw, type=fields[name].type)
            where = ""
        message = struct(**values)
        # An int that exceeds 64 bits fails only here.
        msgspec.msgpack.encode(message)
    except (msgspec.MsgspecError, TypeError, ValueError, OverflowError) as error:
        raise typer.BadParameter(f"the fields do not match {struct.__qualname__}: {where}{error}.") from None
    return message


def _project_types() -> list[str]:
    try:
        settings = tomllib.loads(read_text_file(_PROJECT))
        return msgspec.convert(settings.get("tool", {}).get("sequencer", {}).get("types", []), list[str])
    except FileNotFoundError:
        return []
    except (
        OSError,
        EncodingError,
        AttributeError,
        tomllib.TOMLDecodeError,
        msgspec.ValidationError,
    ) as error:
        raise ConfigError(
            f"tool.sequencer.types in {_PROJECT} cannot be read: {error}.", path="types"
        ) from error
