"""`sequencer lint`: finds code in state machines that behaves differently on each replica."""

import os
from collections.abc import Iterable
from inspect import get_annotations, getsourcelines
from types import ModuleType
from typing import Annotated

import typer

from sequencer.cli.exits import ExitCode
from sequencer.cli.output import Output, OutputOption, print_json, print_text
from sequencer.errors import ConfigError
from sequencer.service import load_machines
from sequencer.service.machine_loader import python_machines
from sequencer.state_machine import Kernel, schema_of
from sequencer.state_machine.linted_modules import modules_of
from sequencer.state_machine.messages import is_message
from sequencer.state_machine.nondeterminism import Leak, find_leaks

NOT_OURS = "noqa: determinism"
"""Comment that exempts a line from the check."""


def lint(
    machines: Annotated[
        list[str],
        typer.Argument(
            help="State machine classes, as MODULE:CLASS. Name all classes of a service together.",
            metavar="MODULE:CLASS...",
            show_default=False,
        ),
    ],
    output: OutputOption = Output.TEXT,
) -> None:
    """Find code that makes replicas differ: clocks, randomness, set order, ids, hashes, files, threads.

    The command reads the modules of the classes and their base classes, and modules that these import from the same
    package or directory. The comment `# noqa: determinism` exempts a line. It also creates each state machine, to find
    wrong signatures and state that snapshots cannot contain.
    """
    classes = python_machines(load_machines(machines))
    if not classes:
        raise typer.BadParameter(
            "the command only checks state machines in Python. In Rust, the compiler excludes such code."
        )
    # Run the checks of a replica's start.
    Kernel(classes, service=1, version=1).check_state()
    # A timer may be set in one module and handled in another.
    timers = {f"timer {name!r}" for cls in classes for name in cls._spec.timers}
    modules = modules_of(classes)
    for cls in classes:
        if not any(module.__name__ == cls.__module__ for module in modules):
            raise ConfigError(f"The source of {cls.__module__} cannot be read.", path="machines")
    count = 0
    shared = find_shared_schemas(modules)
    for module, source in modules.items():
        path = relative_path(module.__file__ or module.__name__)
        for leak in (*find_harmful(source), *shared.get(module, ())):
            if leak.name in timers:
                continue
            count += 1
            if output is Output.JSON:
                print_json(
                    {
                        "path": path,
                        "line": leak.line,
                        "column": leak.column,
                        "name": leak.name,
                        "why": leak.why,
                    }
                )
            else:
                print_text(f"{path}:{leak.line}:{leak.column}: {leak.name}: {leak.why}")
    if count:
        raise typer.Exit(ExitCode.FAILED)
    if output is Output.TEXT:
        print_text(f"No problems found in {', '.join(module.__name__ for module in modules)}.")


def find_harmful(source: str) -> list[Leak]:
    """Return the findings in the source of a module, except in exempted lines."""
    lines = source.splitlines()
    return [leak for leak in find_leaks(source) if NOT_OURS not in lines[leak.line - 1]]


def find_shared_schemas(modules: Iterable[ModuleType]) -> dict[ModuleType, list[Leak]]:
    """Find message classes of different modules that have the same schema and different fields."""
    known: dict[tuple[int, int], type] = {}
    found: dict[ModuleType, list[Leak]] = {}
    for module in modules:
        for cls in list(vars(module).values()):
            if not is_message(cls) or cls.__module__ != module.__name__:
                continue
            schema = schema_of(cls, cls.__qualname__)
            other = known.setdefault(schema[:2], cls)
            if get_annotations(cls) != get_annotations(other):
                leak = Leak(
                    line=getsourcelines(cls)[1],
                    column=1,
                    name=f"schema {schema.schema_id}",
                    why=f"{cls.__qualname__} and {other.__module__}.{other.__qualname__} both use it; each message "
                    "class needs its own",
                )
                found.setdefault(module, []).append(leak)
    return found


def relative_path(path: str) -> str:
    """Return the path relative to the current directory if it lies in there; otherwise the path itself."""
    relative = os.path.relpath(path)
    return path if relative.startswith("..") else relative
