"""Clock, transport and executor: how hosts, backups and `sequencer.admin` reach the world.

They take one `Environment`, and use the operating system by default. A test passes another one, and so runs the same
code step by step, with a clock that it controls.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass, field

from sequencer import _native
from sequencer._system._store_provider import Provider
from sequencer._system._threads import DaemonThreads

__all__ = ["SYSTEM", "Clock", "Environment", "Response", "Transport"]

# The guard of state machines replaces `time.monotonic` by a slower function, and a replica calls it in each turn.
_monotonic = time.monotonic


class Clock:
    """The clocks of the operating system. Derive from this class to control time."""

    def monotonic(self) -> float:
        """Return the seconds since an arbitrary start; they never decrease."""
        return _monotonic()

    def time(self) -> float:
        """Return the seconds since 1970, by the wall clock."""
        return time.time()

    def sleep(self, seconds: float) -> None:
        """Let time pass."""
        time.sleep(seconds)


@dataclass(frozen=True)
class Response:
    """An HTTP response of any status.

    Attributes:
        headers: By their names in lower case.
        reason: The words behind the status, such as `Not Found`.
    """

    status: int
    body: bytes
    headers: Mapping[str, str] = field(default_factory=dict)
    reason: str = ""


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

    def request(
        self,
        method: str,
        url: str,
        *,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        tls: str = "",
        server: str | None = None,
        timeout_s: float = 5.0,
        bytes_max: int = 64 * 2**20,
        is_outside: bool = False,
    ) -> Response:
        """Send one HTTP request, and return the response, whatever its status. Redirects are not followed.

        Args:
            tls: Directory with the certificates of a cluster, for https://. If it is empty, the server needs a
                certificate for its host name from a CA of the operating system.
            server: With `tls`, the identity that the server must have; it is checked before anything is sent. None
                accepts each certificate of the cluster's CA.
            timeout_s: Longest wait for the connection, and for each part of the response.
            bytes_max: A longer body is cut off here.
            is_outside: Whether the server is no part of the cluster. The variables http_proxy, https_proxy and
                no_proxy then apply, and SEQUENCER_TUNNEL does not.

        Raises:
            UnavailableError: There is no complete response; `__cause__` says why.
            CertificateRefusedError: One side refuses the certificate of the other.
            ConfigError: The certificates in `tls` cannot be used.
        """
        # Most programs send no request, and the import takes long.
        from sequencer._system import _http

        return _http.request(
            method,
            url,
            body=body,
            headers=headers or {},
            tls=tls,
            server=server,
            timeout_s=timeout_s,
            bytes_max=bytes_max,
            is_outside=is_outside,
        )

    def open_store(self, url: str) -> Provider | None:
        """Return what keeps the objects of a store; None for the bucket or directory that the URL names."""
        return None

    def nearest(self, read_at: str, addresses: Sequence[str]) -> str:
        """Return the node to read the log from, as `subscribe` takes it. This may take some seconds.

        Args:
            read_at: The user's choice. `near`, and `near:HOST` for a host without a node, are replaced by the node
                with the shortest round trip; every other choice is returned as it is.
        """
        from sequencer._system._nearest_node import resolve_near

        return resolve_near(read_at, addresses)


@dataclass(frozen=True)
class Environment:
    """Clock, transport and executor of a program.

    Attributes:
        executor: Returns an executor for background work, given its name and the most tasks that may run at once.
            Tasks are finite: retries and pauses are decided outside of them, by the clock. Callers wait for a task only
            with `result` of its future, or with `shutdown`. The default one does not delay the end of the process.
        forks: Whether a replica may fork, to encode a large state in a copy of its process. Otherwise it encodes the
            state itself, and answers nobody meanwhile.
    """

    clock: Clock = field(default_factory=Clock)
    transport: Transport = field(default_factory=Transport)
    executor: Callable[[str, int], Executor] = DaemonThreads
    forks: bool = True


SYSTEM = Environment()
"""The operating system."""
