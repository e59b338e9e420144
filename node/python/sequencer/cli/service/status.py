"""`sequencer service status`: which services are down, since when, why, and the commands that repair them."""

from typing import Annotated

import typer

from sequencer._problems import Problem
from sequencer.admin import ServiceHealth
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import (
    ItemsOption,
    Output,
    make_table,
    print_json,
    print_table,
    print_text,
    spelling,
)
from sequencer.cli.verdict_text import health_lines
from sequencer.errors import FailedError
from sequencer.node.status import NodeStatus


def status(
    options: ConnectionOptions,
    name: Annotated[str | None, typer.Argument(metavar="[NAME]", help="Service name; default: all.")] = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Print which version of each service answers. For one that is down, print why, and the commands that repair it.

    Example: sequencer service status ledger
    """
    admin = options.admin()
    leader = admin.leader()
    known = [one for one in leader.services if one.is_in_use]
    flags = advice_flags(options, leader)
    found = [
        admin.service(one.name, service_id=one.id).health(flags) for one in known if name in (None, one.name)
    ]
    if name is not None and not found:
        text = f"There is no service {name}. Services: {', '.join(one.name for one in known) or 'none'}."
        raise Problem("no_such_service", text, {"service": name}).error(FailedError)
    if output is Output.JSON:
        print_json(found)
    elif found:
        print_health(found, flags)
    else:
        print_text("No service is registered.")


def advice_flags(options: ConnectionOptions, leader: NodeStatus) -> str:
    """Return the flags for an advised command. It writes to the log, so it may need other credentials than a status."""
    has_credentials = leader.insecure or options.connection().tls or options.connection().identity
    return options.flags() + ("" if has_credentials else " --identity NAME --secret-file FILE")


def print_health(services: list[ServiceHealth], flags: str) -> None:
    """Print a table of the services, and then their troubles; `flags` go into the advised commands."""
    columns = ("service", "version", "state", "working replica ids", "standbys")
    rows = [
        (one.name, one.version, one.state, _numbers(one.replicas) or "none", _standbys(one))
        for one in services
    ]
    shown = len(columns) if any(one.standbys for one in services) else -1
    print_table(make_table(columns[:shown], [row[:shown] for row in rows]))
    for one in services:
        for line in (
            *health_lines(one),
            *(f"Service {one.name}: {news}" for news in (one.pending, one.last_void) if news),
            *(problem.render(spelling(flags)) for problem in one.warnings),
        ):
            print_text(line)


def _standbys(service: ServiceHealth) -> str:
    return "; ".join(f"version {version}: {_numbers(found)}" for version, found in service.standbys.items())


def _numbers(replicas: list[int]) -> str:
    return ", ".join(map(str, replicas))
