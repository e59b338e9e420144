"""Collects the observations of a diagnosis, in three rounds of parallel requests.

1. The admin endpoints of the connection.
2. The admin endpoints of the other members, and the log ports of all.
3. The leader's views of the services, their bases, and the stores. These come last, so that whatever the nodes have
   reported as archived must be there.

All requests only read. Connections to the log open no session.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path

import msgspec

from sequencer import _native
from sequencer._problems import problem_of
from sequencer._system._certificate_dates import read_validities
from sequencer._system._wrong_protocol import speaks_no_http, speaks_no_tls
from sequencer.admin import Admin, Connection
from sequencer.admin._bases import BaseProbe, probe_base
from sequencer.admin._nodes import OtherClusterError, UnidentifiedNodeError
from sequencer.admin._service_views import read_view, services_with_views
from sequencer.environment import Environment
from sequencer.errors import (
    CertificateRefusedError,
    ConfigError,
    RefusedError,
    SequencerError,
    UnavailableError,
)
from sequencer.monitoring.doctor._observations import (
    AdminProbe,
    LogProbe,
    Observations,
    OwnCertificate,
    Problem,
    StoreProbe,
)
from sequencer.node.status import NodeStatus
from sequencer.types import Position

_CLOCK_SAMPLES = 3
_GRACE_S = 0.5
"""Time after its own timeout in which a request may still report its error."""
_ADMIN_PROBLEMS: Mapping[type[SequencerError], Problem] = {
    UnavailableError: Problem.SILENT,
    RefusedError: Problem.CREDENTIALS,
    CertificateRefusedError: Problem.CERTIFICATE,
    OtherClusterError: Problem.OTHER_CLUSTER,
    UnidentifiedNodeError: Problem.UNIDENTIFIED,
}
_LOG_PROBLEMS = {
    "not_authorized": Problem.CREDENTIALS,
    "wrong_cluster": Problem.OTHER_CLUSTER,
    "unsupported_version": Problem.INVALID,
    "protocol": Problem.INVALID,
}


def observe(
    connection: Connection, environment: Environment, *, timeout_s: float, with_stores: bool
) -> Observations:
    """Ask the nodes and the stores, for at most three times `timeout_s`."""
    own = _read_own_certificate(connection.tls) if connection.tls else None
    admins: list[AdminProbe] = []
    logs: list[LogProbe] = []
    if own is None or not own.error:
        admins = _probe_admins(connection, environment, connection.admin_endpoints, timeout_s).results()
        connection, admins = _keep_one_cluster(connection, admins)
        statuses = [one.status for one in admins if one.status is not None]
        others = _probe_admins(connection, environment, _named_endpoints(admins), timeout_s, is_listed=False)
        addresses = _log_addresses(connection.addresses, statuses)
        connection = connection.with_members(connection.cluster, addresses)
        logs = _Round(
            environment,
            addresses,
            lambda address: _probe_log(connection, environment, address, timeout_s),
            lambda address, why: LogProbe(address=address, problem=Problem.SILENT, error=why),
            timeout_s,
        ).results()
        admins += others.results()
    seen = Observations(
        now=datetime.fromtimestamp(environment.clock.time(), UTC),
        release=version("sequencer-node"),
        supported_version=_native.CLUSTER_VERSION,
        cluster=connection.cluster,
        has_log_credentials=bool(connection.tls or connection.identity),
        own=own,
        admins=tuple(admins),
        logs=tuple(logs),
    )
    leader = seen.leader
    leader_url = next((one.address for one in admins if one.status is leader), "")
    services = [one.id for one in services_with_views(leader)] if leader else []
    views = _Round(
        environment,
        [str(one) for one in services],
        lambda service: read_view(Admin(connection, environment), leader_url, int(service)),
        lambda _, why: f"There was {why}.",
        timeout_s,
    )
    stores = _Round(
        environment,
        connection.stores if with_stores else (),
        lambda url: _probe_store(connection, environment, url, seen.leader, timeout_s),
        lambda url, why: StoreProbe(location=_location(url), error=why, is_silent=True),
        timeout_s,
    )
    # A base in front of the nodes' log is part of the archive, which the probes of the stores cover.
    based = {
        one.name: one
        for one in (leader.services if leader and with_stores else ())
        if leader and one.is_in_use and one.base and one.base.position >= leader.positions.start
    }
    bases = _Round(
        environment,
        list(based),
        lambda name: probe_base(Admin(connection, environment), based[name], timeout_s),
        lambda name, why: BaseProbe(service=name, error=why),
        timeout_s,
    )
    return msgspec.structs.replace(
        seen,
        stores=tuple(stores.results()),
        bases=tuple(bases.results()),
        views=dict(zip(services, views.results(), strict=True)),
    )


class _Round[T]:
    """Probes several places at once, and gives up on those that take too long or crash.

    A name lookup or a request to a store cannot be cancelled, so its thread may outlive the diagnosis.
    """

    def __init__(
        self,
        environment: Environment,
        places: Sequence[str],
        probe: Callable[[str], T],
        late: Callable[[str, str], T],
        timeout_s: float,
    ) -> None:
        self._late, self._timeout_s = late, timeout_s
        self._deadline_s = time.monotonic() + timeout_s + _GRACE_S
        executor = environment.executor("probes", max(1, len(places)))
        self._futures = {place: executor.submit(probe, place) for place in dict.fromkeys(places)}
        executor.shutdown(wait=False)

    def results(self) -> list[T]:
        """Wait until the deadline at most, and return one result for each place."""
        found = []
        for place, future in self._futures.items():
            try:
                found.append(future.result(max(0.0, self._deadline_s - time.monotonic())))
            except TimeoutError:
                found.append(self._late(place, f"no answer within {self._timeout_s:g} s"))
            except Exception as error:  # noqa: BLE001  # the other checks still help
                found.append(self._late(place, f"an unexpected error of this program, {error!r}"))
        return found


def _read_own_certificate(directory: str) -> OwnCertificate:
    try:
        # As for a renewal, a certificate that is not valid yet does not pass.
        identity, domain = _native.certified_name(directory, is_renewal=True)
        validities = read_validities(*(Path(directory, name).read_bytes() for name in ("tls.crt", "ca.crt")))
    except (ConfigError, OSError) as error:
        return OwnCertificate(directory=directory, error=str(error))
    return OwnCertificate(directory=directory, name=f"{identity}.{domain}", validities=validities)


def _probe_admins(
    connection: Connection,
    environment: Environment,
    urls: Sequence[str],
    timeout_s: float,
    *,
    is_listed: bool = True,
) -> _Round[AdminProbe]:
    clock = environment.clock

    def sample(url: str, ask: Callable[[], NodeStatus]) -> AdminProbe:
        # The node has read its clock at some time between the two readings here.
        before_s = clock.time()
        status = ask()
        half_s = abs(clock.time() - before_s) / 2
        offset_s = None if status.process is None else status.process.time_s - (before_s + half_s)
        return AdminProbe(address=url, status=status, offset_s=offset_s, uncertainty_s=half_s)

    def probe(url: str) -> AdminProbe:
        admin, began_s = Admin(connection, environment), clock.monotonic()
        try:
            found = [sample(url, lambda: admin.node_status(url, is_listed=is_listed, timeout_s=timeout_s))]
        except SequencerError as error:
            return _failed_admin(url, error)
        # The shortest round trip gives the best bound for the node's clock.
        with suppress(SequencerError):
            while len(found) < _CLOCK_SAMPLES and clock.monotonic() - began_s < timeout_s / 3:
                found.append(sample(url, lambda: admin.endpoint(url).status(timeout_s=timeout_s / 3)))
        return min(found, key=lambda one: one.uncertainty_s)

    def late(url: str, why: str) -> AdminProbe:
        return AdminProbe(address=url, problem=Problem.SILENT, error=f"{url}: {why}.")

    return _Round(environment, urls, probe, late, timeout_s)


def _failed_admin(url: str, error: SequencerError) -> AdminProbe:
    cause: BaseException = error
    while cause.__cause__ is not None:
        cause = cause.__cause__
    if speaks_no_http(cause):
        return AdminProbe(address=url, problem=Problem.INVALID, error=f"{url} does not speak HTTP.")
    if speaks_no_tls(cause):
        return AdminProbe(address=url, problem=Problem.CERTIFICATE, error=f"{url} does not speak TLS.")
    problem = next((one for kind, one in _ADMIN_PROBLEMS.items() if isinstance(error, kind)), Problem.INVALID)
    is_secondary = problem_of(error).code == "secondary"
    return AdminProbe(address=url, problem=problem, error=str(error), is_secondary=is_secondary)


def _keep_one_cluster(
    connection: Connection, admins: list[AdminProbe]
) -> tuple[Connection, list[AdminProbe]]:
    """Take the cluster of the first node that has answered, unless the connection names one."""
    first = next((one.status.cluster for one in admins if one.status is not None), None)
    if first is None:
        return connection, admins
    return replace(connection, cluster=connection.cluster or str(first)), [
        one
        if one.status is None or one.status.cluster == first
        else AdminProbe(
            address=one.address,
            problem=Problem.OTHER_CLUSTER,
            error=f"{one.address} is a node of cluster {one.status.cluster}, not of {first}.",
        )
        for one in admins
    ]


def _named_endpoints(admins: Sequence[AdminProbe]) -> list[str]:
    """Return the admin endpoints that the nodes name for the members that have not answered."""
    answered = {one.status.node for one in admins if one.status is not None}
    asked = {one.address.rpartition("://")[2] for one in admins}
    named = {
        member.id: "".join(one.address.rpartition("://")[:2]) + member.admin
        for one in admins
        if one.status is not None
        for member in one.status.members
        if member.admin and member.id not in answered and member.admin not in asked
    }
    return list(named.values())


def _log_addresses(given: Sequence[str], statuses: Sequence[NodeStatus]) -> list[str]:
    """Return the given addresses. If they cannot cover all members, add those that the nodes name."""
    named = {member.id: member.address for one in statuses for member in one.members if member.address}
    return list(given if len(given) >= len(named) else dict.fromkeys([*given, *named.values()]))


def _probe_log(connection: Connection, environment: Environment, address: str, timeout_s: float) -> LogProbe:
    clock = environment.clock
    deadline_s = clock.monotonic() + timeout_s
    if not connection.cluster:
        # The handshake begins with the UUID of the cluster.
        return LogProbe(address=address)
    try:
        client = Admin(replace(connection, addresses=(address,)), environment).log_client()
        client.subscribe(None, at=address)
        while (left_s := deadline_s - clock.monotonic()) > 0:
            for event in client.poll(left_s):
                match event:
                    case ("connected", _, node, _):
                        return LogProbe(address=address, node=node)
                    case ("disconnected", _, _, kind, message):
                        return LogProbe(
                            address=address, problem=_LOG_PROBLEMS.get(kind, Problem.SILENT), error=message
                        )
                    case _:
                        pass
    except SequencerError as error:
        return LogProbe(address=address, problem=Problem.INVALID, error=str(error))
    return LogProbe(address=address, problem=Problem.SILENT, error=f"no answer within {timeout_s:g} s")


def _probe_store(
    connection: Connection, environment: Environment, url: str, leader: NodeStatus | None, timeout_s: float
) -> StoreProbe:
    # The libraries for stores load slowly.
    from sequencer.backup import LogArchive, LogPoint, StoredCluster, log_archives, store_name
    from sequencer.backup._core_log import core_state_at
    from sequencer.backup._log_samples import LogSamples
    from sequencer.backup._notes import CrashNote, known_damage
    from sequencer.backup._replacement import holder_of
    from sequencer.object_store import ObjectStore
    from sequencer.object_store._bucket_errors import ColdObjectError

    directory = connection.directory
    is_default = directory is not None and url == (directory / "store").absolute().as_uri()
    found = StoreProbe(location=_location(url), is_default=is_default)
    try:
        store = ObjectStore(url, must_exist=not is_default, environment=environment)
        archive = LogArchive(store, cluster=connection.cluster)
        runs = tuple(archive.runs()) if connection.cluster else ()
        if not runs:
            return msgspec.structs.replace(
                found, other_clusters=tuple(one.cluster for one in log_archives(store))
            )
        # A listing needs neither the permission to read nor the key of an encrypted store.
        if (last := archive.last_part()) is not None:
            archive.fetch(last)
        damage = known_damage(store, connection.cluster)
        # Damage that is not accepted is a finding of its own.
        if accepted := [] if damage.names else damage.parts:
            runs = tuple(LogArchive(store, cluster=connection.cluster, damaged=accepted).runs()) or runs
        # The whole log is enough for a restore, if it can be read. Otherwise it depends on the snapshots.
        if (refusal := LogSamples(archive).refusal(*runs[-1])) or runs[-1][0] > 0:
            stored, lack = StoredCluster([store], connection.cluster, damaged=accepted), None
            is_restorable = any(one.end >= runs[-1][1] for one in stored.ranges())
            if refusal or not is_restorable:
                try:
                    state = core_state_at([store], connection.cluster, LogPoint(position=stored.end))
                    if state.position == stored.end:
                        lack = stored._stalled_reader(state) if is_restorable else stored._obstacle(state)
                except ColdObjectError as error:
                    lack = problem_of(error)
            found = msgspec.structs.replace(found, is_restorable=is_restorable, lack=lack)
        has_check_crashed = CrashNote(store, connection.cluster).read()
        replaced_by = holder_of(store, connection.cluster)
    except SequencerError as error:
        return msgspec.structs.replace(found, error=str(error))
    found = msgspec.structs.replace(
        found,
        name=store_name(store),
        runs=runs,
        has_check_crashed=has_check_crashed,
        damaged=damage.names,
        replaced_by=replaced_by,
    )
    end = found.runs[-1][1]
    if leader is None or not leader.positions.start <= end < leader.positions.commit:
        return found
    from sequencer.replay import ClusterLog

    try:
        frames = next(
            ClusterLog(connection, environment, timeout_s=timeout_s / 2).frames_from(Position(end)), None
        )
    except SequencerError as error:
        return msgspec.structs.replace(found, waiting_error=str(error))
    return msgspec.structs.replace(found, waiting_since_s=frames[0].timestamp_ns / 1e9) if frames else found


def _location(url: str) -> str:
    """Return the URL of a store without its settings and credentials."""
    scheme, slashes, rest = url.partition("?")[0].rpartition("://")
    return f"{scheme}{slashes}{rest if rest.startswith('/') else rest.rpartition('@')[2]}"
