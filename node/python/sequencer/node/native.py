"""Interface of the native node, and conversion of its JSON to typed values."""

from pathlib import Path
from typing import Any, Protocol

import msgspec

from sequencer import _native
from sequencer._system import _paths
from sequencer.node.config import NodeConfig
from sequencer.node.config_file import config_to_json
from sequencer.node.status import NodeStatus, decode_status


class NativeNode(Protocol):
    """The part of `sequencer._native.Node` that the process uses. Each method may be called from any thread."""

    @property
    def address(self) -> str:
        """Address on which the node listens, with the actual port."""

    def status(self) -> bytes:
        """Return the status of the node as JSON, within about a second."""

    def command(self, command: bytes, timeout_s: float) -> bytes:
        """Execute a command and return its result, both as JSON."""

    def wait(self, timeout_s: float) -> str | None:
        """Wait until the node stops. Return None while it runs, "" after a clean stop, otherwise the reason."""

    def stop(self, hand_over: bool) -> None:
        """Request the node to stop. With `hand_over`, a leader first transfers its leadership."""


class Refusal(msgspec.Struct, frozen=True, kw_only=True):
    """Refusal of a request, with the reason. A refused request changes nothing."""

    kind: str
    message: str
    is_retryable: bool
    ok: bool = False
    facts: dict[str, Any] = {}


class Done(msgspec.Struct, frozen=True, kw_only=True):
    """Result of an accepted command."""

    outcome: str
    ok: bool = True
    facts: dict[str, Any] = {}


def init_node(config: NodeConfig) -> None:
    """Initialise the configured directory for this node. Idempotent for the same node.

    Raises:
        ConfigError: A setting is invalid, or the directory contains the data of another member.
        StorageError: The directory cannot be used.
    """
    _native.Node.init(config_to_json(config))


def is_initialised(config: NodeConfig) -> bool:
    """Return whether the configured directory contains the log of a node."""
    return _paths.exists(Path(config.directory) / "log" / "identity")


def init_restored_node(config: NodeConfig, snapshot: bytes) -> None:
    """Initialise the configured directory for a founder of a restored cluster. Idempotent for the same node.

    Args:
        snapshot: Snapshot of the core with which the cluster begins; see `sequencer.backup.restore_cluster`.

    Raises:
        CorruptionError, UnsupportedError: The snapshot cannot be used.
        ConfigError, StorageError: As for `init_node`.
    """
    _native.Node.init_restored(config_to_json(config), snapshot)


def read_status(node: NativeNode) -> NodeStatus:
    """Request the status of the node from its event loop.

    Raises:
        UnavailableError: The event loop did not respond in time, or has stopped.
    """
    return decode_status(node.status())


def decode_answer(data: bytes) -> Done | Refusal:
    """Decode the result of a command: `{"outcome": ...}` or `{"refusal": ..., "message": ..., "facts": {...}}`."""
    answer: dict[str, Any] = msgspec.json.decode(data, type=dict[str, Any])
    if "refusal" in answer:
        return Refusal(
            kind=answer["refusal"],
            message=answer["message"],
            is_retryable=answer["is_retryable"],
            facts=answer.get("facts", {}),
        )
    outcome = answer.pop("outcome")
    return Done(outcome=outcome, facts=answer)
