"""Runs each round of a trial in a copy of the process, so that a replica pauses only for the fork.

A canary may have to answer at any moment, and converting a large state takes seconds. The new code may also hang, or
crash its process. So the copy does all of that, and exchanges commands and results with the replica through a pair of
sockets: each one in msgpack, behind its size. The replica never waits for a copy.

This module uses the operating system directly. It is not reached in an environment without `forks`.
"""

import contextlib
import gc
import math
import os
import signal
import socket
import struct
import warnings
from collections.abc import Callable
from typing import Final, NoReturn

import msgspec

from sequencer.canary._round import Command, Result, RoundRunner
from sequencer.hosting.process_copies import NICENESS, prepare_copy

_SIZE: Final = struct.Struct("<Q")
_READ_BYTES: Final = 1 << 16
_KILLING: Final = (signal.SIGKILL, signal.SIGTERM)
"""Signals that come from outside, for example when memory is short."""
_HOLD_S: Final = 1.0


class WorkerProcesses:
    """Starts the workers of a replica, and collects those that have ended. Times are those of a monotonic clock."""

    def __init__(self) -> None:
        self._ending: set[int] = set()
        self._started: list[ProcessWorker] = []
        self._held_until_s = math.inf

    def start(self, make: Callable[[bool], RoundRunner]) -> ProcessWorker:
        """Copy the process, and call `make` in the copy."""
        self._started = [
            *(one for one in self._started if one.is_alive),
            ProcessWorker(make, self._ending.add),
        ]
        return self._started[-1]

    def has_copies(self) -> bool:
        """Return whether a worker runs, or has not freed its memory yet."""
        return bool(self._ending) or any(one.is_alive for one in self._started)

    def hold(self, now_s: float) -> None:
        """Stop the workers for a moment, because each may take a core that a switch needs."""
        self._held_until_s = now_s + _HOLD_S
        for one in self._started:
            one.signal(signal.SIGSTOP)

    def turn(self, now_s: float) -> None:
        """End a hold, and collect the workers that have ended. One with much memory takes a while for that."""
        if now_s >= self._held_until_s:
            self._held_until_s = math.inf
            for one in self._started:
                one.signal(signal.SIGCONT)
        if self._ending:
            self._ending -= {one for one in self._ending if os.waitpid(one, os.WNOHANG)[0]}

    def wait(self) -> None:
        """Wait for all workers that were closed."""
        while self._ending:
            os.waitpid(self._ending.pop(), 0)


class ProcessWorker:
    """A `Worker` in a copy of the process.

    Args:
        on_killed: Gets the id of the process, which it must collect.
    """

    def __init__(self, make: Callable[[bool], RoundRunner], on_killed: Callable[[int], None]) -> None:
        self._on_killed = on_killed
        self._unsent, self._received = bytearray(), bytearray()
        self._results: list[Result] = []
        self._process: int | None = None
        replica = os.getpid()
        try:
            with contextlib.ExitStack() as stack, warnings.catch_warnings():
                # Python warns of threads, which a copy does not need.
                warnings.simplefilter("ignore", DeprecationWarning)
                self._socket, other = map(stack.enter_context, socket.socketpair())
                if (process := os.fork()) == 0:
                    _serve(make, other.fileno(), replica)
                stack.pop_all()
        except OSError as error:
            self._results.append(Result(failure=f"the process cannot be copied: {error}", is_killed=True))
            return
        other.close()
        self._socket.setblocking(False)
        self._process = process

    @property
    def is_alive(self) -> bool:
        """Whether the copy has neither been closed nor found to have ended."""
        return self._process is not None

    def signal(self, number: int) -> None:
        """Send a signal to the copy, if it is alive."""
        if self._process is not None:
            os.kill(self._process, number)

    def send(self, command: Command) -> None:
        """Queue a command."""
        if self._process is not None:
            self._unsent += _pack(command)
            self._flush()

    def poll(self) -> list[Result]:
        """Return the results that have arrived; the last one is a failure if the copy has ended."""
        if self._process is not None:
            self._flush()
            self._receive(self._process)
        results, self._results = self._results, []
        return results

    def close(self) -> None:
        """End the copy, without waiting for it."""
        if self._process is not None:
            # Freeing its memory takes CPU time, which a switch needs for its first answers.
            with contextlib.suppress(OSError):
                os.setpriority(os.PRIO_PROCESS, self._process, os.nice(0) + NICENESS)
            os.kill(self._process, signal.SIGKILL)
            self._on_killed(self._process)
            self._socket.close()
            self._process = None

    def _flush(self) -> None:
        # If the copy has ended, `_receive` reports that.
        with contextlib.suppress(BlockingIOError, ConnectionError):
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]

    def _receive(self, process: int) -> None:
        has_ended = True
        try:
            while part := self._socket.recv(_READ_BYTES):
                self._received += part
        except BlockingIOError:
            has_ended = False
        except ConnectionError:
            pass
        while (data := _unpack(self._received)) is not None:
            self._results.append(msgspec.msgpack.decode(data, type=Result))
        if has_ended:
            self._socket.close()
            self._process = None
            # Code that has only closed the socket must not make the replica wait.
            os.kill(process, signal.SIGKILL)
            code = os.waitstatus_to_exitcode(os.waitpid(process, 0)[1])
            why = f"signal {-code}" if code < 0 else f"exit code {code}"
            self._results.append(Result(failure=f"its process ended with {why}", is_killed=-code in _KILLING))


def _pack(value: object) -> bytes:
    data = msgspec.msgpack.encode(value)
    return _SIZE.pack(len(data)) + data


def _unpack(received: bytearray) -> bytes | None:
    """Remove the first value from the received bytes; None if it is incomplete."""
    if len(received) < _SIZE.size or len(received) < (end := _SIZE.size + _SIZE.unpack_from(received)[0]):
        return None
    data = bytes(received[_SIZE.size : end])
    del received[:end]
    return data


def _serve(make: Callable[[bool], RoundRunner], descriptor: int, replica: int) -> NoReturn:
    """Execute commands in the copy, until the replica ends it."""
    try:
        descriptor = prepare_copy(descriptor, replica)
        # The collector would write to every object of the replica, and so copy its memory.
        gc.freeze()
        runner, received = make(True), bytearray()
        decoder = msgspec.msgpack.Decoder(Command)
        while part := os.read(descriptor, 16 * _READ_BYTES):
            received += part
            while (data := _unpack(received)) is not None:
                unsent = memoryview(_pack(runner.run(decoder.decode(data))))
                while unsent:
                    unsent = unsent[os.write(descriptor, unsent) :]
    finally:
        # A copy must never continue as a replica.
        os._exit(1)
