"""Observes a cluster without changing it: its health, its throughput and latency, and the path of one message.

`diagnose` is `sequencer doctor`, `Monitor` is `sequencer top`, `make_trace` is `sequencer trace`, and
`read_local_counters` is `sequencer stat`. Results are typed values, and nothing here prints.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from sequencer.performance.values import PerformanceVerdict, VerdictKind

if TYPE_CHECKING:
    from sequencer.monitoring._local_counters import CounterReading, read_local_counters
    from sequencer.monitoring._monitor import Monitor
    from sequencer.monitoring._service_names import service_names
    from sequencer.monitoring.doctor import Check, Diagnosis, Finding, Thresholds, Verdict, diagnose
    from sequencer.monitoring.report import Report
    from sequencer.monitoring.trace import make_trace
    from sequencer.monitoring.tree import Hop, Trace

__all__ = [
    "Check",
    "CounterReading",
    "Diagnosis",
    "Finding",
    "Hop",
    "Monitor",
    "PerformanceVerdict",
    "Report",
    "Thresholds",
    "Trace",
    "Verdict",
    "VerdictKind",
    "diagnose",
    "make_trace",
    "read_local_counters",
    "service_names",
]

_MODULES = {
    "_local_counters": ("CounterReading", "read_local_counters"),
    "_monitor": ("Monitor",),
    "_service_names": ("service_names",),
    "doctor": ("Check", "Diagnosis", "Finding", "Thresholds", "Verdict", "diagnose"),
    "report": ("Report",),
    "trace": ("make_trace",),
    "tree": ("Hop", "Trace"),
}

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        """Import a name on its first use. Each command needs one part, and all together would double its start-up."""
        for module, names in _MODULES.items():
            if name in names:
                return getattr(import_module(f"{__name__}.{module}"), name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
