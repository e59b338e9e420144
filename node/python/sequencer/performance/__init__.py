"""Names what is slow: verdicts on services, handlers, replicas, disks and the log's clock."""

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
