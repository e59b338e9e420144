"""Converts the plain values of a command line, so that `typer` need not import pydantic.

That import takes two fifths of the start of a command. All other values go to `typer`, and so does each wrong one. With
a `typer` whose parameters are built differently, every value goes to it.
"""

import os
import re
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, EnumType
from functools import partial
from pathlib import Path
from typing import Any, get_args, get_origin

import typer
from typer.models import ParameterInfo

_NUMBERS = {int: r"[0-9]{1,18}", float: r"[0-9]{1,15}(\.[0-9]{1,15})?"}
_PATH_RULES = ("exists", "writable", "resolve_path", "allow_dash", "path_type")


def convert_plain_values(command: Any, parent: typer.Context | None = None) -> None:  # noqa: ANN401  # of typer
    """Change the parameters of a built command, and those of its subcommands."""
    context = typer.Context(command, parent, **command.context_settings)
    for parameter in command.get_params(context):
        if hasattr(parameter, "get_runtime_param"):
            parameter.get_runtime_param = partial(_Conversion, parameter.get_runtime_param)
    for inner in getattr(command, "commands", {}).values():
        convert_plain_values(inner, context)


@dataclass(frozen=True)
class _Conversion:
    of_typer: Callable[[], Any]

    def coerce(self, value: object, param: Any, **others: object) -> object:  # noqa: ANN401  # of typer
        try:
            if value is None:
                return None
            return _plain(value, param.type_descriptor.annotation, param.type_descriptor.parameter_info)
        except AttributeError, LookupError, ValueError:
            return self.of_typer().coerce(value, param=param, **others)


def _plain(value: Any, kind: Any, info: ParameterInfo) -> object:  # noqa: ANN401  # of any parameter
    """Return the value that `typer` would return. Raise `ValueError` or `LookupError` if it is not plain."""
    if get_origin(kind) is list and isinstance(value, list | tuple):
        return [_plain(one, get_args(kind)[0], info) for one in value]
    if get_origin(kind) is not None or (isinstance(value, str) and not value.isascii()):
        raise ValueError
    if info.parser is not None:
        return info.parser(value)
    if isinstance(kind, EnumType):
        members: list[Enum] = list(kind)
        return {key: one for one in members for key in (one, one.value)}[value]
    if kind is str and type(value) is str:
        return value
    if kind in _NUMBERS and re.fullmatch(_NUMBERS[kind], str(value)):
        number = kind(value)
        if (info.min is None or info.min <= number) and (info.max is None or number <= info.max):
            return number
    if (
        kind is Path
        and info.file_okay
        and info.dir_okay
        and not any(getattr(info, one) for one in _PATH_RULES)
    ):
        path = Path(value)
        if os.access(path, os.R_OK) or not os.access(path, os.F_OK):
            return path
    raise ValueError
