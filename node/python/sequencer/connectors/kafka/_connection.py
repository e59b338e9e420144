"""The thread in which a connector calls librdkafka, and what both directions ask the brokers."""

import asyncio
import concurrent.futures
import time
import traceback
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final, NamedTuple, TypeVar

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import AdminClient

from sequencer.connectors.kafka._settings import KafkaSettings
from sequencer.reader import Retry, StopReading

T = TypeVar("T")

SLICE_S: Final = 0.25
"""Longest time of one blocking call. The thread notices between two calls that the connection is closed."""
_DENIED: Final = {
    KafkaError.TOPIC_AUTHORIZATION_FAILED,
    KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    KafkaError.CLUSTER_AUTHORIZATION_FAILED,
}
_DEFAULTS: Final = {"log_level": 0, "reconnect.backoff.max.ms": 1000, "socket.keepalive.enable": True}
CONSUMER_DEFAULTS: Final = {
    "check.crcs": True,
    "queued.max.messages.kbytes": 16_384,
    "queued.min.messages": 20_000,
    # The default waits a second whenever the queue is full.
    "fetch.queue.backoff.ms": 10,
    "fetch.wait.max.ms": 100,
}
_CONSUMER: Final = {
    "isolation.level": "read_committed",
    "enable.auto.commit": False,
    "enable.auto.offset.store": False,
    "enable.partition.eof": True,
    "auto.offset.reset": "error",
}


class Topic(NamedTuple):
    """The id of a topic, which differs for each topic that ever had this name, and its number of partitions."""

    id: str
    partitions: int


class Connection:
    """Base class of the clients of one activation. Only `call` and `close` may be used outside their thread.

    Args:
        identity: Name of the clients, and of their consumer group, which they never join.
        permissions: The permissions that the connector needs, for the advice after a refusal.
    """

    def __init__(self, settings: KafkaSettings, identity: str, permissions: str) -> None:
        self._settings, self._identity, self._permissions = settings, identity, permissions
        self._thread = concurrent.futures.ThreadPoolExecutor(1, "kafka")
        self._is_closed = False
        self._deadline = 0.0
        self._trouble: list[str] = []
        """The newest error of a connection to a broker, which explains a timeout."""
        self._admin_client: AdminClient | None = None
        self._consumer: Consumer | None = None

    def call(self, function: Callable[..., T], *arguments: object) -> "asyncio.Future[T]":
        """Start a method in the thread, behind earlier calls.

        The future fails with `Retry` for an outage, and with `StopReading` for wrong settings or permissions.
        """
        return asyncio.wrap_future(self._thread.submit(self._guard, function, *arguments))

    async def close(self) -> None:
        """Interrupt the current call, and release the clients."""
        self._is_closed = True
        released = self._thread.submit(self._release)
        self._thread.shutdown(wait=False)
        await asyncio.shield(asyncio.wrap_future(released))

    def _release(self) -> None:
        self._close_consumer()
        self._admin_client = None

    def _close_consumer(self) -> None:
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            consumer.close()

    def _guard(self, function: Callable[..., T], *arguments: object) -> T:
        self._extend()
        try:
            return function(*arguments)
        except Exception as failure:
            # The frames would keep a client alive, and the event loop would then wait for its destructor.
            traceback.clear_frames(failure.__traceback__)
            if not isinstance(failure, KafkaException):
                raise
            error = failure.args[0]
        # Outside `except`, so that no traceback shows the text with its secrets.
        raise self._translate(error)

    def _translate(self, error: KafkaError) -> Exception:
        text = self._settings.without_secrets(f"{error.str().rstrip('. ')} ({error.name()})")
        if error.code() in _DENIED:
            return StopReading(f"Kafka denies access: {text}. Grant {self._permissions}.")
        if error.code() == KafkaError._INVALID_ARG:
            return StopReading(
                f"librdkafka refuses its settings: {text}. Correct `client`, and restart the reader."
            )
        return Retry(f"Kafka at {self._settings.brokers} failed: {text}.{''.join(self._trouble)}")

    def _extend(self) -> None:
        """Begin the timeout again, because Kafka has answered."""
        self._deadline = time.monotonic() + self._settings.timeout_s

    def _check_time(self, what: str) -> None:
        if self._is_closed or time.monotonic() > self._deadline:
            raise Retry(
                f"Kafka at {self._settings.brokers} did not {what} within {self._settings.timeout_s:g} s."
                + "".join(self._trouble)
            )

    def _properties(self, defaults: Mapping[str, object], fixed: Mapping[str, object]) -> dict[str, Any]:
        settings, trouble = self._settings, self._trouble

        def note(error: KafkaError) -> None:
            if error.code() != KafkaError._ALL_BROKERS_DOWN:
                trouble[:] = [f" Last error: {settings.without_secrets(error.str()).rstrip('. ')}."]

        own = {"allow.auto.create.topics": False, "error_cb": note}
        return {**_DEFAULTS, "client.id": self._identity, **defaults, **settings.properties(), **own, **fixed}

    def _open_consumer(self, fixed: Mapping[str, object]) -> Consumer:
        self._close_consumer()
        # A fetch that hangs would otherwise look like a minute without records.
        timeout_ms = min(max(round(self._settings.timeout_s * 1000), 1500), 300_000)
        defaults = {**CONSUMER_DEFAULTS, "group.id": self._identity, "socket.timeout.ms": timeout_ms}
        self._consumer = Consumer(self._properties(defaults, {**_CONSUMER, **fixed}))
        return self._consumer

    @property
    def _admin(self) -> AdminClient:
        if self._admin_client is None:
            self._admin_client = AdminClient(self._properties({}, {}))
        return self._admin_client

    def _result(self, future: "concurrent.futures.Future[T]", what: str) -> T:
        """Wait for a request of the admin client."""
        while True:
            try:
                result = future.result(SLICE_S)
            except TimeoutError:
                self._admin.poll(0)
                self._check_time(what)
            else:
                self._extend()
                return result

    def _describe(self, names: Collection[str]) -> dict[str, Topic]:
        """Return those of the topics that exist."""
        found = {}
        self._admin.poll(0)
        futures = self._admin.describe_topics(TopicCollection(sorted(names)), request_timeout=self._request_s)
        for name, future in futures.items():
            try:
                description = self._result(future, "answer")
            except KafkaException as failure:
                if failure.args[0].code() in _DENIED:
                    raise StopReading(
                        f"Kafka denies access to topic {name}. Grant {self._permissions}."
                    ) from None
                if failure.args[0].code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
                    raise
            else:
                found[name] = Topic(str(description.topic_id), len(description.partitions))
        return found

    @property
    def _request_s(self) -> float:
        """Timeout for a request of the admin client; longer than our own, whose text says more."""
        return self._settings.timeout_s + 1
