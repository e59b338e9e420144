"""Blocking client; see `sequencer.client.Client`."""

import weakref
from collections.abc import Collection, Sequence
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Self, TypeVar

import msgspec

from sequencer.client._client import (
    CONNECT_TIMEOUT_S,
    OPEN_TIMEOUT_S,
    QUERY_TIMEOUT_S,
    WINDOW_BYTES,
    WINDOW_MESSAGES,
)
from sequencer.client._client import Client as AsyncClient
from sequencer.client._cluster_file import read_cluster_file
from sequencer.client._environment import arguments_from_environment
from sequencer.client._queries import RawAnswer
from sequencer.client._typed import Receiver
from sequencer.client.blocking._portal import Portal
from sequencer.client.blocking._session import Session
from sequencer.client.blocking._subscription import Batches, Frames, Messages
from sequencer.types import FrameKind, Position, QueryAnswer

if TYPE_CHECKING:
    from typing import TypeForm

_THREAD = "sequencer-client"

A = TypeVar("A", bound=msgspec.Struct)


class Client:
    """Client for one cluster. Each session and subscription uses its own connection.

    Use it as `with Client(...) as client`. Leaving the block disconnects all sessions and subscriptions. The client has
    one thread, which does not survive a fork: create a new client in the child process.

    Args:
        addresses: Some members, as host:port. Each attempt to connect looks up host names again. Write
            via:host:port for a load balancer in front of members that the client cannot reach.
        cluster: UUID of the cluster. The client refuses to talk to nodes of other clusters.
        identity: Name of the credentials.
        secret: Secret of these credentials; None for clusters without authentication.
        tls: Directory with ca.crt, tls.crt and tls.key, which replace identity and secret; empty for no TLS. Default:
            the variable SEQUENCER_TLS_DIR.
        stores: URLs of object stores with a copy of the log; see `sequencer.client.Client`.

    Raises:
        ConfigError: A setting is out of bounds.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        *,
        cluster: str,
        identity: str = "",
        secret: bytes | None = None,
        stores: Sequence[str] = (),
        tls: str | Path | None = None,
    ) -> None:
        self._inner = AsyncClient(
            addresses, cluster=cluster, identity=identity, secret=secret, stores=stores, tls=tls
        )
        self._portal = Portal(_THREAD, on_stop=self._inner.close)
        # Also stops clients that are never closed. At the end of the process, it runs before daemon threads are killed.
        self._stop = weakref.finalize(self, self._portal.stop)
        self._is_connected = False

    @classmethod
    def from_environment(cls) -> Self:
        """Connect to the cluster that the surroundings of this program name, so that the same code runs everywhere.

        That is the cluster in the SEQUENCER_ variables, else that of a mounted Secret of the operator, else that of
        `sequencer dev` in ./.sequencer; see docs/guides/connect.md. With only admin endpoints in the variables, this
        call blocks while it asks a node for the addresses.

        Raises:
            ConfigError: A variable is missing, or the variables contradict each other.
            FailedError: A file cannot be read.
            UnavailableError: No admin endpoint answers.
        """
        return cls(**arguments_from_environment())

    @classmethod
    def from_directory(cls, directory: str | Path) -> Self:
        """Connect to the cluster that `sequencer dev` runs in a directory.

        Subscriptions read the older log from the same object stores as the command line: those in the variable
        SEQUENCER_STORE, else those that the cluster was restored from, else `store` in the directory.

        Raises:
            ConfigError: The directory contains no such cluster.
        """
        found = read_cluster_file(Path(directory))
        return cls(found.addresses, cluster=found.cluster, stores=found.stores)

    def __enter__(self) -> Self:
        if not self._is_connected:
            try:
                self.connect()
            except BaseException:
                self.close()
                raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def connect(self, *, timeout_s: float | None = CONNECT_TIMEOUT_S) -> None:
        """Check that a node answers and accepts the credentials. Calling this is optional.

        Raises:
            UnavailableError: No node answers within `timeout_s`.
            NotAuthorizedError: The nodes refuse the credentials.
            RejectedError: The nodes belong to another cluster, or use another protocol version.
        """
        self._portal.run(self._inner.connect(timeout_s=timeout_s))
        self._is_connected = True

    def open_session(
        self,
        name: str,
        *,
        idle_timeout_s: float = 10.0,
        window_messages: int = WINDOW_MESSAGES,
        window_bytes: int = WINDOW_BYTES,
        resume: int = 0,
        timeout_s: float | None = OPEN_TIMEOUT_S,
    ) -> Session:
        """Open a session by name. Any other process that has it open is fenced: it cannot publish any more.

        Args:
            name: 1 to 64 bytes. An existing session with this name continues.
            idle_timeout_s: Log time without a heartbeat after which the cluster considers the session idle.
            window_messages: Limit for published messages without an acknowledgement.
            window_bytes: Limit for their total size; each counts 16 bytes more than its payload, rounded up to 8.
            resume: Id of the session to continue; the call fails if that session no longer exists. 0 for none.
            timeout_s: Longest wait.

        Raises:
            ConfigError: A setting is out of bounds.
            RejectedError: The cluster refuses the session.
            RetryableError: The cluster cannot open the session now.
        """
        inner = self._portal.run(
            self._inner.open_session(
                name,
                idle_timeout_s=idle_timeout_s,
                window_messages=window_messages,
                window_bytes=window_bytes,
                resume=resume,
                timeout_s=timeout_s,
            )
        )
        return Session(self, self._portal, inner, idle_timeout_s)

    def query(
        self,
        service: int | str,
        request: msgspec.Struct,
        answer: TypeForm[A],
        *,
        at_least: Position | None = None,
        latest: bool | None = None,
        timeout_s: float = QUERY_TIMEOUT_S,
    ) -> QueryAnswer[A]:
        """Query the state of a service. Any replica answers, and the query leaves no trace in the log.

        Answers to one client never go back in time.

        Args:
            service: Name or id of the service.
            request: Message that a state machine of the service answers.
            answer: Class of the answer, or a union of classes: `Has | NotFound`.
            at_least: The state includes the frame at this position. Pass the result of `publish` to read your own
                write.
            latest: The state includes every message acknowledged to anyone before this call. This costs a round trip
                between the nodes. Default without `at_least`.
            timeout_s: Timeout, including retries after elections and replica failures.

        Raises:
            TimedOutError: No replica answered in time, or none has applied the log up to the requested position.
            UnavailableError: The service has halted, or the cluster has too many pending queries.
            BackpressureError: This client has too many pending queries.
            RejectedError: The service does not exist, does not answer this message or failed; it sent another class
                than `answer`; or a value of `request` does not match its field.
            MisuseError: A class is not a message.
        """
        return self._portal.run(
            self._inner.query(service, request, answer, at_least=at_least, latest=latest, timeout_s=timeout_s)
        )

    def query_raw(
        self,
        service: int | str,
        query: tuple[int, int, bytes],
        *,
        at_least: Position | None = None,
        latest: bool | None = None,
        timeout_s: float = QUERY_TIMEOUT_S,
    ) -> RawAnswer:
        """Send an encoded query: schema id, schema version, payload. Otherwise as `query`."""
        return self._portal.run(
            self._inner.query_raw(service, query, at_least=at_least, latest=latest, timeout_s=timeout_s)
        )

    def subscribe(
        self,
        from_position: int | None = 0,
        *,
        live: bool = True,
        kinds: Collection[FrameKind] | None = None,
        schemas: Collection[int | type[msgspec.Struct]] | None = None,
        at: str | None = None,
        verify: bool = True,
    ) -> Frames:
        """Read the committed log frame by frame. As `subscribe_batches`.

        Args:
            kinds: Return only frames of these kinds.
        """
        inner = self._inner
        return Frames(
            self,
            self._portal,
            lambda: inner.subscribe_batches(from_position, live=live, schemas=schemas, at=at, verify=verify),
            kinds,
        )

    def subscribe_messages(
        self,
        messages: TypeForm[A],
        from_position: int | None = 0,
        *,
        live: bool = True,
        at: str | None = None,
    ) -> Messages[A]:
        """Read the messages and outputs of some classes as objects, with their upcasters. As `subscribe_batches`.

        The iterator raises `UndecodableError` at a message that does not match its class, and ends there.

        Args:
            messages: A message class, or a union of classes: `Booked | Refused`.

        Raises:
            MisuseError: A class is not a message.
        """
        inner, receiver = self._inner, Receiver(messages)
        return Messages(
            self,
            self._portal,
            lambda: inner.subscribe_batches(from_position, live=live, schemas=receiver.schemas, at=at),
            receiver.receive,
        )

    def subscribe_batches(
        self,
        from_position: int | None = 0,
        *,
        live: bool = True,
        schemas: Collection[int | type[msgspec.Struct]] | None = None,
        at: str | None = None,
        verify: bool = True,
    ) -> Batches:
        """Read the committed log in batches: in order and without gaps, across node failures.

        The client reads some megabytes ahead; a slow reader slows down its subscription. The iterator raises the errors
        below, and ends when it or the client is closed.

        Args:
            from_position: Start of a frame; None for the end of the committed log.
            live: Wait for new frames forever. Otherwise stop at the commit position of the first batch.
            at: `any` node, the `leader`, or the node at this address; `near:HOST` prefers the node on that host, and
                `near` the nearest. Default: any node, or the leader if `live` is false, since only
                the leader knows every acknowledged message.
            verify: Check each frame's checksum, and read damaged frames again from another node.
            schemas: Read only messages, sequenced queries and outputs of these classes or schema ids, in all their
                versions. The node leaves out all other frames, so there are gaps between the batches.

        Raises:
            SubscriptionEndedError: The log does not contain this position.
            RejectedError: Every node refuses the connection.
        """
        inner = self._inner
        return Batches(
            self,
            self._portal,
            lambda: inner.subscribe_batches(from_position, live=live, schemas=schemas, at=at, verify=verify),
        )

    def _follow_end(self) -> Batches:
        """Read from the end of the log on, for the programs of this package: a hidden frame ends it with an error."""
        inner = self._inner
        return Batches(self, self._portal, lambda: inner._follow(None))

    def close(self) -> None:
        """Disconnect all sessions and subscriptions, and end the thread. Sessions stay open in the cluster."""
        self._stop()


def connect(
    addresses: Sequence[str],
    *,
    cluster: str,
    identity: str = "",
    secret: bytes | None = None,
    timeout_s: float | None = CONNECT_TIMEOUT_S,
) -> Client:
    """Create a client and check that a node answers.

    Raises:
        ConfigError: A setting is out of bounds.
        UnavailableError: No node answers within `timeout_s`.
        NotAuthorizedError: The nodes refuse the credentials.
    """
    client = Client(addresses, cluster=cluster, identity=identity, secret=secret)
    try:
        client.connect(timeout_s=timeout_s)
    except BaseException:
        client.close()
        raise
    return client
