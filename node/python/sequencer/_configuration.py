"""Loads the configuration of a gateway or reader: reads it, replaces its variables, and converts it to its struct.

A state machine has none, because replicas with different variables would compute different outputs.
Invariant: an error of loading quotes no value of a variable, which may be a secret.
"""

import logging
import os
import re
import traceback
from collections.abc import Callable, Mapping
from datetime import date, datetime, time
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from sequencer._problems import Problem, problem_of
from sequencer._text._text_files import TOML_LEVELS_MAX, parse_toml, read_text_file
from sequencer._text._variables import Expansion, Gap, hide_values
from sequencer.errors import ConfigError
from sequencer.state_machine.message_check import check_nothing_ignored

_LOG = logging.getLogger(__name__)
_TOO_DEEP = f"it is nested more than {TOML_LEVELS_MAX} levels deep"

type Source = Path | str | Mapping[str, Any]
"""A TOML file, a JSON object as text, or a table."""


class Configuration:
    """Settings whose variables are replaced.

    Args:
        place: What errors call a table.

    Attributes:
        tree: The settings. A variable without a value stays as it is written.
        values: The variables in them, by name.

    Raises:
        ConfigError: The source cannot be read.
    """

    def __init__(
        self,
        source: Source,
        place: str = "",
        *,
        variables: Mapping[str, str] = os.environ,
    ) -> None:
        self._place = (
            "--config-json" if isinstance(source, str) else str(source) if isinstance(source, Path) else place
        )
        self._variables = variables
        self._gaps: list[tuple[str, Gap]] = []
        """Each gap with its field."""
        self.values: dict[str, str] = {}
        self.tree = {key: self._expanded(value, f"$.{key}", 1) for key, value in self._read(source).items()}

    @property
    def missing(self) -> set[str]:
        """Names of the variables that lack a value."""
        return {gap.name for _, gap in self._gaps if gap.name}

    def load[T](self, config_type: type[msgspec.Struct], make: Callable[[msgspec.Struct], T]) -> T:
        """Return what `make` creates from the struct.

        Raises:
            ConfigError: As `check_variables` and `convert`, or from `make`. It also replaces any other error that
                quotes a value, and has its traceback as text.
        """
        self.check_variables()
        try:
            return make(self.convert(config_type))
        except Exception as error:
            if not self._is_quoted_by(error):
                raise
            if isinstance(error, ConfigError):
                path, code, text = error.path, problem_of(error).code, str(error)
            else:
                trace = "".join(traceback.format_exception(error)).rstrip()
                path, code, text = (
                    "config",
                    "wrong_config",
                    f"{self._place}: the class has failed with it.\n{trace}",
                )
        # Outside the handler, the new error has no link to the one with the value.
        raise Problem(code, hide_values(text, self.values)).error(ConfigError, path=path)

    def _is_quoted_by(self, error: Exception) -> bool:
        """Return whether a value is in the text or the notes of an error, of its causes, or of its group."""
        said = "".join(traceback.format_exception(error, limit=0))
        return hide_values(said, self.values) != said

    def check_variables(self, *, may_be_missing: bool = False) -> None:
        """Raise a `ConfigError` for a variable without a value, or in an unsupported form."""
        for field, gap in self._gaps:
            if gap.name and may_be_missing:
                continue
            if gap.kind != "text":
                problem = gap.problem().within(f"{self._place}: `{field}`: ")
                raise problem.error(ConfigError, path=gap.name or "config")
            _LOG.warning("%s: `%s` keeps a ${ as text. %s", self._place, field, gap.problem().render())

    def convert(self, config_type: type[msgspec.Struct]) -> msgspec.Struct:
        """Return `tree` as a struct, or raise a `ConfigError`. Only `load` hides values and checks variables."""
        try:
            config = _convert(self.tree, config_type)
            check_nothing_ignored(self.tree, config)
        except (msgspec.MsgspecError, ValueError) as error:
            raise self._error(error) from None
        return config

    def _error(self, why: object) -> ConfigError:
        text = f"{self._place}: {why}."
        # A valid setting may need a package, and then the remedy is not in the configuration.
        is_valid = isinstance(why, Exception) and problem_of(why).code == "package_missing"
        return Problem("package_missing" if is_valid else "wrong_config", text).error(
            ConfigError, path="config"
        )

    def _read(self, source: Source) -> Mapping[str, Any]:
        try:
            if isinstance(source, Path):
                return parse_toml(read_text_file(source))
            return msgspec.json.decode(source, type=dict[str, Any]) if isinstance(source, str) else source
        except OSError as error:
            text = f"{source} cannot be read: {error.strerror}."
            raise Problem("wrong_config", text).error(ConfigError, path="config") from error
        except RecursionError:
            raise self._error(_TOO_DEEP) from None
        except (msgspec.MsgspecError, ValueError) as error:
            raise self._error(error) from error

    def _expanded(self, value: object, field: str, level: int) -> object:
        if level > TOML_LEVELS_MAX:
            raise self._error(_TOO_DEEP)
        match value:
            case str():
                found = Expansion(value, self._variables)
                self.values |= found.values
                self._gaps += [(field, gap) for gap in dict.fromkeys(found.gaps)]
                return found.text
            case Mapping():
                return {key: self._expanded(one, f"{field}.{key}", level + 1) for key, one in value.items()}
            case list():
                return [self._expanded(one, f"{field}[{at}]", level + 1) for at, one in enumerate(value)]
        return value


def _convert(tree: dict[str, Any], config_type: type[msgspec.Struct]) -> msgspec.Struct:
    # A variable is text, also where the field is a number.
    convert = partial(
        msgspec.convert, type=config_type, strict=False, builtin_types=(datetime, date, time), str_keys=True
    )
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
