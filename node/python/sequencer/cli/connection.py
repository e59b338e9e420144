"""Options that select the cluster for commands that publish or read."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from sequencer._text_files import marked_encoding, read_small_file
from sequencer.cli.output import print_note
from sequencer.cli.store_option import stores_of
from sequencer.client.blocking import Client
from sequencer.errors import FailedError
from sequencer.local.cluster import DEFAULT_DIRECTORY, read_cluster

DirOption = Annotated[
    Path,
    typer.Option(
        "--dir", help="Directory of a cluster that `sequencer dev` started.", envvar="SEQUENCER_DIR"
    ),
]
ConnectOption = Annotated[
    list[str] | None,
    typer.Option(
        "--connect",
        metavar="ADDRESS",
        help="Address of a node, as host:port. Repeat it or separate several with commas. Replaces --dir.",
    ),
]
ClusterOption = Annotated[
    str | None,
    typer.Option("--cluster", metavar="UUID", help="UUID of the cluster; required with --connect."),
]
IdentityOption = Annotated[
    str, typer.Option("--identity", metavar="NAME", help="Name of the credentials; requires --secret-file.")
]
SecretFileOption = Annotated[
    Path | None,
    typer.Option(
        "--secret-file", help="File with the secret of the credentials; surrounding white space is ignored."
    ),
]


CLUSTER_OPTIONS = "--dir, or with --connect and --cluster"
"""Names of these options in error messages."""


@dataclass(frozen=True)
class ClusterAccess:
    """Options that select a cluster, with the credentials for it."""

    directory: DirOption = DEFAULT_DIRECTORY
    connect: ConnectOption = None
    cluster: ClusterOption = None
    identity: IdentityOption = ""
    secret_file: SecretFileOption = None

    def members(self) -> tuple[str, list[str]]:
        """Return UUID and addresses of the cluster.

        Raises:
            FailedError: The directory contains no cluster.
            typer.BadParameter: The options contradict each other.
        """
        addresses = split_addresses(self.connect or [])
        if bool(addresses) != (self.cluster is not None):
            raise typer.BadParameter("--connect and --cluster must be used together.")
        if self.cluster is not None:
            return self.cluster, addresses
        found = read_cluster(self.directory, options=CLUSTER_OPTIONS)
        return found.cluster, [node.address for node in found.nodes]

    def secret(self) -> bytes | None:
        """Return the secret of the credentials; None without credentials.

        Raises:
            FailedError: The secret cannot be read.
            typer.BadParameter: The options contradict each other.
        """
        if bool(self.identity) != (self.secret_file is not None):
            raise typer.BadParameter("--identity and --secret-file must be used together.")
        return None if self.secret_file is None else read_secret(self.secret_file)

    def client(self) -> Client:
        """Create a client of the cluster. The caller must enter its context.

        The variable SEQUENCER_STORE names object stores with the older part of the log. A cluster of `sequencer dev`
        has a default.

        Raises:
            ConfigError: An option has an invalid value.
            FailedError, typer.BadParameter: As for `members` and `secret`.
        """
        secret = self.secret()
        cluster, addresses = self.members()
        stores = stores_of(
            os.environ.get("SEQUENCER_STORE", "").split(), None if self.connect else self.directory
        )
        return Client(addresses, cluster=cluster, identity=self.identity, secret=secret, stores=stores)


def split_addresses(options: list[str]) -> list[str]:
    """Return the addresses of all options. Each option may contain several, separated by commas."""
    return [part.strip() for option in options for part in option.split(",") if part.strip()]


def read_secret(path: Path) -> bytes:
    """Read a secret like the nodes do.

    Raises:
        FailedError: The file cannot be read, or is empty.
    """
    try:
        secret = read_small_file(path).strip()
    except OSError as error:
        raise FailedError(f"The secret file {path} cannot be read: {error.strerror}.") from error
    if not secret:
        raise FailedError(f"The secret file {path} is empty.")
    warning = secret_warning(path, secret)
    if warning is not None:
        print_note(warning)
    return secret


def secret_warning(path: Path, secret: bytes) -> str | None:
    """Return a warning if the secret begins with a byte-order mark, which editors add; otherwise None.

    Secrets are bytes, so the mark is part of the secret. It must not be removed here, because the nodes of a cluster
    may read the same file.
    """
    encoding = marked_encoding(secret)
    if encoding is None:
        return None
    return (
        f"The secret file {path} begins with the byte-order mark of {encoding}, which counts as part of the secret. If "
        "the other side refuses it, save the file as UTF-8 without the mark."
    )
