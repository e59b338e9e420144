"""The command `sequencer-operator`: runs the operator, checks an upgrade, prints definitions, removes finalizers."""

import asyncio
import json
import logging
import sys
from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated

import typer
import yaml

from sequencer_operator.api import custom_resource_definitions

app = typer.Typer(
    name="sequencer-operator",
    help="Deploys and heals sequencer clusters and their services on Kubernetes.",
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


NamespaceOption = Annotated[
    str, typer.Option("--namespace", help="Namespace of the operator's Lease.", envvar="POD_NAMESPACE")
]

WatchOption = Annotated[
    list[str] | None,
    typer.Option(
        "--watch",
        metavar="NAMESPACE",
        help="Only namespace with resources; may be repeated.",
        show_default="all",
    ),
]


class LogLevel(StrEnum):
    """Lowest level that is logged."""

    DEBUG = "debug"
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


class _JsonLines(logging.Formatter):
    """Formats log records as one JSON object per line, like the nodes."""

    def format(self, record: logging.LogRecord) -> str:
        line = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line)


@app.command()
def run(
    namespace: NamespaceOption = "sequencer-system",
    watched: WatchOption = None,
    listen: Annotated[
        str,
        typer.Option(
            "--listen",
            metavar="[HOST]:PORT",
            help="Address for metrics and probes; without a host, all IPv4 and IPv6 addresses.",
        ),
    ] = ":8080",
    lease_seconds: Annotated[
        float,
        typer.Option(
            "--lease-seconds",
            help="Time without renewal after which the Lease expires and another operator takes over, in seconds.",
            min=3.0,
            max=300.0,
        ),
    ] = 15.0,
    node_image: Annotated[
        str,
        typer.Option(
            "--node-image",
            metavar="IMAGE",
            help="Image for new clusters without spec.image. Existing clusters keep their image.",
            show_default="each cluster needs spec.image",
        ),
    ] = "",
    log_level: Annotated[
        LogLevel,
        typer.Option("--log-level", help="Lowest level to log, on standard error.", case_sensitive=False),
    ] = LogLevel.INFO,
) -> None:
    """Run the operator until SIGTERM or SIGINT. If several run, one is active and the others stand by."""
    host, colon, port = listen.rpartition(":")
    if not colon or not port.isdigit():
        raise typer.BadParameter(f"{listen!r} is not host:port or :port.", param_hint="--listen")
    _start_logging(log_level)
    # The Kubernetes libraries load slowly, so only commands that need them import them.
    from kubernetes.aio.config import ConfigException

    from sequencer_operator.process import Settings, run_operator

    try:
        asyncio.run(
            run_operator(
                Settings(
                    namespace, (host.strip("[]"), int(port)), lease_seconds, node_image, tuple(watched or ())
                )
            )
        )
    except ConfigException as error:
        sys.stderr.write(
            f"Found no configuration for a Kubernetes cluster: {error}. Set KUBECONFIG, or run in a pod.\n"
        )
        raise typer.Exit(3) from error
    except OSError as error:
        sys.stderr.write(
            f"Cannot listen on {listen} for metrics and probes: {error.strerror}. "
            "Choose another address with --listen.\n"
        )
        raise typer.Exit(1) from error


@app.command()
def check(namespace: NamespaceOption = "sequencer-system", watched: WatchOption = None) -> None:
    """Fail if an operator of an earlier release runs, and a cluster is not ready for this one. Nothing is changed."""
    from kubernetes.aio.config import ConfigException

    from sequencer_operator.kube import KubeError
    from sequencer_operator.upgrade_gate import find_refusals

    try:
        refusals = asyncio.run(find_refusals(namespace, tuple(watched or ())))
    except (ConfigException, KubeError, ValueError) as error:
        sys.stderr.write(f"The upgrade is not checked, because the clusters cannot be read: {error}\n")
        raise typer.Exit(3) from error
    if refusals:
        last = (
            "The upgrade is refused, and the earlier operator stays. Follow these steps, and upgrade again."
        )
        sys.stderr.write("".join(f"{line}\n" for line in (*refusals, last)))
        raise typer.Exit(1)
    typer.echo("Nothing prevents this operator from starting.")


@app.command()
def crds() -> None:
    """Print the definitions of both custom resources as YAML, for `kubectl apply`."""
    typer.echo(
        yaml.safe_dump_all(custom_resource_definitions(), sort_keys=False, width=120, allow_unicode=True),
        nl=False,
    )


@app.command()
def release(
    namespace: NamespaceOption = "sequencer-system",
    watched: WatchOption = None,
    wait_seconds: Annotated[
        float, typer.Option("--wait-seconds", help="Timeout, in seconds.", min=1.0)
    ] = 60.0,
) -> None:
    """Remove the operator's finalizers from all resources, so that they can be deleted without it.

    The data stays. A running operator stops making changes for 15 seconds; uninstall it within this time.
    """
    from sequencer_operator.release import release_all

    _start_logging(LogLevel.INFO)
    count = asyncio.run(release_all(wait_seconds, namespace=namespace, watched=tuple(watched or ())))
    typer.echo(f"Removed finalizers: {count}.")


def _start_logging(level: LogLevel) -> None:
    handler = logging.StreamHandler()
    handler.setFormatter(_JsonLines())
    logging.basicConfig(level=level.upper(), handlers=[handler], force=True)
    # At this level kopf logs every event that it receives; the loops log the results.
    if level is not LogLevel.DEBUG:
        logging.getLogger("kopf").setLevel(logging.WARNING)


def main() -> None:
    """Run the command that the process was started with."""
    app()


if __name__ == "__main__":
    main()
