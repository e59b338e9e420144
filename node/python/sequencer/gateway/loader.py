"""Imports the gateway class that a command line names, and reads its configuration."""

from pathlib import Path

import msgspec

from sequencer._configuration import Configuration, Source
from sequencer._problems import Problem
from sequencer.errors import ConfigError
from sequencer.gateway._gateway import Gateway
from sequencer.hosting.loading import load_class


def load_gateway(name: str, config: Source | None) -> Gateway:
    """Import a gateway class, `module:Class`, and create an instance with its configuration.

    Args:
        config: The fields of `config_type`; None for a class without configuration.

    Raises:
        ConfigError: The class cannot be imported or is not a gateway, or the file is missing or invalid.
    """
    _, found = load_class(name, path="gateway")
    if not issubclass(found, Gateway):
        text = f"{name} is not a gateway. Derive the class from Gateway."
        raise Problem("wrong_kind", text, {"entrypoint": name}).error(ConfigError, path="gateway")
    if found.config_type is None:
        if config is not None:
            text = f"{name} has no configuration: omit --config."
            raise Problem("wrong_config", text).error(ConfigError, path="config")
        return found()
    if config is None:
        text = f"{name} needs a configuration file: set it with --config."
        raise Problem("wrong_config", text).error(ConfigError, path="config")
    place = f"The configuration of {found.__qualname__} is invalid"
    gateway = Configuration(config, place).load(found.config_type, found)
    gateway.config_path = config if isinstance(config, Path) else None
    return gateway


def read_config(path: Path, config_type: type[msgspec.Struct]) -> msgspec.Struct:
    """Read a configuration.

    Raises:
        ConfigError: The file cannot be read or does not match the struct, or a variable is not set.
    """
    return Configuration(path).load(config_type, lambda config: config)
