"""Collects the reports of a service's canaries wherever they run, and notices missing ones.

A report comes from one of two sources:
1. The replica's state directory, if it is on this host.
2. The page `/canary` at the replica's metrics address. The connection may list these addresses. Otherwise they come
   from the leader, which knows the host and port of each connected replica.

Invariant: a set of reports counts as complete only with evidence: the leader's list of connected replicas, the number
of replicas in the reports themselves, or the caller's own list of sources. It must agree with all evidence that there
is. A source that cannot be read is a missing report.
"""

import glob
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import ip_address
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

import msgspec

from sequencer._problems import Problem, Step
from sequencer._system import _paths
from sequencer.admin._admin import LEADER_WAIT_S
from sequencer.admin._service_log import ServiceLog
from sequencer.canary import CanaryReport
from sequencer.canary.report_file import AGE_S_MAX, REPORT, WAY_BACK_REQUEST, read_report
from sequencer.errors import ConfigError, FailedError, SequencerError
from sequencer.node.config_check import split_address
from sequencer.node.status import ConnectedReplica
from sequencer.state_machine.versions import LogVersion

_PAGE_TIMEOUT_S: Final = 4.0
"""A replica may take 1.5 s of this to try a rollback."""
_ADVICE: Final = (
    "start them with --metrics, name all replicas with --replica-address or --state, or check them yourself and pass "
    "--allow-unseen"
)


class _RollbackPage(msgspec.Struct, frozen=True):
    asked_at: float


class _Page(msgspec.Struct, frozen=True):
    """The fields of the page `/canary` that this module needs. Releases before 0.3.0 send only the report."""

    report: CanaryReport | None
    age_s: float = 0.0
    rollback: _RollbackPage | None = None


class Found(NamedTuple):
    """Report of one replica, with its age, and the state directory or address from which it was read."""

    report: CanaryReport
    source: Path | str
    age_s: float

    @property
    def is_stale(self) -> bool:
        """Whether the replica has stopped reporting."""
        return self.age_s > AGE_S_MAX


class Unread(NamedTuple):
    """A page that could not be read, with the version of its replica if the leader has named that."""

    version: int | None
    why: str


