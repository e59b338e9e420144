"""Imports the gateway class that a command line names, and reads its configuration."""

import logging
import re
from datetime import date, datetime, time
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from sequencer._text._text_files import parse_toml, read_text_file
from sequencer.errors import ConfigError
from sequencer.gateway._gateway import Gateway
from sequencer.hosting.loading import load_class
from sequencer.state_machine.message_check import check_nothing_ignored

_LOG = logging.getLogger(__name__)


def load_gateway(name: str, config: Path | None) -> Gateway:
    """Import a gateway class, `module:Class`, and create an instance with its configuration.

    Args:
        config: TOML file with the fields of `config_type`; None for a class without configuration.

    Raises:
        ConfigError: The class cannot be imported or is not a gateway, or the file is missing or invalid.
    """
    _, found = load_class(name, path="gateway")
    if not issubclass(found, Gateway):
        raise ConfigError(f"{name} is not a gateway. Derive the class from Gateway.", path="gateway")
    if found.config_type is None:
        if config is not None:
            raise ConfigError(f"{name} has no configuration: omit --config.", path="config")
        return found()
    if config is None:
        raise ConfigError(f"{name} needs a configuration file: set it with --config.", path="config")
    gateway = found(read_config(config, found.config_type))
    gateway.config_path = config
    return gateway


def read_config(path: Path, config_type: type[msgspec.Struct]) -> msgspec.Struct:
    """Read a configuration. An unknown field causes a warning, unless the struct forbids it.

    Raises:
        ConfigError: The file cannot be read, or does not match the struct.
    """
    try:
        tree = parse_toml(read_text_file(path))
    except OSError as error:
        raise ConfigError(f"{path} cannot be read: {error.strerror}.", path="config") from error
    except ValueError as error:
        raise ConfigError(f"{path}: {error}.", path="config") from error
    return convert_config(tree, config_type, str(path))


def convert_config(tree: dict[str, Any], config_type: type[msgspec.Struct], place: str) -> msgspec.Struct:
    """As `read_config`, for a table that was read from the named place."""
    try:
        config = _convert(tree, config_type)
    except (msgspec.MsgspecError, ValueError) as error:
        raise ConfigError(f"{place}: {error}.", path="config") from error
    try:
        check_nothing_ignored(tree, config)
    except msgspec.ValidationError as error:
        _LOG.warning("%s has a setting that is ignored: %s.", place, error)
    return config


def _convert(tree: dict[str, Any], config_type: type[msgspec.Struct]) -> msgspec.Struct:
    convert = partial(msgspec.convert, type=config_type, builtin_types=(datetime, date, time), str_keys=True)
    try:
        config: msgspec.Struct = convert(tree)
    except msgspec.ValidationError as error:
        # For an entry of a table with free names, msgspec writes `[...]`. The entry that fails alone is meant.
        if (found := re.search(r"`\$\.(\w+)\[\.\.\.\]", str(error))) is None:
            raise
        for name, entry in tree[found[1]].items():
            try:
                convert({**tree, found[1]: {name: entry}})
            except msgspec.ValidationError as own:
                if str(own) == str(error):
                    raise msgspec.ValidationError(str(error).replace("[...]", f".{name}", 1)) from error
        raise
    return config
