"""`sequencer service run`: runs one replica of a service."""

import logging
from dataclasses import dataclass
from functools import wraps
from pathlib import Path
from typing import Annotated, Any

import typer

from sequencer._project import (
    service_with,
)
from sequencer.admin import Admin
from sequencer.cli.last_words import logging_failure
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.option_groups import StdinOption
from sequencer.cli.secondary_option import SecondaryOption, wait_at_secondary
from sequencer.cli.service.options import PreviousOption, ServiceOptions, name_of, policy_of
from sequencer.cli.service.selection import check_not_listed_otherwise, registered_name, service_entry
from sequencer.node.config import Idle
from sequencer.node.logs import LogLevel, start_logging
from sequencer.types import service_id

_LOG = logging.getLogger(__name__)
_MIB = 1 << 20


def _option(panel: str, flag: str, text: str, **settings: Any) -> Any:  # noqa: ANN401  # as `typer.Option`
    return typer.Option(flag, help=text, rich_help_panel=panel, **settings)


@dataclass(frozen=True)
class _Replica:
    replica: Annotated[
        int,
        _option(
            "Replica",
            "--replica",
            "Number of this replica, unique across all versions.",
            metavar="NUMBER",
            min=0,
        ),
    ] = 0
    replicas: Annotated[
        int,
        _option(
            "Replica",
            "--replicas",
            "Number of replicas of this version; 0 if unknown. From 3 on, the others continue if one diverges. A "
            "canary needs this many reports.",
            metavar="COUNT",
            min=0,
        ),
    ] = 0
    metrics: Annotated[
        str | None,
        _option(
            "Replica",
            "--metrics",
            "Address for metrics, probes, and the report of a canary, which commands on other hosts read there.",
            metavar="HOST:PORT",
        ),
    ] = None
    read_at: Annotated[
        str,
        _option(
            "Replica",
            "--read-at",
            "Node to read the log from; `near` prefers the node on this or the named host, else the nearest.",
            metavar="near|any|leader|near:HOST|ADDRESS",
        ),
    ] = "near"
    idle: Annotated[
        Idle, _option("Replica", "--idle", "How the replica waits for work: sleep, yield the CPU, or spin.")
    ] = Idle.WAIT
    role: Annotated[
        str,
        _option(
            "Connection",
            "--role",
            "Role of the credentials; `client` cannot register services and schemas.",
            metavar="ROLE",
        ),
    ] = "operator"


@dataclass(frozen=True)
class _Versions:
    version: Annotated[
        int | None,
        _option("Versions", "--version", "Version of the code.", metavar="VERSION", min=1, show_default="1"),
    ] = None
    standby: Annotated[
        bool,
        _option(
            "Versions",
            "--standby",
            "While another version is active, compute no state from the log, and wait for a switch that hands it over.",
        ),
    ] = False
    previous: PreviousOption = None
    recompute: Annotated[
        bool,
        _option(
            "Versions",
            "--recompute",
            "Compute the state from the start of the log with the new rules, instead of continuing it, and count the "
            "past messages that would have got other answers.",
        ),
    ] = False
    expected: Annotated[
        list[str] | None,
        _option(
            "Versions",
            "--expect",
            "Output, field, query or attribute that may differ; may be repeated. `Receipt.fee[0..5]` bounds the "
            "change of a number.",
            metavar="NAME=REASON",
        ),
    ] = None
    gates: Annotated[
        list[str] | None,
        _option(
            "Versions",
            "--gate",
            "Other system that must allow the promotion: an HTTP server, or Prometheus with an expression that must "
            "return nothing; may be repeated.",
            metavar="NAME=URL [EXPRESSION]",
        ),
    ] = None
    check_code: Annotated[
        bool | None,
        _option(
            "Versions",
            "--check-code/--no-check-code",
            "A build that the log does not name sends nothing until it has reproduced the recent log. --check-code "
            "also checks in a new state directory, and below cluster version 5; --no-check-code never checks.",
            envvar="SEQUENCER_CHECK_CODE",
        ),
    ] = None


class _CanaryVersions(_Versions):
    """The options of `canary start`, whose service must exist."""


