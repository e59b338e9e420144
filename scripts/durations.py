"""A plugin of pytest that appends the duration of each test to the file that SUITE_DURATIONS names.

A line has seconds and the test's id, with a tab between them. Setup and teardown count, also those of shared fixtures.
"""

import os
from collections import defaultdict
from pathlib import Path

import pytest


class Durations:
    """Adds up the phases of each test, and writes them at the end of the run."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._seconds: defaultdict[str, float] = defaultdict(float)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Count one phase of a test."""
        self._seconds[report.nodeid] += report.duration

    def pytest_sessionfinish(self) -> None:
        """Append all tests to the file."""
        with self._file.open("a", encoding="utf-8") as file:
            file.write("".join(f"{seconds:.2f}\t{test}\n" for test, seconds in self._seconds.items()))


def pytest_configure(config: pytest.Config) -> None:
    """Record this run only: neither its workers nor a pytest that a test starts see the variable."""
    if file := os.environ.pop("SUITE_DURATIONS", None):
        config.pluginmanager.register(Durations(Path(file)))
