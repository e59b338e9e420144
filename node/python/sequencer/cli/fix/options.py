"""The options that select a group of FIX gateways."""

import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer.cli.connection import ConnectionOptions

if TYPE_CHECKING:
    from sequencer.fix import FixAdmin

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Name of the counterparty.")]


@dataclass(frozen=True)
class GroupOptions:
    """Options that select the gateways."""

    group: Annotated[
        str,
        typer.Option(
            "--group",
            metavar="NAME",
            help="Group of the gateways; default: the only one with an active FIX gateway.",
        ),
    ] = ""
    timeout: Annotated[
        float,
        typer.Option(
            "--timeout", metavar="SECONDS", help="Longest wait for each reply of the gateway.", min=1
        ),
    ] = 10.0

    def admin(self, options: ConnectionOptions, *, changes: bool = False) -> FixAdmin:
        """Return the administration of the selected group. `changes` is as for `ConnectionOptions.admin`."""
        from sequencer.fix import FixAdmin

        return FixAdmin(options.admin(changes=changes).resolved(), self.group, timeout_s=self.timeout)

    def flags(self, options: ConnectionOptions) -> str:
        """Return the flags with which a recommended command reaches the same gateways."""
        return (f" --group {shlex.quote(self.group)}" if self.group else "") + options.flags()
