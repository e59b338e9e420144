"""One process beside a stepped node: its environment, its turn, and its end."""

import weakref
from collections.abc import Callable, Mapping, Sequence
from typing import Any, cast
from urllib.parse import urlsplit

from sequencer import _native
from sequencer.environment import Clock, Environment, Response, Transport
from sequencer.errors import UnavailableError
from support.stepped.scheduler import FOREVER_S, Runner, Scheduler, SteppedExecutor

Server = Callable[[str, str, bytes, Mapping[str, str]], Response | None]
"""Answers a request, given its method, path with query, body and headers; None if the server does not respond."""


class Program(Runner):
    """A process of a `SteppedCluster`, such as a replica, the archiver or a command.

    Attributes:
        environment: For the code that this program runs.
        frames_per_event: Number of frames in each event of its subscriptions, as far as they have arrived. By default,
            the events are those of the node.
    """

    def __init__(self, scheduler: Scheduler, servers: dict[str, Server]) -> None:
        super().__init__(scheduler)
        self.servers = servers
        self.clients: weakref.WeakSet[_Client] = weakref.WeakSet()
        self.frames_per_event: int | None = None
        self._addresses: list[str] = []
        self.environment = Environment(_Clock(scheduler), _Transport(self), self._new_executor, forks=False)

    def run(self, turn: Callable[[], object], *, may_fail: bool = False) -> None:
        """Call a function in each round from now on.

        Args:
            may_fail: Whether an exception only ends the program, and is kept in `error`. By default, it fails the test.
        """
        self.turn, self.may_fail = turn, may_fail

    def serve(self, address: str, server: Server) -> None:
        """Answer the HTTP requests of other programs at host:port."""
        self._addresses.append(address)
        self.servers[address] = lambda *request: None if self.is_paused else server(*request)

    def kill(self) -> None:
        """End the program at once: its connections close, and neither its turn nor its queued tasks run again."""
        super().kill()
        for client in self.clients:
            client.native = None
        while self._addresses:
            del self.servers[self._addresses.pop()]

    def _new_executor(self, _name: str, _count: int) -> SteppedExecutor:
        self.executors.append(SteppedExecutor())
        return self.executors[-1]


class _Clock(Clock):
    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler

    def monotonic(self) -> float:
        return self._scheduler.node.monotonic_ns / 1e9

    def time(self) -> float:
        return self._scheduler.node.wall_ns / 1e9

    def sleep(self, seconds: float) -> None:
        self._scheduler.wait(seconds)


class _Transport(Transport):
    def __init__(self, program: Program) -> None:
        self._program = program

    def connect(
        self,
        cluster: str,
        addresses: Sequence[str],
        *,
        identity: str = "",
        secret: bytes | None = None,
        role: str = "client",
        **_tls: Any,
    ) -> _native.Client:
        node = self._program.scheduler.node
        client = _Client(
            self._program, node.connect(cluster, addresses, identity=identity, secret=secret, role=role)
        )
        self._program.clients.add(client)
        return cast(_native.Client, client)

    def nearest(self, read_at: str, addresses: Sequence[str]) -> str:
        return "any" if read_at.startswith("near") else read_at

    def request(
        self,
        method: str,
        url: str,
        *,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_s: float = 5.0,
        **_tls: Any,
    ) -> Response:
        parts, scheduler = urlsplit(url), self._program.scheduler
        scheduler.wait(0)
        server = self._program.servers.get(parts.netloc)
        cause: OSError = ConnectionRefusedError("connection refused")
        if server is not None:
            target = f"{parts.path}?{parts.query}" if parts.query else parts.path
            if (response := server(method, target, body or b"", headers or {})) is not None:
                return response
            scheduler.wait(timeout_s)
            cause = TimeoutError("timed out")
        origin = f"{parts.scheme}://{parts.netloc}"
        raise UnavailableError(f"{origin} does not respond ({cause}).", retry_after_s=1.0) from cause


class _Client:
    """A native client whose `poll` runs the cluster instead of blocking the thread."""

    def __init__(self, program: Program, native: _native.Client) -> None:
        self._program = program
        self.native: _native.Client | None = native

    def __getattr__(self, name: str) -> Any:
        assert self.native is not None, "a killed program uses its client"
        return getattr(self.native, name)

    def poll(self, timeout_s: float | None, *, idle: str = "wait") -> list[Any]:
        poll, scheduler = self.__getattr__("poll"), self._program.scheduler
        limit_s = FOREVER_S if timeout_s is None else timeout_s
        events: list[Any] = poll(0)

        def has_events() -> bool:
            events.extend(poll(0))
            return bool(events)

        due_s = 0 if events else self.due_s()
        if not scheduler.yield_turn(limit_s if due_s is None else min(limit_s, due_s)) and not events:
            scheduler.wait(limit_s, has_events, self.due_s)
            assert events or timeout_s is not None, "a poll without a timeout would wait for ever"
        count = self._program.frames_per_event
        return events if count is None else _regroup(events, count)


def _regroup(events: list[Any], count: int) -> list[Any]:
    """Cut the frames of consecutive events into events of `count` frames, as another node might have sent them."""
    joined: list[Any] = []
    for event in events:
        last: Any = joined[-1] if joined else ("",)
        if event[0] == last[0] == "frames" and last[1] + len(last[4]) == event[1]:
            joined[-1] = (*last[:3], event[3], last[4] + event[4])
        else:
            joined.append(event)
    regrouped = []
    for event in joined:
        if event[0] != "frames" or not event[4]:
            regrouped.append(event)
            continue
        _, at, term, commit, data = event
        frames = _native.decode_frames(data, at=at, previous_term=term)
        for first in range(0, len(frames), count):
            part = frames[first : first + count]
            regrouped.append(("frames", part[0].at, term, commit, data[part[0].at - at : part[-1].end - at]))
            term = part[-1].term
    return regrouped
