"""`kubectl sequencer status`: shows a cluster on one screen."""

import contextlib
import time
from collections.abc import Sequence
from typing import Annotated

import typer
from rich.console import RenderableType

from sequencer.cli.kubectl.options import ClusterArgument, KubectlOptions
from sequencer.cli.kubectl.overview_view import to_table, to_view
from sequencer.cli.output import (
    ItemsOption,
    Output,
    make_console,
    print_json,
    print_note,
    print_text,
)
from sequencer.cli.streams import end_with_reader
from sequencer.errors import FailedError
from sequencer.kubernetes import Kubectl, Overview, read_all_overviews, read_overview

_EVERY_S = 2.0


def status(
    name: ClusterArgument = None,
    *,
    place: KubectlOptions,
    everywhere: Annotated[
        bool,
        typer.Option("--all-namespaces", "-A", help="List the clusters of all namespaces, one line each."),
    ] = False,
    watch: Annotated[
        bool, typer.Option("--watch", "-w", help=f"Show it again every {_EVERY_S:.0f} s, until Ctrl-C.")
    ] = False,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Show a cluster on one screen: members, services, gateways, readers, backups, and what needs attention.

    Example: kubectl sequencer status main --watch
    """
    if everywhere and (name is not None or place.namespace is not None):
        raise typer.BadParameter("--all-namespaces cannot be combined with a name or a namespace.")
    end_with_reader()
    kubectl = place.kubectl()
    # Ctrl-C ends the display, and is not an error.
    with contextlib.suppress(KeyboardInterrupt):
        _show(kubectl, name, everywhere=everywhere, watch=watch, output=output)


def _show(kubectl: Kubectl, name: str | None, *, everywhere: bool, watch: bool, output: Output) -> None:
    def look() -> list[Overview]:
        return read_all_overviews(kubectl) if everywhere else [read_overview(kubectl, name)]

    def view(found: Sequence[Overview]) -> RenderableType:
        return to_table(found) if everywhere else to_view(found[0])

    console = make_console()
    is_screen = watch and console.is_terminal and output is Output.TEXT
    found: list[Overview] | None = None
    while True:
        try:
            found = look()
        except FailedError as error:
            # The API server may restart while somebody watches.
            if found is None:
                raise
            print_note(str(error))
        else:
            if is_screen:
                console.clear()
            if output is Output.JSON:
                print_json(found if everywhere else found[0])
            elif everywhere and not found:
                print_text("No namespace has a SequencerCluster.")
            else:
                console.print(view(found))
        if not watch:
            return
        time.sleep(_EVERY_S)
        if output is Output.TEXT and not is_screen:
            print_text("")
