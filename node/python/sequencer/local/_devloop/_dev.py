"""Keeps a local cluster and the processes of a project running, for `sequencer dev`."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from sequencer.errors import FailedError
from sequencer.local._devloop._dev_project import ProjectSupervisor
from sequencer.local._devloop._dev_service import directory_option
from sequencer.local._devloop._dev_settings import DevGateway, DevProject, DevService, plan_run
from sequencer.local._restarts import SupervisedProcess
from sequencer.local._running import LEADER_WAIT_S, RunningCluster, no_leader_error, run_cluster
from sequencer.local._verdict_watch import VerdictWatch
from sequencer.local.events import (
    ClusterStarted,
    ClusterStopped,
    DevEvent,
    LeaderElected,
    NodeEnded,
    NodeRestarted,
)
from sequencer.local.setup import ClusterSettings

_LOOK_EVERY_S: Final = 0.2
_VERDICTS_EVERY_S: Final = 1.0


def run_dev(
    directory: Path,
    settings: ClusterSettings | None = None,
    *,
    project: DevProject | None = None,
    service: DevService | None = None,
    gateway: DevGateway | None = None,
    restart: bool = True,
    stopping: threading.Event,
    on_event: Callable[[DevEvent], None],
) -> None:
    """Run a cluster, and optionally a project, until `stopping` is set.

    Args:
        directory: Directory of the cluster; an existing cluster continues.
        project: Run the list in ./pyproject.toml.
        service: Instead of the list, run one service.
        gateway: Instead of the list, run a pair of gateways. They start once the service answers.
        restart: Whether to restart nodes that have ended.
        stopping: Also set by this function, when it ends with an error.
        on_event: Called from several threads, but never from two at once.

    Raises:
        ConfigError, StorageError: The list is invalid, or as for `run_cluster`.
        FailedError: Another process runs the cluster, no node became the leader in time, all nodes have ended, the
            code of `service` cannot run, or `gateway` keeps ending, and they are not reloaded.
    """
    listed, options = plan_run(project, service, gateway)
    lock, verdicts = threading.Lock(), VerdictWatch(directory_option(directory))

    def report(event: DevEvent) -> None:
        with lock:
            if verdicts.is_news(event):
                on_event(event)

    with run_cluster(directory, settings) as cluster:
        try:
            pids = {node: process.pid for node, process in cluster.nodes.items()}
            report(ClusterStarted(directory=directory, cluster=cluster.description, pids=pids))
            with ThreadPoolExecutor(1) as pool:
                serving = None
                nodes = _NodeSupervisor(cluster, verdicts, report, restart=restart)
                try:
                    while not stopping.is_set():
                        nodes.turn()
                        if serving is None and listed.entries and nodes.has_had_leader:
                            supervisor = ProjectSupervisor(cluster, listed, options, report)
                            serving = pool.submit(supervisor.run, stopping)
                        stopping.wait(_LOOK_EVERY_S)
                finally:
                    stopping.set()
                if serving is not None:
                    serving.result()
        finally:
            report(ClusterStopped(killed=tuple(cluster.stop())))


class _NodeSupervisor:
    """Restarts nodes that have ended, and reports changes of the leader and of the verdicts."""

    def __init__(
        self,
        cluster: RunningCluster,
        verdicts: VerdictWatch,
        report: Callable[[DevEvent], None],
        *,
        restart: bool,
    ) -> None:
        self._cluster = cluster
        self._nodes = {node: SupervisedProcess(process) for node, process in cluster.nodes.items()}
        self._report = report
        self._restart = restart
        self._leader: tuple[int, int] | None = None
        self._deadline_s = time.monotonic() + LEADER_WAIT_S
        self._verdicts = verdicts
        self._verdicts_due_s = 0.0

    @property
    def has_had_leader(self) -> bool:
        """Whether a leader was elected, and has finalized the cluster version if it can."""
        return self._leader is not None

    def turn(self) -> None:
        self._restart_ended()
        self._look_for_leader()
        self._look_for_verdicts()

    def _restart_ended(self) -> None:
        for node, one in self._nodes.items():
            if (how := one.poll()) is not None:
                ended = NodeEnded(
                    node=node,
                    pid=one.process.pid,
                    how=how,
                    is_restarted=self._restarts(one),
                    is_given_up=one.is_given_up,
                    log_tail=one.process.log_tail(),
                )
                self._report(ended)
            if self._restart and one.is_due:
                one.restart()
                self._report(NodeRestarted(node=node, pid=one.process.pid))
        if all(one.has_ended and not self._restarts(one) for one in self._nodes.values()):
            raise FailedError("All nodes have exited. See their logs.")

    def _restarts(self, one: SupervisedProcess) -> bool:
        return self._restart and not one.is_given_up

    def _look_for_leader(self) -> None:
        if (found := self._cluster.ready_leader()) is not None:
            if (found.node, found.term) != self._leader:
                self._report(LeaderElected(node=found.node, term=found.term, is_first=self._leader is None))
            self._leader = (found.node, found.term)
        elif self._leader is None and time.monotonic() >= self._deadline_s:
            raise no_leader_error(self._cluster, LEADER_WAIT_S)

    def _look_for_verdicts(self) -> None:
        if self._leader is not None and time.monotonic() >= self._verdicts_due_s:
            self._verdicts_due_s = time.monotonic() + _VERDICTS_EVERY_S
            for event in self._verdicts.changes(self._cluster.admin.status()):
                self._report(event)
