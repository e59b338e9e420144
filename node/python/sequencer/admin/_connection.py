"""The one value that says how to reach a cluster."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self
from uuid import UUID

from sequencer._cluster_file import default_stores, read_local_cluster
from sequencer._problems import Problem, Step
from sequencer._text._text_files import read_small_file
from sequencer.admin._profiles import Profile, Profiles
from sequencer.admin._selection import check_stores, check_variables, contradiction, select_cluster
from sequencer.admin.endpoint import read_token
from sequencer.errors import ConfigError, FailedError

if TYPE_CHECKING:
    from sequencer.client import Client as AsyncClient
    from sequencer.client.blocking import Client


@dataclass(frozen=True, kw_only=True)
class Connection:
    """How to reach one cluster. Creating the value opens nothing, and reads no variable.

    One admin endpoint is enough: the node there tells the cluster's id and the addresses of the members. Programs that
    only use the log need `addresses` and `cluster` instead, and no token.

    Attributes:
        admin_endpoints: Admin endpoints of nodes, as host:port or URL.
        addresses: Addresses at which members serve the log, as host:port.
        cluster: UUID of the cluster. If it is given, nodes of other clusters are refused.
        identity: Name of the credentials for the log.
        secret: Secret of these credentials; None with TLS, and for clusters without authentication.
        token: Token for the admin endpoints; None with TLS, and for nodes that ask for none.
        tls: Directory with ca.crt, tls.crt and tls.key; empty for no TLS.
        stores: URLs of the object stores with snapshots and the older log.
        replica_addresses: Metrics addresses of replicas, as host:port; needed only if those that the leader knows
            cannot be reached.
        directory: Directory of `sequencer dev` that the addresses were read from; None for other clusters.

    Raises:
        ConfigError: There is no address, `cluster` is no UUID, or there is only one of `identity` and `secret`.
    """

    admin_endpoints: Sequence[str] = ()
    addresses: Sequence[str] = ()
    cluster: str = ""
    identity: str = ""
    secret: bytes | None = field(default=None, repr=False)
    token: str | None = field(default=None, repr=False)
    tls: str = ""
    stores: Sequence[str] = ()
    replica_addresses: Sequence[str] = ()
    directory: Path | None = None

    def __post_init__(self) -> None:
        for name in ("admin_endpoints", "addresses", "stores", "replica_addresses"):
            given = getattr(self, name)
            object.__setattr__(self, name, (given,) if isinstance(given, str) else tuple(given))
        # Callers without a type checker pass a UUID or a path.
        for name in ("cluster", "tls"):
            object.__setattr__(self, name, str(getattr(self, name) or ""))
        if not self.admin_endpoints and not (self.addresses and self.cluster):
            raise contradiction("A connection needs `admin_endpoints`, or `addresses` and `cluster`.")
        if self.cluster:
            try:
                object.__setattr__(self, "cluster", str(UUID(self.cluster)))
            except ValueError:
                text = f"cluster: {self.cluster!r} is not a UUID."
                step = Step("{command} shows that of a cluster.", "status")
                raise Problem("invalid_cluster", text, {"cluster": self.cluster}, (step,)).error(
                    ConfigError, path="cluster"
                ) from None
        if bool(self.identity) != (self.secret is not None):
            raise contradiction("`identity` and `secret` must be used together.")

    @classmethod
    def from_directory(cls, directory: str | Path = ".sequencer") -> Self:
        """Return the connection to the cluster that `sequencer dev` runs in a directory.

        Raises:
            FailedError: The directory contains no cluster.
        """
        return cls.from_profile(Profile(directory=str(Path(directory))))

    @classmethod
    def from_environment(cls) -> Self:
        """Return the connection that the SEQUENCER_ variables or a mounted Secret select, or else ./.sequencer.

        This is the cluster that a command without options uses in a script. The default profile does not count.

        Raises:
            ConfigError: A variable is missing, or the variables contradict each other.
            FailedError: A file cannot be read.
        """
        selected = select_cluster(Profile())
        if not selected.profile:
            check_variables(selected.settings)
        return cls.from_profile(selected.settings)

    @classmethod
    def from_profile(cls, profile: str | Profile) -> Self:
        """Return the connection of a profile, or of the saved one with this name, and read its secrets.

        Raises:
            ConfigError: The profile does not exist, or is invalid.
            FailedError: A file that it names cannot be read.
        """
        given = Profiles().read(profile) if isinstance(profile, str) else profile
        if bool(given.identity) != bool(given.secret_file):
            raise contradiction("--identity and --secret-file must be used together.")
        if given.addresses and not (given.cluster or given.admin_endpoints):
            raise contradiction(
                "--connect and --cluster must be used together. Or use --node, which needs neither."
            )
        check_stores(given.stores)
        # A program that only uses the log may have the variable for the token without the right to read its file.
        needs_token = given.token_file and (given.admin_endpoints or given.directory)
        fields: dict[str, Any] = {
            "admin_endpoints": given.admin_endpoints,
            "addresses": given.addresses,
            "cluster": given.cluster,
            "identity": given.identity,
            "secret": read_secret(Path(given.secret_file)) if given.secret_file else None,
            "token": read_token(Path(given.token_file)) if needs_token else None,
            "tls": given.tls,
            "stores": given.stores,
            "replica_addresses": given.replica_addresses,
        }
        return cls(**fields | (_read_directory(given) if given.directory else {}))

    def with_members(self, cluster: str, addresses: Sequence[str]) -> Self:
        """Return this connection with the id and the addresses that a node has told; given ones stay."""
        return replace(self, cluster=self.cluster or cluster, addresses=self.addresses or addresses)

    def client(self) -> Client:
        """Return a blocking client for publishing, reading and queries. Use it in a `with` block.

        Raises:
            UnavailableError, FailedError: As for `Admin.resolved`.
        """
        from sequencer.client.blocking import Client

        return Client(**client_arguments(self))

    def async_client(self) -> AsyncClient:
        """Return an asyncio client. Use it in an `async with` block.

        Without `addresses` and `cluster`, this call blocks while it asks a node for them.

        Raises:
            UnavailableError, FailedError: As for `Admin.resolved`.
        """
        from sequencer.client import Client

        return Client(**client_arguments(self))


def client_arguments(connection: Connection) -> dict[str, Any]:
    """Return the arguments of a client. If the connection lacks addresses or the cluster's id, ask a node."""
    from sequencer.admin._admin import Admin

    found = Admin(connection).resolved()
    names = ("addresses", "cluster", "identity", "secret", "stores", "tls")
    return {name: getattr(found, name) for name in names}


def read_secret(path: Path) -> bytes:
    """Read a secret like the nodes do.

    Raises:
        FailedError: The file cannot be read, or is empty.
    """
    try:
        secret = read_small_file(path).strip()
    except OSError as error:
        text = f"The secret file {path} cannot be read: {error.strerror}."
        raise Problem("path_unusable", text, {"path": str(path)}).error(FailedError) from error
    if not secret:
        text = f"The secret file {path} is empty."
        raise Problem("path_unusable", text, {"path": str(path)}).error(FailedError)
    return secret


def _read_directory(given: Profile) -> dict[str, Any]:
    directory = Path(given.directory)
    try:
        found = read_local_cluster(directory, otherwise=", or select another one with --node or --profile")
    except ConfigError as error:
        raise FailedError(str(error)) from error
    if given.cluster and given.cluster.lower() != found.cluster.lower():
        raise contradiction(
            f"{directory} has cluster {found.cluster}, not {given.cluster}. Select that one with --node, or with "
            "--connect and --cluster."
        )
    return {
        "admin_endpoints": found.admin_endpoints,
        "addresses": found.addresses,
        "cluster": found.cluster,
        "stores": given.stores or default_stores(directory),
        "directory": directory,
    }
