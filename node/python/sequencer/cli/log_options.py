"""Options of the commands that read the log."""

from typing import Annotated

import typer

FromOption = Annotated[
    int | None,
    typer.Option(
        "--from",
        metavar="POSITION",
        help="First position; default: start of the log.",
        min=0,
    ),
]
LogStoresOption = Annotated[
    list[str] | None,
    typer.Option(
        "--store",
        metavar="URL",
        help="Object store with the log from before a trim or a restore; may be repeated.",
        envvar="SEQUENCER_STORE",
        show_default="for a cluster of `sequencer dev`, its stores",
    ),
]
