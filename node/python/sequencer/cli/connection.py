"""The options by which every command selects its cluster; docs/guides/connect.md describes them."""

import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from msgspec.structs import replace

from sequencer._cluster_file import CLUSTER_FILE, DEFAULT_DIRECTORY, default_stores
from sequencer._problems import Problem, Step, in_shell, problem_of, respell
from sequencer._text._text_files import marked_encoding
from sequencer.admin import Admin, Connection, Profile, Profiles
from sequencer.admin._selection import (
    CONTRADICTION,
    Selection,
    check_stores,
    is_near_dev_cluster,
    select_cluster,
    split_addresses,
)
from sequencer.cli.option_groups import without_variable
from sequencer.cli.output import as_advice, current_platform, print_note
from sequencer.errors import ConfigError, NotAuthorizedError, RejectedError, SequencerError

if TYPE_CHECKING:
    from sequencer.client.blocking import Client

LeaseOption = Annotated[
    bool,
    typer.Option(
        "--take-lease",
        help="Take over the `operator` lease first, which stops its previous holder from making changes.",
    ),
]

_WHOLE_COMMANDS = frozenset(
    {"status", "doctor", "finalize", "service status", "schema list", "fix sessions", "subscribe"}
    | {"log dump", "log tail", "secondary status", "secondary switchover"}
)
"""Advised commands that are complete without arguments. A text names others only to refer to them, or means another
cluster, as with `backup activate` after a restore."""
_PLACES = frozenset({"--profile", "--node", "--connect", "--cluster", "--dir", "--log"})
"""Flags with which an advised command selects its cluster already."""


def _option(flag: str, metavar: str, variable: str, text: str) -> Any:  # noqa: ANN401  # as `typer.Option`
    """Return an option of the group. `select_cluster` reads the variable, because it ranks below other flags."""
    return typer.Option(
        flag,
        metavar=metavar,
        help=text,
        envvar=variable,
        callback=without_variable,
        rich_help_panel="Connection",
    )


