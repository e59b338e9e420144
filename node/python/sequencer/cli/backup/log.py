"""`sequencer backup log`: copies the log of a cluster to object stores, with the commands that belong to it."""

import signal
from base64 import b64decode
from contextlib import suppress
from functools import partial
from threading import Event
from typing import Annotated, Any

import typer

from sequencer.cli.backup.stores import places_text
from sequencer.cli.connection import ClusterAccess
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.option_groups import StdinOption
from sequencer.cli.output import Output, OutputOption, print_json, print_text
from sequencer.cli.store_option import StoresOption, stores_of
from sequencer.cli.target import AdminAccess
from sequencer.errors import ConfigError, FailedError, RefusedError, SequencerError
from sequencer.node.logs import LogLevel, start_logging
from sequencer.types import FrameKind


def copy_log(
    *,
    access: ClusterAccess,
    admin: AdminAccess,
    stores: StoresOption = None,
    delay: Annotated[
        float, typer.Option("--delay", help="Longest time in seconds until new log is stored.", min=0.1)
    ] = 2.0,
    report_mib: Annotated[
        float,
        typer.Option(
            "--report-mib",
            help="MiB of log after which the nodes are told that they may trim what is stored.",
            min=0.01,
        ),
    ] = 16.0,
    keep_snapshots: Annotated[
        int,
        typer.Option(
            "--keep-snapshots",
            help="Stored snapshots to keep of each version of a service: the newest ones, and a spread of older ones. "
            "0 keeps all. The log is never deleted.",
            envvar="SEQUENCER_KEEP_SNAPSHOTS",
            min=0,
        ),
    ] = 24,
    metrics: Annotated[
        str | None,
        typer.Option(
            "--metrics", metavar="HOST:PORT", help="Address for metrics, probes and the status as JSON."
        ),
    ] = None,
    log_level: LogLevelOption = LogLevel.INFO,
    stop_with_stdin: StdinOption = False,
) -> None:
    """Copy the committed log to object stores until SIGTERM or SIGINT.

    The command continues an earlier copy, and may run on any host. From the first copy on, the nodes keep the log until
    it is stored; `sequencer backup end` ends that. Replicas with `--store` read older log from the stores.
    """
    from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait

    from sequencer import _native
    from sequencer._stop_requests import Stopping
    from sequencer.archiving import Archiver, ArchiveReports, CommitWatch
    from sequencer.archiving.monitoring import BackupMonitor, serve_backup
    from sequencer.backup import LogArchive
    from sequencer.object_store import ObjectStore

    cluster, addresses = access.members()
    urls = stores_of(stores, None if access.connect else access.directory)
    if not urls:
        raise ConfigError("No object store is given: use --store.", path="store")
    start_logging({"cluster": cluster}, level=log_level)
    secret, places = access.secret(), [ObjectStore(url) for url in urls]
    archivers = [
        Archiver(
            _native.Client(cluster, addresses, identity=access.identity, secret=secret),
            addresses,
            LogArchive(place, cluster=cluster),
            delay_s=delay,
            saved_state=partial(_saved_state, admin),
        )
        for place in places
    ]
    watch = CommitWatch(
        _native.Client(cluster, addresses, identity=access.identity, secret=secret), addresses
    )
    monitor = BackupMonitor(archivers, places, cluster=cluster, watch=watch, keep=keep_snapshots)
    monitor.start()
    if metrics is not None:
        serve_backup(monitor, metrics)
    reports = ArchiveReports(
        _native.Client(cluster, addresses, identity=access.identity, secret=secret, role="operator"),
        report_bytes=round(report_mib * 2**20),
    )
    ended = Event()
    with (
        Stopping((signal.SIGTERM, signal.SIGINT), with_stdin=stop_with_stdin) as stopping,
        ThreadPoolExecutor(len(archivers)) as workers,
    ):
        running = [workers.submit(archiver.run, ended.is_set) for archiver in archivers]
        try:
            while not stopping.is_set() and not wait(running, 0, FIRST_COMPLETED).done:
                position = min(archiver.position for archiver in archivers)
                reports.turn(position, 0.1, replaced_by=monitor.replaced_by)
        finally:
            ended.set()
    for one in running:
        one.result()


