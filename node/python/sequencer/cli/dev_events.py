"""Prints the events of `sequencer dev`: as sentences for people, or as one line of JSON each for programs."""

import contextlib
import io
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import assert_never

from sequencer._project import ServiceEntry, read_project
from sequencer.admin import Connection
from sequencer.cli.output import Output, make_table, print_json, print_table, print_text
from sequencer.cli.replay_report import print_difference
from sequencer.cli.verdict_text import verdict_lines
from sequencer.cli.web.server import ConsoleServer
from sequencer.local import (
    ClusterStarted,
    ClusterStopped,
    CodeReplayed,
    DevEvent,
    GatewayNotice,
    LeaderElected,
    NodeEnded,
    NodeRestarted,
    ProjectNotice,
    ReplicasStarted,
    ServiceNotice,
    VerdictChanged,
)
from sequencer.local._devloop._dev_service import directory_option
from sequencer.local.cluster import config_path, log_path

_DIFFERENCES_SHOWN = 3


class EventPrinter:
    """Prints events, serves the console, and in text mode also runs the live view of the services' messages.

    Args:
        is_listed: Whether the list of a project runs, which reports its readiness itself.
    """

    def __init__(self, directory: Path, output: Output, *, is_listed: bool) -> None:
        self._directory, self._is_listed = directory, is_listed
        self._machines: dict[str, tuple[str, ...]] = {}
        self._first_position: int | None = None
        self._is_json = output is Output.JSON
        self._view: subprocess.Popen[bytes] | None = None
        self._console: ConsoleServer | None = None
        self._code = {one.name: one for one in read_project().services} if is_listed else {}

    def print(self, event: DevEvent) -> None:
        """Print one event."""
        match event:
            case ClusterStarted():
                self._print_start(event)
            case LeaderElected(node=node, term=term):
                ready = " Ready; Ctrl-C stops the cluster." if event.is_first and not self._is_listed else ""
                self._say("leader", f"Node {node} is the leader in term {term}.{ready}", node=node, term=term)
            case NodeEnded(node=node, pid=pid, how=how, is_restarted=is_restarted):
                text = f"Node {node} has exited ({how})" + (
                    ", and will be restarted." if is_restarted else "."
                )
                if event.is_given_up:
                    text += f"\nIt keeps exiting soon after its start. Last log lines:\n{event.log_tail}"
                self._say("ended", text, node=node, pid=pid, how=how, is_restarted=is_restarted)
            case NodeRestarted(node=node, pid=pid):
                self._say("restarted", f"Node {node} was restarted as process {pid}.", node=node, pid=pid)
            case ClusterStopped(killed=killed):
                self.close()
                text = "".join(f"Node {node} did not stop in time and was killed.\n" for node in killed)
                text += "All nodes have stopped. Run the same command to continue with this cluster."
                self._say("stopped", text, killed=killed)
            case CodeReplayed(service=service, version=version):
                text = _describe_replay(event, f" through {service}" if self._is_listed else "")
                self._say("replayed", text, service=service, version=version, text=text)
            case ServiceNotice(kind=kind, service=service, version=version, text=text):
                self._say(kind, text, service=service, version=version, text=text)
            case GatewayNotice(name=name, pid=pid, text=text):
                self._say(event.kind, text, name=name, pid=pid, text=text)
            case ProjectNotice(kind=kind, name=name, pid=pid, text=text):
                lines = (
                    [f"{'':>9}  {name:<8} | {line}" for line in text.split("\n")]
                    if kind == "output"
                    else [text]
                )
                self._say(kind, "\n".join(lines), name=name, pid=pid, text=text)
            case VerdictChanged():
                self._print_verdict(event)
            case ReplicasStarted(service=service, machines=machines, position=position):
                self._machines[service] = machines
                known = self._code.get(service) or ServiceEntry(name=service, entrypoints=machines)
                self._code[service] = replace(known, entrypoints=machines)
                self._restart_view(position)
            case _:
                assert_never(event)

    def close(self) -> None:
        """End the console and the live view."""
        if self._console is not None:
            self._console.close()
            self._console = None
        self._end_view()

    def _end_view(self) -> None:
        if self._view is not None:
            self._view.kill()
            self._view.communicate()
            self._view = None

    def _say(self, event: str, sentences: str, /, **facts: object) -> None:
        if self._is_json:
            print_json({"event": event, **facts})
        else:
            print_text(*sentences.split("\n"))

    def _print_verdict(self, event: VerdictChanged) -> None:
        if self._is_json:
            print_json({"event": "verdict" if event.holds else "verdict_ended", "verdict": event.verdict})
        elif event.holds:
            for line, color in verdict_lines([event.verdict]):
                print_text(line, color=color or None)
        else:
            print_text(f"No longer reported: {event.verdict.text}")

    def _print_start(self, event: ClusterStarted) -> None:
        directory, cluster, pids = event.directory, event.cluster, event.pids
        nodes = [
            {"id": one.id, "pid": pids[one.id], "address": one.address, "admin": one.admin}
            for one in cluster.nodes
        ]
        text = (
            f"Cluster {cluster.cluster} in {directory}. It is insecure: clients need no credentials or TLS."
        )
        connection, flags = Connection.from_directory(directory), directory_option(directory)
        self._console = console = ConsoleServer(connection, self._code, flags=flags)
        self._say(
            "started", text, dir=str(directory), cluster=cluster.cluster, nodes=nodes, console=console.url
        )
        if not self._is_json:
            rows = [
                (
                    one.id,
                    pids[one.id],
                    one.address,
                    f"http://{one.admin}",
                    config_path(directory, one.id),
                    log_path(directory, one.id),
                )
                for one in cluster.nodes
            ]
            print_table(
                make_table(("node", "pid", "clients", "admin", "configuration", "log"), rows, right=("pid",))
            )
            print_text(f"The console is at {console.url}")

    def _restart_view(self, position: int) -> None:
        """Show the messages in a new process, which imports the message classes as they are now."""
        self._end_view()
        if not self._is_json:
            self._first_position = position if self._first_position is None else self._first_position
            places = map(str, (self._directory, self._first_position, position))
            machines = (f"{service}={one}" for service, own in self._machines.items() for one in own)
            self._view = subprocess.Popen(  # noqa: S603  # this package
                [sys.executable, "-m", "sequencer.cli.dev_view", *places, *machines],
                stdin=subprocess.PIPE,
                process_group=0,
            )


def _describe_replay(event: CodeReplayed, through: str) -> str:
    if (shadow := event.shadow) is None:
        return f"The code was not replayed, because no store has the log before {event.log_start}."
    # `run_dev` reports one event at a time, so no other thread prints meanwhile.
    with contextlib.redirect_stdout(io.StringIO()) as text:
        print_text(f"Replayed the log{through}: {shadow.differing} of {shadow.causes} answers would differ.")
        for difference in shadow.differences[:_DIFFERENCES_SHOWN]:
            print_difference(difference, "difference")
    return f"{text.getvalue()}{event.skipped}".rstrip()
