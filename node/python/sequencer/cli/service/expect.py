"""`sequencer service expect`: announces services and readers that are deployed together."""

from typing import Annotated

import typer

from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import Output, RefusableOption, print_json, print_text


def expect(
    options: ConnectionOptions,
    names: Annotated[
        list[str] | None, typer.Argument(metavar="NAME...", help="Names of the services.")
    ] = None,
    readers: Annotated[
        list[str] | None, typer.Option("--reader", metavar="NAME", help="Name of a reader; may be repeated.")
    ] = None,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Announce services before you start them, so that none of them misses a message of another.

    Each new name starts here, and answers all later messages, however late its first replica runs. Until then it holds
    the log; `sequencer service delete` withdraws it. Names that the log knows stay as they are.

    Example: sequencer service expect accounts auctions settlement
    """
    done = options.admin().expect(services=names or (), readers=readers or ())
    if output is Output.JSON:
        print_json(done)
    elif done.outcome == "admitted":
        print_text("The new names are announced. Start them in any order.")
    else:
        print_text("The log knows these names already, so nothing has changed.")
