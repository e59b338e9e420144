"""`sequencer finalize`: ends an upgrade of the members for good."""

from dataclasses import asdict
from typing import Annotated

import typer

from sequencer._native import CLUSTER_VERSION
from sequencer.cli.connection import ConnectionOptions, LeaseOption
from sequencer.cli.output import Output, OutputOption, print_json, print_text, printing_refusal
from sequencer.errors import FailedError


def finalize(
    options: ConnectionOptions,
    supports: Annotated[
        int | None,
        typer.Option(
            metavar="VERSION", min=1, help="Only check that this program supports a cluster version."
        ),
    ] = None,
    take_lease: LeaseOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Finalize the upgrade to this release, once all members run it. They cannot be downgraded afterwards.

    Example: sequencer finalize --node 10.0.0.1:7401
    """
    if supports is None:
        with printing_refusal(output):
            answer = asdict(options.admin(changes=True).finalize(take_lease=take_lease))
        text = (
            f"Cluster version {CLUSTER_VERSION} is finalized. Older releases cannot run as members any more."
        )
    else:
        answer, text = {}, f"This release supports cluster versions up to {CLUSTER_VERSION}."
        if supports > CLUSTER_VERSION:
            raise FailedError(f"{text} Use a newer release for version {supports}.")
    if output is Output.JSON:
        print_json({"ok": True, **answer, "version": CLUSTER_VERSION})
    else:
        print_text(text)
