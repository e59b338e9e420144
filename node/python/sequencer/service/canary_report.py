"""Moved to `sequencer.canary.report_file`."""

from sequencer.canary.report_file import AGE_S_MAX, REPORT, read_report

__all__ = ["AGE_S_MAX", "REPORT", "read_report"]
