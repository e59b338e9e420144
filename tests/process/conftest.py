"""Fixtures that several suites in this folder use."""

import pytest
from sequencer.local import free_ports
from support.processes.s3_server import s3, s3_program

__all__ = ["s3", "s3_program"]


@pytest.fixture(autouse=True)
def _own_http_port(monkeypatch):
    """Keep the HTTP gateway of a new project away from its default port, which all tests would share."""
    monkeypatch.setenv("PORT", str(*free_ports(1)))
