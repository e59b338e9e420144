"""`sequencer lint`: finds code in state machines that behaves differently on each replica."""

from typing import Annotated

import typer

from sequencer.cli.exits import ExitCode
from sequencer.cli.output import Output, OutputOption, print_json, print_text
from sequencer.service import load_machines
from sequencer.service.machine_loader import python_machines
from sequencer.state_machine.lint import lint_machines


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

    Example: sequencer lint ledger:Ledger
    """
    classes = python_machines(load_machines(machines))
    if not classes:
        raise typer.BadParameter(
            "the command only checks state machines in Python. In Rust, the compiler excludes such code."
        )
    report = lint_machines(classes)
    for one in report.findings:
        if output is Output.JSON:
            print_json(one)
        else:
            print_text(f"{one.path}:{one.line}:{one.column}: {one.name}: {one.why}")
    if report.findings:
        raise typer.Exit(ExitCode.FAILED)
    if output is Output.TEXT:
        print_text(f"No problems found in {', '.join(report.modules)}.")
