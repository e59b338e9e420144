"""`kubectl sequencer top`: runs `sequencer top` in a pod of the cluster, which reaches all members and replicas."""

import subprocess
import sys
from collections.abc import Sequence
from typing import Annotated

import typer

from sequencer.cli.exits import ExitCode
from sequencer.cli.kubectl.options import ClusterArgument, ContextOption, NamespaceOption
from sequencer.cli.kubectl.remote import admin_options, choose_pod, client_options
from sequencer.cli.output import Output, OutputOption, print_text
from sequencer.kubernetes._calls import Kubectl, missing
from sequencer.kubernetes._resources import PREFIX, Cluster, Pod, Service, read_cluster, read_pods

_METRICS_PORT = 9464


def top(
    name: ClusterArgument = None,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    once: Annotated[
        bool,
        typer.Option(
            "--once", help="Print one update and stop. Without a terminal, the command always does that."
        ),
    ] = False,
    every_s: Annotated[float, typer.Option("--every", help="Seconds between updates.", min=0.1)] = 1.0,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show throughput, latency and lag of each service, and the state of the members. Ctrl-C stops the command."""
    kubectl = Kubectl(namespace, context)
    cluster, services = read_cluster(kubectl, name)
    pods = read_pods(kubectl)
    remote = choose_pod(cluster, pods)
    words = [
        *("sequencer", "top", *admin_options(cluster, remote), *client_options(cluster, remote)),
        *(word for place in _metrics(cluster, services, pods) for word in ("--service-metrics", place)),
        *("--every", f"{every_s:g}", "--output", output.value),
    ]
    # Only a terminal passes Ctrl-C on to the pod. Without one, the remote command might never end.
    if once or output is Output.JSON or not (sys.stdin.isatty() and sys.stdout.isatty()):
        print_text(*kubectl.execute(remote.pod, remote.container, *words, "--once").rstrip().split("\n"))
        return
    options = ("--stdin", "--tty", f"--container={remote.container}")
    command = kubectl.command("exec", remote.pod, *options, "--", *words)
    try:
        code = subprocess.run(command, check=False).returncode  # noqa: S603  # the user's own kubectl
    except OSError as error:
        raise missing(error) from error
    except KeyboardInterrupt:
        return
    if code != 0:
        # The remote command has already printed the reason.
        raise typer.Exit(ExitCode.FAILED)


def _metrics(cluster: Cluster, services: Sequence[Service], pods: Sequence[Pod]) -> list[str]:
    """Return the metrics addresses of all replicas of state machines."""
    machines = {one.name for one in services if one.spec.kind == "Machine"}
    return [
        (
            "https://{}:{}/metrics" if pod.metadata.labels.get(f"{PREFIX}/tls") == "required" else "{}:{}"
        ).format(f"[{pod.status.pod_ip}]" if ":" in pod.status.pod_ip else pod.status.pod_ip, _METRICS_PORT)
        for pod in pods
        if pod.belongs_to(cluster) and pod.service in machines and pod.status.pod_ip
    ]
