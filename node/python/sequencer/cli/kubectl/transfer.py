"""`kubectl sequencer transfer`: moves the leadership to another member."""

from typing import Annotated

import typer

from sequencer.cli.kubectl.options import ClusterArgument, ContextOption, NamespaceOption
from sequencer.cli.kubectl.remote import admin_options, choose_pod
from sequencer.cli.output import print_text
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import Kubectl
from sequencer.kubernetes._resources import read_cluster, read_pods


def transfer(
    name: ClusterArgument = None,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    to: Annotated[
        int | None,
        typer.Option(
            "--to",
            metavar="MEMBER",
            help="Id of the new leader; default: the member with the longest log.",
            min=1,
        ),
    ] = None,
) -> None:
    """Move the leadership to another member, and wait until that member accepts messages."""
    kubectl = Kubectl(namespace, context)
    cluster, _ = read_cluster(kubectl, name)
    if to is not None:
        member = cluster.member(to)
        if not member.healthy:
            raise FailedError(f"Member {to} cannot lead now: {member.reason or 'it is not healthy'}.")
    if len(cluster.status.members) < 2:
        raise FailedError(f"Cluster {cluster.name} has no other member that could lead.")
    remote = choose_pod(cluster, read_pods(kubectl))
    words = ["sequencer", "leader", "transfer", *admin_options(cluster, remote)]
    if to is not None:
        words += ["--to", str(to)]
    print_text(*kubectl.execute(remote.pod, remote.container, *words).rstrip().split("\n"))
