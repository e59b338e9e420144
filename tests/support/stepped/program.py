"""One process beside a stepped node: its environment, its turn, and its end."""

import gc
import weakref
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, cast
from urllib.parse import urlsplit

from sequencer import _native
from sequencer._records._log_piece import last_term, piece_at
from sequencer.environment import Clock, Environment, Response, Transport
from sequencer.errors import UnavailableError
from support.stepped.scheduler import FOREVER_S, Runner, Scheduler, SteppedExecutor

Server = Callable[[str, str, bytes, Mapping[str, str]], Response | None]
"""Answers a request, given its method, path with query, body and headers; None if the server does not respond."""
_SWEEP_EVERY = 32
"""Number of new clients after which a program closes those that it has dropped."""


class Program(Runner):
    """A process of a `SteppedCluster`, such as a replica, the archiver or a command.

    Attributes:
        environment: For the code that this program runs.
        frames_per_event: Number of frames in each event of its subscriptions, as far as they have arrived. By default,
            the events are those of the node.
        hides_frames: Whether its subscriptions get no frames, as with a permission to read only an idle service.
        has_loop: Whether a `SteppedLoop` runs it. Its polls then return at once.
        clients: Its open clients. Invariant: only `kill` and `add_client` close them. If the last reference closed a
            client, the garbage collector would decide when, and the seed would not determine the run.
    """

    def __init__(self, scheduler: Scheduler, servers: dict[str, Server], name: str) -> None:
        super().__init__(scheduler, name)
        self.servers = servers
        self.clients: dict[int, _native.Client] = {}
        self._users: list[weakref.ref[_Client]] = []
        self.frames_per_event: int | None = None
        self.has_loop = self.hides_frames = False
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
        self.clients.clear()
        while self._addresses:
            del self.servers[self._addresses.pop()]

    def add_client(self, native: _native.Client) -> "_Client":
        """Return a client that runs the cluster while it waits."""
        number = len(self._users)
        if number and number % _SWEEP_EVERY == 0:
            gc.collect()
            for dropped in [one for one in self.clients if self._users[one]() is None]:
                del self.clients[dropped]
        self.clients[number], client = native, _Client(self, number)
        self._users.append(weakref.ref(client))
        return client

    def _new_executor(self, _name: str, _count: int) -> SteppedExecutor:
        self.executors.append(SteppedExecutor(self.scheduler))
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
        native = node.connect(cluster, addresses, identity=identity, secret=secret, role=role)
        return cast(_native.Client, self._program.add_client(native))

    def open_store(self, url: str) -> Any:
        return self._program.scheduler.stores.get(url)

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

    def __init__(self, program: Program, number: int) -> None:
        self._program = program
        self._number = number
        self._early: list[Any] = []
        """Events that have ended a sleep."""

    def __getattr__(self, name: str) -> Any:
        assert self._number in self._program.clients, "a killed program uses its client"
        return getattr(self._program.clients[self._number], name)

    def fileno(self) -> int:
        return self._number

    def poll(self, timeout_s: float | None, *, idle: str = "wait") -> list[Any]:
        if self._program.has_loop:
            return self._regrouped(self.__getattr__("poll")(0))
        # No variable refers to the native client: a traceback could keep it, and so its connection, beyond `kill`.
        scheduler = self._program.scheduler
        limit_s = FOREVER_S if timeout_s is None else timeout_s
        events, self._early = self._early + self.__getattr__("poll")(0), []

        def has_events() -> bool:
            events.extend(self.__getattr__("poll")(0))
            return bool(events)

        due_s = 0 if events else self.due_s()
        has_yielded = scheduler.yield_turn(limit_s if due_s is None else min(limit_s, due_s))
        if has_yielded and not events and self._program.may_sleep:
            self._program.is_asleep = partial(self._is_asleep, scheduler.node.monotonic_ns + limit_s * 1e9)
        elif not has_yielded and not events:
            scheduler.wait(limit_s, has_events, lambda: self.due_s())
            assert events or timeout_s is not None, "a poll without a timeout would wait for ever"
        return self._regrouped(events)

    def _regrouped(self, events: list[Any]) -> list[Any]:
        if self._program.hides_frames:
            return [_hidden(event) if event[0] == "frames" else event for event in events]
        count = self._program.frames_per_event
        return events if count is None else regroup(events, count)

    def _is_asleep(self, until_ns: float) -> bool:
        scheduler = self._program.scheduler
        self._early += self._program.clients[self._number].poll(0)
        left_s = (until_ns - scheduler.node.monotonic_ns) / 1e9
        if self._early or left_s <= 0:
            return False
        due_s = self._program.clients[self._number].due_s()
        scheduler.wake_in(left_s if due_s is None else min(left_s, due_s))
        return True


def _hidden(event: Any) -> Any:
    """Return what a node sends instead of hidden frames: the position behind them."""
    _, at, term, commit, data = event
    return "frames", at + len(data), last_term(piece_at(at, term, data)), commit, b""


def regroup(events: list[Any], count: int) -> list[Any]:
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