@dataclass(frozen=True)
class _Messages:
    from_clients: Annotated[
        bool,
        _option(
            "Messages",
            "--from-clients",
            "Register every handled message that has no owner yet as a client message. Not for messages that another "
            "service is going to emit.",
        ),
    ] = False
    client_schemas: Annotated[
        list[int] | None,
        _option(
            "Messages",
            "--client-schema",
            "Schema id of a client message to register; may be repeated.",
            metavar="SCHEMA",
        ),
    ] = None
    client_class: Annotated[
        int,
        _option(
            "Messages",
            "--client-class",
            "Session class that owns these schemas.",
            metavar="NUMBER",
            min=0,
            max=65535,
        ),
    ] = 0
    bad_input: Annotated[
        str | None,
        _option(
            "Messages",
            "--bad-input",
            "Skip messages that cannot be decoded, or halt at them.",
            metavar="skip|stop",
            show_default="skip",
        ),
    ] = None
    agree: Annotated[
        int,
        _option(
            "Messages",
            "--agree",
            "Number of equal outputs from different replicas before one enters the log. Takes effect at the "
            "registration.",
            metavar="COUNT",
            min=1,
            max=9,
        ),
    ] = 1
    start: Annotated[
        str | None,
        _option(
            "Messages",
            "--start",
            "With `history`, a new service builds its state from the whole log, and sends no outputs for the past. "
            "Takes effect at the registration.",
            metavar="registration|history",
            envvar="SEQUENCER_START",
            show_default="registration",
        ),
    ] = None
    tick: Annotated[
        float,
        _option(
            "Messages",
            "--tick",
            "Longest delay of timers while the log is idle. Takes effect at the registration.",
            metavar="SECONDS",
            min=0.0,
        ),
    ] = 0.1


@dataclass(frozen=True)
class _Snapshots:
    state: Annotated[
        Path | None,
        _option(
            "Snapshots",
            "--state",
            "Directory for snapshots of this replica.",
            metavar="DIRECTORY",
            show_default="below --dir or .sequencer",
        ),
    ] = None
    snapshot_mib: Annotated[
        float,
        _option("Snapshots", "--snapshot-mib", "MiB of log between snapshots.", metavar="MIB", min=0.01),
    ] = 64.0
    store_mib: Annotated[
        float,
        _option(
            "Snapshots",
            "--store-mib",
            "MiB of log between two snapshots in the object stores; 0 stores them only on request.",
            metavar="MIB",
            envvar="SEQUENCER_STORE_MIB",
            min=0,
        ),
    ] = 1024.0
    progress_mib: Annotated[
        float,
        _option(
            "Snapshots", "--progress-mib", "MiB of log between progress reports.", metavar="MIB", min=0.01
        ),
    ] = 16.0
    hold_mib: Annotated[
        float,
        _option(
            "Snapshots",
            "--hold-mib",
            "Above 0, the cluster keeps the log from the registration on, until `sequencer service delete`; with "
            "--store, only until it is stored. 0 allows trims of log that this service may need.",
            metavar="MIB",
            min=0,
        ),
    ] = 1024.0


