"""Starts and ends the process that keeps a tunnel into Kubernetes open; see `_tunnel_process`."""

import subprocess
import sys
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path

import msgspec

from sequencer.errors import FailedError
from sequencer.kubernetes._calls import ForbiddenError, Kubectl
from sequencer.kubernetes._resources import Cluster, Pod

SOCKET = "tunnel"
"""Name of the Unix socket in the tunnel's directory."""


class Request(msgspec.Struct, frozen=True):
    """First line of the process's input.

    Attributes:
        pods: The present pods, which saves the process one request.
        forwards: Addresses that get a port on loopback, for libraries that cannot use the socket.
    """

    kubectl: Kubectl
    cluster: Cluster
    pods: Sequence[Pod]
    forwards: Sequence[str]


class Reply(msgspec.Struct, frozen=True):
    """First line of the process's output.

    Attributes:
        directory: Private directory in memory, which the process deletes at its end.
        ports: Port on loopback for each address in `Request.forwards`.
        error: Why there is no tunnel; empty if there is one.
        is_forbidden: Whether that error is a missing permission.
    """

    directory: str = ""
    ports: dict[str, int] = {}
    error: str = ""
    is_forbidden: bool = False


class Tunnel:
    """A tunnel to the pods of one cluster. It opens in the background, and ends with this process at the latest."""

    def __init__(self, request: Request) -> None:
        self._process = subprocess.Popen(  # this package's own module
            [sys.executable, "-P", "-m", "sequencer.kubernetes._tunnel_process"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            # A command needs the tunnel after Ctrl-C too, to close its session.
            start_new_session=True,
        )
        assert self._process.stdin is not None and self._process.stdout is not None  # noqa: S101  # both are pipes
        self._input, self._output = self._process.stdin, self._process.stdout
        self._input.write(msgspec.json.encode(request) + b"\n")
        self._input.flush()

    @cached_property
    def _reply(self) -> Reply:
        line = self._output.readline()
        reply = (
            msgspec.json.decode(line, type=Reply) if line else Reply(error="The tunnel's process has failed.")
        )
        if reply.error:
            raise (ForbiddenError if reply.is_forbidden else FailedError)(reply.error)
        return reply

    def directory(self) -> Path:
        """Wait until the tunnel is open, and return its directory. Files in it are deleted with the tunnel.

        Raises:
            FailedError: The tunnel cannot be opened.
        """
        return Path(self._reply.directory)

    def ports(self) -> dict[str, int]:
        """Wait like `directory`, and return the port on loopback for each forwarded address."""
        return self._reply.ports

    def lifeline(self) -> int:
        """Return the descriptor that keeps the tunnel open for as long as any process has it."""
        return self._input.fileno()

    def close(self) -> None:
        """End the tunnel, and wait until its directory is deleted."""
        # A forked child may still have the pipe, so closing it is not enough.
        self._process.terminate()
        self._process.communicate()
