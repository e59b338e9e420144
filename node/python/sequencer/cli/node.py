"""`sequencer node`: runs one member of a cluster in this process."""

import contextlib
import logging
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer

from sequencer._problems import Problem
from sequencer.admin._selection import check_stores
from sequencer.cli.backup.restore_options import (
    AssumeDeadOption,
    DrillOption,
    ReplaceOption,
    SkipStoreOption,
    WaitOption,
)
from sequencer.cli.backup.stores import IgnoreOption, cluster_uuid
from sequencer.cli.connection import secret_warning
from sequencer.cli.last_words import logging_failure
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.option_groups import StdinOption
from sequencer.cli.secondary_option import SecondaryOption
from sequencer.errors import ConfigError, FailedError
from sequencer.node.config import NodeConfig
from sequencer.node.config_file import above_eviction, read_config
from sequencer.node.logs import LogLevel, start_logging
from sequencer.node.native import init_node, is_initialised

_LOG = logging.getLogger(__name__)


@logging_failure()
def node(
    config: Annotated[Path, typer.Option("--config", "-c", metavar="PATH", help="TOML configuration file.")],
    init: Annotated[
        bool,
        typer.Option(
            "--init",
            help="Create a new log if the directory has none. The node first asks its peers, and refuses if it has run "
            "before: a node that lost its data needs a new id and a new data UUID.",
            envvar="SEQUENCER_INIT",
        ),
    ] = False,
    restore: Annotated[
        str | None,
        typer.Option(
            "--restore",
            metavar="latest|POSITION|TIME",
            help="With --init: begin with the state of another cluster at this point of its stored log. All founders "
            "need the same options; later members ignore them.",
            envvar="SEQUENCER_RESTORE",
        ),
    ] = None,
    restore_cluster: Annotated[
        str | None,
        typer.Option(
            "--restore-cluster",
            metavar="UUID",
            parser=cluster_uuid,
            help="Cluster to restore.",
            envvar="SEQUENCER_RESTORE_FROM",
            show_default="the only one in the stores",
        ),
    ] = None,
    secondary_of: SecondaryOption = None,
    replace: ReplaceOption = False,
    assume_dead: AssumeDeadOption = False,
    wait: WaitOption = 15.0,
    drill: DrillOption = False,
    ignored: IgnoreOption = None,
    skipped: SkipStoreOption = None,
    stores: Annotated[
        list[str] | None,
        typer.Option(
            "--store",
            metavar="URL",
            help="Object store from which --restore or --secondary-of reads, and in which --init looks for earlier "
            "log; may be repeated.",
            envvar="SEQUENCER_STORE",
        ),
    ] = None,
    lifeline: Annotated[
        Path | None,
        typer.Option(
            "--lifeline",
            metavar="PATH",
            help="Unix socket for the gateways on this host: the node sees at once if one of them dies.",
            envvar="SEQUENCER_LIFELINE",
        ),
    ] = None,
    log_level: LogLevelOption = LogLevel.INFO,
    stop_with_stdin: StdinOption = False,
) -> None:
    """Run one member of a cluster until SIGTERM or SIGINT.

    On the first signal it transfers leadership, syncs its log and exits; on the second it exits at once.
    docs/reference/node-config.md explains the configuration.

    Example: sequencer node --config /etc/sequencer/node.toml
    """
    settings = above_eviction(read_config(config))
    if secondary_of and (restore or restore_cluster or replace or assume_dead or drill):
        raise ConfigError(
            "A secondary waits, and a restore does not. Leave out --secondary-of, or the options of the restore.",
            path="--secondary-of",
        )
    is_restore_meant = restore_cluster or replace or assume_dead or drill or ignored or skipped
    if (
        init
        and restore is None
        and secondary_of is None
        and is_restore_meant
        and not is_initialised(settings)
    ):
        raise ConfigError(
            "Without --restore, the node would begin with an empty log. Add `--restore latest`, or leave out "
            "--restore-cluster, --replace and the other options of a restore.",
            path="--restore",
        )
    start_logging({"node": settings.node}, level=log_level)
    _check_secrets(settings)
    # Import the admin endpoint's libraries only here: they load slowly, and other commands do not need them.
    from sequencer.node.known_members import peers_to_ask, require_new_member
    from sequencer.node.process import NodeEndedError, run_node
    from sequencer.node.upgrading import require_upgradable

    if init and not is_initialised(settings):
        # A restore must not close its cluster, and a secondary must not wait for months, only to fail at this.
        peers_to_ask(settings)
    # A later member gets its log from the leader.
    is_founder = any(one.id == settings.node for one in settings.founders)
    waits_for = secondary_of if init and is_founder and not is_initialised(settings) else None

    def prepare(describe: Callable[[Problem], None]) -> None:
        require_upgradable(settings)
        if waits_for is not None:
            from sequencer.node.secondary import wait_as_founder

            check_stores(tuple(stores or ()))
            wait_as_founder(
                settings,
                stores or (),
                primary=waits_for,
                ignored=ignored or (),
                skipped=skipped or (),
                describe=describe,
            )
        elif init and restore is not None and is_founder and not is_initialised(settings):
            from sequencer.node.restoring import restore_founder

            check_stores(tuple(stores or ()))
            restore_founder(
                settings,
                stores or (),
                point=restore,
                cluster=restore_cluster,
                replace=replace,
                is_drill=drill,
                ignored=ignored or (),
                skipped=skipped or (),
                assume_dead=assume_dead,
                wait_s=wait,
                describe=describe,
            )
        elif init and (restore is None or not is_founder):
            if not is_initialised(settings):
                require_new_member(settings, describe, stores or ())
            init_node(settings)

    try:
        stdin = sys.stdin.fileno() if stop_with_stdin else None
        run_node(
            settings, stop_at_end_of=stdin, lifeline=lifeline, prepare=prepare, is_secondary=bool(waits_for)
        )
    except NodeEndedError as error:
        raise FailedError(f"The node stopped unexpectedly: {error}") from error


def _check_secrets(settings: NodeConfig) -> None:
    for credential in settings.credentials:
        path = Path(credential.secret_file)
        # The native node reads the files itself, and reports those that cannot be read.
        with contextlib.suppress(OSError):
            warning = secret_warning(path, path.read_bytes().strip())
            if warning is not None:
                _LOG.warning(warning)
