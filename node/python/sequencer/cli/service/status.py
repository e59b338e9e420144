"""`sequencer service status`: which services are down, since when, why, and the commands that repair them."""

import shlex
from datetime import timedelta
from typing import Annotated, Literal

import msgspec
import typer

from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.cli.target import AdminAccess, find_leader
from sequencer.errors import FailedError
from sequencer.local.cluster import DEFAULT_DIRECTORY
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
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer._bodies import NO_SKIP, SUCCESSOR
    from sequencer.state_machine.versions import LogVersion

    connected = service.connected or ()
    active = [one for one in connected if one.is_active and one.replica not in service.diverged]
    working = sorted(one.replica for one in active if one.halted_at is None and not service.is_taken_over)
    # After a take-over, only the replicas of the next version matter.
    deciding = [one for one in connected if not one.is_active] if service.is_taken_over else active
    halted = next((one for one in deciding if one.halted_at is not None), None)
    name, runner = shlex.quote(service.name), service.run_by or service.version
    is_followed = service.until is not None and service.next_run_by != runner
    free = max((one.replica + 1 for one in connected), default=0)

    def run(version: int, replica: int) -> str:
        previous = f" --previous {service.version}=DIRECTORY" if service.run_by and version == runner else ""
        return f"run MODULE:CLASS --name {name} --version {version} --replica {replica}{previous}"

    state: State = "up" if len(working) >= service.agree else "down"
    why, remedies = "", {}
    if service.connected is None:
        state, why = "unknown", "the leader's release does not report replicas."
    elif halted is not None:
        state = "up" if state == "up" else "halted"
        why = f"replica {halted.replica} reports: {halted.reason}"
        if not halted.reason.startswith(NO_SKIP):
            remedies["If the message is wrong"] = f"skip {name} {halted.halted_at}"
        else:
            version = (service.next_run_by or runner) if service.is_taken_over else runner
            remedies["Correct its code or options, and restart it"] = run(version, halted.replica)
            if (
                state != "up"
                and service.epoch > 1
                and (service.k, service.until, service.run_by) == (0, None, None)
            ):
                remedies["Or, if the promotion has failed, return"] = f"rollback {name} --wait 0"
                remedies["and then"] = f"take-over {name}"
    elif service.is_taken_over:
        version = service.next_run_by or runner
        why = f"replicas of version {version} must end epoch {service.epoch}, and have not done so yet."
        # An older leader may have let replicas take over from themselves. They then need the flag in their number.
        remedies["If none runs, start one" if is_followed else "Start one with this number"] = run(
            version, free if is_followed else SUCCESSOR | free
        )
    elif service.diverged:
        state = "up" if state == "up" else "diverged"
        why = f"these replicas differ from the log: {', '.join(map(str, service.diverged))}. Their logs show how."
        # After a return, the number of the replicas' own version would bring back the withdrawn code.
        number = LogVersion(service.version, runner).number
        remedies["If a replay confirms the log, restart them after"] = f"promote {name} --version {number}"
    elif state == "down":
        why = f"{len(working)} replicas of version {runner} are connected and have caught up; it needs {service.agree}."
        remedies["Start one"] = run(runner, free)
    if remedies and state != "up" and is_followed and not service.is_taken_over:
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
