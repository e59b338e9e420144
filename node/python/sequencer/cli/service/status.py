"""`sequencer service status`: which services are down, since when, why, and the commands that repair them."""

import shlex
from typing import Annotated

import typer

from sequencer.admin._service_health import ServiceHealth, judge_services
from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.cli.target import AdminAccess, find_leader
from sequencer.errors import FailedError
from sequencer.local.cluster import DEFAULT_DIRECTORY
from sequencer.node.status import NodeStatus


def status(
    admin: AdminAccess,
    name: Annotated[str | None, typer.Argument(metavar="[NAME]", help="Service name; default: all.")] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Print which services are down, since when and why, with the commands that repair them."""
    known = health_of(find_leader(admin.clients()).status, admin)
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


def print_health(services: list[ServiceHealth]) -> None:
    """Print a table of the services, and then their troubles."""
    rows = [
        (one.name, one.version, one.state, ", ".join(map(str, one.replicas)) or "none") for one in services
    ]
    print_table(make_table(("service", "version", "state", "working replicas"), rows))
    for line in (line for one in services for line in one.lines()):
        print_text(line)


def health_of(leader: NodeStatus | None, admin: AdminAccess) -> list[ServiceHealth]:
    """Judge all services by the leader's status. Commands select the cluster as `admin` does."""
    if leader is None:
        return []
    options = "" if admin.directory == DEFAULT_DIRECTORY else f" --dir {shlex.quote(str(admin.directory))}"
    if admin.node:
        addresses = ",".join(member.address for member in leader.members if member.address)
        options = f" --connect {shlex.quote(addresses)} --cluster {leader.cluster}"
        options += "" if leader.insecure or leader.tls else " --identity NAME --secret-file FILE"
    return judge_services(leader, options)
