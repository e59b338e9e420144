"""How a client learns that a service has halted. The log does not say so: replicas report it to the leader."""

from collections.abc import Mapping
from typing import Any

import msgspec

from sequencer.client._facts import lookup_request
from sequencer.types import Position


class Halt(msgspec.Struct, frozen=True):
    """Replicas of a service's active version have stopped at an input, and too few others are connected to answer.

    Attributes:
        position: Position of the input.
        reason: Report of a replica; empty unless the identity may read the whole log.
    """

    position: Position
    reason: str


def halt_request(service_id: int) -> bytes:
    """Encode the `cluster_version` command that asks the leader whether a service has halted."""
    return lookup_request("halt", str(service_id))


def read_halt(reply: Mapping[str, Any]) -> Halt | None:
    """Return the halt in the leader's reply; None if it knows of none, or refuses, as those of earlier releases do."""
    return msgspec.convert(reply.get("halt"), Halt | None)
