"""Publishers that record the replies they get, and readers that record the log, running in the background of a test.

They run in an event loop in their own thread, so the test itself can be sequential code.
"""

import asyncio
import threading
import time
from collections.abc import Callable
from itertools import pairwise
from types import TracebackType
from typing import Protocol, Self

from sequencer.client import Client, Session
from sequencer.errors import (
    RejectedError,
    RetryableError,
    SequencerError,
    SessionClosedError,
    WindowFullError,
)
from sequencer.types import Position
from support.processes.audit import Told, check_log, check_same, make_payload
from support.processes.cluster import Cluster, show
from support.processes.dev_cluster import WAIT_S, wait_for

RATE_PER_S = 1000
PUBLISHERS = 3
_TURN_S = 0.005
_FLUSH_S = 30.0


class Target(Protocol):
    """The cluster under load: local processes, or pods."""

    @property
    def name(self) -> str:
        """Return the cluster's id."""
        ...

    @property
    def addresses(self) -> dict[int, str]:
        """Return the address for clients of each node, by node id."""
        ...

    def wait_until_all_agree(self) -> int:
        """Wait until every node has applied the same log, and return its end."""
        ...

    def explain(self, error: BaseException) -> None:
        """Add the state of the nodes to an error."""
        ...


class Publisher:
    """One session that publishes at a steady rate, regardless of acknowledgements and refusals.

    Attributes:
        told: Record of the replies.
        ended: Error that ended the session, if any.
    """

    def __init__(self, number: int, rate_per_s: int) -> None:
        self.told = Told(number)
        self.ended: SequencerError | None = None
        self._rate_per_s = rate_per_s
        self._heard_at_s: list[float] = []

    @property
    def acknowledged(self) -> int:
        """Return the number of acknowledged messages."""
        return len(self.told.positions)

    def gap_s(self, since_s: float = 0.0) -> float:
        """Return the longest time between consecutive acknowledgements, the second of which came after `since_s`."""
        heard_s = self._heard_at_s[:]
        return max((after - before for before, after in pairwise(heard_s) if after >= since_s), default=0.0)

    async def run(self, client: Client, stopping: asyncio.Event) -> None:
        """Publish until `stopping` is set, then wait for all pending acknowledgements."""
        session = await client.open_session(f"publisher-{self.told.publisher}")
        credit, before_s = 0.0, time.monotonic()
        while not stopping.is_set():
            now_s = time.monotonic()
            # Messages skipped because the window was full are not sent later.
            credit = min(credit + (now_s - before_s) * self._rate_per_s, self._rate_per_s / 10)
            before_s = now_s
            try:
                while credit >= 1:
                    self._publish(session)
                    credit -= 1
            except WindowFullError:
                pass
            except SequencerError as error:
                self.ended = error
                return
            await asyncio.sleep(_TURN_S)
        async with asyncio.timeout(_FLUSH_S):
            await session.flush()
        session.abandon()

    def _publish(self, session: Session) -> None:
        number = self.told.published + 1
        future = session.publish_nowait(make_payload(self.told.publisher, number))
        self.told.published = number
        future.add_done_callback(lambda done: self._on_told(number, done))

    def _on_told(self, number: int, done: "asyncio.Future[Position]") -> None:
        error = done.exception()
        match error:
            case None:
                self.told.positions[number] = done.result()
                self._heard_at_s.append(time.monotonic())
            case SessionClosedError():
                self.ended = self.ended or error
            case RetryableError() | RejectedError():
                self.told.refused[number] = str(error)
            case _:
                raise error


class Reader:
    """Reads the log from its start at one node, and continues after failures of that node.

    Attributes:
        log: The log as read so far.
        ended: Error that ended the subscription, if any.
    """

    def __init__(self, address: str) -> None:
        self.log = bytearray()
        self.ended: SequencerError | None = None
        self._address = address

    async def run(self, client: Client) -> None:
        """Read until the task is cancelled."""
        try:
            async for batch in client.subscribe_batches(0, at=self._address):
                assert batch.position == len(self.log), "a gap, or a repeat"
                self.log += batch.bytes
        except SequencerError as error:
            self.ended = error


