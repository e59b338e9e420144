"""Options and arguments that several commands for services share."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._problems import Step
from sequencer.cli.connection import ConnectionOptions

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
AcceptOption = Annotated[
    list[str] | None,
    typer.Option(
        "--accept", metavar="NAME", help="Accept a loss that a refusal names. Repeatable.", show_default=False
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
