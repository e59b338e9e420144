"""Analyzes a recorded log: rates, round trips, the slowest chains of causes, and the verdicts that the log supports.

The log comes from `sequencer.replay`, and the verdicts on a running cluster from its nodes. docs/guides/analyze.md
explains the figures and their limits.
"""

from sequencer.analysis._analyze import analyze_log
from sequencer.analysis._page import render_report, write_report
from sequencer.analysis._values import (
    Analysis,
    Chain,
    ChainHop,
    Event,
    EventKind,
    LogVerdict,
    Period,
    RoundTrips,
    SchemaCount,
    ServiceAnalysis,
    Traffic,
    UnansweredInputs,
    Unknown,
)

__all__ = [
    "Analysis",
    "Chain",
    "ChainHop",
    "Event",
    "EventKind",
    "LogVerdict",
    "Period",
    "RoundTrips",
    "SchemaCount",
    "ServiceAnalysis",
    "Traffic",
    "UnansweredInputs",
    "Unknown",
    "analyze_log",
    "render_report",
    "write_report",
]
