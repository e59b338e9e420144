"""`kubectl sequencer logs`: shows the logs of all pods of a cluster together."""

import contextlib
import re
from typing import Annotated

import typer

from sequencer.cli.kubectl.options import ClusterArgument, ContextOption, NamespaceOption
from sequencer.cli.output import print_note, print_text
from sequencer.cli.streams import end_with_reader
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import Kubectl
from sequencer.kubernetes._log_lines import LogLine
from sequencer.kubernetes._log_streams import new_lines, past_lines
from sequencer.kubernetes._resources import Cluster, Pod, read_cluster, read_pods
from sequencer.node.logs import LogLevel

_COLORS = {LogLevel.WARNING: "yellow", LogLevel.ERROR: "red"}
_DURATION = re.compile(r"(\d+(h|m|s))+")


def logs(
    name: ClusterArgument = None,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    service: Annotated[
        list[str] | None,
        typer.Option("--service", metavar="NAME", help="Only this service or gateway; may be repeated."),
    ] = None,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Continue with new lines until Ctrl-C.")
    ] = False,
    since: Annotated[
        str,
        typer.Option("--since", metavar="DURATION", help="Age of the oldest line, such as 30s, 10m or 2h."),
    ] = "10m",
    level: Annotated[
        LogLevel, typer.Option("--level", help="Least level of the lines.", case_sensitive=False)
    ] = LogLevel.DEBUG,
) -> None:
    """Show the logs of members, services and gateways together, in order of time."""
    if _DURATION.fullmatch(since) is None:
        raise typer.BadParameter(f"--since {since} is not a duration. Write 30s, 10m or 2h.")
    end_with_reader()
    kubectl = Kubectl(namespace, context)
    cluster, services = read_cluster(kubectl, name)
    unknown = sorted(set(service or []) - {one.name for one in services})
    if unknown:
        known = ", ".join(one.name for one in services) or "none"
        raise FailedError(
            f"Cluster {cluster.name} has no service {unknown[0]}. Its services and gateways: {known}."
        )

    def list_pods() -> list[Pod]:
        return _choose(read_pods(kubectl), cluster, service)

    # Ctrl-C ends the display, and is not an error.
    with contextlib.suppress(KeyboardInterrupt):
        pods = list_pods()
        lines = (
            new_lines(kubectl, list_pods, since, print_note)
            if follow
            else past_lines(kubectl, pods, since, print_note)
        )
        width = max((len(pod.name) for pod in pods), default=0)
        with contextlib.closing(lines):
            is_empty = True
            for line in lines:
                if line.has_level(level):
                    _print(line, width)
                    is_empty = False
        if is_empty:
            print_note(f"There are no such lines in the last {since}. Use a longer --since.")


def _choose(pods: list[Pod], cluster: Cluster, services: list[str] | None) -> list[Pod]:
    return [pod for pod in pods if pod.belongs_to(cluster) and (not services or pod.service in services)]


def _print(line: LogLine, width: int) -> None:
    color = None if line.level is None else _COLORS.get(line.level)
    print_text(*line.format(width).split("\n"), color=color)