@dataclass(frozen=True)
class ConnectionOptions:
    """Options that select a cluster, with the credentials for it. The fields hold only what flags have given."""

    profile: Annotated[
        str | None,
        _option(
            "--profile", "NAME", "SEQUENCER_PROFILE", "Connection that `sequencer profile save` has saved."
        ),
    ] = None
    node: Annotated[
        list[str] | None,
        _option(
            "--node",
            "ADDRESS",
            "SEQUENCER_ADMIN",
            "Admin endpoint of a node, as host:port or URL. One is enough; repeat it or use commas for more.",
        ),
    ] = None
    connect: Annotated[
        list[str] | None,
        _option(
            "--connect",
            "ADDRESS",
            "SEQUENCER_ADDRESSES",
            "Address at which a member serves the log, as host:port; repeat it or use commas. Default: ask --node.",
        ),
    ] = None
    cluster: Annotated[
        str | None,
        _option("--cluster", "UUID", "SEQUENCER_CLUSTER", "UUID of the cluster. Default: ask --node."),
    ] = None
    directory: Annotated[
        Path | None,
        _option(
            "--dir",
            "PATH",
            "SEQUENCER_DIR",
            "Directory of a cluster of `sequencer dev`. Default: .sequencer.",
        ),
    ] = None
    tls_dir: Annotated[
        Path | None,
        _option(
            "--tls-dir",
            "PATH",
            "SEQUENCER_TLS_DIR",
            "Directory with ca.crt, tls.crt and tls.key, which replace token and secret.",
        ),
    ] = None
    token_file: Annotated[
        Path | None,
        _option(
            "--token-file", "PATH", "SEQUENCER_ADMIN_TOKEN_FILE", "File with the token for admin endpoints."
        ),
    ] = None
    identity: Annotated[
        str | None,
        _option(
            "--identity",
            "NAME",
            "SEQUENCER_IDENTITY",
            "Name of the credentials for the log; needs --secret-file.",
        ),
    ] = None
    secret_file: Annotated[
        Path | None,
        _option(
            "--secret-file",
            "PATH",
            "SEQUENCER_SECRET_FILE",
            "File with the secret of these credentials; surrounding white space is ignored.",
        ),
    ] = None
    store: Annotated[
        list[str] | None,
        _option(
            "--store",
            "URL",
            "SEQUENCER_STORE",
            "Object store with snapshots and the older log, such as s3://bucket/folder; may be repeated. Default for "
            "a cluster of `sequencer dev`: the stores that it was restored from, or `store` in --dir.",
        ),
    ] = None

    def connection(self) -> Connection:
        """Return the selected connection. It may lack `cluster` and `addresses`; `admin().resolved()` has them.

        Raises:
            FailedError: A file cannot be read.
            ConfigError: A profile or the URL of a store is invalid.
            typer.BadParameter: The options contradict each other.
        """
        return self._connection

    def admin(self, *, changes: bool = False) -> Admin:
        """Return the administration of the selected cluster.

        Args:
            changes: Whether the command changes the cluster. If a profile or variables have selected the cluster, a
                note then says which one it is.
        """
        admin, name = Admin(self.connection()), self.selection.profile
        # Behind a tunnel, the user has selected the cluster on the command line of `kubectl sequencer`.
        is_visible = (
            self.node or self.connect or admin.connection.directory or os.environ.get("SEQUENCER_TUNNEL")
        )
        if changes and (name or not is_visible):
            source = f"profile {name}" if name else "selected by variables"
            print_note(f"This command is for cluster {admin.resolved().cluster} ({source}).")
        return admin

    def client(self, *, changes: bool = False) -> Client:
        """Return a client of the selected cluster. The caller must enter its context. `changes` is as for `admin`."""
        return self.admin(changes=changes).resolved().client()

    def stores(self) -> tuple[str, ...]:
        """Return the URLs of the selected stores. Unlike `connection`, this needs no cluster in the directory."""
        settings = self.selection.settings
        check_stores(settings.stores)
        return settings.stores or (default_stores(Path(settings.directory)) if settings.directory else ())

    def local_directory(self) -> Path:
        """Return the directory for local state: --dir, that of the profile, SEQUENCER_DIR, or ./.sequencer."""
        selected = self.directory or self.selection.settings.directory
        return Path(selected or os.environ.get("SEQUENCER_DIR") or DEFAULT_DIRECTORY)

    def flags(self) -> str:
        """Return the given flags, each behind a space, so that a recommended command reaches the same cluster."""
        given = {
            "--profile": self.selection.profile,
            "--node": ",".join(self.node or ()),
            "--connect": ",".join(self.connect or ()),
            "--cluster": self.cluster,
            "--dir": self.directory,
            "--tls-dir": self.tls_dir,
            "--token-file": self.token_file,
            "--identity": self.identity,
            "--secret-file": self.secret_file,
        }
        pairs = [*given.items(), *(("--store", url) for url in self.store or ())]
        return "".join(f" {flag} {shlex.quote(str(value))}" for flag, value in pairs if value)

    def with_flags(self, text: str) -> str:
        """Return a text in which each command that is meant to be run selects the same cluster as this one."""
        return respell(text, lambda step: in_shell(self._missing_flags(step))(step))

    def _missing_flags(self, step: Step) -> str:
        is_whole = bool(step.arguments) or step.command in _WHOLE_COMMANDS
        is_open = is_whole and not step.is_local and _PLACES.isdisjoint(step.arguments)
        return self._flags_for(step) if is_open else ""

    def _flags_for(self, step: Step) -> str:
        # The plugin for kubectl adds its own flags when it prints the text.
        flags = self.flags() if current_platform() is None else ""
        return "" if flags in step.words else flags

    def _render(self, problem: Problem) -> str:
        # The prose may quote another process.
        steps = [replace(one, purpose=self.with_flags(one.purpose)) for one in problem.steps]
        advice = (as_advice(one, self._missing_flags(one)) for one in steps)
        return " ".join((self.with_flags(problem.text), *advice))

    def with_advice(self, error: SequencerError) -> str:
        """Return the message of an error, with the flags in its commands, and a sentence on unused settings."""
        is_selection_wrong = isinstance(error, ConfigError) and error.path == "cluster"
        text = str(error) if is_selection_wrong else self._render(problem_of(error))
        if _lacks_default_cluster(error) and (name := Profiles().default()):
            return (
                f"{text} The default profile does not apply to this command; select it with --profile {name}."
            )
        # Stores refuse credentials too, but their errors have no kind.
        if not isinstance(error, RejectedError) or error.kind != "not_authorized":
            return text
        settings = self.selection.settings
        if ignored := self.selection.ignored:
            return (
                f"{text} {' and '.join(ignored)} did not apply, because other variables select another cluster than "
                "the flags. Pass the files with flags."
            )
        if isinstance(error, NotAuthorizedError) and not (settings.identity or settings.tls):
            return f"{text} Pass --identity and --secret-file, or --tls-dir if the cluster uses TLS."
        return text

    def given(self) -> Profile:
        """Return the settings that flags have given."""
        return Profile(
            admin_endpoints=tuple(split_addresses(self.node or [])),
            addresses=tuple(split_addresses(self.connect or [])),
            cluster=self.cluster or "",
            directory=str(self.directory or ""),
            identity=self.identity or "",
            secret_file=str(self.secret_file or ""),
            token_file=str(self.token_file or ""),
            tls=str(self.tls_dir or ""),
            stores=tuple(self.store or ()),
        )

    @cached_property
    def selection(self) -> Selection:
        """The settings that flags, variables and profiles select together. No secret is read, and no node asked."""
        given = self.given()
        # An empty value, as from an unset variable of a script, must not select another cluster instead.
        for flag, value, parsed in (
            ("--node", self.node or None, given.admin_endpoints),
            ("--connect", self.connect or None, given.addresses),
            ("--profile", self.profile, self.profile),
            ("--cluster", self.cluster, self.cluster),
        ):
            if value is not None and not parsed:
                raise typer.BadParameter("the value is empty.", param_hint=[flag])
        default = Profiles().default() if _is_typed() and not is_near_dev_cluster() else None
        with _as_usage_error():
            return select_cluster(given, profile=self.profile or "", fallback=default or "")

    @cached_property
    def _connection(self) -> Connection:
        settings = self.selection.settings
        with _as_usage_error():
            found = Connection.from_profile(settings)
        if found.secret is not None and (warning := secret_warning(Path(settings.secret_file), found.secret)):
            print_note(warning)
        return found


@contextmanager
def _as_usage_error() -> Iterator[None]:
    try:
        yield
    except ConfigError as error:
        if error.path != CONTRADICTION:
            raise
        raise typer.BadParameter(str(error)) from error


def _lacks_default_cluster(error: BaseException) -> bool:
    """Return whether the first cause of an error is that the default directory has no cluster."""
    while error.__cause__ is not None:
        error = error.__cause__
    return isinstance(error, FileNotFoundError) and error.filename == str(DEFAULT_DIRECTORY / CLUSTER_FILE)


def _is_typed() -> bool:
    """Return whether a person has typed this command.

    An interactive shell makes each command line the terminal's foreground job, in a process group of its own. The
    commands of a script stay in the process group of the script, even if that runs in a terminal.
    """
    for descriptor in (2, 0):
        with suppress(OSError):
            return os.tcgetpgrp(descriptor) == os.getpgrp() != os.getpgid(os.getppid())
    return False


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
