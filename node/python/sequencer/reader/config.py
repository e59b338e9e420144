"""Creates a reader from its class and its configuration."""

import os
from collections.abc import Mapping

from sequencer._configuration import Configuration, Source
from sequencer._decimals import limited_decimals
from sequencer.errors import ConfigError
from sequencer.reader._reader import Reader


def make_reader[R: Reader](
    cls: type[R], config: Source | None = None, variables: Mapping[str, str] = os.environ
) -> R:
    """Create a reader. The texts of its configuration may name variables, as in `${NAME:-default}`.

    Raises:
        ConfigError: The configuration does not match `config_type`, or a variable is not set.
    """
    name = cls.__qualname__
    found = Configuration(
        {} if config is None else config, f"The configuration of {name} is invalid", variables=variables
    )
    if cls.config_type is None and found.tree:
        raise ConfigError(f"{name} has no `config_type`, so it takes no configuration.", path="config")
    # No context of its own, so that the rounding which `__init__` sets stays.
    with limited_decimals(is_exact=True):
        return cls() if cls.config_type is None else found.load(cls.config_type, cls)
