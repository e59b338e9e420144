"""Names what is slow: verdicts on services, handlers, replicas, disks and the log's clock."""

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
    "Performance",
    "PerformanceVerdict",
    "ReplicaFigures",
    "ServiceFigures",
    "VerdictKind",
]
