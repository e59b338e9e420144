"""Settings of a service's host."""

from pathlib import Path

import msgspec

from sequencer import _native
from sequencer.environment import Environment
from sequencer.errors import ConfigError
from sequencer.state_machine import BadInputPolicy

MIB = 1 << 20
NAME_BYTES_MAX = 64
_ID_MAX = 2**32 - 1
_VERSION_MAX = 2**64 - 1


class ServiceSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Settings of one replica of a service, and of the cluster that it follows.

    Raises:
        ConfigError: `check` finds a setting that is out of bounds.
    """

    cluster: str
    """UUID of the cluster."""
    addresses: tuple[str, ...]
    """Addresses of some members, as host:port."""
    name: str
    """Name of the service; 1 to 64 bytes."""
    service: int
    """Id of the service, above 0; see `service_id`."""
    version: int
    """Version of the state machines in this replica. It sends outputs while the log declares this version active."""
    state: Path
    """Directory for the snapshots of this replica; only one process may use it at a time."""
    replica: int = 0
    """Number of this replica, unique across all versions of the service."""
    replicas: int = 0
    """Number of replicas; 0 if it is not known.

    It decides which replicas stop after a divergence: see `_divergence`.
    """
    identity: str = ""
    """Name of the credentials."""
    secret: bytes | None = None
    """Secret of the credentials."""
    tls: str | None = None
    """Directory with the certificates, which replace identity and secret; empty for no TLS.

    None takes it from the variable SEQUENCER_TLS_DIR.
    """
    role: str = "operator"
    """Role of the connection. A `client` can do everything except registering the service and its schemas."""
    read_at: str = "near"
    """Node to read from: `any`, the `leader`, an address, or `near:HOST`.

    `near:HOST` prefers the node on that host while it serves, and otherwise uses any node. `near` alone means this
    host. If the host has no node, both prefer the node with the shortest round trip.
    """
    client_schemas: tuple[int, ...] = ()
    """Schemas of handled messages that sessions of `client_class` own.

    They are registered if the log does not contain them yet.
    """
    client_class: int = 0
    """Class of these sessions; 0 is the class of all sessions in a cluster without credentials."""
    bad_input: BadInputPolicy = BadInputPolicy.SKIP
    """Treatment of messages that cannot be decoded; must be the same on every replica."""
    agree: int = 1
    """Number of replicas that must send an equal output before it is admitted; used when the service is registered."""
    start: str = "registration"
    """`history` builds the state of a new service from the whole log, without outputs for the past.

    Used when the service is registered. Later replicas follow the log.
    """
    with_services: tuple[str, ...] = ()
    """Names of services that start with this one, and so miss none of its outputs. Used when the service is new."""
    with_readers: tuple[str, ...] = ()
    """Likewise, names of readers."""
    hold_bytes: int = 1024 * MIB
    """Whether the log is retained for the service: 0 means no, any other value means yes.

    The log is then kept from the registration on, because the state cannot be computed from anything else. Used when
    the service is registered.
    """
    tick_s: float = 0.1
    """Maximum delay of timers while the log is silent; 0 for no limit. Used when the service is registered."""
    window_bytes: int = MIB
    """Maximum size of outputs that wait to be sent, in bytes."""
    progress_bytes: int = 16 * MIB
    """Amount of log between two progress reports with a digest; under light load, 30 s of log time.

    A digest requires encoding the whole state and all pending outputs. If that is slow, they lie further apart.
    """
    progress_idle_s: float = 1.0
    """Time without inputs after which progress is reported as well."""
    snapshot_bytes: int = 64 * MIB
    """Amount of log between two snapshots; more if they would take over 5 % of a core."""
    stores: tuple[str, ...] = ()
    """URLs of object stores that each receive the snapshots taken at markers; see `sequencer.object_store`."""
    store_bytes: int = 1024 * MIB
    """Amount of log between two stored snapshots; 0 stores them only on request. Unused without stores.

    Unless it is 0, one is also stored hourly after a change, and at least daily.
    """
    idle: str = "wait"
    """Waiting strategy of the loop: `wait`, `yield` or `spin`, as for nodes; see `sequencer.node.Idle`."""
    check_code: bool | None = None
    """Whether a new build sends nothing until it has reproduced the recent log. If it differs, only this replica ends.

    By default, a build is new if the log names another one. With True, it is also new to a state directory in which it
    has not run, which covers changed variables and clusters below version 5.
    """
    resend_s: float = 1.0
    """Time without newly admitted outputs after which pending ones are sent again."""

    def check(self) -> None:
        """Check all bounds.

        Raises:
            ConfigError: A field is out of bounds; the error names the first one.
        """
        name_bytes = len(self.name.encode())
        if not 1 <= name_bytes <= NAME_BYTES_MAX:
            raise ConfigError(
                f"A service name must have 1 to {NAME_BYTES_MAX} bytes, not {name_bytes}.", path="name"
            )
        bounds: tuple[tuple[str, float, float, float], ...] = (
            ("service", self.service, 1, _ID_MAX),
            ("version", self.version, 1, _VERSION_MAX),
            ("replica", self.replica, 0, _ID_MAX),
            ("replicas", self.replicas, 0, _ID_MAX),
            ("agree", self.agree, 1, 9),
            ("hold_bytes", self.hold_bytes, 0, _VERSION_MAX),
            ("tick_s", self.tick_s, 0, 3600),
            ("progress_bytes", self.progress_bytes, 4096, _VERSION_MAX),
            ("snapshot_bytes", self.snapshot_bytes, 4096, _VERSION_MAX),
            ("store_bytes", self.store_bytes, 0, _VERSION_MAX),
            ("resend_s", self.resend_s, 0.001, 3600),
            ("progress_idle_s", self.progress_idle_s, 0.01, 3600),
        )
        for field, found, least, most in bounds:
            if not least <= found <= most:
                raise ConfigError(f"{field} is {found}, but must be {least} to {most}.", path=field)
        if self.idle not in {"wait", "yield", "spin"}:
            raise ConfigError(f"idle is {self.idle!r}, but must be wait, yield or spin.", path="idle")
        if self.start not in {"registration", "history"}:
            raise ConfigError(f"start is {self.start!r}, but must be registration or history.", path="start")
        if self.role not in {"client", "operator"}:
            raise ConfigError(f"role is {self.role!r}, but must be client or operator.", path="role")


def connect_replica(settings: ServiceSettings, environment: Environment) -> _native.Client:
    """Return a client with the credentials of a replica."""
    return environment.transport.connect(
        settings.cluster,
        settings.addresses,
        identity=settings.identity,
        secret=settings.secret,
        role=settings.role,
        tls=settings.tls,
    )
