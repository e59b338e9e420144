"""Options and arguments that several commands for services share."""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._problems import Step
from sequencer.admin import Admin
from sequencer.admin._selection import split_addresses
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.option_groups import without_variable

if TYPE_CHECKING:
    from sequencer.admin import Service
    from sequencer.state_machine import BadInputPolicy

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Service name.")]
ServiceIdOption = Annotated[
    int | None,
    typer.Option(
        "--service-id",
        metavar="ID",
        help="Id of the service; needed only if it is not the one that its name determines.",
        min=1,
        max=2**32 - 1,
    ),
]
AtOption = Annotated[
    int,
    typer.Option(
        "--at",
        metavar="POSITION",
        help="Position at which the switch takes effect; 0 for the next one. Not for standbys.",
        min=0,
    ),
]
WaitOption = Annotated[
    float,
    typer.Option(
        "--wait",
        metavar="SECONDS",
        help="Longest wait for each step, such as the switch and the first answer; 0 returns at once. "
        "Large tables add the time to move their rows.",
        min=0,
    ),
]
UnseenOption = Annotated[
    bool, typer.Option("--allow-unseen", help="Accept that some replicas send no report.")
]
LoseOption = Annotated[
    bool,
    typer.Option(
        "--may-lose", help="Accept that the next version drops attributes, timers or types of messages."
    ),
]
ConflictOption = Annotated[
    list[str] | None,
    typer.Option(
        "--accept",
        "--accept-conflict",
        metavar="NAME",
        help="Accept what a refusal names: a conflict between programs, or new rules for past epochs. Repeatable.",
        show_default=False,
    ),
]
PreviousOption = Annotated[
    list[str] | None,
    typer.Option(
        "--previous",
        metavar="VERSION=CODE",
        help="Previous version whose code runs in this process and computes the state that this one continues; may be "
        "repeated. CODE is the directory with its code, or its classes as module:Class.",
        rich_help_panel="Versions",
    ),
]


@dataclass(frozen=True)
class ServiceOptions(ConnectionOptions):
    """Options that select a cluster and, if its id is not derived from its name, a service."""

    service_id: ServiceIdOption = None

    def service(self, name: str | None, *, changes: bool = True) -> Service:
        """Return the selected service; `changes` is as for `admin`."""
        name = name_of(name, self.service_id)
        return self.admin(changes=changes).service(name, service_id=self.service_id)

    def _flags_for(self, step: Step) -> str:
        if step.command.split()[0] != "service" or not step.arguments:
            return super()._flags_for(step)
        has_id = "--service-id" in step.arguments or step.command == "service status"
        number = "" if self.service_id is None or has_id else f" --service-id {self.service_id}"
        return number + self.flags()


@dataclass(frozen=True)
class ReplicaOptions(ServiceOptions):
    """`ServiceOptions` for commands that read the reports of replicas."""

    replica_address: Annotated[
        list[str] | None,
        typer.Option(
            "--replica-address",
            metavar="ADDRESS",
            help="Metrics address of a replica, as host:port; repeat it or use commas to name all of them. Used only "
            "if the leader has no reports, as in a cluster below version 3.",
            envvar="SEQUENCER_REPLICA_ADDRESSES",
            callback=without_variable,
            rich_help_panel="Connection",
        ),
    ] = None

    def admin(self, *, changes: bool = False) -> Admin:
        """Return the administration of the selected cluster, which also knows where the replicas are."""
        found = super().admin(changes=changes).connection
        addresses = split_addresses(self.replica_address or []) or found.replica_addresses
        # Replicas that were started with the same flags keep their state in the local directory.
        directory = (
            self.local_directory() if self.connect or self.node or self.selection.profile else found.directory
        )
        return Admin(replace(found, replica_addresses=addresses, directory=directory))


def name_of(name: str | None, service_id: int | None) -> str:
    """Return the name of a service that a name or an id selects."""
    if not name and service_id is None:
        raise typer.BadParameter("select a service by its name, or with --service-id.")
    return name or f"service-{service_id}"


def policy_of(text: str) -> BadInputPolicy:
    """Parse the value of `--bad-input`."""
    from sequencer.state_machine import BadInputPolicy

    try:
        return BadInputPolicy(text)
    except ValueError:
        raise typer.BadParameter(
            f"{text!r} is not valid; write skip or stop.", param_hint="--bad-input"
        ) from None
