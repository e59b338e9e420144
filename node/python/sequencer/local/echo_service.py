"""Echo service for benchmarks. Its replicas are ordinary processes of `sequencer service run`.

This module registers the service, not its replicas, so that the service holds no more of the log than the nodes keep.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Any

import msgspec

from sequencer._problems import Problem, Step
from sequencer.errors import FailedError
from sequencer.local._running import RunningCluster
from sequencer.local.processes import Process
from sequencer.node.config import Idle
from sequencer.types import FrameKind, service_id

NAME = "bench-echo"
CHAIN = (NAME, "bench-second-echo", "bench-third-echo")
"""Services of the longest chain. Each one answers the outputs of the previous one."""
_LATER_MACHINES = ("sequencer.service.echo:SecondEcho", "sequencer.service.echo:ThirdEcho")
_SNAPSHOT_MIB = 256


class Echo(StrEnum):
    """Service that answers the messages of a benchmark."""

    NONE = "none"
    """No service: the client measures its own messages."""
    PYTHON = "python"
    """Echo service in Python."""
    NATIVE = "native"
    """Echo service in Rust."""


MACHINES = {Echo.PYTHON: "sequencer.service.echo:Echo", Echo.NATIVE: "sequencer.service.native:Echo"}


def echo_load(kind: Echo, size: int, chain: int = 1, *, early: bool = False) -> dict[str, Any]:
    """Return the load settings for the service: none, or the encoding of a message and the ids of the services.

    Args:
        size: Total size of a payload in bytes.
        chain: Number of services that a message passes.
        early: Whether the client asks for early answers.

    Raises:
        FailedError: No message has this size, or there is no such chain.
    """
    if chain != 1 and (kind is not Echo.PYTHON or not 1 <= chain <= len(CHAIN)):
        text = f"A chain has up to {len(CHAIN)} services, and needs `--echo python`."
        raise Problem("usage", text).error(FailedError)
    if early and kind is Echo.NONE:
        text = "Only a service gives early answers."
        step = Step("Add `--echo python`.")
        raise Problem("usage", text, steps=(step,)).error(FailedError)
    if kind is Echo.NONE:
        return {}
    # The SDK loads slowly.
    from sequencer.service.echo import ECHO_MESSAGE, EchoMessage

    # The header of a byte string in msgpack has 2, 3 or 5 bytes.
    for data_bytes in range(size - 6, size):
        if data_bytes >= 0:
            whole = msgspec.msgpack.encode(EchoMessage(b"\0" * data_bytes))
            if len(whole) == size:
                services = [service_id(name) for name in CHAIN[:chain]]
                echo = {
                    "services": services,
                    "schema_id": ECHO_MESSAGE,
                    "schema_version": 1,
                    "is_early": early,
                }
                return {"prefix": list(whole[: size - data_bytes]), "echo": echo}
    text = f"The echo service has no message of exactly {size} bytes."
    step = Step("Use one byte more or less.")
    raise Problem("usage", text, steps=(step,)).error(FailedError)


def start_echo(
    cluster: RunningCluster, kind: Echo, replicas: int, *, idle: Idle, chain: int = 1
) -> list[Process]:
    """Register the services, and start their replicas; none for `Echo.NONE`."""
    if kind is Echo.NONE:
        return []
    _register(cluster, CHAIN[:chain])
    options = [
        # Replicas that get addresses have no default store, whose uploads would be measured too.
        *(f"--connect={','.join(cluster.description.addresses)}", f"--cluster={cluster.description.cluster}"),
        *(
            f"--replicas={replicas}",
            f"--idle={idle}",
            f"--snapshot-mib={_SNAPSHOT_MIB}",
            "--log-level=warning",
        ),
    ]
    return [
        cluster.start_replica([machine], service=name, replica=replica, options=options)
        for name, machine in zip(CHAIN[:chain], (MACHINES[kind], *_LATER_MACHINES), strict=False)
        for replica in range(replicas)
    ]


def _register(cluster: RunningCluster, names: Sequence[str]) -> None:
    from sequencer._records._bodies import OwnerKind, schema_body, service_body
    from sequencer.service.echo import ECHO_ANSWER, ECHO_MESSAGE, SECOND_ANSWER, THIRD_ANSWER

    log = cluster.admin.log
    owners = {ECHO_MESSAGE: (OwnerKind.CLASS, 0)}
    for name, answer in zip(names, (ECHO_ANSWER, SECOND_ANSWER, THIRD_ANSWER), strict=False):
        registration = service_body(name=name, version=1, hold_bytes=0, tick_ns=0, agree=1)
        log.send(FrameKind.SERVICE_REGISTRATION, registration, source_id=service_id(name))
        owners[answer] = (OwnerKind.SERVICE, service_id(name))
    for schema, (kind, owner) in owners.items():
        log.send(
            FrameKind.SCHEMA_REGISTRATION,
            schema_body(schema_id=schema, version=1, owner_kind=kind, owner=owner),
        )
