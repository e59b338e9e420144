"""`sequencer service status`: which services are down, since when, why, and the commands that repair them."""

from typing import Annotated

import typer

from sequencer.admin import ServiceHealth, judge_services
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.errors import FailedError
from sequencer.node.status import NodeStatus


def status(
    options: ConnectionOptions,
    name: Annotated[str | None, typer.Argument(metavar="[NAME]", help="Service name; default: all.")] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Print which services are down, since when and why, with the commands that repair them.

    Example: sequencer service status ledger
    """
    leader = options.admin().leader()
    known = judge_services(leader, advice_flags(options, leader))
    found = [one for one in known if name in (None, one.name)]
    if name is not None and not found:
        raise FailedError(
            f"There is no service {name}. Services: {', '.join(one.name for one in known) or 'none'}."
        )
    if output is Output.JSON:
        print_json(found)
    elif found:
        print_health(found)
    else:
        print_text("No service is registered.")


def advice_flags(options: ConnectionOptions, leader: NodeStatus) -> str:
    """Return the flags for an advised command. It writes to the log, so it may need other credentials than a status."""
    has_credentials = leader.insecure or options.connection().tls or options.connection().identity
    return options.flags() + ("" if has_credentials else " --identity NAME --secret-file FILE")


def print_health(services: list[ServiceHealth]) -> None:
    """Print a table of the services, and then their troubles."""
    rows = [
        (one.name, one.version, one.state, ", ".join(map(str, one.replicas)) or "none") for one in services
    ]
    print_table(make_table(("service", "version", "state", "working replicas"), rows))
    for line in (line for one in services for line in one.lines()):
        print_text(line)
