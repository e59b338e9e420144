"""`sequencer new`: writes a small project with a state machine, tests, a client, a Dockerfile and a CI job."""

import shlex
from pathlib import Path
from typing import Annotated

import typer

from sequencer._problems import Step
from sequencer.cli.output import print_text
from sequencer.local import write_project


def new(
    directory: Annotated[
        Path, typer.Argument(metavar="NAME", help="New directory; it also names the service.")
    ],
) -> None:
    """Write a project to start from: a payments ledger with tests, a client, a notebook, a Dockerfile and a CI job.

    Example: sequencer new ledger
    """
    write_project(directory)
    dev = Step("To start it", "dev", ("--reload",))
    steps = (f"cd {shlex.quote(str(directory))}", "python -m pytest", f"{dev.program} {dev.words}")
    print_text(f"Wrote {directory}. Next:", *(f"  {step}" for step in steps))