@dataclass(frozen=True)
class Reports:
    """Reports of all versions of a service, and the evidence on replicas that have none.

    Attributes:
        found: One report for each replica, by version and number.
        connected: Replicas that are connected to the leader; None if that is unknown.
        leader_error: Why the leader could not be asked, although the connection has admin endpoints.
        directories: Names of the state directories that were searched.
        is_listed: Whether the caller has named the sources.
    """

    name: str
    found: list[Found]
    unread: list[Unread] = field(default_factory=list)
    connected: Sequence[ConnectedReplica] | None = None
    leader_error: SequencerError | None = None
    directories: Sequence[str] = ()
    is_listed: bool = False

    def of(self, version: int | None) -> list[Found]:
        """Return the reports of a version; with None, those of the newest version that runs.

        Raises:
            FailedError: There is none.
        """
        newest = max(self.found, key=lambda one: (not one.is_stale, one.report.version), default=None)
        chosen = version or (0 if newest is None else newest.report.version)
        if found := [one for one in self.found if one.report.version == chosen]:
            return found
        what = "a new version" if version is None else f"version {version}"
        causes = "".join(f"{why} " for why in self.errors(version))
        text = f"No replica of {what} of {self.name} was found. {causes}".removesuffix(" ")
        how = "Start one with {command}, on another host with --metrics. Or name it with --replica-address or --state."
        if unseen := [one.replica for one in self.connected or () if not one.is_active]:
            text += f" These replicas are connected and not active: {', '.join(map(str, unseen))}."
            how = (
                "If one is the canary, pass the address of its --metrics with --replica-address, or its directory with "
                "--state. Otherwise start one with {command}."
            )
        step = Step(how, "service canary start")
        raise Problem("no_replica", text, {"service": self.name, "unseen": unseen}, (step,)).error(
            FailedError
        )

    def errors(self, version: int | None) -> list[str]:
        """Return why the leader could not be asked, and pages that may belong to a version; with None, to any."""
        pages = [one.why for one in self.unread if version is None or one.version in (None, version)]
        return pages if self.leader_error is None else [str(self.leader_error), *pages]

    def unasked(self, version: int) -> list[int]:
        """Return the connected replicas of a version that have neither a known page nor a known state directory.

        Unlike in `missing`, a replica may be known and have no report, because it is no canary.
        """
        reported = {one.report.replica for one in self.found if one.report.version == version}
        return sorted(
            one.replica
            for one in (() if self.is_listed else self.connected or ())
            if _runner(one) == version
            and not one.metrics_port
            and one.replica not in reported
            and f"{self.name}-{version}-{one.replica}" not in self.directories
        )

    def missing(self, version: int, *, is_active: bool, allow_unseen: bool) -> list[str]:
        """Return a sentence without a full stop for each sign that a replica of a version has no current report.

        Args:
            is_active: Whether the version is the active one.
            allow_unseen: Whether the caller accepts replicas whose reports were not read.
        """
        found = self.of(version)
        reasons = [
            f"replica {one.report.replica} has written its last report {one.age_s:.0f} s ago, so it does not run or "
            "hangs: start it, or name only the other replicas with --state"
            for one in found
            if one.is_stale
        ]
        return reasons if allow_unseen else reasons + list(self._unseen(found, is_active=is_active))

    def _unseen(self, found: list[Found], *, is_active: bool) -> Iterator[str]:
        version, numbers = found[0].report.version, {one.report.replica for one in found}
        declared = max(one.report.replicas for one in found)
        if self.connected is not None and not is_active:
            # A report stays current for some seconds after its replica has ended.
            for number in sorted(numbers - {one.replica for one in self.connected}):
                yield f"replica {number} is not connected to the leader: start it, or try again"
        yield from (why.rstrip(".") for why in self.errors(version))
        connected = {one.replica for one in self.connected or () if self._may_run(one, version, is_active)}
        if unseen := ", ".join(map(str, sorted(connected - numbers))):
            yield f"there is no report of these replicas, which are connected: {unseen}; {_ADVICE}"
        elif len(numbers) < declared:
            yield f"there are reports of only {len(numbers)} of {declared} replicas (--replicas); {_ADVICE}"
        elif self.connected is None and self.leader_error is None and not declared and not self.is_listed:
            yield (
                "it is unknown whether there are further replicas: add the admin endpoint of a node with --node, or "
                "name all replicas with --replica-address or --state"
            )

    def _may_run(self, replica: ConnectedReplica, version: int, is_active: bool) -> bool:
        """Return whether a connected replica may belong to a version."""
        if (runner := _runner(replica)) is not None:
            return runner == version
        if is_active or replica.is_active:
            return is_active == replica.is_active
        # An older leader says only that the replica is not active. Default directories are NAME-VERSION-REPLICA.
        suffix = f"-{replica.replica}"
        versions = {one.report.version for one in self.found if one.report.replica == replica.replica}
        stems = {one.removesuffix(suffix) for one in self.directories if one.endswith(suffix)}
        stems |= {f"{self.name}-{one}" for one in versions}
        return not stems or f"{self.name}-{version}" in stems


