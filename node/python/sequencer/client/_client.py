"""Asyncio client: opens sessions and subscriptions, and sends queries."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Collection, Sequence
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Self, TypeVar

import msgspec

from sequencer._native import Client as NativeClient
from sequencer._native import Frame
from sequencer._records._anchors import Anchor
from sequencer._system._tls import own_directory
from sequencer.client._batch import Batch
from sequencer.client._class_check import ClassCheck
from sequencer.client._cluster_file import read_cluster_file
from sequencer.client._driver import Driver
from sequencer.client._environment import arguments_from_environment
from sequencer.client._facts import Facts
from sequencer.client._late_replies import LateReplies
from sequencer.client._queries import Querying, RawAnswer
from sequencer.client._session import Session
from sequencer.client._subscription import Feed, Shortcut
from sequencer.client._typed import Received, Receiver
from sequencer.client.continuity import ContinuousSubscription, stored_log
from sequencer.client.halts import Halt, halt_request, read_halt
from sequencer.client.messages import addressing, answer_classes, decode_answer, encode_message, schema_filter
from sequencer.client.refusals import ConnectionErrors
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import SequencerError, SubscriptionEndedError, UnavailableError
from sequencer.types import FrameKind, Position, QueryAnswer

if TYPE_CHECKING:
    from typing import TypeForm

    from sequencer._native import _Event as NativeEvent

WINDOW_MESSAGES = 8192
WINDOW_BYTES = 8 << 20
CONNECT_TIMEOUT_S = 10.0
OPEN_TIMEOUT_S = 30.0
QUERY_TIMEOUT_S = 10.0

A = TypeVar("A", bound=msgspec.Struct)


class Client:
    """Client for one cluster. Each session and subscription uses its own connection.

    Use it as `async with Client(...) as client`. Leaving the block disconnects all sessions and subscriptions.

    Args:
        addresses: Some members, as host:port. Each attempt to connect looks up host names again. Write
            via:host:port for a load balancer in front of members that the client cannot reach.
        cluster: UUID of the cluster. The client refuses to talk to nodes of other clusters.
        identity: Name of the credentials.
        secret: Secret of these credentials; None for clusters without authentication.
        tls: Directory with ca.crt, tls.crt and tls.key, which replace identity and secret; empty for no TLS. Default:
            the variable SEQUENCER_TLS_DIR.
        stores: URLs of object stores with a copy of the log. Subscriptions read the part from there that the nodes have
            trimmed.
        environment: Transport and executor, for tests. The clock is that of the event loop.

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
        environment: Environment = SYSTEM,
    ) -> None:
        self._environment = environment
        self._stores = tuple(stores)
        self._addresses = list(addresses)
        self._cluster = str(cluster)
        self._identity = identity
        self._secret = secret
        self._tls = own_directory() if tls is None else str(tls)
        self._is_connected = False
        self._open: dict[Session | Feed, None] = {}  # ordered, so that a seeded test repeats itself
        self._querying: Querying | None = None
        self._classes = ClassCheck()
        self._lookups: Facts | None = None
        self._late_replies = LateReplies(
            lambda at: self._follow(at, at="leader", is_partial=True), self._facts
        )
        self._native()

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

    async def __aenter__(self) -> Self:
        if not self._is_connected:
            await self.connect()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def connect(self, *, timeout_s: float | None = CONNECT_TIMEOUT_S) -> None:
        """Check that a node answers and accepts the credentials. Calling this is optional.

        Raises:
            UnavailableError: No node answers within `timeout_s`.
            NotAuthorizedError: The nodes refuse the credentials.
            RejectedError: The nodes belong to another cluster, or use another protocol version.
        """
        troubles = ConnectionErrors(self._addresses)
        found: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def on_event(event: NativeEvent) -> None:
            match event:
                case ("connected", *_) if not found.done():
                    found.set_result(None)
                case ("disconnected", _, address, kind, message):
                    troubles.note(address, kind, message)
                    lasting = troubles.lasting()
                    if lasting is not None:
                        on_failure(lasting)

        def on_failure(error: SequencerError) -> None:
            if not found.done():
                found.set_exception(error)

        native = self._native()
        native.subscribe(None)
        driver = Driver(native, on_event=on_event, on_failure=on_failure)
        try:
            async with asyncio.timeout(timeout_s):
                await found
        except TimeoutError:
            text = (
                f"No node of cluster {self._cluster} responded within {timeout_s} s: {troubles.describe()}."
            )
            raise UnavailableError(text, retry_after_s=1.0) from None
        finally:
            driver.close()
        self._is_connected = True

    async def open_session(
        self,
        name: str,
        *,
        idle_timeout_s: float = 10.0,
        window_messages: int = WINDOW_MESSAGES,
        window_bytes: int = WINDOW_BYTES,
        group: int = 0,
        resume: int = 0,
        timeout_s: float | None = OPEN_TIMEOUT_S,
    ) -> Session:
        """Open a session by name. Any other process that has it open is fenced: it cannot publish any more.

        Args:
            name: 1 to 64 bytes. An existing session with this name continues.
            idle_timeout_s: Log time without a heartbeat after which the cluster considers the session idle.
            window_messages: Limit for published messages without an acknowledgement.
            window_bytes: Limit for their total size; each counts 16 bytes more than its payload, rounded up to 8.
            group: Role group, or 0 for none. Sessions of a group publish only while they hold its role; see
                `Session.set_role`. `sequencer.gateway` manages roles for you.
            resume: Id of the session to continue; the call fails if that session no longer exists. 0 for none.
            timeout_s: Longest wait.

        Raises:
            ConfigError: A setting is out of bounds.
            RejectedError: The cluster refuses the session.
            RetryableError: The cluster cannot open the session now.
        """
        native = self._native()
        native.open_session(
            name,
            timeout_s=idle_timeout_s,
            window_messages=window_messages,
            window_bytes=window_bytes,
            group=group,
            resume=resume,
        )
        session = Session(
            native,
            name,
            ConnectionErrors(self._addresses),
            on_end=lambda ended: self._open.pop(ended, None),
            check_service=lambda service: self._queries().check_registered(service),
            classes=self._classes,
            late_replies=self._late_replies,
        )
        self._open[session] = None
        try:
            # Most sessions with a role publish no commands.
            await session.opened(timeout_s, prepares=not group)
        except BaseException:
            session.abandon()
            raise
        return session

    async def query(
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
        answer_classes(answer)
        raw = await self.query_raw(
            service, encode_message(request), at_least=at_least, latest=latest, timeout_s=timeout_s
        )
        value = decode_answer(answer, raw.schema_id, raw.schema_version, raw.payload)
        return QueryAnswer(value, raw.position, raw.version, raw.replica)

    async def query_raw(
        self,
        service: int | str,
        query: tuple[int, int, bytes],
        *,
        at_least: Position | None = None,
        latest: bool | None = None,
        timeout_s: float = QUERY_TIMEOUT_S,
    ) -> RawAnswer:
        """Send an encoded query: schema id, schema version, payload. Otherwise as `query`."""
        with addressing(service) as number:
            return await self._queries().ask(
                number,
                query,
                at_least=at_least,
                latest=at_least is None if latest is None else latest,
                timeout_s=timeout_s,
            )

    def _queries(self) -> Querying:
        if self._querying is None:
            self._querying = Querying(
                self._native(), ConnectionErrors(self._addresses), on_end=self._forget_querying
            )
        return self._querying

    def _facts(self) -> Facts:
        if self._lookups is None:
            self._lookups = Facts(self._native, ConnectionErrors(self._addresses))
        return self._lookups

    async def _halt_of(self, service_id: int) -> Halt | None:
        """Ask the leader whether a service has halted; see `read_halt`. This waits while there is no leader."""
        return read_halt(await self._facts().command(halt_request(service_id)))

    def _forget_querying(self) -> None:
        self._querying = None

    async def subscribe(
        self,
        from_position: int | None = 0,
        *,
        live: bool = True,
        kinds: Collection[FrameKind] | None = None,
        schemas: Collection[int | type[msgspec.Struct]] | None = None,
        at: str | None = None,
        verify: bool = True,
    ) -> AsyncGenerator[Frame]:
        """Read the committed log frame by frame. As `subscribe_batches`.

        Args:
            kinds: Return only frames of these kinds.
        """
        wanted = None if kinds is None else frozenset(kinds)
        batches = self.subscribe_batches(from_position, live=live, schemas=schemas, at=at, verify=verify)
        try:
            async for batch in batches:
                for frame in batch.frames():
                    if wanted is None or frame.kind in wanted:
                        yield frame
        finally:
            await batches.aclose()

    async def subscribe_messages(
        self,
        messages: TypeForm[A],
        from_position: int | None = 0,
        *,
        live: bool = True,
        at: str | None = None,
    ) -> AsyncGenerator[Received[A]]:
        """Read the messages and outputs of some classes as objects, with their upcasters. As `subscribe_batches`.

        Args:
            messages: A message class, or a union of classes: `Booked | Refused`.

        Raises:
            UndecodableError: A message does not match its class. All messages before it were returned.
            MisuseError: A class is not a message.
        """
        receiver = Receiver(messages)
        batches = self.subscribe_batches(from_position, live=live, schemas=receiver.schemas, at=at)
        async with contextlib.aclosing(batches):
            async for batch in batches:
                for received in receiver.receive(batch):
                    yield received

    async def subscribe_batches(
        self,
        from_position: int | None = 0,
        *,
        live: bool = True,
        schemas: Collection[int | type[msgspec.Struct]] | None = None,
        at: str | None = None,
        verify: bool = True,
    ) -> AsyncGenerator[Batch]:
        """Read the committed log in batches: in order and without gaps, across node failures.

        A slow reader slows down its subscription; the client does not buffer without limit.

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
            SubscriptionEndedError: Neither the nodes nor the stores have the log from this position on, or the cluster
                has lost frames that were read.
            RejectedError: Every node refuses the connection.
        """
        begin = None if from_position is None else Position(from_position)
        ids = None if schemas is None else schema_filter(schemas)
        if at == "near":
            at = await asyncio.to_thread(self._environment.transport.nearest, at, self._addresses)
        following = self._follow(begin, None, live=live, at=at, verify=verify, schemas=ids, is_partial=True)
        async with contextlib.aclosing(following) as batches:
            async for batch in batches:
                yield batch

    async def _follow(
        self,
        begin: Position | None,
        after: Anchor | None = None,
        *,
        live: bool = True,
        at: str | None = None,
        verify: bool = True,
        schemas: Sequence[int] | None = None,
        shortcut: Shortcut | None = None,
        is_partial: bool = False,
        uses_stores: bool = True,
    ) -> AsyncGenerator[Batch]:
        """As `subscribe_batches`, for the programs of this package: the whole log, if it has the frame `after`."""
        native = self._native()
        subscription = ContinuousSubscription(
            native,
            ConnectionErrors(self._addresses),
            at=at or ("any" if live else "leader"),
            verify=verify,
            schemas=schemas,
            is_partial=is_partial,
            outlasts_refusals=True,
            stores=stored_log(self._stores if uses_stores else (), self._cluster, self._environment),
        )
        subscription.subscribe(begin, after)
        feed = Feed(
            native, subscription, self._environment.executor("stored log", 1), live=live, shortcut=shortcut
        )
        del native, subscription  # so that `close` disconnects, also while this generator is suspended
        self._open[feed] = None
        try:
            while (batch := await feed.next()) is not None:
                yield batch
        finally:
            feed.close()
            self._open.pop(feed, None)

    async def _read_kept(self, end: int, *, uses_stores: bool) -> AsyncGenerator[Batch]:
        """Search the log as far as the committed position `end` at least, without the parts that are gone."""
        begin = Position(0)
        while begin < end:
            try:
                reading = self._follow(begin, live=False, uses_stores=uses_stores)
                async with contextlib.aclosing(reading) as batches:
                    async for batch in batches:
                        begin = batch.end
                        yield batch
                        # Sessions need their heartbeats.
                        await asyncio.sleep(0)
            except SubscriptionEndedError as error:
                if error.reason != "trimmed":
                    raise
                begin = error.position

    def wake(self) -> None:
        """Process received data of all sessions and subscriptions in the next turn of the event loop.

        The client does this by itself; call it only where other sockets keep the event loop busy.
        """
        for part in self._open:
            part.wake()

    async def close(self) -> None:
        """Disconnect. Sessions stay open in the cluster; subscriptions end."""
        self._late_replies.close()
        if self._querying is not None:
            self._querying.close()
        if self._lookups is not None:
            self._lookups.close()
        for part in tuple(self._open):
            if isinstance(part, Session):
                part.abandon()
            else:
                part.close()
        self._open.clear()
        # In this turn the event loop removes the file descriptors, before they are closed.
        await asyncio.sleep(0)

    def _native(self) -> NativeClient:
        return self._environment.transport.connect(
            self._cluster, self._addresses, identity=self._identity, secret=self._secret, tls=self._tls
        )


async def connect(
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
    await client.connect(timeout_s=timeout_s)
    return client
