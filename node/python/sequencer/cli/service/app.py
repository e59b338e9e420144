"""`sequencer service`: runs a replica of a service. `change` contains the operator's commands."""

import logging
import signal
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from typer.core import TyperGroup

from sequencer.cli.connection import ClusterAccess
from sequencer.cli.exits import EPILOG
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.option_groups import Commands, StdinOption
from sequencer.cli.service import canary, change, status
from sequencer.cli.service.target import ServiceOption, name_after, name_of
from sequencer.cli.store_option import StoresOption, stores_of
from sequencer.errors import ConfigError
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.node.config import Idle
from sequencer.node.logs import LogLevel, start_logging

if TYPE_CHECKING:
    from collections.abc import Callable

    from sequencer.state_machine import BadInputPolicy

_LOG = logging.getLogger(__name__)
_RUN = "run"
_MIB = 1 << 20

PreviousOption = Annotated[
    list[str] | None,
    typer.Option(
        "--previous",
        metavar="VERSION=CODE",
        help="Previous version whose state this one continues; may be repeated. CODE is the directory with its "
        "code, or its classes as module:Class.",
    ),
]


class _RunByDefault(TyperGroup):
    """Command group in which `run` is the default: `sequencer service module:Class` runs a state machine."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401  # typer does not name its context
        if args and args[0] not in self.commands and args[0] not in ctx.help_option_names:
            args = [_RUN, *args]
        return super().parse_args(ctx, args)


app = Commands(
    cls=_RunByDefault,
    no_args_is_help=True,
    help="Run a replica of a service with `sequencer service module:Class`, or change a service.",
    epilog=EPILOG,
)

app.add_typer(canary.app, name="canary")
app.command(epilog=EPILOG)(status.status)
app.command(epilog=EPILOG)(change.promote)
app.command(epilog=EPILOG)(change.rollback)
app.command(epilog=EPILOG)(change.cancel)
app.command("take-over", epilog=EPILOG)(change.take_over)
app.command(epilog=EPILOG)(change.skip)
app.command(epilog=EPILOG)(change.snapshot)
app.command(epilog=EPILOG)(change.delete)


@app.command(_RUN, epilog=EPILOG)
def run(
    machines: Annotated[
        list[str],
        typer.Argument(
            metavar="MODULE:CLASS...",
            help="State machine classes, in the order in which they process each input; or one class "
            "in Rust.",
        ),
    ],
    access: ClusterAccess,
    role: Annotated[
        str,
        typer.Option(
            "--role", help="Role of the credentials; `client` cannot register services and schemas."
        ),
    ] = "operator",
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            help="Service name, which determines its id. Default: name of the first class in lower case.",
        ),
    ] = None,
    service: ServiceOption = None,
    version: Annotated[int, typer.Option("--version", help="Version of the code.", min=1)] = 1,
    replica: Annotated[int, typer.Option("--replica", help="Unique number of this replica.", min=0)] = 0,
    replicas: Annotated[
        int,
        typer.Option(
            "--replicas",
            help="Total number of replicas, which determines which ones halt after a divergence; 0 if unknown.",
            min=0,
        ),
    ] = 0,
    bad_input: Annotated[
        str,
        typer.Option(
            "--bad-input", metavar="skip|stop", help="Skip messages that cannot be decoded, or halt at them."
        ),
    ] = "skip",
    agree: Annotated[
        int,
        typer.Option(
            "--agree",
            help="Number of equal outputs from different replicas before one enters the log. Takes "
            "effect at the registration.",
            min=1,
            max=9,
        ),
    ] = 1,
    tick: Annotated[
        float,
        typer.Option(
            "--tick",
            help="Maximum delay of timers while the log is idle, in seconds. Takes effect at the "
            "registration.",
            min=0.0,
        ),
    ] = 0.1,
    state: Annotated[
        Path | None,
        typer.Option(
            "--state",
            help="Directory for snapshots of this replica.",
            show_default="below --dir or .sequencer",
        ),
    ] = None,
    previous: PreviousOption = None,
    expected: Annotated[
        list[str] | None,
        typer.Option(
            "--expect",
            metavar="MESSAGE[.FIELD]=REASON",
            help="Intended difference between the outputs of the two versions; may be repeated.",
        ),
    ] = None,
    recompute: Annotated[
        bool,
        typer.Option(
            "--recompute",
            help="Compute the state from the start of the log with the new rules, instead of continuing it, and count "
            "the past messages that would have got other answers.",
        ),
    ] = False,
    gates: Annotated[
        list[str] | None,
        typer.Option(
            "--gate",
            metavar="NAME=URL [EXPRESSION]",
            help="Other system that must allow the promotion: an HTTP server, or Prometheus with an expression "
            "that must return nothing; may be repeated.",
        ),
    ] = None,
    check_code: Annotated[
        bool,
        typer.Option(
            "--check-code",
            help="After a change of the code, compute a part of the log again, and send nothing if it differs.",
            envvar="SEQUENCER_CHECK_CODE",
        ),
    ] = False,
    client_schemas: Annotated[
        list[int] | None,
        typer.Option(
            "--client-schema",
            help="Schema id of a client message to register; may be repeated.",
        ),
    ] = None,
    from_clients: Annotated[
        bool,
        typer.Option(
            "--from-clients",
            help="Register every handled message that has no owner yet as a client message. Not for messages that "
            "another service is going to emit.",
        ),
    ] = False,
    client_class: Annotated[
        int, typer.Option("--client-class", help="Session class that owns these schemas.", min=0, max=65535)
    ] = 0,
    read_at: Annotated[
        str,
        typer.Option(
            "--read-at",
            metavar="near|any|leader|near:HOST|ADDRESS",
            help="Node to read the log from; `near` prefers the node on this or the named host, else the nearest.",
        ),
    ] = "near",
    snapshot_mib: Annotated[
        float, typer.Option("--snapshot-mib", help="MiB of log between snapshots.", min=0.01)
    ] = 64.0,
    progress_mib: Annotated[
        float, typer.Option("--progress-mib", help="MiB of log between progress reports.", min=0.01)
    ] = 16.0,
    hold_mib: Annotated[
        float,
        typer.Option(
            "--hold-mib",
            help="Above 0, the cluster keeps the log from the registration on, until `sequencer service delete`; with "
            "--store, only until it is stored. 0 allows trims of log that this service may need.",
            min=0,
        ),
    ] = 1024.0,
    stores: StoresOption = None,
    store_mib: Annotated[
        float,
        typer.Option(
            "--store-mib",
            help="MiB of log between two snapshots in the object stores; 0 stores them only on request.",
            envvar="SEQUENCER_STORE_MIB",
            min=0,
        ),
    ] = 1024.0,
    idle: Annotated[
        Idle, typer.Option("--idle", help="How the replica waits for work: sleep, yield the CPU, or spin.")
    ] = Idle.WAIT,
    metrics: Annotated[
        str | None, typer.Option("--metrics", metavar="HOST:PORT", help="Address for metrics and probes.")
    ] = None,
    log_level: LogLevelOption = LogLevel.INFO,
    stop_with_stdin: StdinOption = False,
) -> None:
    """Run one replica until SIGTERM or SIGINT. It then saves a snapshot and exits.

    The first replica registers the service with the cluster. A restarted replica continues from its newest snapshot.
    """
    for machine in machines:
        if ":" not in machine:
            raise ConfigError(
                f"{machine!r} is neither a command of `sequencer service` nor a state machine. Write module:Class.",
                path="machines",
            )
    found, addresses = access.members()
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.canary import read_expectation, read_outside_gate
    from sequencer.service import ServiceSettings, load_machines, run_service, service_id
    from sequencer.service.machine_loader import client_schemas_of, native_of
    from sequencer.service.previous_code import load_previous

    classes = load_machines(machines)
    code = load_previous(previous or (), machines)
    if code and native_of(classes) is not None:
        raise ConfigError(
            "A state machine in Rust cannot continue the state of another version. Start it without --previous, and "
            "promote it with `sequencer service promote`.",
            path="previous",
        )
    if recompute and (code or native_of(classes) is not None):
        raise ConfigError(
            "--recompute is for state machines in Python, and without --previous: a new version either continues the "
            "state, or computes it again.",
            path="recompute",
        )
    expectations = [read_expectation(text) for text in expected or ()]
    outside = [read_outside_gate(text) for text in gates or ()]
    is_named = name is not None or service is not None
    name = name_of(name, service) if is_named else name_after(classes)
    settings = ServiceSettings(
        cluster=found,
        addresses=tuple(addresses),
        identity=access.identity,
        secret=access.secret(),
        role=role,
        name=name,
        service=service or service_id(name),
        version=version,
        replica=replica,
        replicas=replicas,
        bad_input=policy_of(bad_input),
        agree=agree,
        tick_s=tick,
        state=state or access.directory / "services" / f"{name}-{version}-{replica}",
        client_schemas=(*(client_schemas or ()), *(client_schemas_of(classes) if from_clients else ())),
        client_class=client_class,
        read_at=read_at,
        snapshot_bytes=round(snapshot_mib * _MIB),
        progress_bytes=round(progress_mib * _MIB),
        hold_bytes=round(hold_mib * _MIB),
        stores=stores_of(stores, None if access.connect else access.directory),
        store_bytes=round(store_mib * _MIB),
        idle=idle.value,
        check_code=check_code,
    )
    settings.check()
    start_logging({"service": name, "version": version, "replica": replica}, level=log_level)
    if not is_named:
        _LOG.info("the service is named after its first state machine; change the name with --name")
    start = partial(
        run_service,
        settings,
        classes,
        previous=code,
        expectations=expectations,
        outside=outside,
        recomputes=recompute,
    )
    _run(start, metrics, stop_with_stdin=stop_with_stdin)


canary.app.command("start", epilog=EPILOG)(run)


def _run(start: "Callable[..., None]", metrics: str | None, *, stop_with_stdin: bool) -> None:
    from sequencer._stop_requests import Stopping
    from sequencer.service import Host
    from sequencer.service.metrics import serve_metrics

    def on_start(host: Host) -> None:
        # The snapshot is already restored.
        collect_rarely()
        if metrics is not None:
            serve_metrics(host, metrics)

    with Stopping((signal.SIGTERM, signal.SIGINT), with_stdin=stop_with_stdin) as stopping:
        start(is_stopping=stopping.is_set, on_start=on_start)


def policy_of(text: str) -> "BadInputPolicy":
    """Parse the value of `--bad-input`."""
    from sequencer.state_machine import BadInputPolicy

    try:
        return BadInputPolicy(text)
    except ValueError:
        raise typer.BadParameter(
            f"{text!r} is not valid; write skip or stop.", param_hint="--bad-input"
        ) from None