def _saved_state(admin: AdminAccess) -> bytes | None:
    """Return the newest snapshot of the core that a node has saved."""
    found: list[dict[str, Any]] = []
    try:
        clients = admin.clients()
    except FailedError:
        # Only needed if the nodes have trimmed the log before.
        return None
    for client in clients:
        with suppress(SequencerError, FailedError, RefusedError):
            found.append(client.send("GET", "/v1/saved-state", None))
    newest = max(found, key=lambda one: int(one["position"]), default=None)
    return None if newest is None else b64decode(newest["snapshot"])


def make_key() -> None:
    """Print a new random key, for the variable SEQUENCER_STORE_KEY.

    With this variable, all commands and replicas encrypt what they store. Several keys are separated by spaces: the
    first one encrypts, and all of them decrypt.
    """
    from sequencer.object_store import new_key

    print_text(new_key())


def end(access: ClusterAccess, output: OutputOption = Output.TEXT) -> None:
    """Tell the cluster that its log is no longer copied, so that trims need not wait for the copy.

    Stop `sequencer backup log` first; its next start begins again. What is stored stays in the stores. Each service
    holds the log from its registration on again, so this frees no space that lies behind a registration.
    """
    from sequencer.archiving import archived_body

    done = _change(access, archived_body(None))
    if output is Output.JSON:
        print_json(done)
    else:
        print_text(
            "Trims of the log no longer wait for a copy. But each service now holds the log from its registration on, "
            "so this may free no space: `sequencer status` names the holder."
        )


def activate(access: ClusterAccess, stores: StoresOption = None, output: OutputOption = Output.TEXT) -> None:
    """Let the gateways of a restored copy become active, or open a replaced cluster again.

    Before that, make sure that no gateway of the other cluster is connected to the same counterparties. To open a
    replaced cluster, name all stores of its `sequencer backup log`: the record of the replacement is deleted there.
    """
    from sequencer.archiving import activating_bodies
    from sequencer.backup import LogArchive, forget_replacement, replacement_of
    from sequencer.object_store import ObjectStore

    cluster, _ = access.members()
    opening, gateways_on = activating_bodies()
    places = [ObjectStore(url) for url in stores_of(stores, None if access.connect else access.directory)]
    # Invariant: a cluster is opened only after the record is gone, or `sequencer backup log` would close it again.
    known = [
        place
        for place in places
        if replacement_of(place, cluster) is not None or LogArchive(place, cluster=cluster).own_parts()
    ]
    need = "To open a replaced cluster, name the stores of its `sequencer backup log` with --store."
    if known:
        if unknown := [place for place in places if place not in known]:
            raise ConfigError(
                f"There is no log of cluster {cluster} in {places_text(unknown)}. {need}", path="store"
            )
        for place in places:
            forget_replacement(place, cluster)
        _change(access, opening)
    done = _change(access, gateways_on)
    if not known and done["outcome"] != "admitted":
        where = f"no log of it is in {places_text(places)}" if places else "no store is given"
        raise ConfigError(
            f"Nothing was changed: this cluster is no copy with inactive gateways, and {where}. {need}",
            path="store",
        )
    if output is Output.JSON:
        print_json(done)
    elif known:
        print_text("The cluster takes messages, and its gateways may become active.")
    else:
        print_text(
            "The cluster is no longer a copy: its gateways may become active, unless it has been replaced."
        )


def _change(access: ClusterAccess, body: bytes) -> dict[str, Any]:
    """Change what the cluster retains."""
    from sequencer.admin._command import send_command

    cluster, addresses = access.members()
    return send_command(
        cluster=cluster,
        addresses=addresses,
        identity=access.identity,
        secret=access.secret(),
        kind=FrameKind.RETENTION,
        body=body,
        source_id=0,
    )