class ReportReader:
    """Reads the reports of a service's replicas, and asks them to try a rollback.

    Args:
        states: State directories; empty for all below the directory of the connection.
    """

    def __init__(self, log: ServiceLog, states: Sequence[Path] = ()) -> None:
        self._log, self._admin, self._states = log, log.admin, states
        self._clock = log.admin.environment.clock

    def read(self, *, wait_for_leader: bool) -> Reports:
        """Return the reports of all versions.

        Args:
            wait_for_leader: Whether to wait for the end of an election.

        Raises:
            FailedError: A directory in `states` contains no report.
            ConfigError: An address in the connection is not host:port.
        """
        reports = self._ask_leader(LEADER_WAIT_S if wait_for_leader else 0.0)
        local = self._admin.connection.directory
        places = sorted((local / "services").glob(f"{glob.escape(self._log.name)}-*")) if local else []
        found = [one for place in self._states or places if (one := self._read_file(place)) is not None]
        unread = []
        for address, version in self._addresses(reports.connected or (), found):
            try:
                if (one := self._own(self._fetch(address), address)) is not None:
                    found.append(one)
            except ConfigError:
                raise
            except SequencerError as error:
                unread.append(Unread(version, str(error)))
        # A replica that has moved to another host leaves an old report behind. The youngest one counts.
        found.sort(key=lambda one: (one.report.version, one.report.replica, -one.age_s))
        youngest = {(one.report.version, one.report.replica): one for one in found}
        directories = [place.name for place in places]
        return replace(reports, found=list(youngest.values()), unread=unread, directories=directories)

    def refresh(self, found: Sequence[Found]) -> list[Found]:
        """Read the same replicas again. One that cannot be read keeps its last report, which then counts as stale."""
        return [self._reread(one) or one._replace(age_s=math.inf) for one in found]

    def request_trial(self, one: Found) -> float | None:
        """Ask a replica to try a rollback.

        Returns:
            Time of the request by the replica's own clock; None if its release cannot try rollbacks.

        Raises:
            FailedError, UnavailableError: The replica cannot be asked.
        """
        if isinstance(one.source, str):
            trial = self._fetch(one.source, "?rollback=true").rollback
            return None if trial is None else trial.asked_at
        path, asked_at = one.source / WAY_BACK_REQUEST, self._clock.time()
        try:
            path.touch()
        except OSError as error:
            raise FailedError(
                f"{path} cannot be written: {error.strerror}. Run this command as the user of the replica."
            ) from error
        return asked_at

    def is_request_pending(self, one: Found) -> bool:
        """Return whether a replica has not noticed the request for a trial yet."""
        return isinstance(one.source, Path) and _paths.exists(one.source / WAY_BACK_REQUEST)

    def _ask_leader(self, wait_s: float) -> Reports:
        is_listed = bool(self._states or self._admin.connection.replica_addresses)
        reports = Reports(self._log.name, [], is_listed=is_listed)
        if not self._admin.connection.admin_endpoints:
            return reports
        try:
            status = self._log.status_in(self._admin.leader(wait_s=wait_s))
        except SequencerError as error:
            return replace(reports, leader_error=error)
        return replace(reports, connected=() if status is None else status.connected)

    def _addresses(
        self, connected: Sequence[ConnectedReplica], local: Sequence[Found]
    ) -> Iterator[tuple[str, int | None]]:
        """Yield the address of each page to read, with the replica's version if it is known."""
        if given := self._admin.connection.replica_addresses:
            yield from ((address, None) for address in given)
            return
        known = {(one.report.version, one.report.replica) for one in local if not one.is_stale}
        leader_host = None
        for one in connected:
            if not one.metrics_port or (_runner(one), one.replica) in known:
                continue
            host = one.host
            if host is None or ip_address(host).is_loopback:
                host = leader_host = leader_host or urlsplit(self._admin.leader_endpoint().url).hostname or ""
            yield (
                f"[{host}]:{one.metrics_port}" if ":" in host else f"{host}:{one.metrics_port}",
                _runner(one),
            )

    def _reread(self, one: Found) -> Found | None:
        try:
            if isinstance(one.source, Path):
                again = self._read_file(one.source)
            else:
                again = self._own(self._fetch(one.source), one.source)
        except SequencerError:
            return None
        before = one.report.version, one.report.replica
        return again if again is not None and (again.report.version, again.report.replica) == before else None

    def _read_file(self, place: Path) -> Found | None:
        report = read_report(place / REPORT)
        if report is not None and self._is_own(report):
            return Found(report, place, self._clock.time() - (place / REPORT).stat().st_mtime)
        if self._states:
            raise FailedError(
                f"{place} contains no report of a canary of {self._log.name} in this cluster. Check the path, and "
                "that the replica runs with --previous or --recompute. Other canaries need cluster version 3, and the "
                "admin endpoint of a node: add one with --node."
            )
        return None

    def _fetch(self, address: str, query: str = "") -> _Page:
        """Read the page of a replica, with TLS if the connection has certificates."""
        tls = self._admin.connection.tls
        if "://" not in address and split_address(address) is None:
            raise ConfigError(
                f"{address!r} is not the address of a replica. Write host:port, as in its --metrics.",
                path="replica_addresses",
            )
        origin = address.rstrip("/") if "://" in address else f"{'https' if tls else 'http'}://{address}"
        response = self._admin.environment.transport.request(
            "GET", f"{origin}/canary{query}", tls=tls, timeout_s=_PAGE_TIMEOUT_S
        )
        if response.status == 403:
            raise FailedError(
                f"{origin} shows its report only to the identities `operator`, `backup` and `members`. Use the "
                "certificate of one of them, with --tls-dir."
            )
        try:
            return msgspec.json.decode(response.body, type=_Page)
        except msgspec.DecodeError as error:
            raise FailedError(
                f"{origin} has no report that this release can read (status {response.status}). Check that it is "
                "the --metrics address of a replica."
            ) from error

    def _own(self, page: _Page, address: str) -> Found | None:
        """Return the report in a page; None if the replica is no canary, or belongs to another service."""
        if page.report is None or not self._is_own(page.report):
            return None
        return Found(page.report, address, page.age_s)

    def _is_own(self, report: CanaryReport) -> bool:
        if report.service != self._log.name:
            return False
        return not report.cluster or _digits(report.cluster) == _digits(self._admin.resolved().cluster)


def _runner(replica: ConnectedReplica) -> int | None:
    """Return the version with which a replica was started; None if the leader's release does not report it."""
    return None if replica.version is None else LogVersion.read(replica.version).runner


def _digits(cluster: str) -> str:
    return cluster.lower().replace("-", "")
