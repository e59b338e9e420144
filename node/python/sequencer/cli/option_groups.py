"""Options that several commands share, alone or in groups.

A command takes a group as one parameter, annotated with a dataclass. Each field of the dataclass becomes an option of
the command, so the options, their defaults and their help texts are defined once.

All numbers on a command line are checked here against the limits that every command has.
"""

import copy
import gc
import inspect
from collections.abc import Callable, Sequence
from dataclasses import fields, is_dataclass
from functools import wraps
from typing import Annotated, Any, Protocol, get_args, get_type_hints, runtime_checkable

import typer
from typer.core import TyperGroup
from typer.models import CommandInfo

from sequencer._text._printable import printable
from sequencer.cli.failures import reporting_failure
from sequencer.errors import SequencerError

_INT_MAX = 2**63 - 1
_FLOAT_MAX = 1e9
"""Stands for any larger number of seconds, MiB or messages per second: 31 years still fit into a count of ns."""

StdinOption = Annotated[
    bool, typer.Option("--stop-with-stdin", help="Stop when standard input ends, as on SIGTERM.")
]


def _print_version(is_wanted: bool) -> None:
    if is_wanted:
        # The import takes a tenth of the start-up time of a command.
        from importlib.metadata import version

        typer.echo(f"sequencer {version('sequencer-node')}")
        raise typer.Exit


def program_options(
    _version: Annotated[
        bool,
        typer.Option("--version", help="Print the version and exit.", callback=_print_version, is_eager=True),
    ] = False,
) -> None:
    """Take the options that stand before the command; the callback of a whole program."""
    if not gc.isenabled():
        # The program is loaded.
        gc.freeze()
        gc.enable()


@runtime_checkable
class AdvisingGroup(Protocol):
    """A group of options that completes the errors of its command, which libraries write without knowing flags."""

    def with_advice(self, error: SequencerError) -> str:
        """Return the message to print for an error."""


class Commands(typer.Typer):
    """A `typer` application whose commands may take groups of options."""

    def command(self, *arguments: Any, **settings: Any) -> Callable[[Any], Any]:  # noqa: ANN401  # as `typer`'s
        """Return the decorator that adds a command."""
        add = super().command(*arguments, **settings)

        def decorate(command: Callable[..., None]) -> Callable[..., None]:
            add(with_separate_options(command))
            return command

        return decorate


class RunByDefault(TyperGroup):
    """Command group in which `run` is the default: `sequencer gateway module:Class` runs a gateway."""

    default_command = "run"

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401  # typer does not name its context
        """Put the default command before arguments that name no other."""
        if args and args[0] not in self.commands and args[0] not in ctx.help_option_names:
            args = [self.default_command, *args]
        return super().parse_args(ctx, args)


def without_variable(context: typer.Context, parameter: typer.CallbackParam, value: Any) -> Any:  # noqa: ANN401  # of any option
    """Callback for an option whose variable is read elsewhere: return its value only if the flag was given."""
    source = context.get_parameter_source(parameter.name or "")
    return None if source is not None and source.name == "ENVIRONMENT" else value


def command_name(command: CommandInfo) -> str:
    """Return the word that selects a command."""
    return command.name or getattr(command.callback, "__name__", "").replace("_", "-")


def narrowed(app: typer.Typer, words: Sequence[str]) -> typer.Typer:
    """Return a copy with only the command that the words name, because `typer` builds every command that it has."""
    if not words or words[0].startswith("-"):
        return app
    groups = [copy.copy(one) for one in app.registered_groups if one.name == words[0]]
    commands = {command_name(one): one for one in app.registered_commands}
    command = commands.get(words[0]) or commands.get(getattr(app.info.cls, "default_command", ""))
    if not groups and command is None:
        return app
    for group in groups:
        group.typer_instance = group.typer_instance and narrowed(group.typer_instance, words[1:])
    app = copy.copy(app)
    app.registered_groups, app.registered_commands = groups, [] if groups or command is None else [command]
    return app


def with_separate_options(command: Callable[..., None]) -> Callable[..., None]:
    """Return a function that takes the fields of all groups of a command as separate parameters."""
    signature = inspect.signature(command)
    hints = get_type_hints(command, include_extras=True)
    groups: dict[str, tuple[type[Any], list[str]]] = {}
    parameters: dict[str, inspect.Parameter] = {}
    for name, parameter in signature.parameters.items():
        hint = hints[name]
        if not is_dataclass(hint) or not isinstance(hint, type):
            parameters[name] = parameter.replace(kind=inspect.Parameter.KEYWORD_ONLY, annotation=hint)
            continue
        options = get_type_hints(hint, include_extras=True)
        groups[name] = hint, [field.name for field in fields(hint)]
        for field in fields(hint):
            parameters[field.name] = inspect.Parameter(
                field.name,
                inspect.Parameter.KEYWORD_ONLY,
                default=field.default,
                annotation=options[field.name],
            )

    @wraps(command)
    def separate(**given: Any) -> None:  # noqa: ANN401  # the values of any options
        # Some releases of typer give an empty tuple, instead of the default, for arguments that were left out.
        given = {name: parameters[name].default if value == () else value for name, value in given.items()}
        given = {name: _in_bounds(value, name, parameters[name]) for name, value in given.items()}
        made = {name: group(**{one: given[one] for one in names}) for name, (group, names) in groups.items()}
        own = {name: value for name, value in given.items() if name in signature.parameters}
        try:
            with reporting_failure(parameters, given):
                command(**own, **made)
        except typer.BadParameter as error:
            error.message = printable(error.message)
            raise
        except SequencerError as error:
            for group in made.values():
                if isinstance(group, AdvisingGroup):
                    error.args = (group.with_advice(error),)
            raise

    separate.__signature__ = signature.replace(parameters=list(parameters.values()))  # type: ignore[attr-defined]
    separate.__annotations__ = {name: one.annotation for name, one in parameters.items()}
    return separate


def _in_bounds(value: object, name: str, parameter: inspect.Parameter) -> object:
    """Return the value of an option or argument, if native code and timers can represent it.

    Raises:
        typer.BadParameter: The value is a negative number, not a number, or an integer of more than 63 bits.
    """
    if isinstance(value, list):
        return [_in_bounds(one, name, parameter) for one in value]
    if not isinstance(value, int | float):
        return value
    if isinstance(value, float) and value >= 0:
        return min(value, _FLOAT_MAX)
    if 0 <= value <= _INT_MAX:
        return value
    # In an annotation, `typer` keeps the first name of an option as its default.
    flag = get_args(parameter.annotation)[1].default
    limit = f"from 0 to {_INT_MAX}" if isinstance(value, int) else "of at least 0"
    raise typer.BadParameter(
        f"{value} is not a number {limit}.", param_hint=[flag if isinstance(flag, str) else name]
    )
