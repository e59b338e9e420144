"""Echo service for `sequencer bench`. Its replicas are ordinary processes of `sequencer service`.

This module registers the service, not its replicas, so that the service holds no more of the log than the nodes keep.
"""

import contextlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from enum import StrEnum
from pathlib import Path
from typing import Any

from sequencer.errors import FailedError
from sequencer.local.cluster import LocalCluster
from sequencer.node.config import Idle
from sequencer.types import FrameKind

NAME = "bench-echo"
SNAPSHOT_MIB = 256
STOP_WAIT_S = 10.0


class BenchService(StrEnum):
    """Service that answers the messages."""

    NONE = "none"
    """No service: the client measures its own messages."""
    ECHO_PYTHON = "echo-python"
    """Echo service in Python."""
    ECHO_NATIVE = "echo-native"
    """Echo service in Rust."""


MACHINES = {
    BenchService.ECHO_PYTHON: "sequencer.service.echo:Echo",
    BenchService.ECHO_NATIVE: "sequencer.service.native:Echo",
}


def echo_load(kind: BenchService, size: int) -> dict[str, Any]:
    """Return the load settings for the service: none, or the encoding of a message and the service's id.

    Args:
        size: Total size of a payload in bytes.

    Raises:
        FailedError: No message has this size.
    """
    if kind is BenchService.NONE:
        return {}
    import msgspec

    from sequencer.service import service_id
    from sequencer.service.echo import ECHO_MESSAGE, EchoMessage

    # The header of a byte string in msgpack has 2, 3 or 5 bytes.
    for data_bytes in range(size - 6, size):
        if data_bytes >= 0:
            whole = msgspec.msgpack.encode(EchoMessage(b"\0" * data_bytes))
            if len(whole) == size:
                echo = {"service": service_id(NAME), "schema_id": ECHO_MESSAGE, "schema_version": 1}
                return {"prefix": list(whole[: size - data_bytes]), "echo": echo}
    raise FailedError(f"The echo service has no message of exactly {size} bytes. Use one byte more or less.")


@contextlib.contextmanager
def running_service(
    kind: BenchService,
    replicas: int,
    *,
    cluster: LocalCluster,
    idle: Idle,
    parent: Path | None,
) -> Iterator[list[int]]:
    """Run replicas of the service within the context.

    Args:
        parent: Parent directory of their files.

    Yields:
        The process ids of the replicas.

    Raises:
        FailedError: A replica has ended prematurely.
    """
    if kind is BenchService.NONE:
        yield []
        return
    addresses = [node.address for node in cluster.nodes]
    _register(cluster.cluster, addresses)
    with tempfile.TemporaryDirectory(prefix="sequencer-bench-service-", dir=parent) as home:
        processes = []
        logs = [Path(home) / f"replica-{replica}.log" for replica in range(replicas)]
        try:
            for replica, path in enumerate(logs):
                command = [
                    *(sys.executable, "-m", "sequencer.cli", "service", MACHINES[kind], "--name", NAME),
                    *("--connect", ",".join(addresses), "--cluster", cluster.cluster),
                    *("--replica", str(replica), "--replicas", str(replicas), "--idle", idle.value),
                    *("--state", str(Path(home) / f"replica-{replica}")),
                    *("--snapshot-mib", str(SNAPSHOT_MIB), "--log-level", "warning"),
                ]
                with path.open("ab") as log:
                    processes.append(
                        # The command is this program itself.
                        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)  # noqa: S603
                    )
            try:
                yield [process.pid for process in processes]
            except Exception as error:
                _check_alive(processes, logs, error)
                raise
            _check_alive(processes, logs, None)
        finally:
            _stop(processes)


def _register(cluster: str, addresses: list[str]) -> None:
    from sequencer._bodies import OwnerKind, schema_body, service_body
    from sequencer.admin._command import send_command
    from sequencer.service import service_id
    from sequencer.service.echo import ECHO_ANSWER, ECHO_MESSAGE

    service = service_id(NAME)
    bodies = (
        (
            FrameKind.SERVICE_REGISTRATION,
            service,
            service_body(name=NAME, version=1, hold_bytes=0, tick_ns=0, agree=1),
        ),
        (
            FrameKind.SCHEMA_REGISTRATION,
            0,
            schema_body(schema_id=ECHO_MESSAGE, version=1, owner_kind=OwnerKind.CLASS, owner=0),
        ),
        (
            FrameKind.SCHEMA_REGISTRATION,
            0,
            schema_body(schema_id=ECHO_ANSWER, version=1, owner_kind=OwnerKind.SERVICE, owner=service),
        ),
    )
    for kind, source, body in bodies:
        send_command(
            cluster=cluster,
            addresses=addresses,
            identity="",
            secret=None,
            kind=kind,
            body=body,
            source_id=source,
        )


def _check_alive(processes: list[subprocess.Popen[bytes]], logs: list[Path], error: Exception | None) -> None:
    """Check that all replicas are running.

    Raises:
        FailedError: A replica has ended.
    """
    for process, path in zip(processes, logs, strict=True):
        if process.poll() is not None:
            last = path.read_text(encoding="utf-8", errors="replace")[-800:]
            raise FailedError(f"A replica has exited with status {process.returncode}: {last}") from error


def _stop(processes: list[subprocess.Popen[bytes]]) -> None:
    for process in processes:
        process.terminate()
    deadline = time.monotonic() + STOP_WAIT_S
    for process in processes:
        try:
            process.wait(max(0.0, deadline - time.monotonic()))
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
