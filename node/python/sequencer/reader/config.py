"""Creates a reader from its class and its configuration."""

from collections.abc import Mapping
from datetime import date, datetime, time
from typing import Any, TypeVar

import msgspec

from sequencer._project import expand_variables
from sequencer.errors import ConfigError
from sequencer.reader._reader import Reader
from sequencer.state_machine.message_check import check_nothing_ignored

R = TypeVar("R", bound=Reader)


def make_reader(cls: type[R], config: Mapping[str, Any] | None = None) -> R:
    """Create a reader. In the texts of its configuration, `${NAME}` and `${NAME:-default}` are environment variables.

    Raises:
        ConfigError: The configuration does not match `config_type`, or a variable is not set.
    """
    name = cls.__qualname__
    if cls.config_type is None:
        if config:
            raise ConfigError(f"{name} has no `config_type`, so it takes no configuration.", path="config")
        return cls()
    tree = _expanded(config or {})
    try:
        # A variable is text, also where the field is a number.
        found = msgspec.convert(
            tree, cls.config_type, strict=False, builtin_types=(datetime, date, time), str_keys=True
        )
        check_nothing_ignored(tree, found)
    except msgspec.ValidationError as error:
        raise ConfigError(f"The configuration of {name} is invalid: {error}.", path="config") from error
    return cls(found)


def _expanded(value: object) -> object:
    match value:
        case str():
            return expand_variables(value)
        case Mapping():
            return {key: _expanded(inner) for key, inner in value.items()}
        case list():
            return [_expanded(inner) for inner in value]
    return value
