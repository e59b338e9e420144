"""Reads the pages that a process serves at the address of its `--metrics`."""

import json
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any

from sequencer.local.setup import free_ports
from support.processes.dev_cluster import WAIT_S


def free_address(host: str = "127.0.0.1") -> str:
    """Return an address for `--metrics`."""
    return f"{host}:{free_ports(1)[0]}"


def read_page(address: str, path: str) -> str | None:
    """Return a page; None if the process does not listen, or fails this probe."""
    try:
        with closing(HTTPConnection(address, timeout=WAIT_S)) as connection:
            connection.request("GET", path)
            with connection.getresponse() as answer:
                return answer.read().decode() if answer.status == 200 else None
    except (ConnectionError, HTTPException):
        return None


def read_json(address: str, path: str) -> dict[str, Any]:
    """Return a page of JSON; empty if the process does not listen."""
    return json.loads(read_page(address, path) or "{}")
