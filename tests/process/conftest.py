"""Fixtures that several suites in this folder use."""

import pytest
from sequencer.local import free_ports
from support.processes.s3_server import s3, s3_program

__all__ = ["s3", "s3_program"]

_SLOW_FOLDERS = {"connectors", "console", "docs", "fix", "node", "operator"}


def pytest_collection_modifyitems(items):
    """Start the longest files first, so that no worker is left alone with one at the end."""
    items.sort(
        key=lambda item: item.path.parent.name not in _SLOW_FOLDERS or "process" not in item.path.parts
    )


@pytest.fixture(autouse=True)
def _own_http_port(monkeypatch):
    """Keep the HTTP gateway of a new project away from its default port, which all tests would share."""
    monkeypatch.setenv("PORT", str(*free_ports(1)))
