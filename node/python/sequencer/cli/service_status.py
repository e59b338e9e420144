"""`sequencer service status`: which services are down, since when, why, and the commands that repair them."""

import shlex
from datetime import timedelta
from typing import Annotated, Literal

import msgspec
import typer

from sequencer.cli.exits import FailedError
from sequencer.cli.local_cluster import DEFAULT_DIRECTORY
from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.cli.target import AdminAccess, find_leader
from sequencer.node.status import NodeStatus, ServiceStatus

State = Literal["up", "halted", "diverged", "down", "unknown"]


class ServiceHealth(msgspec.Struct, frozen=True, kw_only=True):
    """Condition of one service.

    Attributes:
        replicas: Numbers of the replicas that answer.
        down_s: Time without such a replica. An election restarts it.
        remedies: Commands, by the case in which they help.
    """

    name: str
    version: int
    state: State
    replicas: list[int]
    down_s: float | None
    why: str
    remedies: dict[str, str]

    def lines(self) -> list[str]:
        """Describe the trouble, if there is any."""
        since = "" if self.down_s is None else f" has been down for {timedelta(seconds=round(self.down_s))}"
        remedies = [f"  {case}: {command}" for case, command in self.remedies.items()]
        return [f"Service {self.name}{since}: {self.why}", *remedies] if remedies else []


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
    return [judge(service, options) for service in leader.services if not service.is_deleted]


def judge(service: ServiceStatus, options: str) -> ServiceHealth:
    """Judge one service. `options` end each command."""
    active = [one for one in service.connected or () if one.is_active and one.replica not in service.diverged]
    working = sorted(one.replica for one in active if one.halted_at is None)
    halted = next((one for one in active if one.halted_at is not None), None)
    name, version = shlex.quote(service.name), service.run_by or service.version
    state: State = "up" if len(working) >= service.agree else "down"
    why, remedies = "", {}
    if service.connected is None:
        state, why = "unknown", "the leader's release does not report replicas."
    elif halted is not None:
        state = "up" if state == "up" else "halted"
        why = f"replica {halted.replica} reports: {halted.reason}"
        remedies["If the message is wrong"] = f"skip {name} {halted.halted_at}"
    elif service.diverged:
        state = "up" if state == "up" else "diverged"
        why = f"these replicas differ from the log: {', '.join(map(str, service.diverged))}. Their logs show how."
        remedies["If a replay confirms the log, restart them after"] = f"promote {name} --version {version}"
    elif state == "down":
        why = f"{len(working)} replicas of version {version} are connected; it needs {service.agree}."
        replica = max((one.replica + 1 for one in service.connected), default=0)
        remedies["Start one"] = f"run MODULE:CLASS --name {name} --version {version} --replica {replica}"
    if remedies and state != "up" and service.until is not None:
        remedies["Or let the promoted version answer"] = f"take-over {name}"
    return ServiceHealth(
        name=service.name,
        version=service.version,
        state=state,
        replicas=working,
        down_s=None if state == "up" else service.down_s,
        why=why,
        remedies={case: f"sequencer service {words}{options}" for case, words in remedies.items()},
    )
