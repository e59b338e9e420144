"""The commands of both programs, as their parsers define them."""

import inspect
from collections.abc import Iterator
from functools import cache
from typing import Any, NamedTuple

import typer
from sequencer.cli.app import make_app
from sequencer.cli.kubectl.plugin import make_app as make_plugin

PROGRAM, PLUGIN = "sequencer", "kubectl sequencer"
APPS = {PROGRAM: make_app, PLUGIN: make_plugin}


class Command(NamedTuple):
    """A visible command without subcommands.

    Attributes:
        path: The words behind the name of the program, such as `leader transfer`.
        parser: The command object of `typer`.
    """

    program: str
    path: str
    parser: Any

    @property
    def name(self) -> str:
        """The whole command, such as `sequencer leader transfer`."""
        return f"{self.program} {self.path}"

    @property
    def description(self) -> str:
        """The help text without the example."""
        return inspect.cleandoc(self.parser.help).partition("Example: ")[0].strip()

    @property
    def example(self) -> str:
        """The command line at the end of the help text; empty if there is none."""
        return " ".join(self.parser.help.partition("Example: ")[2].split())

    @property
    def parameters(self) -> list[Any]:
        """The arguments and options."""
        return list(self.parser.params)

    def value_name(self, parameter: Any) -> str:  # noqa: ANN401  # `typer` does not export the class
        """Return what the help calls the value of an option, such as `SECONDS`; empty for a switch."""
        return "" if parameter.is_flag else str(parameter.display_type_rich(ctx=typer.Context(self.parser)))


@cache
def root(program: str) -> Any:  # noqa: ANN401  # `typer` does not export the class
    """Return the parser of a program."""
    return typer.main.get_command(APPS[program]())


def commands(program: str) -> list[Command]:
    """Return the commands of a program, in the order of its help."""

    def walk(group: Any, path: str) -> Iterator[Command]:  # noqa: ANN401  # as above
        for name, inner in group.commands.items():
            is_group = hasattr(inner, "commands")
            yield from (walk(inner, f"{path}{name} ") if is_group else [Command(program, path + name, inner)])

    return list(walk(root(program), ""))
