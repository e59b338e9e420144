"""A cluster and its services as processes on this host, for development, tests, examples and benchmarks.

`run_cluster` starts the nodes, and `run_dev` also supervises them and a project, as `sequencer dev` does. Nothing here
prints. See docs/guides/local-clusters.md.
"""

from sequencer._cluster_file import LocalCluster, LocalNode
from sequencer.local._benchmark import BenchmarkResult, Load, benchmark_cluster, benchmark_new_cluster
from sequencer.local._devloop._dev import run_dev
from sequencer.local._devloop._dev_settings import DevGateway, DevProject, DevService
from sequencer.local._new_project import write_project
from sequencer.local._restore import RestoredCluster, restore_local_cluster
from sequencer.local._running import RunningCluster, run_cluster
from sequencer.local.cluster import data_path, has_cluster
from sequencer.local.echo_service import Echo
from sequencer.local.events import (
    ClusterStarted,
    ClusterStopped,
    CodeReplayed,
    DevEvent,
    GatewayNotice,
    LeaderElected,
    NodeEnded,
    NodeRestarted,
    ProjectNotice,
    ReplicasStarted,
    ServiceNotice,
    VerdictChanged,
)
from sequencer.local.processes import Process, cpu_s, rss_kib
from sequencer.local.setup import ClusterSettings, free_ports

__all__ = [
    "BenchmarkResult",
    "ClusterSettings",
    "ClusterStarted",
    "ClusterStopped",
    "CodeReplayed",
    "DevEvent",
    "DevGateway",
    "DevProject",
    "DevService",
    "Echo",
    "GatewayNotice",
    "LeaderElected",
    "Load",
    "LocalCluster",
    "LocalNode",
    "NodeEnded",
    "NodeRestarted",
    "Process",
    "ProjectNotice",
    "ReplicasStarted",
    "RestoredCluster",
    "RunningCluster",
    "ServiceNotice",
    "VerdictChanged",
    "benchmark_cluster",
    "benchmark_new_cluster",
    "cpu_s",
    "data_path",
    "free_ports",
    "has_cluster",
    "restore_local_cluster",
    "rss_kib",
    "run_cluster",
    "run_dev",
    "write_project",
]
