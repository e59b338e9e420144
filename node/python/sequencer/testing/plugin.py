"""The pytest fixtures `memory_log` and `project_log`.

Enable them with `pytest_plugins = ["sequencer.testing.plugin"]` in the topmost `conftest.py`.

The plugin requires pytest, which this package does not install.
"""

from collections.abc import Iterator

import pytest

from sequencer.testing._log import MemoryLog


@pytest.fixture
def memory_log() -> Iterator[MemoryLog]:
    """Provide an empty log, and check at the end of the test that a replay of it gives the same results.

    See `MemoryLog.check`.
    """
    log = MemoryLog()
    yield log
    log.check()


@pytest.fixture
def project_log(request: pytest.FixtureRequest) -> Iterator[MemoryLog]:
    """Provide a log with all services of the project that contains the test, and check it as `memory_log` does.

    See `MemoryLog.from_project`.
    """
    log = MemoryLog.from_project(request.path.parent)
    yield log
    log.check()
