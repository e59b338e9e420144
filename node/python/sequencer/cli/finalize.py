"""`sequencer finalize`: ends an upgrade of the members for good."""

from dataclasses import asdict
from typing import Annotated

import typer

from sequencer._native import CLUSTER_VERSION
from sequencer._problems import Problem, Step
from sequencer.cli.connection import ConnectionOptions, LeaseOption
from sequencer.cli.output import Output, RefusableOption, print_json, print_text
from sequencer.errors import FailedError


def finalize(
    options: ConnectionOptions,
    to: Annotated[
        int | None,
        typer.Option(
            "--to-version",
            metavar="VERSION",
            min=2,
            max=CLUSTER_VERSION,
            help="Cluster version. Default: the newest one that all members support.",
        ),
    ] = None,
    supports: Annotated[
        int | None,
        typer.Option(
            metavar="VERSION", min=1, help="Only check that this program supports a cluster version."
        ),
    ] = None,
    take_lease: LeaseOption = False,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Finalize the upgrade to this release, once all members run it. They cannot be downgraded afterwards.

    Example: sequencer finalize --node 10.0.0.1:7401
    """
    version = CLUSTER_VERSION
    if supports is None:
        done = options.admin(changes=True).finalize(to, take_lease=take_lease)
        answer, version = asdict(done), done.version
        text = f"Cluster version {version} is finalized. Older releases cannot run as members any more."
        if version < CLUSTER_VERSION:
            text += (
                f" For version {CLUSTER_VERSION}, upgrade all members to this release, and finalize again."
            )
    else:
        answer, text = {}, f"This release supports cluster versions up to {CLUSTER_VERSION}."
        if supports > CLUSTER_VERSION:
            step = Step(f"Use a newer release for version {supports}.")
            raise Problem("command_too_old", text, {"version": supports}, (step,)).error(FailedError)
    if output is Output.JSON:
        print_json({"ok": True, **answer, "version": version})
    else:
        print_text(text)
