"""The commands: an overview with all that they share, one page for each group, and the plugin for kubectl."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import fields
from typing import Any

from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG, ExitCode

from reference.command_tree import PLUGIN, PROGRAM, Command, commands, root
from reference.markdown import anchor, code, page, prose, table
from reference.source import find, members

_SOURCE = "the help texts in sequencer.cli"
_CONNECTION = {field.name for field in fields(ConnectionOptions)}
_KUBERNETES = {"--namespace", "--context"}
_NOTABLE_MAX = 65535
"""A higher limit only reflects the size of an integer."""
_INTRODUCTION = """\
`sequencer COMMAND --help` prints the same texts as these pages. For clusters on Kubernetes, see
[`kubectl sequencer`](commands/kubectl.md)."""
_CONNECTION_TEXT = """\
Every command that talks to a cluster takes these options. [Connect to a cluster](../guides/connect.md) explains how
flags, [variables](environment.md) and profiles combine."""
_PLUGIN_TEXT = """\
[The guide](../../guides/kubectl.md) explains how to install the plugin, and which rights it needs. Its
[exit codes](../commands.md#exit-codes) are those of `sequencer`. Every command takes these options:"""
_SHARED_TEXT = """\
These commands have the arguments and options of the `sequencer` command with the same name, but `-n` always selects the
namespace. Instead of the connection options, they take:"""


def pages() -> dict[str, str]:
    """Render all pages about commands."""
    groups: dict[str, list[Command]] = {}
    for command in commands(PROGRAM):
        groups.setdefault(_file(command), []).append(command)
    found = {"commands.md": _overview(), "commands/kubectl.md": _plugin_page()}
    for file, listed in groups.items():
        group = root(PROGRAM).commands[listed[0].path.split()[0]]
        title, about = ("Commands without subcommands", "")
        if hasattr(group, "commands"):
            title, about = f"`{PROGRAM} {group.name}`", group.help
        parts = [part for command in listed for part in _section(command)]
        found[f"commands/{file}"] = page(title, _SOURCE, about, _list(listed), *parts)
    return found


def _overview() -> str:
    status = next(command for command in commands(PROGRAM) if command.path == "status")
    (codes,) = find(ExitCode.__module__, ExitCode.__name__)
    return page(
        "Commands",
        _SOURCE,
        _INTRODUCTION,
        _list(commands(PROGRAM), folder="commands/"),
        "## Connection options",
        _CONNECTION_TEXT,
        _options(status, [one for one in status.parameters if one.name in _CONNECTION]),
        "## Exit codes",
        table(("code", "meaning"), [(str(ExitCode[one.name].value), one.text) for one in members(codes)]),
    )


def _plugin_page() -> str:
    original = {command.path: command for command in commands(PROGRAM)}
    own, shared = list[Command](), list[Command]()
    for command in commands(PLUGIN):
        is_shared = any(one.name == "kube_cluster" for one in command.parameters)
        (shared if is_shared else own).append(command)
    original["repair"] = original["service repair"]
    links = [
        (f"[`{one.path}`]({_file(original[one.path])}{anchor(original[one.path].name)})", code(one.example))
        for one in shared
    ]
    replacing = [one for one in shared[0].parameters if one.opts[0] in {"--cluster", "--store"}]
    return page(
        f"`{PLUGIN}`",
        _SOURCE,
        root(PLUGIN).help,
        _list(own),
        _PLUGIN_TEXT,
        _options(own[0], [one for one in own[0].parameters if one.opts[0] in _KUBERNETES]),
        "## Commands of `sequencer`",
        _SHARED_TEXT,
        _options(shared[0], replacing),
        table(("command", "example"), links),
        *(part for command in own for part in _section(command)),
    )


def _file(command: Command) -> str:
    group, _, rest = command.path.partition(" ")
    return f"{group if rest else 'sequencer'}.md"


def _list(listed: list[Command], folder: str = "") -> str:
    """Return the table of some commands, with links to this page or to the pages in a folder."""
    rows = [
        (
            f"[`{one.path}`]({folder and folder + _file(one)}{anchor(one.name)})",
            one.description.partition("\n\n")[0],
        )
        for one in listed
    ]
    return table(("command", "purpose"), rows)


def _section(command: Command) -> Iterator[str]:
    connects = {one.name for one in command.parameters} >= _CONNECTION
    shown = [
        one
        for one in command.parameters
        if one.opts[0] not in _KUBERNETES and not (connects and one.name in _CONNECTION)
    ]
    usage = [_argument(one) for one in shown if one.param_type_name == "argument"]
    yield f"## `{command.name}`"
    yield prose(command.description)
    yield f"Usage: `{' '.join([command.name, '[OPTIONS]', *usage])}`. For example:"
    yield f"```sh\n{command.example}\n```"
    yield _options(command, shown)
    if connects:
        yield "It also takes the [connection options](../commands.md#connection-options)."
    if command.parser.epilog != EPILOG:
        yield prose(command.parser.epilog or "")


def _options(command: Command, parameters: Iterable[Any]) -> str:
    rows = []
    for one in sorted(parameters, key=lambda one: one.param_type_name):
        if one.param_type_name == "argument":
            name = code(_argument(one))
        else:
            first, *others = one.opts + one.secondary_opts
            value = re.sub(r"^<(?:list\[)?|\]?>$", "", command.value_name(one))
            name = code(f"{first} {value}".strip(), *others)
        notes = [one.help]
        if one.min is not None and one.max is not None and one.max <= _NOTABLE_MAX:
            notes.append(f"From {one.min:g} to {one.max:g}.")
        if one.multiple and "repeat" not in one.help.lower():
            notes.append("May be repeated.")
        if one.envvar:
            notes.append(f"Variable: `{one.envvar}`.")
        rows.append((name, _default(one), " ".join(notes)))
    if not any(default for _, default, _ in rows):
        return table(("parameter", "meaning"), [(name, meaning) for name, _, meaning in rows])
    return table(("parameter", "default", "meaning"), rows)


def _argument(argument: Any) -> str:  # noqa: ANN401  # `typer` does not export the class
    name: str = argument.metavar or argument.name.upper()
    return name if argument.required or name.startswith("[") else f"[{name}]"


def _default(parameter: Any) -> str:  # noqa: ANN401  # `typer` does not export the class
    value = parameter.default
    if parameter.required:
        return "required"
    if isinstance(parameter.show_default, str):
        return parameter.show_default
    if parameter.secondary_opts and value is not None:
        return code((parameter.opts if value else parameter.secondary_opts)[0])
    if not parameter.show_default or value is False or value in (None, "", [], ()):
        return ""
    return code(f"{value:g}" if isinstance(value, float) else str(getattr(value, "value", value)))
