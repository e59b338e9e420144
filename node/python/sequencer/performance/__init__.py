"""Names what is slow: verdicts on services, handlers, replicas, disks and the log's clock.

Each node makes them with `judge`, from its history of `Look`s, and serves them in its status. `sequencer.monitoring`
collects those of a cluster.
"""

from sequencer.performance._judge import judge
from sequencer.performance.samples import Look
from sequencer.performance.values import (
    HandlerFigures,
    Performance,
    PerformanceVerdict,
    ReplicaFigures,
    ServiceFigures,
    VerdictKind,
)

__all__ = [
    "HandlerFigures",
    "Look",
    "Performance",
    "PerformanceVerdict",
    "ReplicaFigures",
    "ServiceFigures",
    "VerdictKind",
    "judge",
]
