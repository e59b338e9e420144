"""Spellings of earlier releases: flags, commands and groups that still work, but that the help does not show.

Each is an ordinary hidden option, command or group whose help text names the present spelling. So `old_spellings` can
list it.
"""

import inspect
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Annotated, Any, get_args

import typer
from typer.models import CommandInfo, OptionInfo, ParameterInfo

_PREFIX = "Old spelling of "


@dataclass(frozen=True)
class OldFlag:
    """Annotation for an option or argument that had another flag. The command gets only the present parameter.

    For example: `Annotated[int, typer.Option("--member"), OldFlag("--to")]`.

    Attributes:
        type: Type of the old flag's value, if it differs.
        convert: Turns the old flag's value into the present one, such as milliseconds into seconds.
    """

    flag: str
    type: Any = None
    convert: Callable[[Any], Any] | None = None

    def annotation(self, name: str, present: Any) -> Any:  # noqa: ANN401  # annotations
        """Return the annotation of the hidden option, given the name and annotation of the present parameter."""
        kind, info = get_args(present)[:2]
        option = old_option(self.flag, now=spelling(name, info))
        if self.type is None:
            for setting in ("min", "max", "parser", "callback", "case_sensitive"):
                setattr(option, setting, getattr(info, setting))
        if info.envvar:
            option.envvar, option.callback = info.envvar, without_variable
        return Annotated[(self.type or kind) | None, option]


def old_option(flag: str, *, now: str, **settings: Any) -> Any:  # noqa: ANN401  # as `typer.Option`
    """Return a hidden option that the command handles itself, because its meaning has no single successor."""
    return typer.Option(flag, hidden=True, help=old_help(now), **settings)


def old_help(now: str) -> str:
    """Return the help text that marks an old spelling."""
    return f"{_PREFIX}`{now}`."


def without_variable(context: typer.Context, parameter: typer.CallbackParam, value: Any) -> Any:  # noqa: ANN401  # of any option
    """Callback for an option whose variable is read elsewhere: return its value only if the flag was given."""
    source = context.get_parameter_source(parameter.name or "")
    return None if source is not None and source.name == "ENVIRONMENT" else value


def command_name(command: CommandInfo) -> str:
    """Return the word that selects a command."""
    return command.name or getattr(command.callback, "__name__", "").replace("_", "-")


def spelling(name: str, info: ParameterInfo) -> str:
    """Return the first flag of an option, or the name of an argument."""
    if not isinstance(info, OptionInfo):
        return (info.metavar or name.upper()).strip("[]")
    # In an annotation, `typer` keeps the first name of an option as its default.
    return info.default if isinstance(info.default, str) else f"--{name.replace('_', '-')}"


def old_spellings(app: typer.Typer, path: str = "sequencer") -> Iterator[tuple[str, str]]:
    """Yield each old spelling of an application with the present one, such as `("sequencer x --to", "--member")`."""
    for command in app.registered_commands:
        if command.callback is None:
            continue
        name = f"{path} {command_name(command)}"
        if now := _present(command.help):
            yield name, now
            continue
        for key, parameter in inspect.signature(command.callback).parameters.items():
            info = get_args(parameter.annotation)[1]
            if now := _present(info.help):
                yield f"{name} {spelling(key, info)}", now
    for group in app.registered_groups:
        if now := _present(group.help):
            yield f"{path} {group.name}", now
        elif group.typer_instance is not None:
            yield from old_spellings(group.typer_instance, f"{path} {group.name}")


def _present(text: object) -> str:
    is_old = isinstance(text, str) and text.startswith(_PREFIX)
    return str(text).split("`")[1] if is_old else ""
