"""What the commands that read a backup share: their stores, the stored cluster, and the key."""

import os
from collections.abc import Collection, Iterable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated
from uuid import UUID

import typer

from sequencer._cluster_file import CLUSTER_FILE, read_local_cluster
from sequencer._problems import Problem, Step
from sequencer._system import _paths
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.failures import usage_error
from sequencer.cli.output import print_note, print_text
from sequencer.errors import ConfigError, FailedError, UnavailableError

if TYPE_CHECKING:
    from sequencer.backup import BackupStores

IgnoreOption = Annotated[
    list[str] | None,
    typer.Option(
        "--ignore-service",
        metavar="NAME",
        help="Service or gateway group whose state need not be restorable; may be repeated.",
        envvar="SEQUENCER_IGNORE_SERVICE",
    ),
]


def cluster_uuid(text: str) -> str:
    """Parse the value of an option, and return the UUID as the names of stored objects spell it."""
    try:
        return str(UUID(text))
    except ValueError:
        step = Step("{command} lists the stored clusters.", "backup status")
        raise usage_error(Problem("usage", f"{text!r} is no UUID.", steps=(step,))) from None


def given_cluster(options: ConnectionOptions) -> str | None:
    """Return the stored cluster that --cluster selects."""
    return None if options.cluster is None else cluster_uuid(options.cluster)


def stored_cluster(options: ConnectionOptions, *, default: str | None = None) -> str | None:
    """Return the stored cluster that the command is for: that of --cluster, of the profile, of --node, or `default`.

    Addresses in variables do not count, because the pods of a backup have them, and must work without a node.

    Raises:
        UnavailableError: Only a node can name the cluster, and none responds.
    """
    if given := given_cluster(options):
        return given
    if (
        options.node
        or options.profile is not None
        or os.environ.get("SEQUENCER_PROFILE")
        or not options.store
    ):
        settings = options.selection.settings
        if options.selection.profile and settings.cluster:
            return cluster_uuid(settings.cluster)
        if (options.selection.profile or options.node) and settings.admin_endpoints:
            try:
                return cluster_uuid(options.admin().resolved().cluster)
            except UnavailableError as error:
                text = f"{error} To work without a node, select the stored cluster with --cluster."
                raise UnavailableError(text, retry_after_s=error.retry_after_s) from error
    return default and cluster_uuid(default)


def source_cluster(options: ConnectionOptions, *, default: str | None = None) -> str | None:
    """As `stored_cluster`, for a command that reads the log of one cluster. For these, --dir selects it too."""
    if options.directory is not None and not given_cluster(options):
        default = directory_cluster(options) or default
    return stored_cluster(options, default=default)


def directory_cluster(options: ConnectionOptions) -> str | None:
    """Return the cluster of `sequencer dev` that the command is for. With --store, only --dir selects one."""
    if options.store and options.directory is None and options.profile is None:
        return None
    directory = options.selection.settings.directory
    if not directory or not _paths.exists(Path(directory, CLUSTER_FILE)):
        return None
    return cluster_uuid(read_local_cluster(Path(directory)).cluster)


def require_log(stores: BackupStores, cluster: str | None, found: Iterable[tuple[str, str]]) -> None:
    """Refuse to pass a check of all stored clusters if a store lacks the one that the command is for.

    Args:
        found: Store and cluster of each log that was checked.
    """
    having = {store for store, one in found if one == cluster}
    lacking = [url for store in stores.stores if (url := str(store.location)) not in having]
    if cluster is not None and lacking:
        text = f"There is no log of the selected cluster {cluster} in {', '.join(lacking)}."
        step = Step(
            "Check the URL, and that its archiver runs. To check another stored cluster, name it with --cluster."
        )
        raise Problem("log_not_stored", text, {"cluster": cluster}, (step,)).error(FailedError)


def open_stores(
    options: ConnectionOptions, *, changes: bool = False, skipped: Collection[str] = ()
) -> BackupStores:
    """Open the selected stores, whichever stored cluster --cluster names.

    Args:
        changes: Whether the command writes to them. If a profile has selected them, a note then says so.
        skipped: URLs of stores to leave out.
    """
    # The libraries of the stores load slowly, and the help does not need them.
    from sequencer.backup import BackupStores, without_skipped

    if options.store:
        return BackupStores(without_skipped(options.store, skipped))
    options = replace(options, cluster=None)
    _require_backup(options)
    stores = BackupStores(without_skipped(options.stores(), skipped))
    if changes and (profile := options.selection.profile):
        print_note(f"This command is for {stores} (profile {profile}).")
    return stores


def _require_backup(options: ConnectionOptions) -> None:
    """Refuse the default store of `sequencer dev` until an archiver has created it."""
    path = (options.local_directory() / "store").absolute()
    is_default = not options.selection.settings.stores and options.stores() == (path.as_uri(),)
    if is_default and not _paths.exists(path):
        text = f"There is no backup in {path}: the directory does not exist."
        steps = (
            Step("To begin one", "backup archiver", ("--store", str(path))),
            Step("If the backup is elsewhere, name its store with --store."),
        )
        raise Problem("log_not_stored", text, {"store": str(path)}, steps).error(ConfigError, path="store")


def make_key() -> None:
    """Print a new random key, for the variable SEQUENCER_STORE_KEY.

    With this variable, all commands and replicas encrypt what they store. Several keys are separated by spaces: the
    first one encrypts, and all of them decrypt.

    Example: sequencer backup new-key
    """
    from sequencer.object_store import new_key

    print_text(new_key())
