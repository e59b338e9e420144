"""A real cluster of one voter that runs in the test's thread, in memory, with a clock that the test controls.

docs/internals/simulation.md describes what is real and what is not.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any
from uuid import UUID

from sequencer import _native
from sequencer.admin import Connection
from sequencer.environment import Response
from sequencer.node.admin_routes import Surface
from sequencer.node.config import Founder, Limits, NodeConfig
from sequencer.node.config_file import config_to_json
from sequencer.node.status import NodeStatus, decode_status
from sequencer.types import FrameKind, Position
from starlette.applications import Starlette
from support.stepped import admin_endpoint
from support.stepped.program import Program, Server
from support.stepped.requester import Requester
from support.stepped.scheduler import Scheduler

ADDRESS = _native.SteppedNode.ADDRESS
HOST = ADDRESS.partition(":")[0]
ADMIN_ADDRESS = f"{HOST}:7401"
SMALL_LIMITS = Limits(
    sessions=1000,
    segment_bytes=128 << 10,
    reserve_bytes=1 << 20,
    snapshot_every_bytes=32 << 10,
    buffer_bytes=1 << 20,
    uncommitted_bytes=256 << 10,
    inflight_bytes=256 << 10,
    payload_bytes=(64 << 10) - _native.HEADER_BYTES,
)
"""With these, a node starts fast, and its log can be trimmed soon."""


class CommittedLog:
    """All frames that a stepped node has committed, including those that it has trimmed."""

    def __init__(self, node: _native.SteppedNode) -> None:
        self._node = node

    @property
    def data(self) -> bytes:
        """The frames from position 0 on; after `put_disk`, from the start of that log on."""
        return self._node.committed(0)

    @property
    def end(self) -> Position:
        """Position of the next frame."""
        return Position(self._node.first_committed[0] + len(self.data))

    def frames(self, start: int = 0, kind: FrameKind | None = None) -> list[_native.Frame]:
        """Return the frames from a position on, or only those of one kind."""
        first, term = self._node.first_committed
        frames = _native.decode_frames(self.data, at=first, previous_term=term)
        return [it for it in frames if it.at >= start and kind in (None, it.kind)]


class SteppedCluster:
    """A node that has been elected, and the programs around it. The same seed and the same steps give the same log.

    Args:
        token: Token of the admin endpoint; None for no authentication.
        cluster_version: Version at which the cluster begins.
        settings: Fields of `NodeConfig` that differ, such as `limits` or `credentials`.

    Attributes:
        environment: For code that the test calls itself, such as `sequencer.admin`.
        connection: The cluster's addresses, id and token.
        log: The committed log.
        before_request: Called with method and target of each request to the admin endpoint, in front of the node.
    """

    def __init__(
        self,
        seed: int = 0,
        *,
        token: str | None = None,
        cluster_version: int = _native.CLUSTER_VERSION,
        **settings: Any,
    ) -> None:
        data = UUID(int=1)
        fields = {"cluster": UUID(int=2), "node": 1, "data": data, "directory": "/stepped"}
        fields |= {"listen": ADDRESS, "insecure": True, "founders": (Founder(id=1, data=data),)}
        self.config = NodeConfig(**{**fields, "limits": SMALL_LIMITS, **settings})
        self._first_version = cluster_version
        self.node = _native.SteppedNode(self._native_config(), seed)
        self.scheduler = Scheduler(self.node, seed)
        self.before_request: Callable[[str, str], None] = lambda *_: None
        self._servers: dict[str, Server] = {}
        self.environment = self.program().environment
        self.connection = Connection(
            admin_endpoints=(ADMIN_ADDRESS,),
            addresses=(ADDRESS,),
            cluster=str(self.config.cluster),
            token=token,
        )
        self.log = CommittedLog(self.node)
        self.start_node()

    def _native_config(self) -> bytes:
        return config_to_json(self.config, first_version=self._first_version)

    def program(self, name: str = "") -> Program:
        """Return a new process, with an environment of its own."""
        return Program(self.scheduler, self._servers, name)

    def connect(self, role: str = "operator") -> _native.Client:
        """Return a new client of the test."""
        return self.environment.transport.connect(self.connection.cluster, [ADDRESS], role=role)

    @cached_property
    def requester(self) -> Requester:
        """Publishes the messages of the test, and sends its commands."""
        return Requester(self.connect(), "test")

    def status(self) -> NodeStatus:
        """Return the status of the node."""
        return decode_status(self.node.status())

    # Time.

    def run(self, seconds: float) -> None:
        """Run the node and all programs for a time."""
        self.scheduler.wait(seconds)

    def run_until(self, condition: Callable[[], object], timeout_s: float = 60.0) -> None:
        """Run the node and all programs until a condition holds; fail the test if it does not in time."""
        assert self.scheduler.wait(timeout_s, condition), f"the condition is false after {timeout_s} s"

    def jump(self, seconds: float) -> None:
        """Advance all clocks while nothing runs, at the same cost for days as for a second."""
        self.node.jump(round(seconds * 1e9))

    # Faults.

    def start_node(self) -> None:
        """Start the node, after killing a running one, and wait until it leads."""
        self.node.start()
        self._servers[ADMIN_ADDRESS] = self._serve_admin
        self.pause_node(is_paused=False)
        self.run_until(lambda: self.status().admits)

    def kill_node(self) -> None:
        """End the node as `kill -9` does. Its disk stays."""
        self.node.kill()
        self._servers.pop(ADMIN_ADDRESS, None)

    def disk_image(self) -> dict[str, bytes]:
        """Return the files of the node's log."""
        return {name: self.node.file(name) or b"" for name in self.node.file_names()}

    def put_disk(self, files: Mapping[str, bytes], config: NodeConfig | None = None) -> None:
        """Start the node with other files: an earlier `disk_image`, or the log of a restored cluster with its config.

        The address stays, so programs that still run reach the new node.
        """
        self.config = config or self.config
        self.connection = replace(self.connection, cluster=str(self.config.cluster))
        self.node.put_disk(self._native_config(), list(files.items()))
        self.node.start()
        self._servers[ADMIN_ADDRESS] = self._serve_admin
        self.run_until(lambda: self.status().admits)

    def pause_node(self, *, is_paused: bool = True) -> None:
        """Stop or continue the node. While it is paused, requests wait in its connections."""
        self.scheduler.is_node_paused = is_paused

    def cut_connections(self) -> None:
        """Cut the connections of all clients. Requests and answers that were not read yet are lost."""
        self.node.cut_connections()

    # Trims.

    def end_segment(self) -> Position:
        """Publish filler messages, so that all earlier frames can be trimmed; return the floor that does it.

        A node removes only whole segments, and only those before a snapshot of its core.
        """
        limits = self.config.limits
        for _ in range(limits.segment_bytes // limits.payload_bytes + 1):
            last = self.requester.publish(bytes(limits.payload_bytes))
            self.run(0.1)
        self.run_until(lambda: self.status().positions.snapshot > last)
        return Position(self.status().positions.snapshot)

    def trim(self, floor: int | None = None) -> Position:
        """Trim the log at a floor from `end_segment`, by default at a new one, and return its new start."""
        floor = self.end_segment() if floor is None else floor
        before = self.status().positions.start
        self.requester.command(FrameKind.TRIM_FLOOR, _native.encode_body(FrameKind.TRIM_FLOOR, floor=floor))
        self.run_until(lambda: self.status().positions.start > before)
        return Position(self.status().positions.start)

    # The admin endpoint.

    @cached_property
    def surface(self) -> Surface:
        """The node, as the admin routes see it."""
        return admin_endpoint.make_surface(self.node, self.scheduler.wait)

    @cached_property
    def application(self) -> Starlette:
        """The admin endpoint, as an ASGI application."""
        return admin_endpoint.make_application(self.surface, self.connection.token)

    def _serve_admin(
        self, method: str, target: str, body: bytes, headers: Mapping[str, str]
    ) -> Response | None:
        self.before_request(method, target)
        if self.scheduler.is_node_paused:
            return None
        self.surface.watch.hear()
        return admin_endpoint.call(self.application, method, target, body, headers)
