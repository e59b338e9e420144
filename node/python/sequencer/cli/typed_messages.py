"""Message classes on the command line: `--types` for output, and `MODULE:CLASS` for input.

The functions import the SDK when they need it, because it loads slowly.
"""

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from sequencer._problems import Problem, Step
from sequencer._project import read_types
from sequencer.admin import Admin
from sequencer.cli.output import print_note
from sequencer.errors import ConfigError, FailedError, NotAuthorizedError, SequencerError

if TYPE_CHECKING:
    from sequencer.catalogue.values import Catalogue
    from sequencer.cli.connection import ConnectionOptions
    from sequencer.state_machine.message_types import MessageTypes

_CATALOGUE_WAIT_S = 2.0

TypesOption = Annotated[
    list[str] | None,
    typer.Option(
        "--types",
        metavar="MODULE[:CLASS]",
        help="Module with message classes, or one class; may be repeated. Default: `tool.sequencer.types` in "
        "./pyproject.toml. All other messages are decoded with the catalogue.",
    ),
]


def load_types(names: list[str] | None) -> MessageTypes | None:
    """Import the named message classes, or those of the project in the current directory; None without any.

    A broken project only causes a warning, so that the log stays readable while its code is edited.

    Raises:
        ConfigError: A named module cannot be imported.
    """
    try:
        wanted = names or read_types()
        return import_types(wanted) if wanted else None
    except ConfigError as error:
        if names:
            raise
        print_note(f"Messages are not decoded. {error}")
        return None


def read_catalogue(
    options: ConnectionOptions, disk: Path | None = None, *, stored: bool = False, timeout_s: float = 10.0
) -> Catalogue:
    """Return the catalogue in a node's data directory, in the selected stores, or else that of the cluster."""
    if disk is None and not stored:
        return Admin(options.connection()).schemas.catalogue(timeout_s=timeout_s)
    from sequencer.cli.log_options import stored_selection
    from sequencer.replay.catalogues import catalogue_in_stores, catalogue_on_disk

    return catalogue_in_stores(*stored_selection(options)) if disk is None else catalogue_on_disk(disk)


def with_catalogue(
    own: MessageTypes | None,
    options: ConnectionOptions,
    disk: Path | None = None,
    *,
    stored: bool = False,
) -> MessageTypes | None:
    """Add the classes of the catalogue to those of the user. Without a catalogue, the log is still readable."""
    try:
        catalogue = read_catalogue(options, disk, stored=stored, timeout_s=_CATALOGUE_WAIT_S)
    except SequencerError:
        return own
    if not catalogue.parts:
        return own
    from sequencer.catalogue.decoding import CatalogueTypes

    return CatalogueTypes(catalogue, own)


def find_message_class(name: str, options: ConnectionOptions) -> type[msgspec.Struct]:
    """Return a class: imported for `module:Class`, and built from the catalogue for a name or a schema id."""
    if ":" in name:
        return load_message_class(name)
    from sequencer.catalogue.decoding import CatalogueTypes

    try:
        catalogue = read_catalogue(options)
    except NotAuthorizedError as refusal:
        try:
            catalogue = Admin(options.connection()).schemas._read("inputs")
            catalogue.find(name)
        except NotAuthorizedError, FailedError:
            raise refusal from None
    if (struct := CatalogueTypes(catalogue).classes.get(find_schema(catalogue, name))) is None:
        text = f"This release cannot build {name} from the catalogue."
        step = Step("Name its class as MODULE:CLASS.")
        raise Problem("not_in_catalogue", text, {"message": name}, (step,)).error(FailedError)
    return struct


def import_types(names: list[str]) -> MessageTypes:
    """Import modules and single classes."""
    from sequencer.hosting.loading import load_module
    from sequencer.state_machine.message_types import MessageTypes

    types = MessageTypes(load_message_class(name) for name in names if ":" in name)
    types.add_modules(load_module(name, path="types") for name in names if ":" not in name)
    return types


def machine_types(modules: list[str]) -> MessageTypes:
    """Return the message classes in the modules of state machines, and those of the project.

    A module that cannot be imported is left out, because the code of one service may be broken while the others run.
    """
    types = import_types([])
    for module in modules:
        with contextlib.suppress(ConfigError):
            _merge(types, import_types([module]))
    if (project := load_types(None)) is not None:
        _merge(types, project)
    return types


def _merge(types: MessageTypes, more: MessageTypes) -> None:
    for struct in more.classes.values():
        types.add(struct)
    types.services |= more.services


def load_message_class(name: str) -> type[msgspec.Struct]:
    """Import a class that is named as `module:Class`."""
    from sequencer.hosting.loading import load_class

    _, found = load_class(name, path="message")
    if not issubclass(found, msgspec.Struct):
        text = f"{name} is not a message class, because it is not a msgspec.Struct."
        raise Problem("no_such_message", text, {"message": name}).error(FailedError)
    return found


def find_schema(catalogue: Catalogue, name: str) -> int:
    """Return the schema id for an argument that names a message; raise `FailedError` unless exactly one matches."""
    try:
        return catalogue.find(name)
    except FailedError as error:
        code = "ambiguous_name" if name in catalogue.names().values() else "no_such_message"
        raise Problem(code, str(error), {"message": name}).error(FailedError) from error
