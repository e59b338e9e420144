"""Collects the reports of `sequencer top` from the log, the nodes and the replicas."""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Self

import msgspec

from sequencer.admin import Admin, ClusterStatus, Connection
from sequencer.admin._service_views import read_health
from sequencer.environment import SYSTEM
from sequencer.errors import SequencerError
from sequencer.monitoring.exporter import ReportCollector, serve_reports
from sequencer.monitoring.log_reader import LogReader
from sequencer.monitoring.replica_metrics import fetch_hosts, metrics_url
from sequencer.monitoring.report import Report, Reporter


class Monitor:
    """Reports the verdicts, throughput, latency and lag of a cluster. Use it as `with Monitor(connection) as monitor`.

    It follows the log from its end, in a thread of its own, and takes verdicts, lags and processing times from the
    leader. Without admin endpoints in the connection, the reports contain only data from the log.

    Args:
        connection: The cluster.
        window_s: Length of the sliding window for latencies, shares and trends, in seconds.
        replicas: Metrics addresses of replicas, as host:port or URL, which add the state of their processes. The
            default is `connection.replica_addresses`.
        metrics: Address at which to serve the newest report to Prometheus, as host:port.
        command_options: Text to append to advised commands, such as ` --profile prod`.

    Raises:
        FailedError: An address of a replica is invalid.
    """

    def __init__(
        self,
        connection: Connection,
        *,
        window_s: float = 10.0,
        replicas: Sequence[str] = (),
        metrics: str | None = None,
        command_options: str = "",
    ) -> None:
        self._admin = Admin(connection)
        self._window_s, self._metrics = window_s, metrics
        self._urls = [
            metrics_url(one, is_tls=bool(connection.tls)) for one in replicas or connection.replica_addresses
        ]
        self._reporter = Reporter(window_s=window_s, command_options=command_options)
        self._command_options = command_options
        self._collector = ReportCollector()
        self._looked_up: dict[int, str] = {}

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self._pool = ThreadPoolExecutor(max(1, len(self._urls)))
            stack.callback(self._pool.shutdown, wait=False, cancel_futures=True)
            if self._metrics is not None:
                server = serve_reports(self._collector, self._metrics)
                stack.callback(server.server_close)
                stack.callback(server.shutdown)
            client = stack.enter_context(self._admin.resolved().client())
            self._reader = stack.enter_context(LogReader(client, window_s=self._window_s))
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def report(self) -> Report:
        """Ask the nodes and replicas, and return a report. Its rates cover the time since the previous one.

        Raises:
            SequencerError: The log can no longer be read, or a node refuses the credentials.
        """
        connection = self._admin.connection
        pending = self._pool.map(lambda url: fetch_hosts(SYSTEM.transport, url, connection.tls), self._urls)
        cluster = self._admin.status() if connection.admin_endpoints else ClusterStatus(())
        answers = list(pending)
        hosts = [host for one in answers if not isinstance(one, str) for host in one]
        errors = [one for one in answers if isinstance(one, str)]
        report = self._reporter.report(self._reader.look(), cluster, hosts, errors, time.monotonic())
        health = read_health(self._admin, cluster, self._command_options)
        self._collector.report = report = msgspec.structs.replace(
            report, health=tuple(health), names=self._names(report)
        )
        return report

    def _names(self, report: Report) -> dict[int, str]:
        """Return the names of the schemas by which replicas without samples report their times."""
        hosts = (one.host for service in report.services for one in service.replicas if one.figures is None)
        schemas = {found.schema_id for host in hosts if host is not None for found in host.processing}
        if not schemas <= self._looked_up.keys():
            with suppress(SequencerError):
                self._looked_up = (
                    dict.fromkeys(schemas, "") | self._admin.schemas.catalogue(timeout_s=1.0).names()
                )
        return {schema: name for schema in sorted(schemas) if (name := self._looked_up.get(schema))}

    def reports(self, every_s: float = 1.0) -> Iterator[Report]:
        """Return reports without an end, at even intervals as long as all answers arrive within one."""
        due_s = time.monotonic()
        while True:
            due_s = max(due_s + every_s, time.monotonic())
            time.sleep(max(0.0, due_s - time.monotonic()))
            yield self.report()
