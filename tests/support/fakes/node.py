"""A scripted native node, and the status and counters of a cluster of three, as plain values.

The script has no rules of admission; tests of those use `SteppedCluster`. It is only for what one real voter cannot
produce: followers and transfers, the answers of other releases, and an event loop that hangs or ends on request.
"""

import json
import threading
from typing import Any

from sequencer.errors import UnavailableError

CLUSTER = "5f0c2a4e-6f0e-4c58-8d5e-3f1f2f9f1a01"
DATA = [
    "a3b1a1de-1c7e-4f0a-9f67-0a4f6c1b2d01",
    "a3b1a1de-1c7e-4f0a-9f67-0a4f6c1b2d02",
    "a3b1a1de-1c7e-4f0a-9f67-0a4f6c1b2d03",
]


def status_tree(**changes: Any) -> dict[str, Any]:  # any field of the status
    """Return the status of the leader of three nodes as the native node encodes it, with some fields changed."""
    tree: dict[str, Any] = {
        "cluster": CLUSTER,
        "node": 1,
        "data": DATA[0],
        "role": "leader",
        "term": 3,
        "leader": 1,
        "leader_address": "127.0.0.1:7400",
        "admits": True,
        "positions": {"start": 0, "snapshot": 0, "commit": 4096, "durable": 4096, "end": 8192},
        "durability": "fsync",
        "idle": "wait",
        "insecure": True,
        "is_voter": True,
        "is_caught_up": True,
        "is_behind": False,
        "claim": None,
        "members": [
            {
                "id": number,
                "role": "voter",
                "data": DATA[number - 1],
                "address": f"127.0.0.1:740{number}",
                "matched": 4096 if number < 3 else None,
                "is_connected": number < 3,
                "is_alive": number < 3,
                "is_disk_low": False,
                "supported_version": 2 if number < 3 else None,
            }
            for number in (1, 2, 3)
        ],
        "handing_over_to": None,
        "clock": {"held_back_ns": 0, "ahead_ns": 1_500_000},
        "disk": {
            "free_bytes": 2**33,
            "is_low": False,
            "is_full": False,
            "is_filling": False,
            "syncs": {"count": 1, "total_s": 0.001, "longest_s": 0.001},
        },
        "retention": {
            "floor": 0,
            "keep_bytes": 0,
            "holder": None,
            "archived": None,
            "stores": [],
            "restores": [],
            "is_replaced": False,
            "closed_at": None,
            "fence": None,
            "are_gateways_off": False,
        },
        "unverified": None,
        "sessions": 3,
        "connections": 5,
        "subscribers": 2,
        "services": [],
        "readers": [],
        "gateways": [],
        "troubled_gateways": [],
        "expected": [],
        "unattributed_outputs": 0,
        "uptime_s": 1.5,
        "takeover_ns": None,
        "cluster_version": 1,
        "supported_version": 2,
        "tls": None,
        "checkpoint": None,
        "waits": [],
        "a_field_of_the_next_release": True,
    }
    return tree | changes


def service_tree(*shares: dict[str, Any], **changes: Any) -> dict[str, Any]:  # any field
    """Return the status of a service, including the output counters of its replicas."""
    tree: dict[str, Any] = {
        "id": 7,
        "name": "echo",
        "agree": 1,
        "epoch": 1,
        "version": 1,
        "until": None,
        "k": 30,
        "last_cause": 4000,
        "applied": 4096,
        "replicas": list(shares),
    }
    return tree | changes


def share_tree(replica: int, admitted: int, repeated: int) -> dict[str, Any]:
    """Return the output counters of one replica."""
    return {
        "replica": replica,
        "admitted": admitted,
        "repeated": repeated,
        "voted": 0,
        "refused": 1,
        "last_epoch": 1,
        "last_k": 30,
    }


def encode_counters(values: dict[str, int], *, pid: int = 1, start_ns: int = 2, version: int = 1) -> bytes:
    """Encode a counters file: a header of 64 bytes, then 48 bytes per name, then 8 bytes per value."""
    values_at = 64 + 48 * len(values)
    head = b"SEQCNTR1" + version.to_bytes(4, "little") + len(values).to_bytes(4, "little")
    head += b"".join(number.to_bytes(8, "little") for number in (pid, start_ns, 64, values_at))
    names = b"".join(name.encode().ljust(48, b"\0") for name in values)
    return head.ljust(64, b"\0") + names + b"".join(value.to_bytes(8, "little") for value in values.values())


class FakeNode:
    """Replaces `sequencer._native.Node` with prepared answers.

    Attributes:
        tree: Answer to `status`; None if the event loop does not respond.
        answer: Answer to each command; an exception is raised instead.
        commands: The commands received, oldest first.
        stops: The `hand_over` argument of each stop.
    """

    def __init__(self) -> None:
        self.tree: dict[str, Any] | None = status_tree()
        self.answer: dict[str, Any] | Exception = {"outcome": "transfer_begun", "to": 2}
        self.commands: list[dict[str, Any]] = []
        self.taken: dict[str, Any] = {"samples": [], "inputs": [], "log_may_grow_bytes": 0}
        self.stops: list[bool] = []
        self._end: str | None = None
        self._ended = threading.Event()

    @property
    def address(self) -> str:
        """Where it would listen."""
        return "127.0.0.1:7400"

    def status(self) -> bytes:
        """Answer with `tree`."""
        if self.tree is None:
            raise UnavailableError("the node did not answer within 1s", retry_after_s=1.0)
        return json.dumps(self.tree).encode()

    def command(self, command: bytes, timeout_s: float) -> bytes:
        """Answer with `answer`, or with `taken` to the request for samples."""
        assert timeout_s > 0
        if json.loads(command) == {"do": "take_samples"}:
            return json.dumps(self.taken).encode()
        self.commands.append(json.loads(command))
        if isinstance(self.answer, Exception):
            raise self.answer
        return json.dumps(self.answer).encode()

    def wait(self, timeout_s: float) -> str | None:
        """Wait for `end`."""
        self._ended.wait(timeout_s)
        return self._end

    def stop(self, hand_over: bool) -> None:
        """End cleanly."""
        self.stops.append(hand_over)
        self.end("")

    def end(self, why: str) -> None:
        """Let it end: "" is a clean stop."""
        self._end = why
        self._ended.set()
