"""`sequencer lint`: finds code in state machines that behaves differently on each replica."""

from typing import Annotated

import typer

from sequencer._project import listed_services
from sequencer.cli.exits import ExitCode
from sequencer.cli.output import ItemsOption, Output, print_json, print_text
from sequencer.service import load_machines
from sequencer.service.machine_loader import python_machines
from sequencer.state_machine.lint import lint_machines
from sequencer.state_machine.sent_messages import sent_schemas, shared_outputs


def lint(
    machines: Annotated[
        list[str] | None,
        typer.Argument(
            help="All state machine classes of one service, or names of services in ./pyproject.toml. Default: all "
            "its services.",
            metavar="[MODULE:CLASS|NAME]...",
            show_default=False,
        ),
    ] = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Find code that makes replicas differ: clocks, randomness, set order, ids, hashes, files, threads.

    The command reads the modules of the classes and their base classes, and modules that these import from the same
    package or directory. The comment `# noqa: determinism` exempts a line. It also creates each state machine, to find
    wrong signatures and state that snapshots cannot contain. Two services must not emit the same message.

    Example: sequencer lint
    """
    listed = listed_services(machines or [])
    named = [machines or []] if listed is None else [one.entrypoints for one in listed]
    loaded = [python_machines(load_machines(one)) for one in named]
    services = [classes for classes in loaded if classes]
    if not services:
        raise typer.BadParameter(
            "the command only checks state machines in Python. In Rust, the compiler excludes such code."
        )
    reports = [lint_machines(classes) for classes in services]
    # Services may share modules.
    findings = {
        (one.path, one.line, one.column, one.name): one for report in reports for one in report.findings
    }
    for one in findings.values():
        if output is Output.JSON:
            print_json(one)
        else:
            print_text(str(one))
    entries = {one.name: one for one in listed or ()}
    for name, text in shared_outputs(dict(zip(entries, map(sent_schemas, loaded), strict=False))).items():
        raise entries[name].error(text)
    if findings:
        raise typer.Exit(ExitCode.FAILED)
    if output is Output.TEXT:
        modules = dict.fromkeys(module for report in reports for module in report.modules)
        print_text(f"No problems found in {', '.join(modules)}.")