class Load:
    """Publishers and readers of a cluster; they run until the end of the `with` block, or until `finish`.

    Args:
        cluster: The cluster under load.
        publishers: Number of publishers.
        rate_per_s: Messages per second of each publisher.
        client: Returns the client that they share; by default one without credentials.

    Attributes:
        publishers: The publishers.
        readers: One reader per node, by node id.
    """

    def __init__(
        self,
        cluster: Target,
        *,
        publishers: int = PUBLISHERS,
        rate_per_s: int = RATE_PER_S,
        client: Callable[[], Client] | None = None,
    ) -> None:
        self._cluster = cluster
        self._client = client or (lambda: Client(list(cluster.addresses.values()), cluster=cluster.name))
        self.publishers = [Publisher(number, rate_per_s) for number in range(publishers)]
        self.readers = {node: Reader(address) for node, address in cluster.addresses.items()}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stopping = asyncio.Event()
        self._ending = asyncio.Event()
        self._is_published = threading.Event()
        self._failure: BaseException | None = None
        self._thread = threading.Thread(target=self._run, name="load")

    def __enter__(self) -> Self:
        self._thread.start()
        try:
            self.wait_for_more()
        except BaseException as error:
            self._cluster.explain(error)
            self._end()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:
            self._cluster.explain(error)
        self._end()

    def acknowledged(self) -> list[int]:
        """Return the number of acknowledged messages of each publisher."""
        return [publisher.acknowledged for publisher in self.publishers]

    def wait_for_more(self, messages: int = 300) -> None:
        """Wait until `messages` more messages of each publisher are acknowledged."""
        before = self.acknowledged()

        def look() -> bool | None:
            self.check()
            more = (now - then for now, then in zip(self.acknowledged(), before, strict=True))
            return True if min(more) >= messages else None

        wait_for(look, f"{messages} more acknowledgements for each of {len(before)} publishers")

    def check(self) -> None:
        """Check that no session or subscription has ended by itself.

        Raises:
            AssertionError: One has ended; its error is the cause.
        """
        endings = [publisher.ended for publisher in self.publishers] + [
            one.ended for one in self.readers.values()
        ]
        ended = self._failure or next((one for one in endings if one is not None), None)
        if ended is not None:
            raise AssertionError(f"a publisher or reader has ended by itself: {ended}") from ended

    def stop_publishing(self) -> None:
        """Stop publishing, and wait until every message is acknowledged or refused."""
        self._tell(self._stopping)

        def look() -> bool | None:
            self.check()
            return True if self._is_published.is_set() else None

        wait_for(look, "an answer for each message")

    def finish(self, what: str, *, may_refuse: bool = False, with_others: bool = False) -> int:
        """Stop publishing, stop the cluster, and audit the log.

        All nodes must be running and must agree. The logs read from each node must be the same, and must match the
        replies to the publishers. Then the processes are killed, and their logs on disk must match as well.

        Args:
            what: Name of the test in the printed result.
            may_refuse: Whether refused messages are allowed.
            with_others: Whether others have published as well.

        Returns:
            The longest time without an acknowledgement of any publisher, in milliseconds.

        Raises:
            AssertionError: A check has failed; the text says which.
        """
        self.stop_publishing()
        end = self._cluster.wait_until_all_agree()
        logs = {f"the reader at node {node}": self.read_until(node, end) for node in self.readers}
        self._end()
        self.check()
        if isinstance(self._cluster, Cluster):
            # Nodes are killed, not stopped: acknowledged data must survive without a clean shutdown.
            self._cluster.kill(*self._cluster.running)
            for node in self._cluster.configs:
                logs[f"node {node} on disk"] = self._cluster.read_from_disk(node, end)
        check_same(logs)
        told = (publisher.told for publisher in self.publishers)
        check_log(max(logs.values(), key=len)[:end], told, with_others=with_others)
        refused = sum(len(publisher.told.refused) for publisher in self.publishers)
        assert may_refuse or not refused, f"{refused} messages were refused"
        gap_ms = max(publisher.gap_s() for publisher in self.publishers) * 1000
        show(what, acknowledged=sum(self.acknowledged()), refused=refused, longest_gap_ms=round(gap_ms))
        return round(gap_ms)

    def wait_until_read(self, node: int, end: int) -> None:
        """Wait until the reader at a node has read the log up to a position."""
        self.read_until(node, end)

    def read_until(self, node: int, end: int) -> bytes:
        """Wait until the reader at a node has read the log up to a position, and return everything it has read."""
        reader = self.readers[node]

        def look() -> bytes | None:
            self.check()
            return bytes(reader.log) if len(reader.log) >= end else None

        return wait_for(look, f"the log up to {end} at the reader of node {node}")

    def _tell(self, event: asyncio.Event) -> None:
        if self._loop is not None and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(event.set)

    def _end(self) -> None:
        self._tell(self._stopping)
        self._tell(self._ending)
        self._thread.join(WAIT_S)

    def _run(self) -> None:
        try:
            asyncio.run(self._main())
        except BaseException as error:  # noqa: BLE001  # reported by `check`
            self._failure = error

    async def _main(self) -> None:
        self._loop = asyncio.get_running_loop()
        client = self._client()
        # On a busy host, nodes may take longer to start than a client's default timeout.
        await client.connect(timeout_s=WAIT_S)
        async with client, asyncio.TaskGroup() as readers:
            reading = [readers.create_task(reader.run(client)) for reader in self.readers.values()]
            try:
                async with asyncio.TaskGroup() as publishers:
                    for publisher in self.publishers:
                        publishers.create_task(publisher.run(client, self._stopping))
                self._is_published.set()
                await self._ending.wait()
            finally:
                for task in reading:
                    task.cancel()
