"""`kubectl sequencer transfer`: the old spelling of `leader transfer`."""

from typing import Annotated

import typer

from sequencer.cli import leader
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.kubectl.options import ClusterArgument, KubectlOptions
from sequencer.cli.kubectl.shared_commands import reach
from sequencer.kubernetes import read_cluster
from sequencer.kubernetes._ownership import Ownership


def transfer(
    name: ClusterArgument = None,
    *,
    place: KubectlOptions,
    to: Annotated[
        int | None, typer.Option("--to", metavar="MEMBER", help="Id of the new leader.", min=1)
    ] = None,
) -> None:
    """Move the leadership to another member, and wait until that member accepts messages."""
    owner = Ownership(place.kubectl(), *read_cluster(place.kubectl(), name))
    owner.check_transfer(to)
    with reach(owner):
        leader.transfer(member=to, options=ConnectionOptions())
