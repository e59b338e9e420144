"""Clock, transport and executor: how hosts, the archiver and `sequencer.admin` reach the world.

They take one `Environment`, and use the operating system by default. A test passes another one, and so runs the same
code step by step, with a clock that it controls.
"""

import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import dataclass, field

from sequencer import _native

__all__ = ["SYSTEM", "Clock", "Environment", "Transport"]


class Clock:
    """The clocks of the operating system. Derive from this class to control time."""

    def monotonic(self) -> float:
        """Return the seconds since an arbitrary start; they never decrease."""
        return time.monotonic()

    def time(self) -> float:
        """Return the seconds since 1970, by the wall clock."""
        return time.time()

    def sleep(self, seconds: float) -> None:
        """Let time pass."""
        time.sleep(seconds)


class Transport:
    """The network of the operating system. Derive from this class to reach a cluster in another way."""

    def connect(
        self,
        cluster: str,
        addresses: Sequence[str],
        *,
        identity: str = "",
        secret: bytes | None = None,
        role: str = "client",
        tls: str | None = None,
    ) -> _native.Client:
        """Return a client of the log, which connects when it is polled."""
        return _native.Client(cluster, addresses, identity=identity, secret=secret, role=role, tls=tls)


def _threads(name: str, count: int) -> Executor:
    return ThreadPoolExecutor(count, thread_name_prefix=name)


@dataclass(frozen=True)
class Environment:
    """Clock, transport and executor of a program.

    Attributes:
        executor: Returns an executor for background work, given its name and the most tasks that may run at once.
    """

    clock: Clock = field(default_factory=Clock)
    transport: Transport = field(default_factory=Transport)
    executor: Callable[[str, int], Executor] = _threads


SYSTEM = Environment()
"""The operating system."""