@logging_failure()
def run(
    *,
    machines: Annotated[
        list[str],
        typer.Argument(
            metavar="MODULE:CLASS...|NAME",
            help="State machine classes, in the order in which they process each input; or one class in Rust; or a "
            "service in ./pyproject.toml, whose table gives the defaults of name, version and messages.",
        ),
    ],
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            metavar="NAME",
            help="Service name, which determines its id. Default: name of the first class in lower case.",
        ),
    ] = None,
    this: _Replica,
    versions: _Versions,
    messages: _Messages,
    snapshots: _Snapshots,
    options: ServiceOptions,
    secondary_of: SecondaryOption = None,
    log_level: LogLevelOption = LogLevel.INFO,
    stop_with_stdin: StdinOption = False,
) -> None:
    """Run one replica until SIGTERM or SIGINT. It then saves a snapshot and exits.

    The first replica registers the service with the cluster. A restarted replica continues from its newest snapshot.

    Example: sequencer service run ledger:Ledger --from-clients --replica 1 --replicas 2
    """
    entry = service_entry(machines)
    listed = entry if entry.name else service_with(machines)
    name, version = (entry.name or None) if name is None else name, versions.version or entry.version
    admin = options.admin()
    connection = admin.resolved() if secondary_of is None else admin.connection
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.canary import read_expectation, read_outside_gate
    from sequencer.service import ServiceSettings
    from sequencer.service.machine_loader import client_schemas_of, default_name, input_names
    from sequencer.service.program import ReplicaCode, run_until_signal

    code = ReplicaCode.load(
        entry.entrypoints,
        previous=versions.previous or (),
        recomputes=versions.recompute,
        is_standby=versions.standby,
    )
    expectations = [read_expectation(text) for text in versions.expected or ()]
    outside = [read_outside_gate(text) for text in versions.gates or ()]
    is_named = name is not None or options.service_id is not None
    name = name_of(name, options.service_id) if is_named else default_name(code.machines)
    # Outside a project, a script with --name may start a canary before its service.
    is_looked_up = isinstance(versions, _CanaryVersions) and secondary_of is None
    if not (is_named or is_looked_up):
        check_not_listed_otherwise(machines, name)
    if is_looked_up and options.service_id is None and (listed or not is_named):
        name = registered_name(
            Admin(connection), [name] if is_named or listed is None else [name, listed.name]
        )
    state = snapshots.state or options.local_directory() / "services" / f"{name}-{version}-{this.replica}"
    bad_input = policy_of(entry.bad_input if messages.bad_input is None else messages.bad_input)
    who = {"service": name, "version": version, "replica": this.replica}
    if secondary_of is not None:
        from sequencer.replay._secondary_drills import DrilledCode, secondary_drills
        from sequencer.service._identity import Build

        start_logging(who, level=log_level)
        drilled = DrilledCode(
            primary=secondary_of,
            stores=connection.stores,
            machines=entry.entrypoints,
            previous=versions.previous or (),
            service=name,
            version=version,
            build=Build.of(code.machines, code.previous),
            is_trusted=versions.check_code is False,
            bad_input=bad_input,
        )
        drills = secondary_drills(drilled, state, connection.cluster)
        wait_at_secondary(admin, secondary_of, this.metrics, stop_with_stdin=stop_with_stdin, proof=drills)
        connection = admin.resolved()
    schemas, doubtful = [*(messages.client_schemas or entry.client_schemas or ())], dict[int, str]()
    if messages.from_clients or (entry.name and not schemas and entry.client_schemas is None):
        handled = client_schemas_of(code.machines)
        if listed is not None:
            from sequencer.local.project import project_emitters

            emitted, names = project_emitters(), input_names(code.machines)
            doubtful = {one: emitted[names[one]] for one in handled if names.get(one) in emitted}
        schemas += [one for one in handled if one not in doubtful]
    settings = ServiceSettings(
        cluster=connection.cluster,
        addresses=tuple(connection.addresses),
        identity=connection.identity,
        secret=connection.secret,
        tls=connection.tls,
        stores=tuple(connection.stores),
        name=name,
        service=options.service_id or service_id(name),
        replica=this.replica,
        replicas=this.replicas,
        read_at=this.read_at,
        idle=this.idle.value,
        role=this.role,
        version=version,
        check_code=versions.check_code,
        client_schemas=tuple(schemas),
        client_class=messages.client_class,
        bad_input=bad_input,
        agree=messages.agree,
        start=entry.start if messages.start is None else messages.start,
        tick_s=messages.tick,
        state=state,
        snapshot_bytes=round(snapshots.snapshot_mib * _MIB),
        store_bytes=round(snapshots.store_mib * _MIB),
        progress_bytes=round(snapshots.progress_mib * _MIB),
        hold_bytes=round(snapshots.hold_mib * _MIB),
    )
    settings.check()
    start_logging(who, level=log_level)
    for schema in sorted(doubtful.keys() - schemas):
        _LOG.info(
            "%s seems to emit schema %d; if clients send it, add --client-schema", doubtful[schema], schema
        )
    if not is_named and name == default_name(code.machines):
        _LOG.info("the service is named after its first state machine; change the name with --name")
    run_until_signal(
        settings,
        code,
        expectations=expectations,
        outside=outside,
        metrics=this.metrics,
        stop_with_stdin=stop_with_stdin,
    )


@wraps(run, assigned=("__annotations__",))
def start(*, versions: _Versions, **options: Any) -> None:  # noqa: ANN401  # those of `run`
    """Run a replica that is a standby, unless it has another way to get its state."""
    has_state = bool(versions.previous or versions.recompute)
    fields: dict[str, Any] = vars(versions) | {"standby": versions.standby or not has_state}
    run(versions=_CanaryVersions(**fields), **options)
