"""The pytest fixtures `memory_log` and `project_log`.

Enable them with `pytest_plugins = ["sequencer.testing.plugin"]` in the topmost `conftest.py`.

The plugin requires pytest, which this package does not install.
"""

import sys
from collections.abc import Iterator

import pytest

from sequencer._project import (
    source_folders,
)
from sequencer.testing._log import MemoryLog


def pytest_configure(config: pytest.Config) -> None:
    """Let tests import the modules in `src`."""
    sys.path += [one for one in source_folders(config.rootpath) if one not in sys.path]


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """With `-p`, let `conftest.py` import them too."""
    pytest_configure(early_config)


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
