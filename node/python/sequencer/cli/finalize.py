"""`sequencer finalize`: ends an upgrade of the members for good."""

from typing import Annotated

import typer

from sequencer._native import CLUSTER_VERSION
from sequencer.cli.output import Output, OutputOption, print_json, print_text
from sequencer.cli.target import AdminAccess, LeaseOption, change
from sequencer.errors import FailedError


def finalize(
    admin: AdminAccess,
    supports: Annotated[
        int | None,
        typer.Option(
            metavar="VERSION", min=1, help="Only check that this program supports a cluster version."
        ),
    ] = None,
    take_lease: LeaseOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Finalize the upgrade to this release, once all members run it. They cannot be downgraded afterwards."""
    if supports is None:
        body = {"version": CLUSTER_VERSION}
        answer = change(admin.clients(), "POST", "/v1/finalize", body, take_lease=take_lease, output=output)
        text = (
            f"Cluster version {CLUSTER_VERSION} is finalized. Older releases cannot run as members any more."
        )
    else:
        answer, text = {"ok": True}, f"This release supports cluster versions up to {CLUSTER_VERSION}."
        if supports > CLUSTER_VERSION:
            raise FailedError(f"{text} Use a newer release for version {supports}.")
    if output is Output.JSON:
        print_json({**answer, "version": CLUSTER_VERSION})
    else:
        print_text(text)
